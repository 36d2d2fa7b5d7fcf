//! A node: its parts, how they start, change and stop.
//!
//! ```text
//! DataDir → Life (identity) → Wal ┐
//!                        Keyspace ┴→ Consensus → Router ─→ Replica ←─ Server ← connections
//! ```
//! That is the system shard; `shards` adds the others. REPLICAOF replaces the life and with it all replicas;
//! connections and ports stay.

mod api;
mod backup;
mod lifecycle;
mod maintenance;
mod membership;
mod migration;
#[doc(hidden)]
pub mod shards;
pub mod startup;
#[doc(hidden)]
pub mod upgrade;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::startup::Started;
use talus_admin::failure::{Failure, data_failure};
use talus_base::clock::now;
use talus_base::config::Live;
use talus_base::config::files::CLIENTS_MIN;
use talus_base::identity::DataDir;
use talus_base::telemetry::traces::Tracer;
use talus_base::telemetry::{self, Metrics, logging};
use talus_base::tls::Tls;
use talus_server::{Control, FirstUsers, Server};

use api::backend;
use lifecycle::parts::Parts;
use lifecycle::{control, status, supervisor};
use maintenance::{background_io, disk, events, evict, level, reclaim, row_price, verify};
use membership::{join, objection, priority, recovery, removal};
pub use shards::rules;

