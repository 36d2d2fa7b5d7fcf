//! WAIT and WAITAOF.
//!
//! A write is answered after a quorum has it on disk, so neither is needed to be safe; both tell
//! how many nodes besides the leader have it by now. The leader knows how far each member is;
//! another node asks it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::{Consensus, Role};
use resp::{Reply, ReplyError};

use super::blocked::{self, Unblock};
use crate::keyspace::Keyspace;
use crate::server::shards::survey::Seen;
use crate::server::{Client, Server, reads};

/// How long the leader has to answer once more when the time is over.
const LAST_LOOK_MAX: Duration = Duration::from_millis(50);

/// WAIT: how many members have every write that was answered before it.
pub async fn wait(server: &Server, client: &Client, replicas: u64, timeout_ms: u64) -> Reply {
    members_reached(server, client, replicas, timeout_ms).await.map(Reply::count).into()
}

/// WAITAOF: the same, and whether this node's disk has them.
pub async fn wait_aof(server: &Server, client: &Client, replicas: u64, timeout_ms: u64) -> Reply {
    let reached = members_reached(server, client, replicas, timeout_ms).await;
    let local = Reply::Integer(has_all_shards(server).await.into());
    reached.map(|count| Reply::Array(vec![local, Reply::count(count)])).into()
}

/// Whether this node has applied what each shard with data has answered. Its log is on disk before that.
async fn has_all_shards(server: &Server) -> bool {
    let routes = server.shards.load().routes();
    let replicas: Option<Vec<_>> = routes.iter().map(|route| route.serving()).collect();
    let Some(replicas) = replicas else { return false };
    futures::future::try_join_all(replicas.iter().map(|it| reads::barrier(it))).await.is_ok()
}

async fn members_reached(
    server: &Server,
    client: &Client,
    replicas: u64,
    timeout_ms: u64,
) -> Result<u64, ReplyError> {
    let (replica, over) = (server.replica.load_full(), deadline(timeout_ms));
    if server.is_split() {
        return in_all_shards(server, client, replicas, timeout_ms).await;
    }
    // What was answered is in the log, and the end of the log is known at once.
    let mut status = replica.consensus.status();
    if status.role != Role::Leader {
        reads::barrier(&replica).await?;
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
    replicas: u64,
    timeout_ms: u64,
) -> Result<u64, ReplyError> {
    const PAUSE: Duration = Duration::from_millis(50);
    let (shards, mut goals, mut reached) = (server.shards.load_full(), BTreeMap::new(), 0);
    let mut waiting = server.blocked.enter(client.id(), timeout_ms > 0);
    let mut over = std::pin::pin!(deadline(timeout_ms));
    loop {
        let having = |(first, seen): (u16, Seen)| {
            let Some(leader) = seen.replica.filter(|it| it.leads) else { return 0 };
            let goal = *goals.entry(first).or_insert(leader.applied);
            leader.matched.iter().filter(|matched| **matched >= goal).count() as u64
        };
        reached = shards.survey().await.into_iter().map(having).min().unwrap_or(0).max(reached);
        if reached >= replicas {
            return Ok(reached);
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = &mut over => return Ok(reached),
            how = waiting.ended() => return if let Unblock::Error = how { Err(blocked::unblocked()) } else { Ok(reached) },
        }
    }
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
