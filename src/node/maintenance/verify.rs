//! Whether the replicas have the same data, and what becomes of one that has not.
//!
//! The leader holds new entries for a moment, so that every replica comes to stand at the same log index,
//! and has each take the digest of that state; writes go on while the digests are computed. By schedule
//! that is done for a few slots at a time, all day long.
//!
//! Invariants
//! * A replica is condemned only by a majority of the voters that agree with each other. They go on as a
//!   quorum, so that taking it out never stops the cluster.
//! * Who is behind, away or of an older version is not compared, and nothing follows for it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use raft::{MembershipError, Node, NodeId, ShardId, node_of};
use storage::SLOTS;
use tokio::time::{sleep, timeout};

use crate::api::backend::{self, facts};
use crate::api::orders::{self, Order};
use talus_admin::backend::State;
use talus_admin::digest::ReplicaDigest;
use talus_admin::{ClusterFacts, Code, DigestView, Refusal};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_server::{Replica, Server};

/// How long a replica may take over its digest.
pub(crate) const DIGEST_MAX: Duration = Duration::from_secs(300);
/// How long writes wait for replicas to come to the index, for one digest of everything …
const DIGEST_HOLD_MAX: Duration = Duration::from_secs(2);
/// … for each of the ranges that somebody asks for …
const RANGE_HOLD_MAX: Duration = Duration::from_millis(500);
/// … and if nobody has asked. Who takes longer is compared another time.
const SCHEDULED_HOLD_MAX: Duration = Duration::from_millis(50);
/// Into how many ranges the schedule divides the slots at most; no more than one a second.
const RANGES_MAX: u64 = 256;
/// So many shards are compared at a time when somebody waits for all of them.
const SHARDS_MAX: usize = 4;

/// The start of the cause with which a diverged replica is set aside.
pub(crate) const DIVERGED: &str = "its data differs from the majority's";

/// The digests of all data, at the leader. Nothing follows from them.
pub(crate) async fn digest(server: &Arc<Server>) -> Result<DigestView, Refusal> {
    let view = compare(server, &server.replica.load_full(), &(0..SLOTS), DIGEST_HOLD_MAX).await?;
    with_shards(server, view, 0..SLOTS, false).await
}

/// Verifies some slots, at the leader.
pub(crate) async fn on_demand(
    server: &Arc<Server>,
    slots: Range<u16>,
) -> Result<DigestView, Refusal> {
    let view = verify(server, &server.replica.load_full(), slots.clone(), RANGE_HOLD_MAX).await?;
    with_shards(server, view, slots, true).await
}

/// Adds to the view of the system shard those of the shards that have these slots, each by its leader.
async fn with_shards(
    server: &Arc<Server>,
    mut view: DigestView,
    slots: Range<u16>,
    condemns: bool,
) -> Result<DigestView, Refusal> {
    let map = server.shards.load().map();
    let rows = map.rows.range(..slots.end).filter(|(_, row)| row.end > slots.start);
    let asked = Vec::from_iter(rows.map(|(&shard, _)| {
        let order = Order::Compare { shard, slots: slots.clone(), condemns };
        orders::ask_leader_of(server, shard, order).map(move |answer| (shard, answer))
    }));
    let mut answers = stream::iter(asked).buffered(SHARDS_MAX);
    while let Some((first, answer)) = answers.next().await {
        view.add(first, answer?);
    }
    Ok(view)
}

/// At the leader of the shard that begins at a slot.
pub(crate) async fn of_shard(
    server: &Arc<Server>,
    first: u16,
    slots: Range<u16>,
    condemns: bool,
) -> Result<DigestView, Refusal> {
    let replica = replica_of(server, Some(first))?;
    match condemns {
        true => verify(server, &replica, slots, RANGE_HOLD_MAX).await,
        false => compare(server, &replica, &slots, DIGEST_HOLD_MAX).await,
    }
}

/// This node's replica of the shard that begins at a slot, or of the system shard.
pub(crate) fn replica_of(server: &Server, first: Option<u16>) -> Result<Arc<Replica>, Refusal> {
    let replica = server.shards.load().replica(first.map_or(ShardId::SYSTEM, ShardId::from_slot));
    replica.ok_or_else(|| {
        Refusal::new(Code::NoLeader, "has no replica of the shard").help("ask again")
    })
}

