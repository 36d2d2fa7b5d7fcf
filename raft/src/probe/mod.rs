//! What members tell each other outside of the log, because it must be known without a leader: where they are
//! (`addresses`, `zones`), what time it is (`clocks`), whether their disks are full (`room`) or hang (`stall`), and who is to
//! lead next (`priority`).
//!
//! Each asks the others twice a second, as a member of the system shard; all its shards go by that. Nothing of it is kept
//! over a restart.
//!
//! Invariants
//! * A reply counts only if it comes from the process that was greeted: never from a copy of a member.
//! * The safety of consensus depends on none of it.

mod addresses;
mod clocks;
mod priority;
mod room;
mod stall;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use proto::node::v1 as wire;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::consensus::{Consensus, Inner};
use crate::greeting::greet;
use crate::machine::StateMachine;
use crate::network::Sender;
use crate::peers::{Peers, Purpose};
use crate::progress::Progress;
use crate::read::Exchanges;
use crate::types::{Node, NodeId, ShardId, node_of};
use addresses::Addresses;
use clocks::{Clocks, Reading};

pub use clocks::Clock;
pub(crate) use priority::rank;
pub use room::Room;

/// Between two rounds.
const PERIOD: Duration = Duration::from_millis(500);
/// How long a probe may take, and for how long a member counts as present after it.
const PATIENCE: Duration = Duration::from_secs(3);

/// What this node tells, and what it was told.
pub(crate) struct Probes {
    pub addresses: Addresses,
    pub progress: Progress,
    pub exchanges: Exchanges,
    clocks: Clocks,
    disk: Mutex<room::Disk>,
    is_withdrawn: watch::Sender<bool>,
    priority: AtomicU32,
    zones: zones::Zones,
    is_drained: AtomicBool,
    is_stopping: AtomicBool,
    is_joining: AtomicBool,
    /// In how many rounds a voter was present since this node was last probed.
    rounds_unasked: AtomicU64,
    samples: Mutex<BTreeMap<NodeId, Sample>>,
    /// The shards with data that this node leads, and those that each other one has told last.
    pub leads: Mutex<BTreeSet<ShardId>>,
    led_by: Mutex<BTreeMap<NodeId, Vec<u32>>>,
    /// Each replica here that does not rest holds a clone.
    pub awake: Arc<()>,
    /// So does each that keeps more than its part of the log.
    pub hoarders: Arc<()>,
    /// And each that has handed over because it applied nothing, until it does again.
    pub stuck: Arc<()>,
    /// The housekeeping of all of them counts its periods from here.
    pub begun: Instant,
    /// How often a node has answered that had not for a while, or as another process.
    pub arrivals: AtomicU64,
    /// Whether learners ask each other, too: they may share a shard with data.
    pub asks_all: AtomicBool,
}

/// The last reply of a member.
#[derive(Clone, Copy)]
struct Sample {
    answered: Instant,
    start: u64,
    /// From an earlier reply, if that one is more precise.
    clock: Reading,
    room: Room,
    spare_bytes: Option<u64>,
    is_log_slow: bool,
    priority: u32,
    is_outside_leader_zone: bool,
    is_drained: bool,
    is_joining: bool,
    /// A later probe has failed, as it does at once where no process listens. Of one that hangs nothing is known.
    is_gone: bool,
}

impl Sample {
    /// Of a reply that has just come.
    fn of(reply: &wire::ProbeReply, asked: Instant) -> Self {
        let answered = Instant::now();
        Self {
            answered,
            start: reply.start,
            clock: Reading { asked, answered, clock_ms: reply.clock_ms },
            room: Room::from_wire(reply.room),
            spare_bytes: reply.spare_bytes,
            is_log_slow: reply.is_log_slow,
            priority: reply.priority.unwrap_or(priority::DEFAULT),
            is_drained: reply.is_drained,
            is_joining: reply.is_joining,
            is_outside_leader_zone: reply.is_outside_leader_zone,
            is_gone: false,
        }
    }

    fn is_present(&self) -> bool {
        !self.is_gone && self.answered.elapsed() < 2 * PERIOD
    }
}

