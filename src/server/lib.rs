//! The server: connections, and what they share.
//!
//! One task per connection. It parses all that was read, carries the requests out in order, and
//! writes all the replies at once; runs of writes share one hand-over to the log, runs of reads
//! share one read barrier. What takes long is done elsewhere (`long`), so that nobody waits behind it.
//!
//! Invariants
//! * Replies leave in the order of the requests.
//! * A write's reply leaves after it was applied; a read's after a barrier begun after it arrived,
//!   unless its connection has chosen a level that asks for less (`consistency`).
//! * What connections hold is bounded, for all of them together (`budget`).

mod access;
#[doc(hidden)]
pub mod audit;
pub mod clients;
mod connection;
mod control;
#[doc(hidden)]
pub mod damage;
mod export;
mod lock_stats;
mod maintenance;
mod metrics;
mod monitor;
mod node_commands;
mod pubsub;
mod read;
mod replica;
mod resources;
pub mod session;
pub mod shards;
mod tracking;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use crate::clients::{Client, Clients};
use crate::session::{Door, Gatekeeper};
use talus_base::clock::now;
use talus_base::config::value::Routing;
use talus_base::config::{Consistency, Live};
use talus_base::telemetry::Metrics;
use talus_base::tls::Tls;
use talus_commands::acl::{Context, Credentials, DEFAULT_USER, Denial, User, Users};
use talus_commands::{Command, needs_one_shard, scripting};
use talus_replication::threads::Threads;

pub use access::{Guest, watch_users};
pub use connection::listener::{bind, serve, serve_tls};
pub use control::{Control, Request};
pub use export::feed::{FeedError, poll_changes};
#[doc(hidden)]
pub use export::records::{BacklogStream, serve_backlog};
#[doc(hidden)]
pub use export::remote::{ExportStream, serve_export};
pub use export::{Export, export};
#[doc(hidden)]
pub use lock_stats::LockStats;
pub use maintenance::big_keys::watch_big_keys;
pub use maintenance::restrictions::{update as update_restrictions, watch_restrictions};
pub use maintenance::sweep::sweep_regularly;
pub use metrics::metric_catalog;
pub use monitor::{MonitorStream, follow_members_for_monitors, serve_monitor};
pub use node_commands::{
    Allocator, Blocked, FirstUsers, MemoryMarks, RunningScripts, Saves, SlowLog, announce_changes,
    reload_settings, save_at_points,
};
pub use pubsub::PubSub;
pub use pubsub::events::publish_events;
pub use pubsub::pushes::Pushes;
pub use replica::Replica;
pub use replica::barred::Barred;
pub use replica::observers::Observers;
pub use resources::budget::Budget;
pub use resources::long::LongWork;
pub use resources::pause::Pause;
pub use shards::Shards;
pub use tracking::invalidate_while_cut_off;
pub use waiters::watch_waiters;

/// Everything the connections of a node share.
pub struct Server {
    /// Settings, some of which change at run time.
    pub config: Live,
    /// Certificates and secrets.
    pub tls: Arc<Tls>,
    /// The connections.
    pub clients: Clients,
    /// What they hold together.
    pub budget: Arc<Budget>,
    /// Counters and histograms.
    pub telemetry: Arc<Metrics>,
    /// The replica of the system shard; another one after REPLICAOF.
    pub replica: ArcSwap<Replica>,
    /// That shard and all others.
    pub shards: ArcSwap<Shards>,
    /// When the process started.
    pub started: Instant,
    /// This run of the process: 40 hexadecimal digits, as INFO's `run_id`.
    pub run_id: String,
    /// Where connections are served.
    pub threads: Threads,
    /// What takes long.
    pub long: LongWork,
    /// The scripts among that.
    pub scripts: RunningScripts,
    /// Asks the node to change or to stop; see `node/`.
    pub control: Control,
    /// CLIENT PAUSE.
    pub pause: Arc<Pause>,
    /// Sends clients what they have not asked for.
    pub pushes: Pushes,
    /// Channels and their subscribers.
    pub pubsub: PubSub,
    /// Connections that wait, and how they are woken.
    pub blocked: Blocked,
    /// Who hears of what the log has changed.
    pub observers: Arc<Observers>,
    /// Requests that took long.
    pub slowlog: SlowLog,
    /// Large requests and replies.
    size_logs: node_commands::SizeLogs,
    /// HOTKEYS.
    key_profiler: node_commands::KeyProfiler,
    /// Memory at the start and at its peak.
    pub memory: MemoryMarks,
    /// SAVE, BGSAVE, LASTSAVE.
    pub saves: Saves,
    /// BGREWRITEAOF.
    pub rewrites: Saves,
    /// Backups, and the archive of the log.
    pub backups: talus_backup::State,
    /// Whether the leader proposes sweeps of expired keys.
    pub sweeps: AtomicBool,
    /// Held while restrictions are updated, lest a verdict by older settings come last.
    restricting: Mutex<()>,
    /// Whether disks keep the data from growing.
    lacks_room: AtomicBool,
}

