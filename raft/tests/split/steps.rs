//! The protocol: which steps can be taken in a state, and what each does.
//!
//! Invariants
//! * A step is atomic. A birth is several, so that power can fail between them.
//! * A rule is asked for where it takes effect; all else is the same with it and without.

use crate::rules::{Law, Rule, Scenario};
use crate::world::{INHERITED, NODES, Node, Parent, Phase, Row, World, is_quorum};
use crate::writes::{Answer, Shard};

/// The steps of a birth: `CopyStore`, `WriteRecord` and `List`.
const BIRTH_STEPS: u8 = 3;

/// Something that happens. The first number is that of a node or a forwarder.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    /// The parent commits the entry `prepare`, `split`, `release` or `cancel`.
    Enter(Phase),
    /// The child's leader tells the parent's that its voters have the data.
    Confirm,
    /// A replica of the parent moves from this node to the spare one.
    MoveParent(usize),
    Apply(usize),
    Flush(usize),
    InstallSnapshot(usize),
    CopyStore(usize),
    WriteRecord(usize),
    List(usize),
    AddLearner(usize),
    /// An invitation with a replica id arrives, perhaps late or again.
    Invite(usize, u8),
    /// The learner gets the child's snapshot.
    Fill(usize),
    /// The learner becomes a voter in place of the one on this node.
    Replace(usize),
    /// The child removes a voter whose replica is lost, or will never be born.
    RemoveLost(usize),
    /// A replica of the child learns that it is no member any more.
    Delete(usize),
    /// The client hands its write to a forwarder.
    Write(usize),
    /// A forwarder's batch is committed, perhaps again, and answered.
    Commit(usize),
    /// The same, but the answer is lost.
    CommitUnheard(usize),
    LearnMap(usize),
    DropOutboxes(usize),
    LosePower(usize),
    LoseDisk(usize),
}

impl Step {
    /// Whether nobody may count on it to end a split.
    pub fn is_fault(self) -> bool {
        matches!(self, Self::LosePower(_) | Self::LoseDisk(_))
    }
}

/// Is told a step, and whether that is possible.
type Offer<'a> = &'a mut dyn FnMut(Step, bool);

/// The steps that can be taken in a world.
pub fn possible(world: &World, scenario: &Scenario) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut offer = |step, is_possible: bool| steps.extend(is_possible.then_some(step));
    offer_entries(world, scenario, &mut offer);
    for at in (0..NODES).filter(|&at| !world.nodes[at].is_lost) {
        if world.parent().voters[at] {
            offer_to_parent(world, at, scenario, &mut offer);
        }
        offer_to_child(world, at, scenario, &mut offer);
        let is_first = world.nodes.iter().all(|node| !node.is_lost);
        offer(Step::LoseDisk(at), scenario.disk_fails && is_first);
        offer(Step::LosePower(at), scenario.power_fails);
    }
    for from in 0..scenario.forwarders {
        offer_to_forwarder(world, from, scenario, &mut offer);
    }
    steps
}

/// Changes of the two groups. What a leader could once propose may be committed at any later time.
fn offer_entries(world: &World, scenario: &Scenario, offer: Offer<'_>) {
    let (parent, child) = (world.parent(), &world.child);
    if world.parent_commits() {
        offer(Step::Enter(Phase::Prepared), parent.phase == Phase::Whole);
        offer(Step::Enter(Phase::Pending), parent.phase != Phase::Whole);
        offer(Step::Enter(Phase::Cancelled), parent.phase != Phase::Whole);
        offer(Step::Enter(Phase::Done), world.is_confirmed);
        let is_held = parent.phase == Phase::Pending && scenario.has(Rule::HoldMembers);
        let has_spare = !parent.voters[scenario.voters] && !world.nodes[scenario.voters].is_lost;
        for at in (0..scenario.voters).filter(|_| scenario.parent_moves) {
            offer(Step::MoveParent(at), has_spare && !is_held);
        }
    }
    if !world.child_commits() {
        return;
    }
    let all_hold = world.holders(child.voters).all(|holds| holds);
    offer(Step::Confirm, all_hold || !scenario.has(Rule::AllVoters));
    let may_move = !child.is_moving && child.invited.len() < scenario.child_moves.into();
    for at in 0..=scenario.voters {
        let is_voter = child.voters[at].is_some();
        offer(Step::AddLearner(at), may_move && !is_voter);
        offer(Step::RemoveLost(at), is_voter && is_hopeless(world, at));
        if let Some((to, id)) = child.learner().filter(|_| is_voter) {
            let is_ready = world.nodes[to].holds(id) || !scenario.has(Rule::FillFirst);
            offer(Step::Replace(at), is_ready && is_quorum(world.holders(replaced(world, at))));
        }
    }
}

