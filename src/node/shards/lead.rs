//! What the leader of a shard does for it.
//!
//! Invariants
//! * One change of a shard is under way at a time. Until a split is settled there is no other: the parent keeps its members,
//!   and takes no snapshot, until the child has had a quorum.
//! * A replica that comes has an id that the shard has never seen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::log::v1::Item;
use raft::{Node, NodeId, ShardId, Status, member_id, node_of};
use resp::Reply;
use storage::SLOTS;

use super::{PERIOD, catch_up};
use crate::keyspace::{shard, split, users};
use crate::server::shards::Jobs;
use crate::server::shards::map::{Map, Move, Row};
use crate::server::{Replica, Server, Shards};

/// How long a snapshot for a new replica may take.
const SNAPSHOT_MAX: Duration = Duration::from_secs(600);
/// A size is told anew when it has changed by so many bytes, and by a quarter.
const BYTES_TOLD_MIN: u64 = 1 << 20;
/// So many splits are begun by one node at a time: each holds up its shard while files are flushed and linked.
const SPLITS_MAX: usize = 2;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The next thing to do for a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Take over the users, functions and limits of the system shard.
    Adopt,
    /// End the last split.
    Settle,
    /// Give the slots from this one on to a child.
    Split(u16),
    /// A learner at this node.
    Add(NodeId),
    /// A vote for this member.
    Promote(NodeId),
    /// The second member for the first.
    Replace(NodeId, NodeId),
    /// This member goes.
    Remove(NodeId),
}

/// For as long as the node runs.
pub(super) async fn run(server: Arc<Server>) {
    let (mut telling, mut changing) = (Jobs::default(), Jobs::default());
    let (mut splitting, mut seen) = (Vec::new(), server.shards.load().map());
    for round in 0.. {
        tokio::time::sleep(PERIOD).await;
        let shards = server.shards.load_full();
        let map = shards.map();
        let is_news = !Arc::ptr_eq(&map, &std::mem::replace(&mut seen, Arc::clone(&map)));
        splitting.retain(|shard| changing.is_busy(*shard));
        for replica in shards.due(round, is_news).into_iter().filter(|replica| replica.leads()) {
            let shard = replica.consensus.shard();
            if is_untold(&shards, &map, &replica) {
                telling.start(shard, tell(Arc::clone(&shards), Arc::clone(&replica)));
            }
            match next_change(&shards, &replica).filter(|_| !changing.is_busy(shard)) {
                Some(Change::Split(_)) if splitting.len() >= SPLITS_MAX => {}
                Some(change) => {
                    splitting.extend(matches!(change, Change::Split(_)).then_some(shard));
                    changing.start(shard, make(Arc::clone(&shards), replica));
                }
                None => {}
            }
        }
    }
}

/// The row of a shard with data, by a status of its leader; none while its members change.
fn row_of(shards: &Shards, replica: &Replica, status: &Status) -> Option<Row> {
    let (store, route) =
        (replica.current.load(), shards.route_of(replica.consensus.shard().first_slot()?));
    let is_steady =
        status.is_leader() && !status.is_joint() && status.applied >= status.membership_index;
    is_steady.then(|| Row {
        version: status.applied,
        end: store.slots().end,
        term: status.term,
        leader: node_of(status.node),
        voters: status.voters.clone(),
        learners: status.learners.clone(),
        bytes: (!store.has_foreign_rows()).then(|| route.data_bytes()),
    })
}

fn is_untold(shards: &Shards, map: &Map, replica: &Replica) -> bool {
    let Some(row) = replica.consensus.glance(|status| row_of(shards, replica, status)) else {
        return false;
    };
    let Some(told) = replica.consensus.shard().first_slot().and_then(|first| map.rows.get(&first))
    else {
        return true;
    };
    let has_grown = match (told.bytes, row.bytes) {
        (Some(old), Some(new)) => old.abs_diff(new) > BYTES_TOLD_MIN.max(old / 4),
        (old, new) => old != new,
    };
    has_grown || Row { version: told.version, bytes: told.bytes, ..row } != *told
}