impl Server {
    /// A server over shards, without connections.
    pub fn new(
        config: Live,
        tls: Arc<Tls>,
        telemetry: Arc<Metrics>,
        shards: Arc<Shards>,
        observers: Arc<Observers>,
        threads: Threads,
        control: Control,
    ) -> Self {
        let slowlog = SlowLog::new(&config);
        telemetry.spikes.set_threshold(config.now().log.spike_threshold_ms.0);
        let budget = Budget::new(config.clone());
        let run_id: [u8; 20] = rand::random();
        Self {
            long: LongWork::new(Arc::clone(&budget)),
            pushes: Pushes::new(config.clone(), Arc::clone(&budget), Arc::clone(&telemetry)),
            size_logs: node_commands::SizeLogs::new(&config),
            key_profiler: node_commands::KeyProfiler::default(),
            pubsub: PubSub::default(),
            scripts: RunningScripts::default(),
            budget,
            config,
            tls,
            clients: Clients::default(),
            telemetry,
            pause: Arc::clone(&shards.system.pause),
            replica: ArcSwap::new(Arc::clone(&shards.system)),
            shards: ArcSwap::new(shards),
            started: now(),
            run_id: run_id.iter().map(|byte| format!("{byte:02x}")).collect(),
            threads,
            control,
            blocked: Blocked::default(),
            observers,
            slowlog,
            memory: MemoryMarks::default(),
            saves: Saves::default(),
            rewrites: Saves::default(),
            backups: Default::default(),
            sweeps: AtomicBool::new(true),
            restricting: Mutex::default(),
            lacks_room: AtomicBool::default(),
        }
    }

    /// How many clients wait in a blocking command, or for the end of a pause.
    pub fn blocked_clients(&self) -> usize {
        self.blocked.len() + self.pause.held()
    }

    /// Brings up to date what the store counts in the background.
    pub fn update_counters(&self) {
        let replicas = self.shards.load().replicas();
        let freed = replicas.iter().map(|replica| replica.current.load().take_values_freed());
        self.telemetry.counters.values_freed_lazily.add(freed.sum());
    }

    /// Has the logs carry out writes, each in the shard that it concerns.
    pub async fn write(&self, items: &[Item]) -> Vec<Reply> {
        self.shards.load_full().write(items, None).await
    }

    /// The same for a client; see [`Shards::write_for`].
    pub(crate) async fn write_for(&self, client: &Client, items: &[Item]) -> Vec<Reply> {
        self.shards.load_full().write_for(client, items, None).await
    }

    /// The same for a request of the server itself.
    pub async fn carry_out(&self, args: Vec<Bytes>) -> Reply {
        self.shards.load_full().carry_out(args).await
    }