impl Probes {
    pub fn new(own: Node, clock: Clock) -> Self {
        Self {
            addresses: Addresses::new(own),
            progress: Progress::default(),
            exchanges: Exchanges::default(),
            clocks: Clocks::new(clock),
            disk: Mutex::default(),
            is_withdrawn: watch::Sender::new(false),
            priority: priority::DEFAULT.into(),
            zones: zones::Zones::default(),
            is_drained: false.into(),
            is_stopping: false.into(),
            is_joining: false.into(),
            rounds_unasked: 0.into(),
            samples: Mutex::default(),
            leads: Mutex::default(),
            led_by: Mutex::default(),
            awake: Arc::default(),
            hoarders: Arc::default(),
            stuck: Arc::default(),
            begun: Instant::now(),
            arrivals: 0.into(),
            asks_all: false.into(),
        }
    }

    pub fn room(&self) -> Room {
        self.disk.lock().room()
    }

    pub fn has_heard(&self, id: NodeId) -> bool {
        self.samples.lock().contains_key(&node_of(id))
    }

    fn note(&self, id: NodeId, mut sample: Sample) {
        let mut samples = self.samples.lock();
        if let Some(before) = samples.get(&id) {
            sample.clock = self.clocks.best(before.clock, sample.clock);
        }
        let before = samples.insert(id, sample);
        if before.is_none_or(|it| !it.is_present() || it.start != sample.start) {
            self.arrivals.fetch_add(1, Ordering::Relaxed);
        }
        self.clocks.agree(&samples);
    }

    fn note_gone(&self, id: NodeId) {
        self.samples.lock().entry(id).and_modify(|sample| sample.is_gone = true);
    }

    fn recent(&self, id: NodeId) -> Option<Sample> {
        self.samples.lock().get(&node_of(id)).copied().filter(|it| it.answered.elapsed() < PATIENCE)
    }

    /// Whether another node has answered the last probe, or the one before and this one is still out.
    pub fn is_present(&self, id: NodeId) -> bool {
        self.recent(id).is_some_and(|sample| sample.is_present())
    }

    /// Whether a node is present, and says that it leads a shard.
    pub fn claims(&self, id: NodeId, shard: ShardId) -> bool {
        let has = |shards: &Vec<u32>| shards.binary_search(&shard.0).is_ok();
        self.is_present(id) && self.led_by.lock().get(&node_of(id)).is_some_and(has)
    }
}

/// Asks a member at an address, and takes note of its reply.
pub(crate) async fn probe(
    sender: &Sender,
    peers: &Peers,
    id: NodeId,
    address: &str,
) -> Result<wire::ProbeReply, Status> {
    let Sender { probes, speakers, .. } = sender;
    let client = peers.consensus(address, Purpose::Probe);
    let mut client = client.map_err(|bad| Status::unavailable(bad.to_string()))?;
    let (route, rpc) = (Some(sender.route_between(id, (0, 0))), probes.addresses.own.rpc.clone());
    let asked = Instant::now();
    let reply = client.probe(wire::ProbeRequest { route, rpc }).await;
    let reply = reply.inspect_err(|status| tell_refusal(address, status))?.into_inner();
    let sample = Sample::of(&reply, asked);
    if speakers.greeted(id) != Some(reply.start) {
        greet(sender, client, id).await?;
    }
    if reply.start != speakers.last(id) {
        return Err(Status::unavailable("another process has connected with the same node ID"));
    }
    let id = node_of(id);
    probes.led_by.lock().insert(id, reply.leads.clone());
    reply.busy.iter().for_each(|shard| probes.progress.note_leader(ShardId(*shard)));
    probes.zones.reported.lock().extend(reply.zone.clone().map(|zone| (id, zone)));
    probes.note(id, sample);
    probes.addresses.learn(node_of(sender.node), id, address, &reply);
    Ok(reply)
}

/// A member that is away is told of elsewhere. One that is there, and does not want this node, only here.
fn tell_refusal(address: &str, status: &Status) {
    if matches!(status.code(), Code::Unauthenticated | Code::FailedPrecondition) {
        tracing::warn!("the node at {address} answers: {}", status.message());
    }
}