async fn tell(shards: Arc<Shards>, replica: Arc<Replica>) {
    // An entry of its own: the row needs a new version, and the map the proof of a quorum.
    if replica.consensus.read_index().await.is_err()
        || replica.consensus.write(Default::default()).await.is_err()
    {
        return;
    }
    let (first, status) =
        (replica.consensus.shard().first_slot().unwrap_or(0), replica.consensus.status());
    if let Some(row) = row_of(&shards, &replica, &status) {
        let note = shard::note(&first.to_string(), row.version, serde_json::json!(row).to_string());
        // What has not arrived is told again.
        shards.system.carry_out(note).await;
        let _ = catch_up(&shards).await;
    }
}

fn next_change(shards: &Shards, replica: &Replica) -> Option<Change> {
    let (map, store) = (shards.map(), replica.current.load());
    if !store.is_split() {
        return (!map.plan.splits.is_empty()).then_some(Change::Split(0));
    }
    let slots = store.slots();
    if !store.is_settled() {
        let has_child_led = slots.end == SLOTS || map.rows.contains_key(&slots.end);
        return has_child_led.then_some(Change::Settle);
    }
    if slots.is_empty() {
        return None;
    }
    if shards
        .common()
        .is_news_to(&store.view(0, 0))
        .unwrap_or_else(|fault| crate::fault::fatal(&fault))
    {
        return Some(Change::Adopt);
    }
    // From the middle, so that the halves go on side by side.
    let splits =
        Vec::from_iter(map.plan.splits.range(slots.start + 1..slots.end.max(slots.start + 1)));
    if let Some(at) = splits.get(splits.len() / 2) {
        return Some(Change::Split(**at));
    }
    let moving = map.plan.moving.filter(|it| it.shard == slots.start);
    let for_good = shards.system.consensus.glance(|it| {
        it.members.iter().filter(|(_, node)| node.replica).map(|(id, _)| *id).collect()
    });
    let change = replica.consensus.glance(|status| change_of_members(status, moving, &for_good));
    // Its snapshot would carry them along.
    change.filter(|change| !matches!(change, Change::Add(_)) || !store.has_foreign_rows())
}

/// Learners are those of the move, and one at each node that is a learner for good.
pub fn change_of_members(
    status: &Status,
    moving: Option<Move>,
    for_good: &BTreeSet<NodeId>,
) -> Option<Change> {
    let at = |members: &BTreeSet<NodeId>, node| {
        members.iter().copied().find(|id| Some(node_of(*id)) == node)
    };
    let Move { from, to, .. } = moving.unwrap_or(Move { shard: 0, from: None, to: None });
    let is_wanted = |node: NodeId| Some(node) == to || for_good.contains(&node);
    if let Some(stray) = status.learners.iter().find(|id| !is_wanted(node_of(**id))) {
        return Some(Change::Remove(*stray));
    }
    let is_missing = |node: &&NodeId| !status.members.keys().any(|id| node_of(*id) == **node);
    if let Some(node) = to.iter().chain(for_good).find(is_missing) {
        return Some(Change::Add(*node));
    }
    match (at(&status.voters, from), at(&status.learners, to)) {
        // A sole voter has nobody to hand the lead to before the new one votes.
        (Some(old), Some(new)) if status.voters.len() > 1 => Some(Change::Replace(old, new)),
        (_, Some(new)) => Some(Change::Promote(new)),
        (old, None) => old.map(Change::Remove),
    }
}

/// What fails is tried again, here or by the next leader.
async fn make(shards: Arc<Shards>, replica: Arc<Replica>) {
    let shard = replica.consensus.shard();
    // Neither an old plan nor an old state of the shard decides.
    if catch_up(&shards).await.is_err() || replica.consensus.read_index().await.is_err() {
        return;
    }
    let Some(change) = next_change(&shards, &replica).filter(|_| replica.leads()) else { return };
    match make_change(&shards, &replica, &change).await {
        Ok(()) => tracing::info!(first = shard.first_slot(), ?change, "a shard has changed"),
        Err(why) => {
            tracing::info!(first = shard.first_slot(), ?change, %why, "a shard has not changed yet");
            tokio::time::sleep(5 * PERIOD).await;
        }
    }
}

