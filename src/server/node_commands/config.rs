//! CONFIG. Most settings are those of the node; on the limits of small values all replicas must agree, so
//! they are changed through the log.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Limit;

use super::place::Place;
use crate::Server;
use crate::maintenance::restrictions;
use talus_base::config::redis::setting;
use talus_base::config::value::{Bytes as Size, Value};
use talus_base::config::{Config, matching};
use talus_base::tls::Tls;

/// CONFIG GET.
pub fn get(server: &Server, patterns: &[Bytes]) -> Reply {
    let limits = server.replica.load().current.load().limits();
    let named = |limit: Limit| limit.names().map(move |name| (name, limits.get(limit)));
    let shared = Limit::ALL.into_iter().flat_map(named);
    let shared = shared.map(|(name, value)| (name.to_owned(), value.to_string()));
    let mut found = server.config.get(patterns);
    for (name, value) in &mut found {
        if matches!(&*name.to_ascii_lowercase(), "databases" | "server.databases") {
            *value = server.access().users().config.databases().to_string();
        }
    }
    found.extend(matching(patterns, shared));
    found.extend(matching(patterns, replica_of(server).into_iter()));
    let pair = |(name, value): (String, String)| (Reply::bulk(name), Reply::bulk(value));
    Reply::Map(found.into_iter().map(pair).collect())
}

/// Whom this node follows, as ROLE tells it, by both of Redis's names.
fn replica_of(server: &Server) -> [(String, String); 2] {
    let place = Place::of(&server.replica.load());
    let leader = place.leader().filter(|_| !place.is_master());
    let address = leader.map(|it| format!("{} {}", it.host, it.port)).unwrap_or_default();
    ["replicaof", "slaveof"].map(|name| (name.to_owned(), address.clone()))
}

/// CONFIG SET: all pairs or none.
pub async fn set(server: &Server, pairs: &[(Bytes, Bytes)]) -> Reply {
    let is_shared =
        |(name, _): &&(Bytes, Bytes)| Limit::named(&String::from_utf8_lossy(name)).is_some();
    let Some((name, _)) = pairs.iter().find(is_shared) else {
        return set_here(server, pairs).await.map(|()| Reply::OK).into();
    };
    if !pairs.iter().all(|pair| is_shared(&pair)) {
        let reason = "cluster-wide and per-node settings cannot be set together: use two commands";
        return Reply::Error(refused(name, reason.into()));
    }
    set_everywhere(server, pairs).await.unwrap_or_else(Reply::Error)
}

async fn set_everywhere(server: &Server, pairs: &[(Bytes, Bytes)]) -> Result<Reply, ReplyError> {
    check_names(pairs)?;
    let mut request = vec![Bytes::from_static(b"TALUS.LIMITS")];
    for (name, value) in pairs {
        request.extend([name.clone(), in_bytes(name, value)?]);
    }
    talus_commands::lookup(&request[0]).expect("it is in the table").check(&request)?;
    Ok(server.carry_out(request).await)
}

/// Refuses a name that comes twice. As in Redis, the old name of a limit is another one.
fn check_names(pairs: &[(Bytes, Bytes)]) -> Result<(), ReplyError> {
    for (at, (name, _)) in pairs.iter().enumerate() {
        if pairs[..at].iter().any(|(earlier, _)| earlier.eq_ignore_ascii_case(name)) {
            return Err(refused(name, "duplicate parameter".into()));
        }
    }
    Ok(())
}

/// The value of a limit as the log has it. Redis takes units, such as `1kb`, for some of those that are sizes.
fn in_bytes(name: &Bytes, value: &Bytes) -> Result<Bytes, ReplyError> {
    let limit = Limit::named(&String::from_utf8_lossy(name));
    if !matches!(limit, Some(Limit::HashBytes | Limit::SortedSetBytes | Limit::Sparse)) {
        return Ok(value.clone());
    }
    let mut size = Size::default();
    size.assign(&String::from_utf8_lossy(value)).map_err(|reason| refused(name, reason))?;
    Ok(size.redis().into())
}

