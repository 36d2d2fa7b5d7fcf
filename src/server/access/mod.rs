//! Access control at this node: its copy of the users, and what a change of them does to connections.
//!
//! Sessions check requests by that copy, which may be behind the cluster. Whoever changes a user waits until the
//! members that answer have caught up; for the others, see [`recheck`] and [`freshness`].
//!
//! Invariants
//! * The copy is replaced before the entry that changes it counts as applied: behind a barrier it is up to date.
//! * A connection is closed when its user is deleted, or may no longer monitor, or hear what it has subscribed to.

mod denials;
mod freshness;
mod guest;
mod http;
mod login;
mod recheck;
mod throttle;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use resp::ReplyError;
use tokio::sync::{Mutex, watch};
use tokio::task::coop;

use super::{Client, Server};
use crate::read;
use crate::session::Gatekeeper;
use denials::Denials;
pub use guest::Guest;
use talus_base::config::Live;
use talus_base::telemetry::Metrics;
use talus_commands::acl::{Caller, ClusterConfig, Context, Denial, Renames, User, Users};
use throttle::Throttle;

/// Changes of users are flushed to the store's files no more often.
const FLUSH_PAUSE: Duration = Duration::from_secs(1);

/// What a node keeps for access control.
pub struct Access {
    config: Live,
    telemetry: Arc<Metrics>,
    users: ArcSwap<Users>,
    /// The highest version that a replica has told in this life. Each shard has a copy, and any may be the newest here.
    /// The database count breaks ties, because an offline import raises it at version 0.
    version: parking_lot::Mutex<Option<(u64, u32)>>,
    /// The renames in this node's configuration. They apply here until the cluster stores some.
    pub(crate) own_renames: Renames,
    /// Whether the configured users and renames may not be in effect yet.
    is_seeding: AtomicBool,
    /// How often they were replaced: all that a request has to look at.
    generation: AtomicU64,
    replaced: watch::Sender<()>,
    /// Has a receiver while the users of a cluster that this node has joined are on their way.
    pub(super) loading: watch::Sender<()>,
    throttle: Throttle,
    /// ACL LOG.
    pub denials: Denials,
    /// Held while users are changed or saved from here: of two changes at a time, one would have to begin again.
    pub changing: Mutex<()>,
}

impl Access {
    /// With the users of a new cluster.
    pub fn new(config: Live, telemetry: Arc<Metrics>) -> Self {
        let server = &config.config().server;
        // Invalid directives have already stopped the startup.
        let own_renames = Renames::parse(&server.renamed_commands.0).unwrap_or_default();
        let has_users = !server.acl_file.is_empty() || !server.users.0.is_empty();
        Self {
            is_seeding: AtomicBool::new(has_users || !own_renames.is_empty()),
            own_renames,
            config,
            telemetry,
            users: ArcSwap::default(),
            version: None.into(),
            generation: AtomicU64::new(0),
            replaced: watch::Sender::new(()),
            loading: watch::Sender::new(()),
            throttle: Throttle::default(),
            denials: Denials::default(),
            changing: Mutex::default(),
        }
    }

    /// The users, as far as the log is applied here.
    pub fn users(&self) -> Arc<Users> {
        self.users.load_full()
    }

    /// Takes over the users of a keyspace, unless it has had them or later ones.
    pub fn replace(&self, users: Arc<Users>) {
        let mut version = self.version.lock();
        let offered = Some((users.version, users.config.databases()));
        if *version < offered {
            *version = offered;
            self.users.store(self.with_own_renames(users));
            self.announce();
        }
    }

    fn with_own_renames(&self, users: Arc<Users>) -> Arc<Users> {
        if users.config.has_stored_renames || self.own_renames.is_empty() {
            return users;
        }
        Arc::new(
            users.with_config(ClusterConfig { renames: self.own_renames.clone(), ..*users.config }),
        )
    }

    /// Refuses data access over HTTP while the Redis ports still wait for the configured users and renames.
    fn check_seeded(&self) -> Result<(), ReplyError> {
        if self.is_seeding.load(Ordering::Acquire) { Err(ReplyError::Loading) } else { Ok(()) }
    }

    /// Ends that wait.
    pub(crate) fn end_seeding(&self) {
        self.is_seeding.store(false, Ordering::Release);
    }

    /// The next users are taken over in any case.
    pub fn forget_version(&self) {
        *self.version.lock() = None;
    }

