//! WAIT and WAITAOF.
//!
//! A write is answered after a quorum has it on disk, so neither is needed to be safe; both tell
//! how many nodes besides the leader have it by now. The leader knows how far each member is;
//! another node asks it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Consensus, Role, ShardId};
use resp::{Reply, ReplyError};

use super::blocked::{self, Unblock};
use crate::shards::map::Map;
use crate::shards::survey::Seen;
use crate::{Client, Server, read};
use talus_replication::keyspace::Keyspace;

/// How long the leader has to answer once more when the time is over.
const LAST_LOOK_MAX: Duration = Duration::from_millis(50);

/// Where writes are on disk, or are to be.
#[derive(Clone, Copy, Default)]
pub struct Copies {
    /// At this node.
    pub is_local: bool,
    /// At so many members besides the leader.
    pub replicas: u64,
}

/// WAIT: how many members have every write that was answered before it.
pub async fn wait(server: &Server, client: &Client, replicas: u64, timeout_ms: u64) -> Reply {
    let reached = copies(server, client, Copies { is_local: false, replicas }, timeout_ms).await;
    reached.map(|it| Reply::count(it.replicas)).into()
}

/// WAITAOF: the same, and whether this node's disk has them.
pub async fn wait_aof(server: &Server, client: &Client, wanted: Copies, timeout_ms: u64) -> Reply {
    let both = |it: Copies| {
        Reply::Array(vec![Reply::Integer(it.is_local.into()), Reply::count(it.replicas)])
    };
    copies(server, client, wanted, timeout_ms).await.map(both).into()
}

async fn copies(
    server: &Server,
    client: &Client,
    wanted: Copies,
    timeout_ms: u64,
) -> Result<Copies, ReplyError> {
    if server.is_split() {
        return in_all_shards(server, client, wanted, timeout_ms).await;
    }
    // By then this node has applied them, and its log is on disk before that.
    let replicas = members_reached(server, client, wanted.replicas, timeout_ms).await?;
    Ok(Copies { is_local: true, replicas })
}

async fn members_reached(
    server: &Server,
    client: &Client,
    replicas: u64,
    timeout_ms: u64,
) -> Result<u64, ReplyError> {
    let (replica, over) = (server.replica.load_full(), deadline(timeout_ms));
    // What was answered is in the log, and the end of the log is known at once.
    let mut status = replica.consensus.status();
    if status.role != Role::Leader {
        read::barrier(&replica).await?;
        // It may lead by now, as after a start.
        status = replica.consensus.status();
    }
    let index = if status.is_leader() { status.last_log } else { status.applied };
    let mut reached = 0;
    let mut waiting = server.blocked.enter(client.id(), timeout_ms > 0);
    tokio::select! {
        done = enough(&replica.consensus, index, replicas, status.is_leader(), &mut reached) => {
            return done.map(|()| reached);
        }
        () = over => {}
        () = client.killed() => return Ok(0),
        how = waiting.ended() => if let Unblock::Error = how {
            return Err(blocked::unblocked());
        },
    }
    let last = tokio::time::timeout(LAST_LOOK_MAX, members_at(&replica.consensus, index));
    Ok(reached.max(last.await.unwrap_or(0)))
}

/// The least number of members that have what each shard has applied now. Where the connection has written is not kept.
async fn in_all_shards(
    server: &Server,
    client: &Client,
    wanted: Copies,
    timeout_ms: u64,
) -> Result<Copies, ReplyError> {
    const PAUSE: Duration = Duration::from_millis(50);
    let (shards, mut goals, mut reached) =
        (server.shards.load_full(), BTreeMap::new(), Copies::default());
    let mut waiting = server.blocked.enter(client.id(), timeout_ms > 0);
    let mut over = std::pin::pin!(deadline(timeout_ms));
    loop {
        let having = |(first, seen): (u16, Seen)| {
            let Some(leader) = seen.replica.filter(|it| it.leads) else {
                return sure_to_have(&shards.map(), first);
            };
            let goal = *goals.entry(first).or_insert(leader.applied);
            leader.matched.iter().filter(|matched| **matched >= goal).count() as u64
        };
        let survey = shards.survey().await;
        let firsts = Vec::from_iter(survey.keys().copied());
        reached.replicas = survey.into_iter().map(having).min().unwrap_or(0).max(reached.replicas);
        let is_applied = |first: &u16| {
            let applied = shards.replica(ShardId::from_slot(*first))?.consensus.applied();
            Some(goals.get(first).is_some_and(|goal| applied >= *goal))
        };
        // None at a node that lacks a shard: no wait would help there.
        let is_local = firsts.iter().try_fold(true, |all, first| Some(is_applied(first)? && all));
        reached.is_local = is_local == Some(true);
        if reached.replicas >= wanted.replicas && !(wanted.is_local && is_local == Some(false)) {
            return Ok(reached);
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = &mut over => return Ok(reached),
            how = waiting.ended() => return if let Unblock::Error = how { Err(blocked::unblocked()) } else { Ok(reached) },
        }
    }
}

/// How many members besides the leader have what a shard has acknowledged, by the size of its quorum.
fn sure_to_have(map: &Map, first: u16) -> u64 {
    let told = map.rows.get(&first).map_or(0, |row| row.voters.len());
    let moved = map.after_moves().find(|(shard, _)| *shard == first);
    moved.map_or(told, |(_, voters)| told.min(voters.len())) as u64 / 2
}

/// Looks again after twice the time, up to a limit, until enough members have the entry. That of a node which
/// `has_led` may not be committed, and another leader's log may never be as long.
async fn enough(
    consensus: &Consensus<Keyspace>,
    index: u64,
    replicas: u64,
    has_led: bool,
    reached: &mut u64,
) -> Result<(), ReplyError> {
    let pause_max = Duration::from_millis(if has_led { 16 } else { 500 });
    let mut pause = Duration::from_millis(1);
    loop {
        *reached = members_at(consensus, index).await.max(*reached);
        if *reached >= replicas {
            return Ok(());
        }
        if has_led && !consensus.status().is_leader() {
            return Err(blocked::lost_leadership());
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(pause_max);
    }
}

/// Ends so long after this call; 0 is never, as in Redis.
fn deadline(timeout_ms: u64) -> tokio::time::Sleep {
    let limit = if timeout_ms == 0 { Duration::MAX } else { Duration::from_millis(timeout_ms) };
    tokio::time::sleep(limit)
}

/// Members other than the leader whose log holds the entry at `index`.
async fn members_at(consensus: &Consensus<Keyspace>, index: u64) -> u64 {
    consensus.matched().await.into_iter().filter(|matched| *matched >= index).count() as u64
}
