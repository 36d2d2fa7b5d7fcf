//! The replicas of shards with data at a node: it starts those that are born, makes empty ones where
//! the map names it, and deletes those that it names no more.
//!
//! This follows the rules of `src/node/shards/host.rs`, which needs a server and its threads. What
//! changes there has to change here.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, ShardId};
use talus::identity::{Listed, Roster};
use talus::node::is_removed;
use talus::server::shards::map::{Map, Row};
use tokio::time::timeout;

use crate::parts::{Parts, Replica};

/// Between two looks at what is to be done.
pub const PERIOD: Duration = Duration::from_millis(100);

/// Until its files or its log fail.
pub async fn run(parts: Arc<Parts>) {
    let mut old = Map::default();
    loop {
        let map = parts.map();
        for (first, row) in map.rows.iter().filter(|(first, row)| old.rows.get(first) != Some(row))
        {
            let others = row.voting_nodes().into_iter().filter(|node| *node != row.leader);
            let nodes = [row.leader].into_iter().chain(others).collect();
            parts.router(ShardId::from_slot(*first)).guess(row.term, nodes);
        }
        if let Err(error) = look_after_all(&parts, &map).await {
            return (parts.boot.on_fault)(&error.to_string());
        }
        old = map;
        let _ = timeout(PERIOD, parts.roster.born.notified()).await;
    }
}

async fn look_after_all(parts: &Parts, map: &Map) -> io::Result<()> {
    for (shard, listed) in parts.roster.running().into_iter().rev() {
        match parts.replica(shard) {
            None => open(parts, shard, listed.member).await?,
            Some(it) if is_removed(map, shard, listed) => delete(parts, &it, listed).await?,
            Some(_) => {}
        }
    }
    for (first, row) in &map.rows {
        if let Some(member) = missing(parts, *first, row) {
            parts.roster.bear(ShardId::from_slot(*first), member, row.version, |_| Ok(()))?;
        }
    }
    Ok(())
}

/// The member that a row has at this node, if that is to begin empty now: no replica here may yet
/// bear it.
fn missing(parts: &Parts, first: u16, row: &Row) -> Option<NodeId> {
    let member = row.member_at(parts.boot.node)?;
    let may_bear = |replica: &Arc<Replica>| {
        let store = replica.current.load();
        store.applied().is_some() && store.slots().contains(&first)
    };
    let is_closed = |(shard, _): &(ShardId, Listed)| parts.replica(*shard).is_none();
    let is_free =
        !parts.replicas().iter().any(may_bear) && !parts.roster.running().iter().any(is_closed);
    (is_free && parts.roster.admits(ShardId::from_slot(first), member)).then_some(member)
}

async fn open(parts: &Parts, shard: ShardId, member: NodeId) -> io::Result<()> {
    // Whoever made the replica again would remove this file.
    let mark = parts.roster.dir_of(shard, member).join("RAN");
    let has_run = mark.exists();
    std::fs::write(mark, [])?;
    parts.boot.common.laws.of(shard).lock().runs(member, has_run);
    let before = shard.first_slot().and_then(|first| first.checked_sub(1));
    let parent = parts.replica(before.map_or(ShardId::SYSTEM, |slot| parts.shard_of(slot)));
    let consensus = parts.open(shard, member).await?.consensus.clone();
    let parent_leads = parent.is_some_and(|it| it.consensus.status().is_leader());
    if parent_leads && consensus.glance(|it| it.term == 0 && it.voters.contains(&member)) {
        tokio::spawn(async move { consensus.campaign().await });
    }
    Ok(())
}

async fn delete(parts: &Parts, replica: &Replica, listed: Listed) -> io::Result<()> {
    let shard = replica.consensus.shard();
    parts.close(replica).await;
    replica.current.load().close().map_err(io::Error::other)?;
    parts.roster.remove(shard, listed)?;
    parts.boot.common.laws.of(shard).lock().deleted(listed.member);
    parts.wal.forget(Roster::log_of(shard, listed.member))?;
    std::fs::remove_dir_all(parts.roster.dir_of(shard, listed.member))
}
