//! What the leader of a shard does for it, by the [`rules`].
//!
//! Invariants
//! * One change of a shard is under way at a time. Until a split is settled there is no other: the parent keeps its members,
//!   and takes no snapshot, until the child has had a quorum.
//! * A replica that comes has an id that the shard has never seen.

use std::sync::Arc;
use std::time::Duration;

use proto::log::v1::Item;
use raft::{Mutant, Node, NodeId, ShardId, Status, member_id};
use resp::Reply;

use super::context::{Context, blocking};
use super::rules::{self, Change};
use super::{PERIOD, catch_up};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_replication::keyspace::{shard, split, users};
use talus_server::damage::contain;
use talus_server::shards::Jobs;
use talus_server::shards::map::{Map, Move, Row};
use talus_server::{Replica, Shards};

/// How long a snapshot for a new replica may take.
const SNAPSHOT_MAX: Duration = Duration::from_secs(600);
/// So many splits are begun by one node at a time: each holds up its shard while files are flushed and linked.
const SPLITS_MAX: usize = 2;
/// Within so many periods a new shard has a leader, and its first snapshots.
const BIRTH_PERIODS_MAX: u32 = 20;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// For as long as the node runs.
pub async fn run<C: Context>(node: Arc<C>) {
    let [mut telling, mut changing, mut fetching] = <[Jobs; 3]>::default();
    let (mut splitting, mut seen) = (Vec::new(), node.shards().map());
    for round in 0.. {
        tokio::time::sleep(PERIOD).await;
        let shards = node.shards();
        let map = shards.map();
        let is_news = !Arc::ptr_eq(&map, &std::mem::replace(&mut seen, Arc::clone(&map)));
        splitting.retain(|shard| changing.is_busy(*shard));
        for replica in shards.due(round, is_news).into_iter().filter(|replica| replica.leads()) {
            let shard = replica.consensus.shard();
            if is_untold::<C>(&shards, &map, &replica) {
                telling.start(shard, tell::<C>(Arc::clone(&shards), Arc::clone(&replica)));
            }
            if let Some(fetch) = fetch_common(&shards, &replica) {
                // One for all shards at a time: after a failover they are many.
                fetching.start(ShardId::SYSTEM, fetch);
                continue;
            }
            match next_change::<C>(&shards, &replica).filter(|_| !changing.is_busy(shard)) {
                Some(Change::Split(_)) if splitting.len() >= SPLITS_MAX => {}
                Some(change) => {
                    splitting.extend(matches!(change, Change::Split(_)).then_some(shard));
                    changing.start(shard, make::<C>(Arc::clone(&shards), replica));
                }
                None => {}
            }
        }
    }
}

/// The first slot and the row of a shard with data, by a status of its leader.
fn row_of<C: Context>(shards: &Shards, replica: &Replica, status: &Status) -> Option<(u16, Row)> {
    let (first, store) = (replica.consensus.shard().first_slot()?, replica.current.load());
    let bytes = C::shard_bytes(shards, first, &store);
    Some((first, rules::row_of(status, &store, bytes)?))
}

/// Whether a replica leads its shard and has to update the shard's row in the map.
pub fn is_untold<C: Context>(shards: &Shards, map: &Map, replica: &Replica) -> bool {
    let row = replica.consensus.glance(|status| row_of::<C>(shards, replica, status));
    row.is_some_and(|(first, row)| rules::is_untold(map, first, row))
}

async fn tell<C: Context>(shards: Arc<Shards>, replica: Arc<Replica>) {
    // An entry of its own: the row needs a new version, and the map the proof of a quorum.
    if replica.consensus.read_index().await.is_err()
        || replica.consensus.write(Default::default()).await.is_err()
    {
        return;
    }
    if let Some((first, row)) = row_of::<C>(&shards, &replica, &replica.consensus.status()) {
        let note = shard::note(&first.to_string(), row.version, serde_json::json!(row).to_string());
        // What has not arrived is told again.
        shards.system.carry_out(note).await;
        let _ = catch_up(&shards).await;
    }
}

/// What brings the one row that the rules read into memory, if a store has to be opened for that.
fn fetch_common(shards: &Shards, replica: &Replica) -> Option<impl Future<Output = ()> + use<>> {
    let store = Some(replica.current.load_full()).filter(|it| it.is_suspended())?;
    let (common, view) = (shards.common(), store.view(0, 0));
    view.steps().spare_files();
    let _ = common.is_news_to(&view);
    let row = view.steps().left()?;
    drop(view);
    let fetch = move || store.fetch(&row, 0, &[]).unwrap_or_else(|fault| contain(&store, &fault));
    Some(async { _ = blocking(fetch).await })
}

fn next_change<C: Context>(shards: &Shards, replica: &Replica) -> Option<Change> {
    let (store, system) = (replica.current.load(), &shards.system.consensus);
    let change =
        rules::next_change(&shards.map(), &shards.common(), &store, &replica.consensus, system);
    // A snapshot for a new replica would include the out-of-range rows.
    let is_cleaned_up = || C::shard_bytes(shards, store.slots().start, &store).is_some();
    change.filter(|change| !matches!(change, Change::Add(_)) || is_cleaned_up())
}