/// Runs a node until it is told to stop; in a copy of its data directory only if it is told that the
/// original is gone. `book` has the HTTP routes of the built-in documentation.
///
/// # Errors
/// One line about what is wrong, before anything was written, when the node cannot start.
pub fn run(live: Live, original_is_gone: bool, book: Router) -> Result<(), Failure> {
    let config = live.config();
    talus_server::Allocator::tend_when_idle();
    if let Some(memory) = live.memory() {
        talus_server::Allocator::fit(memory.bytes);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(talus_replication::threads::count(config.server.io_threads, 2))
        .thread_name("client")
        .thread_stack_size(raft::STACK_BYTES)
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start threads: {error}")))?;
    runtime.block_on(async {
        logging::start(&live)
            .map_err(|error| Failure::new(format!("cannot start logging (log.file): {error}")))?;
        provide_files(&live)?;
        serve(live, original_is_gone, book).await
    })
}

/// Sees to it that clients never take the files that the log and the data need.
fn provide_files(live: &Live) -> Result<(), Failure> {
    let config = live.config();
    let (wanted, fit) = (config.server.clients_max, config.provide_files());
    let needed = config.own_files() + u64::from(CLIENTS_MIN.min(wanted));
    if fit < CLIENTS_MIN.min(wanted) {
        return Err(Failure::new(format!(
            "this node needs {needed} open files, which exceeds the process limit"
        ))
        .help(format!("raise the hard limit: ulimit -Hn {needed}, or more for more clients")));
    }
    if fit < wanted {
        tracing::warn!(
            "server.clients_max has been reduced from {wanted} to {fit}: the limit of open files \
             allows no more; raise it (ulimit -Hn) if more clients are needed"
        );
        live.lower_clients(fit);
    }
    Ok(())
}

async fn serve(live: Live, original_is_gone: bool, book: Router) -> Result<(), Failure> {
    let begun = now();
    let config = live.config();
    let first_users = FirstUsers::read(&live).map_err(Failure::new)?;
    let tls = Tls::open(live.clone()).map_err(Failure::new)?;
    let backup_location = backup::location(&config)?;
    let tracer =
        Tracer::start(&live).map_err(|why| Failure::new(format!("trace.endpoint: {why}")))?;
    // Ports before files: a taken port must not leave a trace.
    let sockets = Sockets::bind(&config)?;
    let data = DataDir::open(config.node.data_dir.as_ref()).map_err(data_failure)?;
    disk::release_reserve_if_needed(&config, false);
    upgrade::run(&data, &live)?;
    background_io::start(live.clone());
    let mut telemetry = Metrics::new(talus_commands::names());
    telemetry.tracer = tracer;
    let telemetry = Arc::new(telemetry);
    let (control, requests) = Control::channel();
    let parts =
        Parts::start(live.clone(), Arc::clone(&tls), Arc::clone(&telemetry), data, sockets.rpc)?;
    // Before anything is waited for: the first process of a container is not ended by signals that it does not heed.
    let mut signals = control::Signals::listen()
        .map_err(|error| Failure::new(format!("cannot install signal handlers: {error}")))?;
    let advertised = if config.advertises_tls() { &sockets.tls } else { &sockets.resp };
    let life = tokio::select! {
        life = parts.life(original_is_gone, advertised) => life?,
        _ = signals.stop.asked() => return Ok(()),
    };
    let shards = parts.open_life(life, original_is_gone).await?;
    let (threads, observers) = (parts.threads.clone(), Arc::clone(&parts.observers));
    let server =
        Server::new(live.clone(), tls, telemetry, shards, observers, threads, control.clone());
    let server = Arc::new(server);
    disk::start(&server);
    backup::start(&server, backup_location);
    parts.serve_nodes(&server);
    start_tasks(&server);
    tokio::spawn(serve_clients(Arc::clone(&server), first_users, sockets.resp, sockets.tls));
    let (stop, stopped) = watch::channel(false);
    let http = tokio::spawn(serve_http(Arc::clone(&server), sockets.http, book, stopped));
    status::announce(&server, begun.elapsed(), &sockets.addresses).await;
    tokio::spawn(supervisor::report(Arc::clone(&server)));
    tokio::spawn(join::become_voter(Arc::clone(&server)));
    tokio::spawn(removal::watch(Arc::clone(&server)));
    tokio::spawn(objection::watch(Arc::clone(&server)));
    control::run(&server, &parts, requests, signals).await;
    supervisor::report_stop();
    stop.send_replace(true);
    status::stop(&server, &parts).await;
    parts.end().await;
    let _ = tokio::time::timeout(Duration::from_secs(2), http).await;
    Ok(())
}

/// What runs beside the clients for as long as the node does.
fn start_tasks(server: &Arc<Server>) {
    shards::start(server);
    tokio::spawn(Arc::clone(&server.tls).watch());
    tokio::spawn(talus_server::publish_events(Arc::clone(server)));
    tokio::spawn(talus_server::watch_waiters(Arc::clone(server)));
    tokio::spawn(talus_server::watch_users(Arc::clone(server)));
    tokio::spawn(talus_server::invalidate_while_cut_off(Arc::clone(server)));
    tokio::spawn(talus_server::follow_members_for_monitors(Arc::clone(server)));
    tokio::spawn(talus_server::watch_big_keys(Arc::clone(server)));
    tokio::spawn(row_price::run(Arc::clone(server)));
    tokio::spawn(talus_server::sweep_regularly(Arc::clone(server)));
    tokio::spawn(talus_server::watch_restrictions(Arc::clone(server)));
    tokio::spawn(reclaim::run(Arc::clone(server)));
    tokio::spawn(recovery::watch(Arc::clone(server)));
    tokio::spawn(evict::run(Arc::clone(server)));
    tokio::spawn(talus_server::save_at_points(Arc::clone(server)));
    tokio::spawn(join::find_members(Arc::clone(server)));
    tokio::spawn(events::run(Arc::clone(server)));
    tokio::spawn(talus_server::announce_changes(Arc::clone(server)));
    tokio::spawn(migration::run(Arc::clone(server)));
    tokio::spawn(priority::run(Arc::clone(server)));
    tokio::spawn(membership::voters::run(Arc::clone(server)));
    tokio::spawn(membership::addresses::check_advertised(Arc::clone(server)));
    tokio::spawn(lifecycle::damage::watch(Arc::clone(server)));
    tokio::spawn(verify::regularly(Arc::clone(server)));
    tokio::spawn(level::run(Arc::clone(server)));
    tokio::spawn(status::observe(Arc::clone(server)));
    tokio::spawn(status::warn(Arc::clone(server)));
    tokio::spawn(telemetry::rates::follow(Arc::clone(&server.telemetry)));
}

async fn serve_clients(
    server: Arc<Server>,
    mut first_users: FirstUsers,
    plain: Vec<TcpListener>,
    tls: Vec<TcpListener>,
) {
    recovery::check_before_serving(&server).await;
    first_users.before_clients(&server).await;
    for listener in plain {
        tokio::spawn(talus_server::serve(Arc::clone(&server), listener));
    }
    for listener in tls {
        tokio::spawn(talus_server::serve_tls(Arc::clone(&server), listener));
    }
    first_users.finish(&server).await;
}

async fn serve_http(
    server: Arc<Server>,
    listener: Option<TcpListener>,
    book: Router,
    mut stopped: watch::Receiver<bool>,
) {
    let Some(listener) = listener else { return };
    let options = talus_admin::Options::of(&server);
    let tls = server.config.now().tls.http.then(|| Arc::clone(&server.tls));
    let backend = Arc::new(backend::Backend::new(server));
    let stop = async move {
        let _ = stopped.wait_for(|stop| *stop).await;
    };
    if let Err(error) = talus_admin::serve(listener, tls, backend, book, options, stop).await {
        tracing::error!(%error, "the HTTP server has stopped");
    }
}

/// The ports of a node, bound before anything else happens.
struct Sockets {
    resp: Vec<TcpListener>,
    tls: Vec<TcpListener>,
    rpc: Vec<TcpListener>,
    http: Option<TcpListener>,
    addresses: Addresses,
}

/// Where a node listens.
#[derive(Debug, Clone, Default)]
pub(crate) struct Addresses {
    resp: Vec<SocketAddr>,
    tls: Vec<SocketAddr>,
    rpc: Vec<SocketAddr>,
    http: Option<SocketAddr>,
}

impl Sockets {
    fn bind(config: &talus_base::config::Config) -> Result<Self, Failure> {
        let mut resp = bind_all(&config.resp_bindings(), config.server.backlog)?;
        let mut tls = bind_all(&config.tls_bindings(), config.server.backlog)?;
        let rpc = bind_all(&config.rpc_bindings(), config.server.backlog)?;
        let http = match config.http_address() {
            Some(address) => Some(bind_one(address, 128)?),
            None => None,
        };
        let addresses = Addresses {
            resp: addresses_of(&resp),
            tls: addresses_of(&tls),
            rpc: addresses_of(&rpc),
            http: http.as_ref().and_then(|l| l.local_addr().ok()),
        };
        if let Some(bindings) = config.sentinel_bindings() {
            // It speaks what the port speaks of which it tells.
            let alike = if config.advertises_tls() { &mut tls } else { &mut resp };
            alike.extend(bind_all(&bindings, config.server.backlog)?);
        }
        Ok(Self { resp, tls, rpc, http, addresses })
    }
}

fn addresses_of(listeners: &[TcpListener]) -> Vec<SocketAddr> {
    listeners.iter().filter_map(|l| l.local_addr().ok()).collect()
}

fn bind_all(
    bindings: &[talus_base::config::Binding],
    backlog: u32,
) -> Result<Vec<TcpListener>, Failure> {
    let mut listeners = Vec::new();
    for binding in bindings {
        match bind_one(binding.address, backlog) {
            Ok(listener) => listeners.push(listener),
            Err(_) if binding.optional => {}
            Err(failure) => return Err(failure),
        }
    }
    if listeners.is_empty() && !bindings.is_empty() {
        return Err(Failure::new("none of the addresses in server.bind can be listened on"));
    }
    Ok(listeners)
}

fn bind_one(address: SocketAddr, backlog: u32) -> Result<TcpListener, Failure> {
    talus_server::bind(address, backlog).and_then(TcpListener::from_std).map_err(|error| {
        Failure::new(format!("cannot listen on {address}: {error}"))
            .help("stop the process that uses the port, or choose another with --port")
    })
}

impl Started {
    /// What a server says when it is ready.
    pub(crate) fn of(server: &Server, took: Duration, addresses: &Addresses) -> Self {
        let replica = server.replica.load();
        let status = replica.consensus.status();
        let config = server.config.config();
        Self {
            node: replica.identity.node,
            cluster_name: replica.identity.cluster_name.clone(),
            cluster: replica.identity.cluster().to_string(),
            took,
            resp: addresses.resp.clone(),
            tls: addresses.tls.clone(),
            rpc: addresses.rpc.clone(),
            http: addresses.http,
            is_https: config.tls.http,
            role: status::role_word(&status).into(),
            term: status.term,
            voters: status.voters.len(),
            data_dir: config.node.data_dir.clone().into(),
            protected: server.is_protected(),
            data_bytes: server.config.data_bytes(),
            memory: server.config.memory().cloned(),
        }
    }
}
