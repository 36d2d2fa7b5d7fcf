//! The model of coordinators, participants and the resolver, with their invariants.
//!
//! A sent message can arrive at any later time, repeatedly or never. Router sessions deduplicate only `Prepare` and
//! `Decide` here, because several nodes may send the others. A lost vote is a timeout that precedes the delivery.

use crate::observers::Observer;
use crate::{Guard, Setup, Violation};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    Prepare,
    Decide,
    Commit,
    Abort,
    Resolve,
    Forget,
}

use Message::{Abort, Commit, Decide, Forget, Prepare, Resolve};

/// A set of messages for one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Messages(u16);

impl Messages {
    pub fn has(self, txn: usize, message: Message) -> bool {
        self.0 & Self::bit(txn, message) != 0
    }

    fn add(&mut self, txn: usize, message: Message) {
        self.0 |= Self::bit(txn, message);
    }

    fn remove(&mut self, txn: usize, message: Message) {
        self.0 &= !Self::bit(txn, message);
    }

    fn bit(txn: usize, message: Message) -> u16 {
        1 << (8 * txn + message as usize)
    }
}

/// The value of a key: the writers that have appended to it, two bits each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct List(u8);

impl List {
    pub fn push(&mut self, writer: usize) {
        self.0 = (self.0 << 2) | (writer as u8 + 1);
    }

    pub fn has(self, writer: usize) -> bool {
        self.position(writer).is_some()
    }

    fn position(self, writer: usize) -> Option<u8> {
        (0..3).find(|at| (self.0 >> (2 * at)) & 3 == writer as u8 + 1)
    }
}

/// The replicated state of a shard. Arrays are indexed by transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Shard {
    pub value: List,
    /// The lock, with the value on which the vote was based.
    pub intents: [Option<List>; 2],
    pub records: [bool; 2],
    /// Transactions below this number cannot begin here.
    fence: u8,
    pub is_paused: bool,
    /// The applied messages that a restore looks at. Tracked only for that observer.
    pub log: Messages,
}

impl Shard {
    pub fn is_locked(&self) -> bool {
        self.intents != [None; 2]
    }

    fn commit(&mut self, txn: usize) -> Result<(), Violation> {
        if let Some(voted) = self.intents[txn].take() {
            require(!self.value.has(txn), "a part was applied twice")?;
            require(voted == self.value, "a locked key changed")?;
            self.value.push(txn);
        }
        Ok(())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Coordinator {
    /// It waits for the votes of these shards.
    Preparing([bool; 2]),
    Deciding,
    /// It has reported a definite failure, so the request may be retried.
    Failed,
    /// It has crashed, or has reported success or an unknown outcome.
    Gone,
}

#[derive(Debug, Clone, Copy)]
pub enum Action {
    Deliver {
        txn: usize,
        message: Message,
        shard: usize,
    },
    Crash {
        txn: usize,
    },
    TimeOut {
        txn: usize,
    },
    /// A leader finds an old intent or record. It may do so at any time.
    Recover {
        txn: usize,
        shard: usize,
    },
    Observe {
        shard: usize,
    },
    ExpirePause {
        shard: usize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    shards: [Shard; 2],
    sent: [Messages; 2],
    coordinators: [Coordinator; 2],
    /// Whether each transaction has passed its commit point. Only invariants read this.
    is_decided: [bool; 2],
    observer: Observer,
}

pub fn require(holds: bool, violation: Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation) }
}

impl State {
    pub fn new(setup: &Setup, observer: Observer) -> Self {
        let (mut sent, mut coordinators) = ([Messages::default(); 2], [Coordinator::Gone; 2]);
        for (txn, coordinator) in coordinators.iter_mut().enumerate().take(setup.count) {
            let asked = [0, 1].map(|shard| shard != setup.primary[txn] || !setup.is_direct[txn]);
            (0..2).filter(|shard| asked[*shard]).for_each(|shard| sent[shard].add(txn, Prepare));
            *coordinator = Coordinator::Preparing(asked);
        }
        Self { shards: Default::default(), sent, coordinators, is_decided: [false; 2], observer }
    }

