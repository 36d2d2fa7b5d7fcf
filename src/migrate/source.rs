//! What the source of a migration is asked and told, apart from being followed.

use std::io;
use std::time::Duration;

use super::server::{Server, array, strange, unsigned};
use super::{Connection, Endpoint, Progress, about};

/// Somebody waits for these answers.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Added to the number of replicas that a source needs in order to write, so that it never has them. So that can be
/// taken back by any node, and done twice.
const TOO_MANY: u64 = 1_000_000;
/// Instead of that, once a cluster has taken over: no other takes this back.
const FOR_GOOD: u64 = 2 * TOO_MANY;
/// Of replicas of replicas.
const CHAIN_MAX: usize = 8;
const REPLICAS_NEEDED: &str = "min-replicas-to-write";
/// With 0 here, that number would not count.
const REPLICA_LAG: &str = "min-replicas-max-lag";

/// How a source is.
pub struct State {
    replication_id: String,
    offset: u64,
    /// Whom it follows.
    master: Option<Endpoint>,
    /// In all databases.
    pub keys: u64,
    /// Whether a cut-over has stopped its writes, as far as it tells.
    pub is_stopped: bool,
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
                "{source} does not report a replication ID and offset, which live migration \
                 requires"
            )));
        };
        let keys = |line: &str| line.split_once(":keys=")?.1.split(',').next()?.parse::<u64>().ok();
        let keys = keyspace.lines().filter_map(keys).fold(0, u64::saturating_add);
        let port = value("master_port").and_then(|port| port.parse().ok());
        let master = value("master_host").zip(port);
        let master =
            master.map(|(host, port)| Endpoint { host: host.into(), port, ..source.clone() });
        let is_stopped = setting(&mut connection, REPLICAS_NEEDED).is_ok_and(|it| it >= TOO_MANY);
        Ok(Self { replication_id: id.into(), offset, master, keys, is_stopped })
    }

    /// Asks the one that takes its writes: itself, or its master, with the same login. They count the same history.
    pub fn of_master(source: &Endpoint) -> io::Result<Self> {
        let mut state = Self::of(source)?;
        for _ in 0..CHAIN_MAX {
            let Some(master) = &state.master else { return Ok(state) };
            state = Self::of(master).map_err(about(format!("the master of {source}")))?;
        }
        Err(io::Error::other(format!("{source} has no master")))
    }

    /// How many bytes of its history the cluster lacks; none if that has no whole copy of any point in it.
    pub fn lag(&self, progress: &Progress) -> Option<u64> {
        let is_of_it = progress.replication_id.as_ref() == Some(&self.replication_id);
        is_of_it.then(|| self.offset.saturating_sub(progress.offset))
    }
}

/// Has a master answer all writes with `-NOREPLICAS`. A pause would end, and then apply those that it has held.
pub fn stop_writes(source: &Endpoint) -> io::Result<()> {
    if State::of(source)?.master.is_some() {
        return Err(io::Error::other(format!(
            "{source} is a replica: writes must be stopped on its master"
        )));
    }
    let connection = &mut Connection::open_within(source, ANSWER_MAX)?;
    let counts = setting(connection, REPLICA_LAG)? != 0;
    // A number that did not count must not begin to when this is taken back.
    let needed = if counts { setting(connection, REPLICAS_NEEDED)? } else { 0 };
    if needed < TOO_MANY {
        connection.ask(request!["CONFIG", "SET", REPLICAS_NEEDED, needed + TOO_MANY])?;
    }
    if !counts {
        connection.ask(request!["CONFIG", "SET", REPLICA_LAG, "10"])?;
    }
    Ok(())
}

/// Takes that back, unless a cluster has taken over. Returns whether it did.
pub fn resume_writes(source: &Endpoint) -> io::Result<bool> {
    end_stop(source, 0)
}

/// Notes at the source that a cluster has taken over.
pub fn retire(source: &Endpoint) -> io::Result<bool> {
    end_stop(source, FOR_GOOD)
}

fn end_stop(source: &Endpoint, added: u64) -> io::Result<bool> {
    let connection = &mut Connection::open_within(source, ANSWER_MAX)?;
    let needed @ TOO_MANY..FOR_GOOD = setting(connection, REPLICAS_NEEDED)? else {
        return Ok(false);
    };
    connection
        .ask(request!["CONFIG", "SET", REPLICAS_NEEDED, needed - TOO_MANY + added])
        .map(|_| true)
}

fn setting(connection: &mut Connection, name: &'static str) -> io::Result<u64> {
    let reply = connection.ask(request!["CONFIG", "GET", name])?;
    array(&reply).and_then(|pair| unsigned(pair.get(1)?)).ok_or_else(|| strange("CONFIG GET"))
}