/// What the thread that applies the parent can do on a node.
fn offer_to_parent(world: &World, at: usize, scenario: &Scenario, offer: Offer<'_>) {
    let node = &world.nodes[at];
    let lags = usize::from(node.applied) + 1 < world.log.len();
    let is_known = node.row.is_some() && scenario.has(Rule::BornOnce);
    let is_due = world.split_index() == Some(node.applied + 1) && !is_known;
    let is_bearing = if node.birth == 0 { is_due } else { node.birth < BIRTH_STEPS };
    if is_bearing {
        let mut birth = [Step::CopyStore(at), Step::WriteRecord(at), Step::List(at)];
        birth.rotate_right(usize::from(!scenario.has(Rule::ListLast)));
        offer(birth[usize::from(node.birth)], true);
    }
    let waits = is_bearing && (node.birth == 0 || scenario.has(Rule::BirthFirst));
    offer(Step::Apply(at), lags && !waits);
    offer(Step::Flush(at), scenario.power_fails);
    let has_source = world.nodes.iter().any(|it| usize::from(it.applied) + 1 == world.log.len());
    let is_held = world.parent().phase == Phase::Pending && scenario.has(Rule::HoldSnapshots);
    offer(Step::InstallSnapshot(at), lags && node.birth == 0 && has_source && !is_held);
}

/// What can happen to the child's replica on a node.
fn offer_to_child(world: &World, at: usize, scenario: &Scenario, offer: Offer<'_>) {
    let (node, child) = (&world.nodes[at], &world.child);
    if node.birth != 0 && scenario.has(Rule::BirthAlone) {
        return;
    }
    let known =
        if scenario.has(Rule::RisingIds) { node.row.map(|it| it.id) } else { node.listed() };
    for (to, id) in child.invitations() {
        offer(Step::Invite(at, id), to == at && Some(id) > known);
    }
    if let Some(id) = node.listed() {
        let is_member = child.voters[at] == Some(id) || child.learner() == Some((at, id));
        offer(Step::Fill(at), is_member && node.has_record && world.child_commits());
        offer(Step::Delete(at), !is_member);
    }
}

fn offer_to_forwarder(world: &World, from: usize, scenario: &Scenario, offer: Offer<'_>) {
    offer(Step::LearnMap(from), !world.parent().owns());
    let Some(batch) = world.forwarders[from].unanswered else {
        let has_write = usize::from(world.acknowledged) < scenario.writes;
        offer(Step::Write(from), has_write && world.attempts <= scenario.numbered.into());
        offer(Step::DropOutboxes(from), !scenario.has(Rule::KeepOutbox));
        return;
    };
    let commits = match batch.to {
        Shard::Parent => world.parent_commits(),
        Shard::Child => world.child_commits(),
    };
    offer(Step::Commit(from), commits);
    offer(Step::CommitUnheard(from), commits);
}

/// Whether a node has no replica of the child, and none to come from its parent.
fn is_hopeless(world: &World, at: usize) -> bool {
    let node = &world.nodes[at];
    let is_past = Some(node.applied) >= world.split_index() || !world.parent().voters[at];
    node.is_lost || (node.row.is_none() && is_past)
}

/// The child's voters, with the learner in place of the one on a node.
fn replaced(world: &World, at: usize) -> [Option<u8>; NODES] {
    let mut voters = world.child.voters;
    voters[at] = None;
    if let Some((to, id)) = world.child.learner() {
        voters[to] = Some(id);
    }
    voters
}

impl World {
    /// Takes a step that is possible, and tells which law that breaks.
    pub fn take(&mut self, step: Step, scenario: &Scenario) -> Result<(), Law> {
        match step {
            Step::Enter(phase) => self.enter(phase, scenario),
            Step::Confirm => self.is_confirmed = true,
            Step::MoveParent(at) => self.move_parent(at, scenario.voters),
            Step::Apply(at) => self.apply(at),
            Step::Flush(at) => self.nodes[at].flushed = self.nodes[at].applied,
            Step::InstallSnapshot(at) => self.install_snapshot(at),
            Step::CopyStore(at) => self.copy_store(at, scenario)?,
            Step::WriteRecord(at) => self.nodes[at].has_record = true,
            Step::List(at) => self.nodes[at].list(INHERITED)?,
            Step::AddLearner(at) => self.add_learner(at),
            Step::Invite(at, id) => self.nodes[at].create_empty(id)?,
            Step::Fill(at) => self.fill(at),
            Step::Replace(at) => {
                self.child.voters = replaced(self, at);
                self.child.is_moving = false;
            }
            Step::RemoveLost(at) => self.child.voters[at] = None,
            Step::Delete(at) => self.nodes[at].delete(scenario),
            Step::Write(from) => {
                self.attempts += 1;
                self.forwarders[from].send(from as u8, self.acknowledged);
            }
            Step::Commit(from) => self.commit(from, true, scenario),
            Step::CommitUnheard(from) => self.commit(from, false, scenario),
            Step::LearnMap(from) => self.learn_map(from, !scenario.has(Rule::RetryInPlace)),
            Step::DropOutboxes(from) => self.forwarders[from].sent = [0; 2],
            Step::LosePower(at) => {
                self.nodes[at].applied = self.nodes[at].flushed;
                self.nodes[at].birth = 0;
            }
            Step::LoseDisk(at) => self.nodes[at] = Node { is_lost: true, ..Node::default() },
        }
        if let Step::CopyStore(at) | Step::WriteRecord(at) | Step::List(at) = step {
            self.nodes[at].birth += 1;
        }
        self.check(scenario)
    }