    pub fn actions(&self, setup: &Setup) -> Vec<Action> {
        let mut all = Vec::with_capacity(32);
        for txn in 0..setup.count {
            if self.is_running(txn) {
                all.extend([Action::Crash { txn }, Action::TimeOut { txn }]);
            }
            for shard in 0..2 {
                all.push(Action::Recover { txn, shard });
                for message in [Prepare, Decide, Commit, Abort, Resolve, Forget] {
                    if self.sent[shard].has(txn, message) {
                        all.push(Action::Deliver { txn, message, shard });
                    }
                }
            }
        }
        for shard in 0..2 {
            all.extend([Action::Observe { shard }, Action::ExpirePause { shard }]);
        }
        all
    }

    pub fn take(&mut self, setup: &Setup, action: Action) -> Result<(), Violation> {
        match action {
            Action::Deliver { txn, message, shard } => self.deliver(setup, txn, message, shard)?,
            Action::Crash { txn } => self.coordinators[txn] = Coordinator::Gone,
            Action::TimeOut { txn } if self.coordinators[txn] == Coordinator::Deciding => {
                if !setup.has(Guard::NoAbortAfterDecide) {
                    self.fail(txn);
                }
                self.coordinators[txn] = Coordinator::Gone;
            }
            Action::TimeOut { txn } => self.fail(txn),
            Action::Recover { txn, shard } => self.recover(setup, txn, shard),
            Action::Observe { shard } => {
                self.observer.visit(setup, shard, &mut self.shards[shard])?
            }
            Action::ExpirePause { shard } => self.shards[shard].is_paused = false,
        }
        Ok(())
    }

    fn is_running(&self, txn: usize) -> bool {
        matches!(self.coordinators[txn], Coordinator::Preparing(_) | Coordinator::Deciding)
    }

    fn fail(&mut self, txn: usize) {
        if self.is_running(txn) {
            self.coordinators[txn] = Coordinator::Failed;
            self.sent.iter_mut().for_each(|sent| sent.add(txn, Abort));
        }
    }

    fn recover(&mut self, setup: &Setup, txn: usize, at: usize) {
        let shard = &mut self.shards[at];
        if !setup.has(Guard::NoLocalTimeout) {
            shard.intents[txn] = None;
        }
        if shard.intents[txn].is_some() && setup.has(Guard::Resolver) {
            self.sent[setup.primary[txn]].add(txn, Resolve);
        }
        if shard.records[txn] {
            self.sent[1 - at].add(txn, Commit);
            if !setup.has(Guard::RecordOutlivesLocks) {
                self.sent[at].add(txn, Forget);
            }
        }
    }

    fn deliver(
        &mut self,
        setup: &Setup,
        txn: usize,
        message: Message,
        at: usize,
    ) -> Result<(), Violation> {
        match message {
            Prepare | Decide => return self.vote(setup, txn, message, at),
            Commit => {
                self.shards[at].commit(txn)?;
                self.sent[1 - at].add(txn, Forget);
                self.log(txn, message, at);
            }
            Forget => {
                self.shards[at].records[txn] = false;
                self.log(txn, message, at);
            }
            Abort => self.shards[at].intents[txn] = None,
            Resolve if self.shards[at].records[txn] => self.sent[1 - at].add(txn, Commit),
            Resolve => {
                let shard = &mut self.shards[at];
                if shard.intents[txn].take().is_none() && setup.has(Guard::Fence) {
                    shard.fence = shard.fence.max(txn as u8 + 1);
                }
                self.sent[1 - at].add(txn, Abort);
                if !setup.has(Guard::LostDecisionIsUncertain) {
                    self.coordinators[txn] = Coordinator::Failed;
                }
            }
        }
        Ok(())
    }