    /// Has all logins looked at again.
    fn announce(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.replaced.send_replace(());
    }

    fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Whether no user has changed here since a client's was looked up.
    pub fn is_current(&self, client: &Client) -> bool {
        client.login.generation() == self.generation()
    }

    /// Counts a denial, and keeps it for ACL LOG.
    pub fn note_denial(&self, client: &Client, user: &[u8], denial: &Denial, context: Context) {
        let counters = &self.telemetry.counters;
        match denial {
            Denial::Auth => {
                counters.logins_denied.increment();
                self.throttle.note_failure(client.address().ip(), user);
            }
            Denial::Command(_) => counters.commands_denied.increment(),
            Denial::Database(_) | Denial::Key(..) | Denial::AnyKey(_) => {
                counters.keys_denied.increment()
            }
            Denial::Channel(..) => counters.channels_denied.increment(),
        }
        let entries_max = self.config.now().log.denials_max as usize;
        self.denials.note(client, user, denial, context, entries_max);
    }

    /// The same for what scripts were denied. The log does not tell who their client was.
    pub fn note_scripts(&self, client: Option<&Client>, caller: &Caller) {
        for denial in caller.take_denials() {
            let unknown = Client::unknown(Arc::clone(&caller.user));
            self.note_denial(client.unwrap_or(&unknown), &caller.user.name, &denial, Context::Lua);
        }
    }
}

impl Server {
    pub(super) fn access(&self) -> &Access {
        &self.observers.access
    }

    /// Whether a new connection must log in.
    pub fn requires_password(&self) -> bool {
        !self.credentials(self.users().default_user()).is_open()
    }

    /// Whether this node asks for no password only because it does not know the users of its cluster yet.
    pub(super) fn lacks_users(&self) -> bool {
        !self.access().loading.is_closed() && !self.requires_password()
    }

    /// Whether only clients on this machine are let in, for want of a password.
    pub fn is_protected(&self) -> bool {
        self.config.protected_mode() && !self.requires_password()
    }

    /// Returns when every change of users that was acknowledged holds here, unless there is no quorum.
    pub async fn catch_up_with_users(&self) {
        if read::barrier(&self.replica.load_full()).await.is_ok() {
            self.enforce_all().await;
        }
    }

    /// This node has joined another cluster, where its logins prove nothing. Clients of the default user stay as if they
    /// had told no password.
    pub fn reset_logins(&self) {
        let anybody = Arc::new(User::initial());
        for client in self.clients.all() {
            if client.login.user().name != anybody.name {
                client.kill();
            }
            client.login.begin(Arc::clone(&anybody));
        }
        self.access().announce();
    }

    async fn enforce_all(&self) {
        for client in self.clients.all() {
            self.enforce(&client);
            coop::consume_budget().await;
        }
    }

    /// What the user of a client has become. None if its login has ended: then it is closed, unless it has only
    /// just connected and may still log in.
    pub(super) fn enforce(&self, client: &Client) -> Option<Arc<User>> {
        let (old, users) = (client.login.user(), self.users());
        let may_stay = |new: &&Arc<User>| {
            Arc::ptr_eq(new, &old)
                || self.pubsub.has_only(client, |topic, name| new.may_hear(topic, name))
        };
        let may_watch = |new: &&Arc<User>| !client.is_monitor() || new.may_monitor();
        let user = client.login.user_among(&users).filter(may_stay).filter(may_watch).cloned();
        if user.is_none() && !client.login.is_unused() {
            client.kill();
        }
        user
    }
}

/// Does what changes of users call for, for as long as the process runs.
pub async fn watch_users(server: Arc<Server>) {
    tokio::spawn(flush_changes(Arc::clone(&server)));
    let mut replaced = server.access().replaced.subscribe();
    while replaced.changed().await.is_ok() {
        server.enforce_all().await;
    }
}

/// After a crash a node has what is in the store's files until it has applied the log again, for which it may need a
/// quorum. It must not be open to everybody meanwhile.
async fn flush_changes(server: Arc<Server>) {
    let mut replaced = server.access().replaced.subscribe();
    loop {
        if server.users().version > 0 {
            let store = server.replica.load().current.load_full();
            // The store may have been closed; a fault of the disk stops the node at the next commit.
            let _ = tokio::task::spawn_blocking(move || store.flush()).await;
            tokio::time::sleep(FLUSH_PAUSE).await;
        }
        if replaced.changed().await.is_err() {
            return;
        }
    }
}