/// What fails is tried again, here or by the next leader.
async fn make<C: Context>(shards: Arc<Shards>, replica: Arc<Replica>) {
    let shard = replica.consensus.shard();
    // Neither an old plan nor an old state of the shard decides.
    if catch_up(&shards).await.is_err() || replica.consensus.read_index().await.is_err() {
        return;
    }
    let Some(change) = next_change::<C>(&shards, &replica).filter(|_| replica.leads()) else {
        return;
    };
    match make_change(&shards, &replica, &change).await {
        Ok(()) => tracing::info!(first = shard.first_slot(), ?change, "shard change completed"),
        Err(why) => {
            tracing::info!(first = shard.first_slot(), ?change, %why, "shard change did not complete; retrying if it is still needed");
            tokio::time::sleep(5 * PERIOD).await;
        }
    }
}

async fn make_change(shards: &Shards, replica: &Replica, change: &Change) -> Outcome {
    let consensus = &replica.consensus;
    if let Change::Promote(new) | Change::Replace(_, new) = *change {
        let planned = shards.map().plan.move_of(replica.current.load().slots().start);
        tokio::select! {
            biased;
            () = await_interruption(shards, planned) => return Err("the move was cancelled or a replica is damaged".into()),
            has_log = consensus.await_log(new) => has_log?,
        }
    }
    match *change {
        Change::Adopt => {
            let item = users::own_item(shards.common().request.clone());
            agreed(replica.write(&[Item { is_part: true, ..item }]).await.swap_remove(0))?;
        }
        Change::Settle => {
            let store = replica.current.load_full();
            let end = store.slots().end;
            let count = move || store.count_foreign().inspect_err(|why| _ = store.note_damage(why));
            let counts = blocking(count).await??;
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

/// Returns when the move leaves the plan, or the damaged members of its shard change: those are removed first.
async fn await_interruption(shards: &Shards, planned: Option<Move>) {
    let Some(Move { shard, .. }) = planned else { return };
    let damaged = || shards.map().plan.damaged.get(&shard).cloned();
    let known = damaged();
    while shards.map().plan.move_of(shard) == planned && damaged() == known {
        tokio::time::sleep(PERIOD).await;
    }
}

/// Returns when the child leads, or should have.
async fn split_at(shards: &Shards, replica: &Replica, at: u16) -> Outcome {
    if replica.consensus.shard() != ShardId::SYSTEM {
        await_first_snapshots(replica).await?;
    }
    let members = replica.consensus.status();
    // A member that lags will need one from before the split. And it flushes now, not while the shard waits for it.
    replica.consensus.snapshot(SNAPSHOT_MAX).await?;
    // The entry has no effect while the shard has intents.
    let needs_pause = replica.consensus.shard() != ShardId::SYSTEM
        && replica.level() >= COMPATIBILITY_LEVEL
        && !Mutant::SplitUnderLocks.is_on();
    let paused = if needs_pause { Some(shards.pause_for_split(replica).await?) } else { None };
    replica.consensus.write_among(&members, split::entry(at)).await?;
    drop(paused);
    let has_leader = || {
        shards
            .replica(ShardId::from_slot(at))
            .is_some_and(|it| it.consensus.glance(|it| it.leader.is_some()))
    };
    for _ in (0..BIRTH_PERIODS_MAX).take_while(|_| !has_leader()) {
        tokio::time::sleep(PERIOD).await;
    }
    Ok(())
}

/// A parent takes no snapshot until it is settled. Should this node die before, the next leader may have to send one to get the
/// quorum for that.
async fn await_first_snapshots(replica: &Replica) -> Outcome {
    for _ in 0..BIRTH_PERIODS_MAX {
        if replica.consensus.has_quorum_of_snapshots().await {
            return Ok(());
        }
        tokio::time::sleep(PERIOD).await;
    }
    Err("too few voters have taken their first snapshot".into())
}

async fn add_learner(shards: &Shards, replica: &Replica, node: NodeId) -> Outcome {
    let address: Option<Node> = shards.system.consensus.glance(|it| it.members.get(&node).cloned());
    let address = address.ok_or("the target node is no longer a member")?;
    let term = || replica.consensus.glance(|it| it.term);
    let begun = term();
    let Reply::Integer(generation) = agreed(replica.carry_out(shard::generation()).await)? else {
        return Err("the shard did not return a replica generation".into());
    };
    let generation =
        generation.try_into().map_err(|_| "the shard has used all of its replica generations")?;
    replica.consensus.read_index().await?;
    // The new replica has no log from before its snapshot, and may soon be the only one.
    replica.hold.await_archive(replica.consensus.snapshot(SNAPSHOT_MAX).await?).await;
    if term() != begun {
        return Err("the term changed while the snapshot was being taken".into());
    }
    Ok(replica.consensus.add_learner(member_id(node, generation), address).await?)
}

fn agreed(reply: Reply) -> Result<Reply, resp::ReplyError> {
    match reply {
        Reply::Error(error) => Err(error),
        reply => Ok(reply),
    }
}