    fn append(&mut self, parent: Parent) {
        if parent != self.parent() {
            self.log.push(parent);
        }
    }

    fn enter(&mut self, phase: Phase, scenario: &Scenario) {
        let parent = self.parent();
        let follows = match phase {
            Phase::Whole | Phase::Prepared => Phase::Whole,
            Phase::Pending | Phase::Cancelled => Phase::Prepared,
            Phase::Done => Phase::Pending,
        };
        if parent.phase != follows && scenario.has(Rule::InTurn) {
            return;
        }
        if phase == Phase::Pending && self.split_index().is_none() {
            self.child.voters = parent.voters.map(|votes| votes.then_some(INHERITED));
        }
        self.append(Parent { phase, ..parent });
    }

    /// In one step, for the moves of the child show what lies between.
    fn move_parent(&mut self, from: usize, to: usize) {
        let mut parent = self.parent();
        parent.voters.swap(from, to);
        self.append(parent);
        self.install_snapshot(to);
        self.nodes[from] = Node { applied: 0, flushed: 0, birth: 0, ..self.nodes[from] };
    }

    fn apply(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.applied += 1;
        // A birth that is complete is over.
        node.birth %= BIRTH_STEPS;
    }

    fn install_snapshot(&mut self, at: usize) {
        let last = self.log.len() as u8 - 1;
        (self.nodes[at].applied, self.nodes[at].flushed) = (last, last);
    }

    fn copy_store(&mut self, at: usize, scenario: &Scenario) -> Result<(), Law> {
        let node = &mut self.nodes[at];
        if node.listed().is_some_and(|id| node.holds(id)) {
            return Err(Law::NeverReborn);
        }
        if scenario.has(Rule::CopyApplied) {
            node.flushed = node.applied;
        }
        node.store = Some(self.log[usize::from(node.flushed)].data.inherited(scenario));
        node.has_record = false;
        Ok(())
    }

    fn add_learner(&mut self, at: usize) {
        self.child.invited.push(at as u8);
        self.child.is_moving = true;
    }

    fn fill(&mut self, at: usize) {
        let snapshot = self.child_stores().next();
        self.nodes[at].store = self.nodes[at].store.or(snapshot);
    }

    fn commit(&mut self, from: usize, is_answered: bool, scenario: &Scenario) {
        let Some(batch) = self.forwarders[from].unanswered else { return };
        let answer = if batch.to == Shard::Parent {
            let mut parent = self.parent();
            let serves = parent.owns() || !scenario.has(Rule::CheckRange);
            let answer = parent.data.apply(batch, serves, scenario);
            self.append(parent);
            answer
        } else {
            let store = self.child_stores().next().expect("a quorum has the data");
            let before = self.replayed(store, scenario);
            let mut data = before;
            let answer = data.apply(batch, true, scenario);
            self.child.log.extend((data != before).then_some(batch));
            answer
        };
        match answer {
            _ if !is_answered => {}
            Answer::Moved => self.learn_map(from, true),
            Answer::Done => {
                self.forwarders[from].unanswered = None;
                if batch.write == self.acknowledged {
                    (self.acknowledged, self.attempts) = (batch.write + 1, 0);
                }
            }
        }
    }

    fn learn_map(&mut self, from: usize, reroutes: bool) {
        let forwarder = &mut self.forwarders[from];
        forwarder.map = Shard::Child;
        if let Some(batch) = forwarder.unanswered.filter(|it| reroutes && it.to == Shard::Parent) {
            forwarder.send(from as u8, batch.write);
        }
    }
}

impl Node {
    fn list(&mut self, id: u8) -> Result<(), Law> {
        if self.ever_listed & (1 << id) != 0 {
            return Err(Law::NeverReborn);
        }
        self.ever_listed |= 1 << id;
        self.row = Some(Row { id, is_deleted: false });
        Ok(())
    }

    fn create_empty(&mut self, id: u8) -> Result<(), Law> {
        (self.store, self.has_record) = (None, true);
        self.list(id)
    }

    fn delete(&mut self, scenario: &Scenario) {
        let row = self.row.filter(|_| scenario.has(Rule::KeepRow));
        self.row = row.map(|row| Row { is_deleted: true, ..row });
        (self.store, self.has_record) = (None, false);
    }
}