async fn make_change(shards: &Shards, replica: &Replica, change: &Change) -> Outcome {
    let consensus = &replica.consensus;
    match *change {
        Change::Adopt => {
            let item = users::own_item(shards.common().request.clone());
            agreed(replica.write(&[Item { is_part: true, ..item }]).await.swap_remove(0))?;
        }
        Change::Settle => {
            let store = replica.current.load_full();
            let end = store.slots().end;
            let counts = tokio::task::spawn_blocking(move || store.count_foreign()).await??;
            agreed(replica.carry_out(shard::settle(end, counts)).await)?;
        }
        Change::Split(at) => split_at(shards, replica, at).await?,
        Change::Add(node) => add_learner(shards, replica, node).await?,
        Change::Promote(new) => consensus.promote(new, false).await?,
        Change::Replace(old, new) => consensus.replace(old, new, false).await?,
        Change::Remove(old) => consensus.remove(old, false).await?,
    }
    Ok(())
}

/// Returns when the child leads, or should have.
async fn split_at(shards: &Shards, replica: &Replica, at: u16) -> Outcome {
    const BIRTH_MAX: u32 = 20;
    let members = replica.consensus.status();
    // A member that lags will need one from before the split. And it flushes now, not while the shard waits for it.
    replica.consensus.snapshot(SNAPSHOT_MAX).await?;
    replica.consensus.write_among(&members, split::entry(at)).await?;
    let has_leader = || {
        shards
            .replica(ShardId::from_slot(at))
            .is_some_and(|it| it.consensus.glance(|it| it.leader.is_some()))
    };
    for _ in (0..BIRTH_MAX).take_while(|_| !has_leader()) {
        tokio::time::sleep(PERIOD).await;
    }
    Ok(())
}

async fn add_learner(shards: &Shards, replica: &Replica, node: NodeId) -> Outcome {
    let address: Option<Node> = shards.system.consensus.glance(|it| it.members.get(&node).cloned());
    let address = address.ok_or("that node is no member any more")?;
    let term = || replica.consensus.glance(|it| it.term);
    let begun = term();
    let Reply::Integer(generation) = agreed(replica.carry_out(shard::generation()).await)? else {
        return Err("the shard has told no generation".into());
    };
    let generation =
        generation.try_into().map_err(|_| "the shard has had as many replicas as it can")?;
    replica.consensus.read_index().await?;
    replica.consensus.snapshot(SNAPSHOT_MAX).await?;
    if term() != begun {
        return Err("another may have led meanwhile".into());
    }
    Ok(replica.consensus.add_learner(member_id(node, generation), address).await?)
}

fn agreed(reply: Reply) -> Result<Reply, resp::ReplyError> {
    match reply {
        Reply::Error(error) => Err(error),
        reply => Ok(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(voters: &[NodeId], learners: &[NodeId]) -> Status {
        let members = voters.iter().chain(learners).map(|id| (*id, Node::default())).collect();
        let [voters, learners] = [voters, learners].map(|ids| ids.iter().copied().collect());
        Status { voters, learners, members, ..Status::default() }
    }

    #[test]
    fn a_move_goes_on_from_wherever_it_was_left() {
        let (new, moving) = (member_id(4, 7), Some(Move { shard: 0, from: Some(1), to: Some(4) }));
        let next = |voters, learners| {
            change_of_members(&status(voters, learners), moving, &BTreeSet::new())
        };
        assert_eq!(next(&[1, 2, 3], &[]), Some(Change::Add(4)));
        let with_new = [new];
        assert_eq!(next(&[1, 2, 3], &with_new), Some(Change::Replace(1, new)));
        assert_eq!(next(&[1], &with_new), Some(Change::Promote(new)));
        let (both, done) = ([1, 2, 3, new], [2, 3, new]);
        assert_eq!(next(&both, &[]), Some(Change::Remove(1)));
        assert_eq!(next(&done, &[]), None);
    }

    #[test]
    fn only_learners_for_good_outlast_a_move() {
        let for_good = BTreeSet::from([5]);
        assert_eq!(
            change_of_members(&status(&[1], &[4, 5]), None, &for_good),
            Some(Change::Remove(4))
        );
        assert_eq!(change_of_members(&status(&[1], &[]), None, &for_good), Some(Change::Add(5)));
        assert_eq!(change_of_members(&status(&[1], &[5]), None, &for_good), None);
    }
}
