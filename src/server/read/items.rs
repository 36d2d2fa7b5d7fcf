//! Reads with buffered replies: for MULTI, for other nodes and for the server itself.

use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::Item;
use raft::ReadError;
use resp::{Reply, ReplyError};
use storage::{Lookups, View};

use super::locks::BatchWaits;
use super::look::Looks;
use super::{count, keys_to_fetch, locks, long_reads, refusal, reply_of, unreadable};
use crate::pubsub::events::{publish_misses, wants_misses};
use crate::shards::{Reader, Way};
use crate::{Replica, Server, damage};
use talus_base::config::Consistency;
use talus_replication::keyspace::{self, placement};
use talus_replication::router::RequestLimits;

/// The reply to an item that changes nothing, from a replica that is new enough; `None` if that takes longer than a look
/// may. It is a use of its keys if it `touches` them.
///
/// # Errors
/// When there is no leader with a quorum.
pub async fn look_for_item(
    reader: Reader<'_>,
    replica: &Replica,
    item: &Item,
) -> Result<Option<Reply>, ReplyError> {
    look(reader, replica, item, false).await
}

async fn look(
    Reader { server, consistency, touches }: Reader<'_>,
    replica: &Replica,
    item: &Item,
    ignores_locks: bool,
) -> Result<Option<Reply>, ReplyError> {
    let keys = || keys_to_fetch(item.requests.iter().map(|request| &request.args[..]));
    // What the server asks for itself is in no statistics.
    let is_clients = item.user != keyspace::users::SERVER;
    let answer = |view: &mut View<'_>| {
        view.count_uses(touches && is_clients);
        view.keep_misses(wants_misses(server) && is_clients);
        let answer = read_unless_locked(view, item, consistency, ignores_locks);
        (answer.unwrap_or_else(|error| reply_of(view, error)), view.take_misses(), view.lookups())
    };
    let told = Looks::new(replica).until_told(item.db, consistency, keys, answer).await?;
    Ok(told.map(|(reply, misses, lookups)| {
        publish_misses(server, misses);
        count(server, if is_clients { lookups } else { Lookups::default() });
        reply
    }))
}

/// As [`look_for_item`], however long it takes within the budget of a request.
///
/// # Errors
/// When there is no leader with a quorum.
pub async fn item(
    reader: Reader<'_>,
    replica: &Replica,
    item: &Item,
    waits: &mut BatchWaits,
) -> Result<Reply, ReplyError> {
    let Reader { server, consistency, touches } = reader;
    let ignores_locks = match waits.before_item(server, replica, item, consistency).await {
        // Another replica would have the same locks.
        Err(error @ ReplyError::Busy(_)) => return Ok(error.into()),
        waited => waited?,
    };
    match look(reader, replica, item, ignores_locks).await? {
        // As an error, it makes the caller try another replica.
        Some(Reply::Error(error)) if damage::is_unreadable(&error) => return Err(error),
        Some(reply) => return Ok(reply),
        None => {}
    }
    let (item, limits) = (item.clone(), RequestLimits::of(&server.config));
    let read = move |view: &mut View<'_>, _: &mut _| {
        view.count_uses(touches && item.user != keyspace::users::SERVER);
        let quota = limits.for_read(view.steps());
        // These go through all keys, but hold few; or see to that themselves, as KEYS does.
        if !matches!(placement::reach(&item), talus_commands::Reach::All(_)) {
            view.steps().share_quota(quota);
        }
        Ok(match read_unless_locked(view, &item, consistency, ignores_locks) {
            Err(talus_commands::Error::TooMuch) => {
                let resource = view.steps().exceeded().unwrap_or(storage::Resource::Work);
                let advice = ", and its reply would have to be buffered; request less data, or use a node that has the shard";
                talus_commands::limits::exceeded(resource, quota, advice).into()
            }
            answer => answer.unwrap_or_else(|error| refusal(error).into()),
        })
    };
    long_reads::on_snapshot(server, replica, consistency, "a shard", read).await
}

fn read_unless_locked(
    view: &mut View<'_>,
    item: &Item,
    consistency: Consistency,
    ignores_locks: bool,
) -> talus_commands::Result<Reply> {
    if !ignores_locks {
        locks::check_item(view, item, consistency)?;
    }
    keyspace::read_item(view, item, rand::random())
}

/// The latest replies to requests of the server itself, each of one key.
pub async fn own(server: &Arc<Server>, db: u32, requests: Vec<Vec<Bytes>>) -> Vec<Reply> {
    let items: Vec<_> =
        requests.into_iter().map(|args| Item { db, ..keyspace::users::own_item(args) }).collect();
    server.shards.load_full().dispatch(Way::Read(Reader::linearizable(server)), &items).await
}

/// The versions of keys, for WATCH. Each by itself: that some others have changed meanwhile is what EXEC will find.
///
/// # Errors
/// When there is no leader with a quorum.
pub async fn versions(
    server: &Arc<Server>,
    db: u32,
    keys: &[Bytes],
) -> Result<Vec<u64>, ReplyError> {
    let requests = keys.iter().map(|key| vec!["TALUS.VERSION".into(), key.clone()]);
    let version = |reply| match reply {
        Reply::Integer(version) => Ok(version.cast_unsigned()),
        Reply::Error(error) => Err(error),
        _ => Err(unreadable(&ReadError::Stopped)),
    };
    own(server, db, requests.collect()).await.into_iter().map(version).collect()
}