/// Probes the members until the shard ends. Nobody waits for one that is slow. Connections to an address at which
/// no member is looked for any more are closed.
pub(crate) async fn run<S: StateMachine>(inner: Weak<Inner<S>>) {
    let mut known = BTreeSet::new();
    while let Some(inner) = inner.upgrade().filter(|it| it.metrics().running_state.is_ok()) {
        let Sender { probes, node, .. } = inner.sender();
        let status = inner.status.borrow().clone();
        inner.withdraw_while_stalled(&status);
        probes.progress.sample();
        let busy = Consensus(Arc::clone(&inner)).busy_leaderships();
        busy.into_iter().for_each(|shard| probes.progress.note_leader(shard));
        let hears_a_voter = status.voters.iter().any(|id| probes.is_present(*id));
        probes.rounds_unasked.fetch_add(hears_a_voter.into(), Ordering::Relaxed);
        let votes = |id: &NodeId| status.voters.contains(id);
        let asks_all = probes.asks_all.load(Ordering::Relaxed) || votes(node);
        let is_asked = |id: &NodeId| id != node && (asks_all || votes(id));
        probes.led_by.lock().retain(|id, _| status.members.contains_key(id));
        probes.zones.reported.lock().retain(|id, _| id == node || status.members.contains_key(id));
        // Who is not asked any more must not seem to have fallen silent.
        probes.samples.lock().retain(|id, _| status.members.contains_key(id) && is_asked(id));
        let candidates = probes.addresses.take_candidates(&status.members);
        let addresses = candidates.iter().map(|(_, address)| address.clone()).collect();
        known.difference(&addresses).for_each(|gone: &String| inner.peers().forget(gone));
        known = addresses;
        let takes_part = probes.check_taking_part().is_ok();
        for (id, address) in candidates.into_iter().filter(|(id, _)| takes_part && is_asked(id)) {
            let (sender, peers) = (inner.sender().clone(), inner.peers().clone());
            // That it is not where it was, or was said to be, means nothing.
            let is_its = address == probes.addresses.rpc_of(id, &status.members[&id]);
            let asked = async move {
                if probe(&sender, &peers, id, &address).await.is_err() && is_its {
                    sender.probes.note_gone(id);
                }
            };
            tokio::spawn(timeout(PATIENCE, asked));
        }
        drop(inner);
        sleep(PERIOD).await;
    }
    // A shutdown waits for the entries that are still being applied.
    while inner.upgrade().map(|it| it.sender().probes.progress.sample()).is_some() {
        sleep(PERIOD).await;
    }
}

impl<S: StateMachine> Inner<S> {
    /// Probes a member of this shard out of turn. Nothing if it does not answer within a lease.
    pub(crate) async fn ask(&self, id: NodeId) -> Option<wire::ProbeReply> {
        let members = self.metrics().membership_config;
        let address =
            self.sender().probes.addresses.rpc_of(id, members.membership().get_node(&id)?);
        let asked = probe(self.sender(), self.peers(), id, &address);
        timeout(self.options().lease(), asked).await.ok()?.ok()
    }
}

/// What probes have told.
impl<S: StateMachine> Consensus<S> {
    /// How long ago a member has answered this process; none if it never has, or if both are learners: those ask each
    /// other only after [`probe_all`](Self::probe_all).
    pub fn silence_of(&self, id: NodeId) -> Option<Duration> {
        self.probes().samples.lock().get(&node_of(id)).map(|sample| sample.answered.elapsed())
    }

    /// Whether the node of a member is this one, or answers it at present.
    pub fn is_present(&self, id: NodeId) -> bool {
        node_of(id) == node_of(self.node()) || self.probes().is_present(id)
    }

    /// The same, or this process is too young to know.
    pub fn may_be_present(&self, id: NodeId) -> bool {
        let probes = self.probes();
        self.is_present(id) || (!probes.has_heard(id) && probes.begun.elapsed() < PATIENCE)
    }

    /// Reports to the other nodes whether this one is still waiting to become a voter or a standby.
    #[doc(hidden)]
    pub fn set_joining(&self, is_joining: bool) {
        self.probes().is_joining.store(is_joining, Ordering::Relaxed);
    }

    /// What a member's node last reported with [`set_joining`](Self::set_joining).
    #[doc(hidden)]
    pub fn is_joining(&self, id: NodeId) -> bool {
        match node_of(id) == node_of(self.node()) {
            true => self.probes().is_joining.load(Ordering::Relaxed),
            false => self.probes().samples.lock().get(&node_of(id)).is_some_and(|it| it.is_joining),
        }
    }