/// Verifies one range after the other whenever this node leads, for as long as it runs.
pub(crate) async fn regularly(server: Arc<Server>) {
    let mut settings = server.config.changes();
    // Not always from the first slot, or nodes that are restarted often would never come to the last.
    let (mut first, mut last_time) = (rand::random::<u16>() % SLOTS, talus_base::clock::now());
    loop {
        let interval = server.config.config().raft.verify_interval_s.duration();
        let ranges = interval.as_secs().min(RANGES_MAX) as u16;
        let left = (interval / u32::from(ranges.max(1))).saturating_sub(last_time.elapsed());
        tokio::select! {
            () = sleep(left), if ranges > 0 => {}
            _ = settings.changed() => continue,
        }
        let slots = first..SLOTS.min(first + SLOTS.div_ceil(ranges));
        (first, last_time) = (slots.end % SLOTS, talus_base::clock::now());
        for replica in server.shards.load_full().replicas() {
            let (status, own) = (replica.consensus.status(), replica.current.load().slots());
            let is_concerned = own.is_empty() || (own.start < slots.end && slots.start < own.end);
            if is_concerned && status.is_leader() && status.members.len() > 1 {
                // Whoever leads now has a schedule, too.
                let _ = verify(&server, &replica, slots.clone(), SCHEDULED_HOLD_MAX).await;
            }
        }
    }
}

async fn verify(
    server: &Arc<Server>,
    replica: &Replica,
    slots: Range<u16>,
    hold: Duration,
) -> Result<DigestView, Refusal> {
    let members = replica.consensus.status().members;
    let mut view = compare(server, replica, &slots, hold).await?;
    let place =
        format!("in slots {} to {} at log index {}", slots.start, slots.end - 1, view.index);
    let counters = &server.telemetry.counters;
    if !view.equal {
        counters.verifications_failed.increment();
        tracing::error!(diverged = ?view.diverged, digests = ?view.replicas, "replicas differ {place}");
    } else if view.replicas.iter().all(|replica| replica.digest.is_some()) {
        counters.slots_verified.add(slots.len() as u64);
    }
    // This node last: it gives the orders.
    let own = server.replica.load().identity.node;
    view.diverged.sort_by_key(|id| *id == own);
    let mut outcome = Ok(());
    let can_repair = server.replica.load().level() >= COMPATIBILITY_LEVEL;
    let shard = replica.consensus.shard().first_slot().filter(|_| can_repair);
    for id in &view.diverged {
        let member = members.keys().copied().find(|it| node_of(*it) == *id).unwrap_or(*id);
        let order = match shard {
            Some(shard) => Order::SetAside { shard, member, place: place.clone() },
            None => Order::Condemn { place: place.clone() },
        };
        let condemned = orders::give(server, *id, order);
        if let Err::<(), _>(refusal) = condemned.await {
            let help = format!("it differs {place} and may still serve: talus cluster remove {id}");
            tracing::error!("{refusal}; {help}");
            outcome = Err(refusal.help(help));
        }
    }
    outcome.map(|()| view)
}

/// Has the host set a diverged replica of a data shard aside, and waits until it no longer serves.
pub(crate) async fn set_aside(server: &Server, first: u16, member: NodeId, place: &str) {
    while let Ok(replica) = replica_of(server, Some(first))
        && replica.consensus.node() == member
        && replica.barred().is_none()
    {
        replica.current.load().mark_damaged(format!("{DIVERGED} {place}"));
        sleep(Duration::from_millis(20)).await;
    }
}

async fn compare(
    server: &Arc<Server>,
    replica: &Replica,
    slots: &Range<u16>,
    hold: Duration,
) -> Result<DigestView, Refusal> {
    let term = term_led(replica).ok_or_else(leader_changed)?;
    let held = replica.packer.hold().await;
    let status = replica.consensus.status();
    let (index, shard) = (status.last_log, replica.consensus.shard().first_slot());
    let part = &Part { shard, index, slots: slots.clone() };
    let mut begun =
        join_all(status.members.iter().map(|(id, node)| ask(server, node_of(*id), node, part)));
    let in_time = timeout(hold, &mut begun).await;
    drop(held);
    let begun = match in_time {
        Ok(answers) => answers,
        Err(_) => begun.await,
    };
    let fetched = status.members.iter().zip(begun);
    let fetched = fetched.map(|((id, node), first)| fetch(server, node_of(*id), node, part, first));
    let digests = join_all(fetched).await;
    // A new leader's first entry takes replicas beyond the index.
    if digests.iter().any(|it| it.error.is_some()) && term_led(replica) != Some(term) {
        return Err(leader_changed());
    }
    Ok(DigestView::of(index, digests, &backend::voter_sets(&status)))
}