    /// The replica here that has these keys, after a barrier and the transactions that have locked them.
    async fn latest_with(&self, db: u32, keys: &[Bytes]) -> Result<Arc<Replica>, ReplyError> {
        let slots = || keys.iter().map(|key| storage::slot_of(key));
        let replica = self.shards.load_full().latest_here(slots().next().unwrap_or(0)).await?;
        let own = replica.current.load().slots();
        if slots().all(|slot| own.contains(&slot)) {
            read::locks::await_keys(self, &replica, db, keys).await?;
            Ok(replica)
        } else if replica.level() >= talus_commands::COMPATIBILITY_LEVEL {
            Err(talus_replication::transaction::errors::unsupported("this command"))
        } else {
            Err(ReplyError::CrossSlot)
        }
    }

    /// Whether the cluster has shards with data.
    pub fn is_split(&self) -> bool {
        let shards = self.shards.load();
        shards.is_split() || shards.system.current.load().is_split()
    }

    /// Whether it has not.
    ///
    /// # Errors
    /// That `what` is not possible any more.
    pub fn check_unsplit(&self, what: &str) -> Result<(), ReplyError> {
        if self.is_split() { Err(needs_one_shard(what)) } else { Ok(()) }
    }

    /// This node serves nobody from now on. Subscribers would wait in vain, so they are to look for another one.
    /// Returns whether that is new.
    pub fn bar(&self, replica: &Replica, barred: Barred) -> bool {
        let is_new = replica.bar(barred);
        if is_new {
            let clients = self.clients.all();
            clients.iter().filter(|client| client.is_subscriber()).for_each(|client| client.kill());
        }
        is_new
    }
}

/// What a request or its reply hears that found no room in time.
fn no_room() -> ReplyError {
    ReplyError::Busy(
        "client buffer memory limit reached; retry later or raise limits.clients_bytes_max".into(),
    )
}

impl Gatekeeper for Server {
    fn users(&self) -> Arc<Users> {
        self.access().users()
    }

    /// The password of this node is that of the default user, while the cluster has none for it.
    fn credentials(&self, user: &User) -> Credentials {
        let (config, own) = (self.config.now(), user.credentials.clone());
        let password = config.server.password.as_bytes();
        let applies = user.name == DEFAULT_USER && own.is_nopass() && !password.is_empty();
        if applies { own.with_password(password) } else { own }
    }

    fn note_denial(&self, client: &Client, user: &[u8], denial: &Denial, context: Context) {
        self.access().note_denial(client, user, denial, context);
    }

    fn transaction_bytes_max(&self) -> usize {
        self.config
            .write_bytes_max(self.replica.load().level() >= talus_commands::COMPATIBILITY_LEVEL)
    }

    fn role(&self) -> &'static str {
        let leads = self.replica.load().consensus.watch().borrow().is_leader();
        if leads { "master" } else { "slave" }
    }

    fn door(&self, client: &Client) -> Door {
        let server = &self.config.now().server;
        match server.routing {
            _ if server.sentinel_port != 0
                && server.sentinel_port == client.local_address().port() =>
            {
                Door::Sentinel
            }
            // A guest has come by no port, and could follow no redirect.
            _ if client.local_address().port() == 0 => Door::Standalone,
            Routing::Forward => Door::Standalone,
            Routing::Redirect if client.is_forwarded() => Door::Standalone,
            Routing::Redirect => Door::Cluster,
        }
    }

    fn leader_elsewhere(&self, slot: u16) -> Option<String> {
        let shards = self.shards.load();
        // A node that serves nobody does not hear who leads.
        shards.system.serves().ok()?;
        let leader = shards.leader_of(slot).filter(|node| *node != shards.system.identity.node)?;
        shards
            .system
            .consensus
            .glance(|it| Some(it.members.get(&leader)?.resp.replace(['[', ']'], "")))
    }

    fn level(&self) -> u32 {
        self.replica.load().level()
    }

    fn consistency(&self) -> Consistency {
        self.config.now().server.read_consistency
    }

    fn busy(&self) -> Option<ReplyError> {
        self.scripts.busy()
    }

    fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    fn is_query(&self, command: &Command, request: &[Bytes]) -> bool {
        let store = self.replica.load().current.load();
        scripting::is_query(&store, command, request)
    }
}
