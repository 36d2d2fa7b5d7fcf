//! Inspects the servers of a live migration's source, and blocks or unblocks their writes.

use std::io;

use bytes::Bytes;
use resp::Reply;

use super::server::{Server, array, bytes, field, strange, unsigned};
use super::topology::{Member, REPLY_TIMEOUT, Topology, ask_each};
use super::{Connection, Endpoint, Plan, Progress, Stream, about, invalid};
use talus_commands::COMPATIBILITY_LEVEL;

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

/// The replication state of one server.
struct State {
    replication_id: String,
    offset: u64,
    /// The server that it replicates.
    master: Option<Endpoint>,
    /// In all databases.
    keys: u64,
    /// Whether a cutover has blocked its writes. False if it forbids `CONFIG GET`.
    is_stopped: bool,
}

impl State {
    /// Asks it.
    fn of(source: &Endpoint) -> io::Result<Self> {
        let mut connection = Connection::open_within(source, REPLY_TIMEOUT)?;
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
    fn of_master(source: &Endpoint) -> io::Result<Self> {
        let mut state = Self::of(source)?;
        for _ in 0..CHAIN_MAX {
            let Some(master) = &state.master else { return Ok(state) };
            state = Self::of(master).map_err(about(format!("the master of {source}")))?;
        }
        Err(io::Error::other(format!("{source} has no master")))
    }

    /// How many bytes of its history the cluster lacks; none if that has no whole copy of any point in it.
    fn lag(&self, stream: &Stream) -> Option<u64> {
        let is_of_it = stream.replication_id.as_ref() == Some(&self.replication_id);
        is_of_it.then(|| self.offset.saturating_sub(stream.offset))
    }
}

/// The state of every server that a migration replicates, in the order of its streams.
pub struct Survey(Vec<State>);

impl Survey {
    /// Asks the servers. Fails unless the migration's streams cover the whole source.
    pub fn of(plan: &Plan, server: &Endpoint) -> io::Result<Self> {
        Self::ask(plan, server, State::of)
    }

    /// Like [`Self::of`], but asks the master of any server that is a replica.
    pub fn of_masters(plan: &Plan, server: &Endpoint) -> io::Result<Self> {
        Self::ask(plan, server, State::of_master)
    }

    fn ask(
        plan: &Plan,
        server: &Endpoint,
        state: fn(&Endpoint) -> io::Result<State>,
    ) -> io::Result<Self> {
        let topology = plan.topology(server)?;
        match &plan.cluster {
            Some(cluster) => topology.check_layout(&cluster.layout)?,
            None => check_single_master(server)?,
        }
        topology.check_complete()?;
        let states = ask_each(&topology.masters, |master| state(&master.endpoint));
        states.into_iter().collect::<io::Result<_>>().map(Self)
    }

    /// The number of keys on all servers.
    pub fn keys(&self) -> u64 {
        self.0.iter().map(|state| state.keys).fold(0, u64::saturating_add)
    }

    /// Whether a cutover has blocked writes on any server.
    pub fn is_any_stopped(&self) -> bool {
        self.0.iter().any(|state| state.is_stopped)
    }

    /// Whether a cutover has blocked writes on every server.
    pub fn is_all_stopped(&self) -> bool {
        self.0.iter().all(|state| state.is_stopped)
    }

