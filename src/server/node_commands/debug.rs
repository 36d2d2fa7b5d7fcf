//! DEBUG, as far as tests and the curious need it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Header;

use super::store::with_store;
use crate::read::look::LOG_TIME;
use crate::{Client, Server, read};
use talus_base::config::value::Availability;
use talus_commands::verbs::DebugVerb;

const NOT_ALLOWED: &str = "ERR DEBUG command not allowed. Change enable-debug-command \
                           (server.debug_command) in the configuration and restart the node.";

fn is_allowed(server: &Server, client: &Client) -> bool {
    match server.config.now().server.debug_command {
        Availability::Enabled => true,
        Availability::Disabled => false,
        Availability::Local => {
            // Commands sent over HTTP have no local port, and may have come through a proxy.
            client.local_address().port() != 0 && client.address().ip().to_canonical().is_loopback()
        }
    }
}

/// DEBUG.
pub async fn debug(server: &Server, client: &Client, verb: DebugVerb) -> Reply {
    if !is_allowed(server, client) {
        return Reply::Error(ReplyError::Raw(NOT_ALLOWED.into()));
    }
    match verb {
        DebugVerb::Answer(reply) => reply,
        DebugVerb::Sleep { micros } => {
            tokio::time::sleep(Duration::from_micros(micros).min(SLEEP_MAX)).await;
            Reply::OK
        }
        DebugVerb::Digest => digest(server).await.into(),
        DebugVerb::DigestValue(keys) => digest_values(server, client.db(), keys).await.into(),
        DebugVerb::SetActiveExpire(on) => {
            server.sweeps.store(on, Ordering::Relaxed);
            Reply::OK
        }
        DebugVerb::Reload => reload(server).await,
        DebugVerb::Object(key) => object(server, client, &key).await.into(),
        DebugVerb::Log(text) => {
            tracing::info!(client = client.id(), text, "DEBUG LOG");
            Reply::OK
        }
    }
}

/// Only the connection that asked sleeps; an hour is enough for every test.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

/// A digest of everything that was acknowledged before it was asked for. It is the same on every
/// node, and another one than Redis's, which depends on Redis's ways to encode values.
async fn digest(server: &Server) -> Result<Reply, ReplyError> {
    let replica = server.replica.load_full();
    read::barrier(&replica).await?;
    server.check_unsplit("DEBUG DIGEST, unlike `talus cluster digest`,")?;
    let digest = with_store(replica.current.load_full(), |store| store.digest()).await?;
    Ok(Reply::simple(forty_digits(&digest)))
}

/// A digest of each value, of zeros where there is none.
async fn digest_values(server: &Server, db: u32, keys: Vec<Bytes>) -> Result<Reply, ReplyError> {
    let replica = server.latest_with(db, &keys).await?;
    let digests = with_store(replica.current.load_full(), move |store| {
        store.drain()?;
        let snapshot = store.snapshot()?;
        let view = snapshot.view(db, LOG_TIME);
        keys.iter().map(|key| view.value_digest(key)).collect::<storage::Result<Vec<_>>>()
    });
    let digits = |digest: Option<_>| Reply::simple(forty_digits(&digest.unwrap_or_default()));
    Ok(Reply::Array(digests.await?.into_iter().map(digits).collect()))
}

fn forty_digits(digest: &[u8; 16]) -> String {
    let digits: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{digits:0<40}")
}

/// Brings everything to disk. What is read afterwards comes from there or from rows that equal it,
/// so there is nothing to load.
async fn reload(server: &Server) -> Reply {
    for replica in server.shards.load_full().replicas() {
        if let Err(error) = with_store(replica.current.load_full(), |store| store.flush()).await {
            return Reply::Error(error);
        }
    }
    Reply::OK
}

async fn object(server: &Server, client: &Client, key: &Bytes) -> Result<Reply, ReplyError> {
    let replica = server.latest_with(client.db(), std::slice::from_ref(key)).await?;
    let store = replica.current.load();
    let view = store.view(client.db(), replica.packer.now_ms());
    let header = crate::damage::checked(&store, view.header(key))?;
    header
        .map(|header| Reply::simple(describe(&header, view.usage(key).idle_s)))
        .ok_or(ReplyError::NoSuchKey)
}

/// In the words of Redis, of which some have no meaning here: values live at no fixed address.
fn describe(header: &Header, idle_s: u32) -> String {
    format!(
        "Value at:0x0 refcount:1 encoding:{} serializedlength:{} lru:0 lru_seconds_idle:{idle_s} \
         version:{}",
        header.encoding_name(),
        header.size,
        header.version
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_look_like_those_of_redis() {
        let digits = forty_digits(&[0xab; 16]);
        assert_eq!((digits.len(), &digits[30..34]), (40, "ab00"));
    }
}
