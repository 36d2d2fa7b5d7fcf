//! What Pika's commands ask of a node: its files, its log, its cache, and deletion by pattern.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError, glob};
use storage::{Store, View};

use super::persistence;
use super::store::with_store;
use crate::read::long_reads;
use crate::{Client, Server, read};
use talus_base::config::Consistency::Linearizable;
use talus_commands::PikaVerb;

/// Keys that are deleted together have names of about so many bytes at most: that fits any log entry.
const NAME_BYTES_MAX: usize = 512 << 10;

/// Carries out the request of a client.
pub async fn pika(server: &Arc<Server>, client: &Client, verb: PikaVerb) -> Reply {
    let db = client.db();
    let replicas = server.shards.load().replicas();
    let stores: Vec<_> = replicas.iter().map(|replica| replica.current.load_full()).collect();
    match verb {
        PikaVerb::Compact => run(stores, Store::compact_soon).await,
        PikaVerb::ClearCache => run(stores, Store::clear_cache).await,
        PikaVerb::ResetCacheCounts => run(stores, Store::reset_cache_counts).await,
        PikaVerb::Uncache(keys) => {
            run(stores, move |store| keys.iter().for_each(|key| store.uncache(db, key))).await
        }
        PikaVerb::CachedKey => {
            let seed = rand::random::<u32>() as usize;
            Reply::bulk_or_null(
                tokio::task::spawn_blocking(move || {
                    stores.iter().find_map(|it| it.cached_key(db, seed))
                })
                .await
                .unwrap_or(None),
            )
        }
        PikaVerb::PurgeLog(index) => purge_log(server, index).await,
        PikaVerb::DeleteMatching { pattern, count } => {
            delete_matching(server, client, pattern, count).await.into()
        }
    }
}

/// Does something to each store, where no client waits behind it.
async fn run(stores: Vec<Arc<Store>>, action: impl Fn(&Store) + Clone + Send + 'static) -> Reply {
    for store in stores {
        let action = action.clone();
        let done = move |store: &Store| {
            action(store);
            Ok(())
        };
        if let Err(error) = with_store(store, done).await {
            return Reply::Error(error);
        }
    }
    Reply::OK
}

/// Only what a snapshot holds may go, so one is taken if need be. A member that lacks the entries gets that.
async fn purge_log(server: &Arc<Server>, index: u64) -> Reply {
    let consensus = server.replica.load().consensus.clone();
    let is_saved = index <= consensus.status().snapshot;
    let saved = if is_saved { Reply::OK } else { persistence::save(server).await };
    consensus.purge(index).await;
    saved
}

/// The keys are looked for in a snapshot, and only their DEL is in the log: there all writes would wait for
/// the search.
async fn delete_matching(
    server: &Arc<Server>,
    client: &Client,
    pattern: Bytes,
    count: usize,
) -> Result<Reply, ReplyError> {
    let (db, user) = (client.db(), client.login.user().revision);
    let replica = server.replica.load_full();
    read::barrier(&replica).await?;
    server.check_unsplit("PKPATTERNMATCHDEL")?;
    let found = long_reads::on_snapshot(
        server,
        &replica,
        Linearizable,
        "pkpatternmatchdel",
        move |view, _| {
            view.select(db);
            matching(view, &pattern, count).map_err(|fault| crate::damage::of_view(view, &fault))
        },
    );
    let keys = found.await?;
    if keys.is_empty() {
        return Ok(Reply::Integer(0));
    }
    server.pause.wait(true).await;
    let args = [Bytes::from("DEL")].into_iter().chain(keys).collect();
    let item = Item { db, user, requests: vec![Request { args }], ..Item::default() };
    Ok(client.position.note(server.write_for(client, &[item]).await.swap_remove(0)))
}

fn matching(view: &View<'_>, pattern: &[u8], count: usize) -> storage::Result<Vec<Bytes>> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    view.for_each_key(|key, _| {
        if glob(pattern, key, false) {
            keys.push(Bytes::copy_from_slice(key));
            bytes += key.len();
        }
        let is_full = keys.len() == count || bytes >= NAME_BYTES_MAX;
        if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(keys)
}
