//! What the leader of a shard does for it: it tells the map how it is, splits it, settles it and
//! changes its members. And all replicas rest when they may.
//!
//! What it decides is the server's own [`rules`]; `src/node/shards/lead.rs` and `src/node/priority.rs` do
//! the same with a server and its threads. Stores have no thread that deletes the rows of the other side
//! of a split, so nothing waits for that, and no size is told.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{NodeId, ShardId, member_id};
use resp::Reply;
use talus_commands::feature_level;
use talus_node::rules::{self, Change};
use talus_replication::keyspace::{level, shard, split, users};
use talus_server::shards::Jobs;
use talus_server::shards::map::{Map, Row};

use crate::host::PERIOD;
use crate::journal::note;
use crate::parts::{Parts, Replica};

/// How long a snapshot may take.
const SNAPSHOT_MAX: Duration = Duration::from_secs(600);

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// For as long as the node runs. What fails is tried again, here or by the next leader.
pub async fn run(parts: Arc<Parts>) {
    let [mut standing, mut telling, mut changing] = <[Jobs; 3]>::default();
    loop {
        tokio::time::sleep(PERIOD).await;
        for replica in parts.replicas() {
            let (consensus, shard) = (replica.consensus.clone(), replica.consensus.shard());
            if shard == ShardId::SYSTEM || !consensus.rest() {
                let priority = consensus.priority_of(consensus.node());
                standing.start(shard, async move { consensus.stand_by(priority).await });
            }
            if is_untold(&parts, &replica) {
                let (parts, replica) = (Arc::clone(&parts), Arc::clone(&replica));
                telling.start(shard, async move { _ = tell(&parts, &replica).await });
            }
            if next_change(&parts, &replica).is_some() {
                changing.start(shard, make(Arc::clone(&parts), replica));
            }
        }
    }
}

/// The first slot and the row of a shard with data, if this is its leader and no members change.
fn row_of(replica: &Replica) -> Option<(u16, Row)> {
    let row = rules::row_of(&replica.consensus.status(), &replica.current.load(), None);
    replica.consensus.shard().first_slot().zip(row)
}

/// Whether a leader has something to tell the map.
pub fn is_untold(parts: &Parts, replica: &Replica) -> bool {
    row_of(replica).is_some_and(|(first, row)| rules::is_untold(&parts.map(), first, row))
}

async fn tell(parts: &Parts, replica: &Replica) -> Outcome {
    // An entry of its own: the row needs a new version, and the map the proof of a quorum.
    replica.consensus.read_index().await?;
    replica.consensus.write(Bytes::new()).await?;
    let (first, row) = row_of(replica).ok_or("it has changed")?;
    let note = shard::note(&first.to_string(), row.version, serde_json::to_string(&row)?);
    carry_out(parts, ShardId::SYSTEM, note).await?;
    parts.system.consensus.read_index().await?;
    Ok(())
}

fn next_change(parts: &Parts, replica: &Replica) -> Option<Change> {
    let own = Some(&replica.consensus).filter(|it| it.status().is_leader())?;
    let map = Map { plan: parts.boot.common.plan.as_ref()?.lock().clone(), ..parts.map() };
    let (common, store) = (shard::Common::default(), replica.current.load());
    rules::next_change(&map, &common, &store, own, &parts.system.consensus)
}

async fn make(parts: Arc<Parts>, replica: Arc<Replica>) {
    // Neither an old map nor an old state of the shard decides.
    let (system, own) = (&parts.system.consensus, &replica.consensus);
    if system.read_index().await.is_err() || own.read_index().await.is_err() {
        return;
    }
    let Some(change) = next_change(&parts, &replica) else { return };
    let made = make_change(&parts, &replica, &change).await.map_err(|why| why.to_string());
    note!("shard {}: {change:?}: {made:?}", own.shard());
}

async fn make_change(parts: &Parts, replica: &Replica, change: &Change) -> Outcome {
    let (consensus, store) = (&replica.consensus, replica.current.load_full());
    match *change {
        Change::Adopt => unreachable!("users, functions and limits never change here"),
        Change::Settle => {
            let request = shard::settle(store.slots().end, store.count_foreign()?);
            carry_out(parts, consensus.shard(), request).await?;
        }
        // Until then the cluster goes by the rules of the first version, which has no shards.
        Change::Split(_) if store.level() < feature_level() => {
            consensus.write_among(&consensus.status(), level::entry(feature_level())).await?;
        }
        Change::Split(at) => {
            let members = consensus.status();
            // A member that lags will need one from before the split.
            consensus.snapshot(SNAPSHOT_MAX).await?;
            consensus.write_among(&members, split::entry(at)).await?;
        }
        Change::Add(node) => add_learner(parts, replica, node).await?,
        Change::Promote(new) => consensus.promote(new, false).await?,
        Change::Replace(old, new) => consensus.replace(old, new, false).await?,
        Change::Remove(old) => consensus.remove(old, false).await?,
    }
    Ok(())
}

async fn add_learner(parts: &Parts, replica: &Replica, node: NodeId) -> Outcome {
    let consensus = &replica.consensus;
    let term = consensus.status().term;
    let told = carry_out(parts, consensus.shard(), shard::generation()).await?;
    let Reply::Integer(generation) = told else { panic!("{told:?} is no generation") };
    consensus.read_index().await?;
    consensus.snapshot(SNAPSHOT_MAX).await?;
    if consensus.status().term != term {
        return Err("another may have led meanwhile".into());
    }
    let member = member_id(node, generation.try_into()?);
    Ok(consensus.add_learner(member, crate::world::member(node)).await?)
}

async fn carry_out(parts: &Parts, shard: ShardId, request: Vec<Bytes>) -> Outcome<Reply> {
    match parts.write_to(shard, &users::own_item(request)).await {
        Reply::Error(error) => Err(error.into()),
        reply => Ok(reply),
    }
}