    /// The total replication lag in bytes; none unless every stream is in the history of its server.
    pub fn lag(&self, progress: &Progress) -> Option<u64> {
        let mut lags = self.0.iter().zip(progress.streams()).map(|(state, it)| state.lag(it));
        lags.try_fold(0, |sum: u64, lag| Some(sum.saturating_add(lag?)))
    }
}

/// A migration that began below feature level 5 follows one server, even if that is part of a larger cluster.
fn check_single_master(server: &Endpoint) -> io::Result<()> {
    let topology = Topology::discover(server)?;
    match topology.masters.len() {
        0 | 1 => topology.check_complete(),
        count => Err(invalid(format!(
            "this migration covers only one of the {count} masters of a Redis Cluster; abort it, \
             and start again at feature level {COMPATIBILITY_LEVEL}"
        ))),
    }
}

/// Functions are replicated from the first master only. Fails if that would lose a library of another master.
pub fn check_functions(plan: &Plan, server: &Endpoint) -> io::Result<()> {
    let topology = plan.topology(server)?;
    let [first, others @ ..] = &topology.masters[..] else { return Ok(()) };
    let copied = if others.is_empty() { Vec::new() } else { libraries(&first.endpoint)? };
    let checked = ask_each(others, |master| {
        match libraries(&master.endpoint)?.iter().find(|library| !copied.contains(library)) {
            None => Ok(()),
            Some((name, _)) => Err(io::Error::other(format!(
                "the function library {} of {} is missing or different on {}; load the same \
                 libraries on every master",
                name.escape_ascii(),
                master.endpoint,
                first.endpoint
            ))),
        }
    });
    checked.into_iter().collect()
}

/// The name and code of each function library.
fn libraries(server: &Endpoint) -> io::Result<Vec<(Bytes, Bytes)>> {
    let library =
        |it| Some((bytes(field(it, "library_name")?)?, bytes(field(it, "library_code")?)?));
    let reply = Connection::open(server)?.try_ask(request!["FUNCTION", "LIST", "WITHCODE"])?;
    match &reply {
        Reply::Error(error) if error.to_string().contains("unknown command") => Ok(Vec::new()),
        Reply::Error(error) => {
            Err(io::Error::other(format!("{server}: FUNCTION LIST is refused: {error}")))
        }
        reply => array(reply)
            .and_then(|all| all.iter().map(library).collect())
            .ok_or_else(|| strange("FUNCTION LIST")),
    }
}

/// Fails if [`stop_writes`] could not block every write. It changes nothing.
pub fn check_stoppable(plan: &Plan, server: &Endpoint) -> io::Result<()> {
    if plan.cluster.is_none() && State::of(server)?.master.is_some() {
        return Err(io::Error::other(format!(
            "{server} is a replica: writes must be stopped on its master"
        )));
    }
    let mut members = plan.topology(server)?.members;
    members.retain(|member| !member.has_failed);
    let checked = on_each(&members, |connection| {
        let info = connection.info("server")?;
        let version = info.lines().find_map(|line| line.strip_prefix("redis_version:"));
        if !version.is_some_and(blocks_scripts) {
            return Err(io::Error::other(format!(
                "writes from Lua scripts cannot be blocked on Redis {}; that needs 6.0.17, 6.2.7 \
                 or 7.0 and later",
                version.unwrap_or("of an unknown version").escape_debug()
            )));
        }
        setting(connection, REPLICAS_NEEDED)
    });
    checked.map(drop)
}

/// Whether a Redis version applies `min-replicas-to-write` to scripts.
fn blocks_scripts(version: &str) -> bool {
    let numbers = Vec::from_iter(version.split('.').map_while(|part| part.parse::<u32>().ok()));
    matches!(numbers[..], [6, 0, (17..)] | [6, 2, (7..)] | [(7..), ..])
}

/// Makes the source answer all writes with `-NOREPLICAS`. A pause would end, and then apply the writes that it held.
///
/// In a cluster, the replicas are blocked first, so that a failover cannot reopen a shard. Returns the addresses of
/// failed nodes, which are skipped.
pub fn stop_writes(plan: &Plan, server: &Endpoint) -> io::Result<Vec<String>> {
    let Topology { masters, members, .. } = plan.topology(server)?;
    let (failed, live): (Vec<_>, Vec<_>) = members.into_iter().partition(|it| it.has_failed);
    let (serving, others): (Vec<_>, Vec<_>) = live
        .into_iter()
        .partition(|it| masters.iter().any(|master| master.endpoint == it.endpoint));
    on_each(&others, stop)?;
    on_each(&serving, stop)?;
    Ok(failed.iter().map(|member| member.endpoint.to_string()).collect())
}

fn stop(connection: &mut Connection) -> io::Result<()> {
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

/// Reverts [`stop_writes`], unless a cluster has taken over. Returns whether any server was blocked.
pub fn resume_writes(plan: &Plan, server: &Endpoint) -> io::Result<bool> {
    end_stop(plan, server, 0)
}

/// Notes at the source that a cluster has taken over.
pub fn retire(plan: &Plan, server: &Endpoint) -> io::Result<bool> {
    end_stop(plan, server, FOR_GOOD)
}

fn end_stop(plan: &Plan, server: &Endpoint, added: u64) -> io::Result<bool> {
    let ended = on_each(&plan.topology(server)?.members, |connection| {
        let needed @ TOO_MANY..FOR_GOOD = setting(connection, REPLICAS_NEEDED)? else {
            return Ok(false);
        };
        connection.ask(request!["CONFIG", "SET", REPLICAS_NEEDED, needed - TOO_MANY + added])?;
        Ok(true)
    });
    Ok(ended?.contains(&true))
}

/// Acts on all members, even if some fail, and reports every failure.
fn on_each<T: Send>(
    members: &[Member],
    act: impl Fn(&mut Connection) -> io::Result<T> + Sync,
) -> io::Result<Vec<T>> {
    let results = ask_each(members, |Member { endpoint, error, .. }| match error {
        // Its address may belong to an unrelated server by now.
        Some(why) => Err(io::Error::other(why.clone())),
        None => {
            act(&mut Connection::open_within(endpoint, REPLY_TIMEOUT)?).map_err(about(endpoint))
        }
    });
    let errors =
        Vec::from_iter(results.iter().filter_map(|it| Some(it.as_ref().err()?.to_string())));
    if errors.is_empty() {
        results.into_iter().collect()
    } else {
        Err(io::Error::other(errors.join("; ")))
    }
}

fn setting(connection: &mut Connection, name: &'static str) -> io::Result<u64> {
    let reply = connection.ask(request!["CONFIG", "GET", name])?;
    array(&reply).and_then(|pair| unsigned(pair.get(1)?)).ok_or_else(|| strange("CONFIG GET"))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn an_old_source_cannot_be_stopped() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            Endpoint::parse(&format!("redis://{}", listener.local_addr().unwrap())).unwrap();
        let info = "redis_version:6.2.6\r\nmaster_replid:id\r\nmaster_repl_offset:0\r\n";
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                while let Ok(1..) = stream.read(&mut [0; 1000]) {
                    write!(stream, "${}\r\n{info}\r\n", info.len()).unwrap();
                }
            }
        });
        let why = check_stoppable(&Plan::default(), &server).unwrap_err().to_string();
        assert!(why.contains("Lua scripts cannot be blocked on Redis 6.2.6"), "{why}");
    }

    #[test]
    fn only_patched_versions_block_scripts() {
        for version in ["6.0.17", "6.2.7", "6.2.14", "7.0.0", "10.0.1"] {
            assert!(blocks_scripts(version), "{version}");
        }
        for version in ["4.0.14", "5.0.14", "6.0.16", "6.2.6", "6.3.4", "6.2", "", "x"] {
            assert!(!blocks_scripts(version), "{version}");
        }
    }
}
