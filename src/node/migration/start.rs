//! Starts a live migration, or supplies new credentials to the running one.

use std::io;

use super::{Migration, blocking, keyring, shards};
use talus_admin::{Code, Refusal};
use talus_commands::follow::Follow;
use talus_commands::{COMPATIBILITY_LEVEL, MIGRATION_LEVEL};
use talus_migrate::source::{self, Survey};
use talus_migrate::topology::Topology;
use talus_migrate::{Keyring, Plan, Progress, Source, Transition};
use talus_server::{Replica, Server};

pub(super) async fn start(
    server: &Server,
    replica: &Replica,
    source: Source,
) -> Result<String, Refusal> {
    let (is_split, level) = (replica.current.load().is_split(), replica.level());
    let (what, needed) = match is_split {
        true => ("live migration into a sharded cluster", COMPATIBILITY_LEVEL),
        false => ("live migration", MIGRATION_LEVEL),
    };
    if level < needed {
        let refusal = Refusal::new(Code::Conflict, format!("{what} needs feature level {needed}"));
        return Err(refusal.help("run talus cluster status to see which nodes need an upgrade"));
    }
    let keyring = keyring(server);
    let (mut plan, mut progress, message) =
        blocking(move || prepare(source, &keyring, level)).await?;
    if is_split {
        if plan.cluster.is_none() {
            let why = format!(
                "{} is not a Redis Cluster, so its commands can span the shards of this cluster",
                plan.server
            );
            return Err(Refusal::new(Code::Conflict, why)
                .help("migrate into a new, unsharded cluster and split it afterwards"));
        }
        plan.shards = shards::empty_layout(server).await?;
        progress.transition = Some(Transition::Start);
    }
    let step = Follow { progress: progress.row(), source: plan.row(), ..Follow::default() };
    let migration = Migration { server, replica, id: progress.id, plan };
    migration.propose(step).await?;
    finish(&migration).await.map(|()| message)
}

/// Returns when every data shard blocks client writes.
async fn finish(migration: &Migration<'_>) -> Result<(), Refusal> {
    shards::finish_transition(migration).await?;
    if migration.plan.shards.is_empty() || migration.load().is_ok() {
        return Ok(());
    }
    let why = "the migration was canceled by a concurrent write, split or abort";
    Err(Refusal::new(Code::Conflict, why)
        .help("make sure that the cluster is empty, and start again"))
}

/// Inspects the source. Returns the initial state and the message for the operator.
fn prepare(source: Source, keyring: &Keyring, level: u32) -> io::Result<(Plan, Progress, String)> {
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
        plan,
        Progress::new(masters),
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
    finish(migration).await?;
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
            migration.propose(step).await?;
            Ok(format!("the cluster follows {address} with the new credentials{warnings}"))
        }
    }
}

fn warning_lines(warnings: impl IntoIterator<Item = Option<String>>) -> String {
    warnings.into_iter().flatten().map(|warning| format!("\nwarning: {warning}")).collect()
}