    /// How many shards with data the node of a member leads, as far as it has told.
    pub fn leaderships_of(&self, id: NodeId) -> usize {
        match node_of(id) == node_of(self.node()) {
            true => self.probes().leads.lock().len(),
            false => self.probes().led_by.lock().get(&node_of(id)).map_or(0, Vec::len),
        }
    }

    /// A node that is present, this one included, and says that it leads a shard with data and has a majority.
    pub fn claimant_of(&self, shard: ShardId) -> Option<NodeId> {
        let probes = self.probes();
        let own = probes.leads.lock().contains(&shard).then(|| node_of(self.node()));
        own.or_else(|| self.status().members.into_keys().find(|id| probes.claims(*id, shard)))
    }

    /// A number that changes with who is present, as which process, and what it leads.
    pub fn news_of_nodes(&self) -> u64 {
        let (probes, mut hasher) = (self.probes(), DefaultHasher::new());
        let present = |(id, sample): (&NodeId, &Sample)| (*id, sample.is_present());
        probes.samples.lock().iter().map(present).for_each(|it| it.hash(&mut hasher));
        probes.led_by.lock().hash(&mut hasher);
        probes.arrivals.load(Ordering::Relaxed).hash(&mut hasher);
        hasher.finish()
    }

    /// Has all members asked from now on: the cluster has shards with data.
    pub fn probe_all(&self) {
        self.probes().asks_all.store(true, Ordering::Relaxed);
    }

    /// For each member but the leader, the index up to which it has the log. Empty if no leader tells.
    pub async fn matched(&self) -> Vec<u64> {
        let status = self.status();
        match status.leader.filter(|leader| *leader != status.node) {
            Some(leader) => self.0.ask(leader).await.unwrap_or_default().matched,
            None => status.matched_by_others(),
        }
    }

    /// Whether the other voters that have a snapshot to send are a majority with this one.
    pub async fn has_quorum_of_snapshots(&self) -> bool {
        let voters = self.status().voters;
        let others = voters.iter().filter(|id| **id != self.node() && self.is_present(**id));
        let replies = futures::future::join_all(others.map(|id| self.0.ask(*id))).await;
        replies.iter().flatten().filter(|it| !it.lacks_snapshot).count() >= voters.len() / 2
    }

    pub(crate) fn answer_probe(
        &self,
        route: &wire::Route,
        rpc: &str,
    ) -> Result<wire::ProbeReply, String> {
        let Sender { probes, speakers, .. } = self.sender();
        let tell =
            |why: &String| tracing::warn!("the node at {rpc} expected a different peer: {why}");
        self.sender().expects(route).inspect_err(tell)?;
        probes.rounds_unasked.store(0, Ordering::Relaxed);
        speakers.may_speak()?;
        probes.check_taking_part().map_err(|why| why.to_string())?;
        probes.addresses.hint(route.source, rpc);
        let recent =
            probes.addresses.all().into_iter().filter(|(id, _)| probes.recent(*id).is_some());
        // Outside the literal, which would hold the lock while `busy_leaderships` needs it.
        let leads = probes.leads.lock().iter().map(|shard| shard.0).collect();
        Ok(wire::ProbeReply {
            start: speakers.starts().last(),
            info: Some(probes.addresses.own.clone().into()),
            clock_ms: (probes.clocks.own)(),
            room: self.room() as u32,
            spare_bytes: self.spare_bytes_of(self.node()),
            members: recent
                .map(|(id, node)| wire::Member { id, info: Some(node.into()) })
                .collect(),
            matched: self.status().matched_by_others(),
            priority: Some(self.priority_of(self.node())),
            zone: self.reported_zone(self.node()),
            is_outside_leader_zone: self.is_outside_leader_zone(self.node()),
            leads,
            applied: Some(self.applied()),
            lacks_snapshot: self.0.snapshots.current().is_none(),
            is_log_slow: self.0.is_log_slow(),
            is_drained: probes.is_drained.load(Ordering::Relaxed),
            is_joining: self.is_joining(self.node()),
            busy: self.busy_leaderships().iter().map(|shard| shard.0).collect(),
        })
    }

    pub(crate) fn probes(&self) -> &Arc<Probes> {
        &self.sender().probes
    }
}
