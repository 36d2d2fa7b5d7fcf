//! Starts a live migration, or supplies new credentials to the running one.

use std::io;

use super::{Migration, blocking, keyring, propose};
use talus_admin::{Code, Refusal};
use talus_commands::follow::Follow;
use talus_commands::{COMPATIBILITY_LEVEL, MIGRATION_LEVEL};
use talus_migrate::source::{self, Survey};
use talus_migrate::topology::Topology;
use talus_migrate::{Keyring, Plan, Progress, Source};
use talus_server::{Replica, Server};

pub(super) async fn start(
    server: &Server,
    replica: &Replica,
    source: Source,
) -> Result<String, Refusal> {
    if replica.current.load().is_split() {
        let refusal =
            Refusal::new(Code::Conflict, "live migration into a sharded cluster is not supported");
        return Err(refusal.help("migrate into a new, unsharded cluster and split it afterwards"));
    }
    let level = replica.level();
    if level < MIGRATION_LEVEL {
        let refusal = Refusal::new(
            Code::Conflict,
            format!("live migration needs feature level {MIGRATION_LEVEL}"),
        );
        return Err(refusal.help("run talus cluster status to see which nodes need an upgrade"));
    }
    let keyring = keyring(server);
    let (step, message) = blocking(move || prepare(source, &keyring, level)).await?;
    propose(replica, step).await.map(|()| message)
}

/// Inspects the source. Returns the first step and the message for the operator.
fn prepare(source: Source, keyring: &Keyring, level: u32) -> io::Result<(Follow, String)> {
    let endpoint = keyring.complete(source.server)?;
    let mut topology = Topology::discover(&endpoint)?;
    topology.check_complete()?;
    let masters = topology.masters.len();
    if level < COMPATIBILITY_LEVEL {
        if masters > 1 {
            return Err(io::Error::other(format!(
                "{endpoint} belongs to a Redis Cluster with {masters} masters, whose live migration \
                 needs feature level {COMPATIBILITY_LEVEL}; upgrade every node and clear \
                 node.feature_level_max, or use talus import scan"
            )));
        }
        topology = Topology::standalone(&endpoint);
    }
    let mut plan = Plan::new(&topology, source.skips_unknown_commands);
    keyring.store(&mut plan, endpoint.clone());
    Survey::of(&plan, &endpoint)?;
    let stoppable = source::check_stoppable(&plan, &endpoint);
    let functions = source::check_functions(&plan, &endpoint);
    let warnings = warning_lines([
        keyring.warning(&plan),
        stoppable.err().map(|why| format!("the cutover will need --source-stopped: {why}")),
        functions.err().map(|why| format!("the cutover will be refused: {why}")),
    ]);
    let name = match masters {
        1 => endpoint.to_string(),
        _ => format!("all {masters} masters of the Redis Cluster at {endpoint}"),
    };
    Ok((
        Follow { progress: Progress::new(masters).row(), source: plan.row(), ..Follow::default() },
        format!("the cluster follows {name}, and refuses writes until the cut-over{warnings}"),
    ))
}

/// Handles a start while a migration exists. Only the credentials may differ.
pub(super) async fn repeat(migration: &Migration<'_>, source: Source) -> Result<String, Refusal> {
    let (mut plan, progress) = migration.load()?;
    let address = plan.server.to_string();
    let exists = Refusal::new(Code::Conflict, format!("a migration from {address} already exists"))
        .help("run talus migrate abort to cancel it");
    if progress.has_stopped()
        || source.server.to_string() != address
        || source.skips_unknown_commands != plan.skips_unknown_commands
    {
        return Err(exists);
    }
    let keyring = keyring(migration.server);
    let update = blocking(move || {
        let endpoint = keyring.complete(source.server)?;
        if keyring.open(&plan).is_ok_and(|current| current == endpoint) {
            return Ok(None);
        }
        Survey::of(&plan, &endpoint)?;
        keyring.store(&mut plan, endpoint);
        Ok(Some((plan.update(), warning_lines([keyring.warning(&plan)]))))
    });
    match update.await? {
        None => Ok(format!("the cluster follows {address} already")),
        Some(_) if migration.replica.level() < COMPATIBILITY_LEVEL => Err(exists),
        Some((step, warnings)) => {
            propose(migration.replica, step).await?;
            Ok(format!("the cluster follows {address} with the new credentials{warnings}"))
        }
    }
}

fn warning_lines(warnings: impl IntoIterator<Item = Option<String>>) -> String {
    warnings.into_iter().flatten().map(|warning| format!("\nwarning: {warning}")).collect()
}