/// The term in which a replica leads, if it does.
fn term_led(replica: &Replica) -> Option<u64> {
    replica.consensus.glance(|status| status.is_leader().then_some(status.term))
}

fn leader_changed() -> Refusal {
    Refusal::new(Code::NoLeader, "the leader has changed").help("ask again")
}

/// Of what a digest is taken.
struct Part {
    shard: Option<u16>,
    index: u64,
    slots: Range<u16>,
}

/// A digest, none while it is computed, or why there will be none.
type Answer = Result<Option<String>, String>;

async fn ask(server: &Arc<Server>, id: NodeId, node: &Node, part: &Part) -> Answer {
    let (replica, &Part { shard, index, ref slots }) = (server.replica.load_full(), part);
    if id == replica.identity.node || slots.len() < SLOTS.into() || shard.is_some() {
        let order = Order::Digest { index, slots: slots.clone(), shard };
        return orders::give(server, id, order).await.map_err(|refusal| refusal.message);
    }
    // All slots are asked for as every version understands it.
    let asked = timeout(DIGEST_MAX, backend::ask_remote(&replica, node, index)).await;
    let report = asked.map_err(|_| "did not answer in time")??;
    if report.node != id || report.cluster != replica.identity.cluster().to_string() {
        return Err(format!("node {} answers at its address", report.node));
    }
    report.error.map_or(Ok(report.digest), Err)
}

/// Asks again until the digest is computed.
async fn fetch(
    server: &Arc<Server>,
    id: NodeId,
    node: &Node,
    part: &Part,
    mut answer: Answer,
) -> ReplicaDigest {
    let deadline = talus_base::clock::now() + DIGEST_MAX;
    while answer == Ok(None) && talus_base::clock::now() < deadline {
        sleep(Duration::from_millis(20)).await;
        answer = ask(server, id, node, part).await;
    }
    let digest = answer.and_then(|digest| digest.ok_or_else(|| "did not finish in time".into()));
    ReplicaDigest { id, digest: digest.clone().ok(), error: digest.err() }
}

/// Only data that is known to be wrong is dropped, and only where no shard needs the node.
pub(crate) async fn check_rebuild(
    server: &Server,
    facts: &ClusterFacts,
    id: NodeId,
) -> Result<(), Refusal> {
    match facts.member(id).ok_or(MembershipError::UnknownMember(id))?.state {
        State::Diverged => crate::shards::vacate::check_dispensable(server, id).await,
        State::Unreachable => Err(MembershipError::Silent(id).into()),
        _ => Err(Refusal::new(Code::Conflict, format!("node {id} is not marked as diverged"))
            .help("run `talus cluster verify` to compare the replicas")),
    }
}

/// At the leader: removes a member that has diverged, and has it join again. It gets a new id, because with
/// its files it forgets what it has promised under the old one.
pub(crate) async fn rebuild(server: &Arc<Server>, id: NodeId) -> Result<(), Refusal> {
    check_rebuild(server, &facts(server).await, id).await?;
    // It is not left half done when whoever asked is gone.
    let rebuilt = tokio::spawn(remove_and_rejoin(Arc::clone(server), id)).await;
    rebuilt.map_err(|error| Refusal::new(Code::Fault, error.to_string()))?
}

async fn remove_and_rejoin(server: Arc<Server>, id: NodeId) -> Result<(), Refusal> {
    let replica = server.replica.load_full();
    let status = replica.consensus.status();
    let node = status.members.get(&id).ok_or(MembershipError::UnknownMember(id))?;
    replica.consensus.remove(id, false).await?;
    let address = server.config.config().advertised().resp;
    let order = Order::Rejoin { address, votes: status.is_full_member(id) };
    orders::send(&replica, id, node, order).await.map_err(|refusal| {
        Refusal::new(refusal.code, format!("node {id} is removed, but: {refusal}"))
            .help("start it with --join and an empty --data-dir")
    })
}
