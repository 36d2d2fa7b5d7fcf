//! The replicas of shards with data at a node: it starts those that are born, makes empty ones where
//! the map names it, and deletes those that it names no more.
//!
//! What it decides is the server's own [`rules`]; `src/node/shards/host.rs` does the same with a server and its threads.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft::{NodeId, ShardId};
use talus_base::identity::{Listed, Roster};
use talus_node::rules;
use talus_server::shards::map::Map;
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
            parts.router(ShardId::from_slot(*first)).guess(row.term, row.nodes());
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
            Some(it) if rules::is_removed(map, shard, listed) => delete(parts, &it, listed).await?,
            Some(_) => {}
        }
    }
    let stores = || {
        parts.replicas().iter().map(|it| (it.consensus.shard(), it.current.load_full())).collect()
    };
    // Far sooner than in the server, so that parents often apply a split after the child has begun empty.
    let is_stalled =
        |shard| parts.replica(shard).is_some_and(|it| it.consensus.status().leader.is_none());
    for (first, row) in &map.rows {
        if let Some(new) =
            rules::missing(parts.boot.node, *first, row, &parts.roster, stores, is_stalled)
        {
            parts.roster.bear(ShardId::from_slot(*first), new.member, new.since, |_| Ok(()))?;
        }
    }
    Ok(())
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
    if parent_leads {
        tokio::spawn(async move { consensus.campaign_if_newborn().await });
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
