//! What the source of a migration is asked and told, apart from being followed.

use std::io;
use std::time::Duration;

use super::server::{Server, array, strange, unsigned};
use super::{Connection, Endpoint, Progress};

/// Somebody waits for these answers.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Added to the number of replicas that a source needs in order to write, so that it never has them. So that can be
/// taken back by any node, and done twice.
const TOO_MANY: u64 = 1_000_000;
const REPLICAS_NEEDED: &str = "min-replicas-to-write";
/// With 0 here, that number would not count.
const REPLICA_LAG: &str = "min-replicas-max-lag";

/// How a source is.
pub struct State {
    replication_id: String,
    offset: u64,
    is_master: bool,
    /// In all databases.
    pub keys: u64,
}

impl State {
    /// Asks it.
    pub fn of(source: &Endpoint) -> io::Result<Self> {
        let mut connection = Connection::open_within(source, ANSWER_MAX)?;
        let (info, keyspace) = (connection.info("replication")?, connection.info("keyspace")?);
        let value = |name| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let offset = value("master_repl_offset").and_then(|offset| offset.parse().ok());
        let (Some(id), Some(offset)) = (value("master_replid"), offset) else {
            return Err(io::Error::other(format!(
                "{source} has no history that a replica of Redis could follow"
            )));
        };
        let keys = |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse::<u64>().ok();
        let keys = keyspace.lines().filter_map(keys).fold(0, u64::saturating_add);
        Ok(Self {
            replication_id: id.into(),
            offset,
            is_master: value("role") == Some("master"),
            keys,
        })
    }

    /// How many bytes of its history the cluster lacks; none if that has no whole copy of any point in it.
    pub fn lag(&self, progress: &Progress) -> Option<u64> {
        let is_of_it = progress.replication_id.as_ref() == Some(&self.replication_id);
        is_of_it.then(|| self.offset.saturating_sub(progress.offset))
    }
}

/// Has a master answer all writes with `-NOREPLICAS`. A pause would end, and then apply those that it has held.
pub fn stop_writes(source: &Endpoint) -> io::Result<()> {
    if !State::of(source)?.is_master {
        return Err(io::Error::other(format!(
            "{source} is a replica: its master takes the writes"
        )));
    }
    let connection = &mut Connection::open_within(source, ANSWER_MAX)?;
    let counts = setting(connection, REPLICA_LAG)? != 0;
    // A number that did not count must not begin to when this is taken back.
    let needed = if counts { setting(connection, REPLICAS_NEEDED)? % TOO_MANY } else { 0 };
    connection.ask(request!["CONFIG", "SET", REPLICAS_NEEDED, needed + TOO_MANY])?;
    if !counts {
        connection.ask(request!["CONFIG", "SET", REPLICA_LAG, "10"])?;
    }
    Ok(())
}

/// Takes that back. Returns whether it was so.
pub fn resume_writes(source: &Endpoint) -> io::Result<bool> {
    let connection = &mut Connection::open_within(source, ANSWER_MAX)?;
    let Some(needed) = setting(connection, REPLICAS_NEEDED)?.checked_sub(TOO_MANY) else {
        return Ok(false);
    };
    connection.ask(request!["CONFIG", "SET", REPLICAS_NEEDED, needed]).map(|_| true)
}

fn setting(connection: &mut Connection, name: &'static str) -> io::Result<u64> {
    let reply = connection.ask(request!["CONFIG", "GET", name])?;
    array(&reply).and_then(|pair| unsigned(pair.get(1)?)).ok_or_else(|| strange("CONFIG GET"))
}