    fn log(&mut self, txn: usize, message: Message, at: usize) {
        if matches!(self.observer, Observer::Restore(_)) {
            self.shards[at].log.add(txn, message);
        }
    }

    /// Whether the coordinator keeps its locks and resends a message that meets the other transaction's lock.
    fn waits(&self, setup: &Setup, txn: usize, at: usize) -> bool {
        (txn == 0 || !setup.has(Guard::WaitDie))
            && setup.has(Guard::ExclusiveLocks)
            && self.is_running(txn)
            && self.shards[at].intents[1 - txn].is_some()
            && (self.sent[at].has(txn, Prepare) || self.sent[at].has(txn, Decide))
    }

    fn vote(
        &mut self,
        setup: &Setup,
        txn: usize,
        message: Message,
        at: usize,
    ) -> Result<(), Violation> {
        let is_first_round = message == Prepare || setup.is_direct[txn];
        if is_first_round && self.waits(setup, txn, at) {
            return Ok(());
        }
        if setup.has(Guard::Deduplication) {
            self.sent[at].remove(txn, message);
        }
        let shard = &mut self.shards[at];
        let accepts = if is_first_round {
            let is_free = !shard.is_locked() || !setup.has(Guard::ExclusiveLocks);
            is_free && !shard.is_paused && txn as u8 >= shard.fence
        } else {
            shard.intents[txn].is_some() || !setup.has(Guard::RoundCheck)
        };
        if !accepts {
            self.fail(txn);
            return Ok(());
        }
        if is_first_round {
            shard.intents[txn] = Some(shard.value);
        }
        if message == Decide {
            shard.commit(txn)?;
            (shard.records[txn], self.is_decided[txn]) = (true, true);
            if self.is_running(txn) {
                self.sent[1 - at].add(txn, Commit);
                self.coordinators[txn] = Coordinator::Gone;
            }
        } else if let Coordinator::Preparing(missing) = &mut self.coordinators[txn] {
            missing[at] = false;
            if *missing == [false; 2] || !setup.has(Guard::AllVotes) {
                self.sent[setup.primary[txn]].add(txn, Decide);
                self.coordinators[txn] = Coordinator::Deciding;
            }
        }
        self.log(txn, message, at);
        Ok(())
    }

    /// Checks the invariants, and that the resolver alone can finish everything from this state.
    pub fn check(mut self, setup: &Setup) -> Result<(), Violation> {
        self.check_outcomes()?;
        let is_waiting = |txn| (0..2).any(|at| self.waits(setup, txn, at));
        require(!(is_waiting(0) && is_waiting(1)), "deadlock")?;
        self.sent = Default::default();
        for txn in 0..setup.count {
            (0..2).for_each(|at| self.recover(setup, txn, at));
            let (primary, other) = (setup.primary[txn], 1 - setup.primary[txn]);
            for (message, at) in
                [(Resolve, primary), (Abort, other), (Commit, other), (Forget, primary)]
            {
                if self.sent[at].has(txn, message) {
                    self.deliver(setup, txn, message, at)?;
                }
            }
        }
        let is_clean = self.shards.iter().all(|it| !it.is_locked() && it.records == [false; 2]);
        require(is_clean, "recovery left a lock or a record")?;
        self.check_outcomes()
    }

    fn check_outcomes(&self) -> Result<(), Violation> {
        for (txn, is_decided) in self.is_decided.into_iter().enumerate() {
            let has_failed = self.coordinators[txn] == Coordinator::Failed;
            require(!(is_decided && has_failed), "a commit was reported as failed")?;
            for shard in &self.shards {
                let (is_applied, is_held) = (shard.value.has(txn), shard.intents[txn].is_some());
                require(is_decided || !is_applied, "an undecided part was applied")?;
                require(!is_decided || is_applied || is_held, "a committed part is missing")?;
            }
        }
        let [a, b] = self.shards.map(|it| Some(it.value.position(0)? < it.value.position(1)?));
        require(a.zip(b).is_none_or(|(a, b)| a == b), "the shards disagree on the order")
    }
}