fn refused(name: &Bytes, reason: String) -> ReplyError {
    ReplyError::ConfigRefused { name: String::from_utf8_lossy(name).into_owned(), reason }
}

async fn set_here(server: &Server, pairs: &[(Bytes, Bytes)]) -> Result<(), ReplyError> {
    let pairs: Vec<(String, String)> =
        pairs.iter().map(|(name, value)| readable(name, value)).collect::<Result<_, _>>()?;
    pairs.iter().try_for_each(|(name, value)| check_password(server, name, value))?;
    let is_about_tls = check_tls(server, &pairs)?;
    server.config.set(&pairs).map_err(|error| ReplyError::Raw(error.to_string()))?;
    if is_about_tls {
        server.tls.reload();
    }
    follow(server).await;
    Ok(())
}

/// Reads the settings again; see [`talus_base::config::Live::reload`].
///
/// # Errors
/// Why nothing has changed.
pub async fn reload_settings(server: &Server) -> Result<Vec<String>, String> {
    let differences = server.config.reload(Tls::check)?;
    server.tls.reload();
    follow(server).await;
    Ok(differences)
}

/// Tells those of a change who keep a setting of their own.
async fn follow(server: &Server) {
    let (replicas, kept) =
        (server.shards.load().replicas(), server.config.now().raft.log_keep_bytes.0);
    replicas.iter().for_each(|replica| replica.consensus.keep_log_bytes(kept));
    server.replica.load().consensus.limit_moves(server.config.now().shards.move_bytes_per_s.0);
    restrictions::update(server);
    server.slowlog.follow(&server.config);
    server.size_logs.follow(&server.config);
    server.telemetry.spikes.set_threshold(server.config.now().log.spike_threshold_ms.0);
    server.observers.tracking.evict().await;
}

/// Refuses a password for this node that would have no effect.
fn check_password(server: &Server, name: &str, value: &str) -> Result<(), ReplyError> {
    let is_password = setting(name).is_some_and(|it| it.redis_name == Some("requirepass"));
    if !is_password
        || value.is_empty()
        || server.access().users().default_user().credentials.is_nopass()
    {
        return Ok(());
    }
    let reason = "the default user's passwords are managed cluster-wide: use ACL SETUSER".into();
    Err(ReplyError::ConfigRefused { name: name.into(), reason })
}

/// Refuses files of TLS that are of no use. Returns whether any of its settings is named.
fn check_tls(server: &Server, pairs: &[(String, String)]) -> Result<bool, ReplyError> {
    let (mut config, mut named) = (Config::clone(&server.config.now()), None);
    for (name, value) in pairs {
        // What the setting itself does not take is refused with all others.
        let row = setting(name).filter(|row| row.section == "tls" && row.is_live);
        if row.is_some_and(|row| row.assign(&mut config, value).is_ok()) {
            named.get_or_insert(name);
        }
    }
    let Some(name) = named else { return Ok(false) };
    let refused = |reason| ReplyError::ConfigRefused { name: name.clone(), reason };
    Tls::check(&config).map(|()| true).map_err(refused)
}

/// Settings are text; anything else is refused rather than bent into text.
fn readable(name: &Bytes, value: &Bytes) -> Result<(String, String), ReplyError> {
    match std::str::from_utf8(value) {
        Ok(value) => Ok((String::from_utf8_lossy(name).into_owned(), value.to_owned())),
        Err(_) => Err(refused(name, "argument must be UTF-8 text".into())),
    }
}

/// CONFIG REWRITE.
pub async fn rewrite(server: &Server) -> Reply {
    let config = server.config.clone();
    // It waits for the disk.
    match tokio::task::spawn_blocking(move || config.rewrite()).await {
        Ok(Ok(())) => Reply::OK,
        Ok(Err(error)) => Reply::Error(ReplyError::Raw(error.to_string())),
        Err(_) => Reply::Error(ReplyError::Raw("ERR Rewriting config file: interrupted".into())),
    }
}

/// CONFIG RESETSTAT.
pub fn reset_stat(server: &Server) -> Reply {
    server.update_counters();
    server.telemetry.reset();
    Reply::OK
}
