//! What a read waits for at each level, and the tokens by which a session goes from one connection to another.
//!
//! A connection reads from one replica, whose state only moves on: so its reads are monotonic at every level (with
//! shards: while no replica comes to its node). Where a level cannot be met without asking, the read takes the barrier, which meets all of them.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use proto::log::v1::Item;
use raft::{Mutant, ShardId};
use resp::{Reply, ReplyError};

use super::{barrier, unreadable};
use crate::shards::Route;
use crate::{Client, Replica, Server};
use talus_base::config::Consistency;
use talus_commands::SESSIONS_LEVEL;
use talus_commands::verbs::PositionVerb;

/// Waits until this node's state is new enough for a client's read.
///
/// # Errors
/// `CLUSTERDOWN` when it is not, or nobody can tell.
pub async fn catch_up(
    route: &Route,
    replica: &Replica,
    client: &Client,
    consistency: Consistency,
) -> Result<(), ReplyError> {
    match consistency {
        // A position is an index in the log of the system shard.
        Consistency::Session if route.shard == ShardId::SYSTEM => {
            reach_position(replica, client).await
        }
        _ => catch_up_anonymously(replica, consistency).await,
    }
}

/// The same without regard to a client's position, which is an index of one log: a session takes the barrier.
///
/// # Errors
/// The same.
pub async fn catch_up_anonymously(
    replica: &Replica,
    consistency: Consistency,
) -> Result<(), ReplyError> {
    let is_within = |ms: u32| replica.consensus.is_fresher_than(Duration::from_millis(ms.into()));
    match consistency {
        Consistency::Lease if let Some(index) = leased_index(replica) => {
            reach(replica, index).await
        }
        Consistency::Bounded(ms) if is_within(ms) || Mutant::BoundIgnored.is_on() => {
            replica.serves()
        }
        Consistency::Stale => replica.serves(),
        // Only heartbeats renew a lease.
        Consistency::Lease if replica.consensus.glance(|it| it.is_leader()) => {
            barrier(replica).await
        }
        _ => shared_barrier(replica).await,
    }?;
    // All threads that read share it.
    if !replica.was_read.load(Relaxed) {
        replica.was_read.store(true, Relaxed);
    }
    Ok(())
}

/// A read barrier that shares its messages with those of other shards.
async fn shared_barrier(replica: &Replica) -> Result<(), ReplyError> {
    replica.serves()?;
    if replica.consensus.reads_are_local() {
        return Ok(());
    }
    replica.consensus.read_barrier().await.map(drop).map_err(|error| unreadable(&error))
}

/// Members of earlier versions forget in a restart that they have granted a lease.
fn leased_index(replica: &Replica) -> Option<u64> {
    replica.consensus.leased_index().filter(|_| replica.level() >= SESSIONS_LEVEL)
}

async fn reach(replica: &Replica, index: u64) -> Result<(), ReplyError> {
    replica.serves()?;
    replica.consensus.reach(index).await.map_err(|error| unreadable(&error))
}

async fn reach_position(replica: &Replica, client: &Client) -> Result<(), ReplyError> {
    // A node that has just joined or restarted may have next to nothing yet.
    let has_caught_up_once = replica.consensus.is_fresher_than(Duration::MAX);
    if client.position.needs_barrier() || !has_caught_up_once {
        barrier(replica).await?;
        client.position.note_barrier();
    }
    reach(replica, client.position.highest()).await
}

/// CLIENT TOKEN, WAITTOKEN, LASTINDEX and SESSION NEW.
///
/// # Errors
/// What the client is told.
pub async fn carry_out(
    server: &Server,
    client: &Client,
    verb: PositionVerb,
) -> Result<Reply, ReplyError> {
    let (replica, position) = (server.replica.load_full(), &client.position);
    match verb {
        PositionVerb::Token if server.is_split() => {
            barrier(&replica).await.map(|()| token(&replica))
        }
        PositionVerb::Token => reach_position(&replica, client).await.map(|()| token(&replica)),
        PositionVerb::WaitToken(_) if Mutant::TokenIgnored.is_on() => Ok(Reply::OK),
        PositionVerb::WaitToken(token) => {
            // First: should the wait fail, so do the reads that were sent behind it.
            let index = index_in(&replica, &token)?;
            position.include(index);
            reach(&replica, if server.is_split() { index } else { position.highest() }).await?;
            catch_up_in_shards(server).await.map(|()| Reply::OK)
        }
        PositionVerb::ShowIndexes(is_shown) => {
            position.set_shown(is_shown, false);
            Ok(Reply::OK)
        }
        PositionVerb::AttachIndexes => {
            position.set_shown(true, true);
            Ok(Reply::OK)
        }
        PositionVerb::LastIndex if position.is_shown() => {
            Ok(position.last().map_or(Reply::Null, Reply::count))
        }
        PositionVerb::LastIndex => {
            Err(ReplyError::Raw("ERR send CLIENT LASTINDEX ON before the write".into()))
        }
        PositionVerb::OpenSession(session) => {
            server.pause.wait(true).await;
            let items = [Item { session, user: client.login.user().revision, ..Item::default() }];
            let mut replies = server.write(&items).await;
            server.recheck_writes(client, &items, &mut replies).await;
            Ok(replies.swap_remove(0))
        }
    }
}

/// A token says nothing of the shards with data, so it is met by their barriers.
async fn catch_up_in_shards(server: &Server) -> Result<(), ReplyError> {
    let routes = server.shards.load().routes();
    futures::future::try_join_all(routes.iter().map(|route| catch_up_in(route))).await.map(drop)
}

/// A replica that leaves this node meanwhile need not: it is read no more.
async fn catch_up_in(route: &Route) -> Result<(), ReplyError> {
    let Some(replica) = route.serving() else { return Ok(()) };
    barrier(&replica).await.or_else(|error| route.serving().map_or(Ok(()), |_| Err(error)))
}

/// Stands for all that can have been read here: the cluster's id and an index of its log.
fn token(replica: &Replica) -> Reply {
    let index = applied_index(replica.current.load().applied());
    Reply::bulk(format!("{}-{index}", replica.consensus.cluster()))
}

/// The log index of the state that has this applied record.
pub(crate) fn applied_index(record: Option<Bytes>) -> u64 {
    let index = record.as_ref().map_or(Ok(0), raft::applied_index);
    index.unwrap_or_else(|fault| talus_base::fault::fatal(&fault))
}

fn index_in(replica: &Replica, token: &Bytes) -> Result<u64, ReplyError> {
    let parts = str::from_utf8(token).ok().and_then(|token| token.split_once('-'));
    match parts.map(|(cluster, index)| (cluster, index.parse())) {
        Some((cluster, Ok(index))) if cluster == replica.consensus.cluster().to_string() => {
            Ok(index)
        }
        Some((_, Ok(_))) => Err(ReplyError::Raw("ERR the token belongs to another cluster".into())),
        _ => Err(ReplyError::Raw("ERR invalid token: use one returned by CLIENT TOKEN".into())),
    }
}
