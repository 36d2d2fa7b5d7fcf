//! The connections of a node, as CLIENT LIST shows them and CLIENT KILL ends them.

mod filters;
mod login;
mod mailbox;
mod position;
mod redis_replica;
mod tracking;
mod watched;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use resp::{Protocol, Reply, ReplyError};
use tokio::sync::Notify;

use talus_base::clock::now;
use talus_commands::Command;
use talus_commands::acl::User;
use talus_commands::verbs::ClientFact;

pub use login::Login;
pub use mailbox::Mailbox;
pub use position::Position;
pub use redis_replica::RedisReplica;
pub use tracking::TrackingMode;

/// What others may know of a connection.
pub struct Client {
    id: u64,
    address: SocketAddr,
    local_address: SocketAddr,
    descriptor: RawFd,
    since: Instant,
    names: Mutex<Names>,
    /// As whom it is logged in.
    pub login: Login,
    last_used_ms: AtomicU64,
    last_command: AtomicUsize,
    db: AtomicU32,
    /// Requests queued by MULTI, plus one; 0 = none.
    queued: AtomicU32,
    /// See [`Client::note_memory`].
    memory: [AtomicUsize; 5],
    no_touch: AtomicBool,
    forwarded: AtomicBool,
    pub(crate) watched: watched::Watched,
    resp3: AtomicBool,
    blocked: AtomicBool,
    monitor: AtomicBool,
    /// How many channels, patterns and shard channels it has subscribed to.
    subscriptions: [AtomicUsize; 3],
    /// What it is sent without having asked for it.
    pub mailbox: Mailbox,
    /// Whether that may be anything but messages of channels.
    expects_pushes: AtomicBool,
    /// CLIENT TRACKING.
    pub tracking: TrackingMode,
    /// Where its writes are in the log.
    pub position: Position,
    /// REPLCONF and PSYNC.
    pub redis_replica: Mutex<RedisReplica>,
    killed: AtomicBool,
    /// It was killed, or has begun to expect pushes.
    changed: Notify,
}

#[derive(Default)]
struct Names {
    name: String,
    library: String,
    library_version: String,
    /// The letters of its capabilities.
    capabilities: &'static str,
}

const NO_COMMAND: usize = usize::MAX;

impl Client {
    fn new(id: u64, address: SocketAddr, local_address: SocketAddr, descriptor: RawFd) -> Self {
        Self {
            id,
            address,
            local_address,
            descriptor,
            since: now(),
            names: Mutex::default(),
            login: Login::default(),
            last_used_ms: AtomicU64::new(0),
            last_command: AtomicUsize::new(NO_COMMAND),
            db: AtomicU32::new(0),
            queued: AtomicU32::new(0),
            no_touch: AtomicBool::new(false),
            forwarded: AtomicBool::new(false),
            watched: watched::Watched::default(),
            memory: Default::default(),
            blocked: AtomicBool::new(false),
            monitor: AtomicBool::new(false),
            resp3: AtomicBool::new(false),
            subscriptions: Default::default(),
            mailbox: Mailbox::default(),
            expects_pushes: AtomicBool::new(false),
            tracking: TrackingMode::default(),
            position: Position::default(),
            redis_replica: Mutex::default(),
            killed: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    /// Stands for somebody who is no Redis client.
    pub fn passing(address: SocketAddr) -> Self {
        Self::new(0, address, SocketAddr::from(([0; 4], 0)), -1)
    }

    /// Stands for a connection of which only the user is known.
    pub fn unknown(user: Arc<User>) -> Self {
        let client = Self::passing(SocketAddr::from(([0; 4], 0)));
        client.login.begin(user);
        client
    }

    /// Its number; never used again while the process runs.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The client's end.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// This node's end.
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// The database it has selected.
    pub fn db(&self) -> u32 {
        self.db.load(Ordering::Relaxed)
    }

    /// Takes note of what it does.
    pub fn note_command(&self, command: &Command, db: u32) {
        self.last_command.store(command.id, Ordering::Relaxed);
        self.db.store(db, Ordering::Relaxed);
    }

    /// Publishes the result of a SELECT, once no earlier request is pending.
    pub(crate) fn note_db(&self, db: u32) {
        self.db.store(db, Ordering::Relaxed);
    }

    /// Takes note that it was heard of, and of the length of its MULTI.
    pub fn note_turn(&self, queued: Option<usize>) {
        let age = self.since.elapsed().as_millis() as u64;
        self.last_used_ms.store(age, Ordering::Relaxed);
        self.queued.store(queued.map_or(0, |n| n as u32 + 1), Ordering::Relaxed);
    }

    /// Takes note of what it holds: input, room for input, queue of MULTI, output, all of it.
    pub fn note_memory(&self, bytes: [usize; 5]) {
        for (place, bytes) in self.memory.iter().zip(bytes) {
            place.store(bytes, Ordering::Relaxed);
        }
    }

    /// What it holds: input, output with pushes, all of it.
    pub fn memory(&self) -> [usize; 3] {
        let [input, _, _, output, total] =
            self.memory.each_ref().map(|place| place.load(Ordering::Relaxed));
        let (_, pushed) = self.mailbox.held();
        [input, output + pushed, total + pushed]
    }

    /// Takes note of whether it waits for something, as with BLPOP.
    pub fn note_blocked(&self, is_blocked: bool) {
        self.blocked.store(is_blocked, Ordering::Relaxed);
    }

    /// Whether it does.
    pub fn is_blocked(&self) -> bool {
        self.blocked.load(Ordering::Relaxed)
    }

    /// Takes note of whether it has asked for MONITOR.
    pub fn note_monitor(&self, is_monitor: bool) {
        self.monitor.store(is_monitor, Ordering::Relaxed);
    }

    /// Whether it has.
    pub fn is_monitor(&self) -> bool {
        self.monitor.load(Ordering::Relaxed)
    }

    /// Whether it has asked for SYNC or PSYNC.
    pub fn is_redis_replica(&self) -> bool {
        self.redis_replica.lock().heard.is_some()
    }

    /// Takes note of its protocol.
    pub fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Ordering::Relaxed);
    }

    /// The protocol it speaks.
    pub fn protocol(&self) -> Protocol {
        if self.resp3.load(Ordering::Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    /// Takes note of how many channels, patterns and shard channels it has subscribed to.
    pub fn note_subscriptions(&self, counts: [usize; 3]) {
        for (place, count) in self.subscriptions.iter().zip(counts) {
            place.store(count, Ordering::Relaxed);
        }
    }

    /// How many channels, patterns and shard channels it has subscribed to.
    pub fn subscriptions(&self) -> [usize; 3] {
        self.subscriptions.each_ref().map(|place| place.load(Ordering::Relaxed))
    }

    /// Whether it has subscribed to anything.
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions() != [0; 3]
    }

    /// CLIENT NO-TOUCH.
    pub fn set_no_touch(&self, no_touch: bool) {
        self.no_touch.store(no_touch, Ordering::Relaxed);
    }

    /// Whether its reads count as uses of keys.
    pub fn touches(&self) -> bool {
        !self.no_touch.load(Ordering::Relaxed)
    }

    /// CLIENT ROUTING.
    pub(crate) fn set_forwarded(&self, is_forwarded: bool) {
        self.forwarded.store(is_forwarded, Ordering::Relaxed);
    }

    /// Whether it has opted out of redirects.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.forwarded.load(Ordering::Relaxed)
    }

    /// The time since it connected.
    pub(crate) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// The time since its last request.
    fn idle(&self) -> Duration {
        self.age().saturating_sub(Duration::from_millis(self.last_used_ms.load(Ordering::Relaxed)))
    }

    /// CLIENT CAPA redirect.
    pub(crate) fn declare_redirect(&self) {
        self.names.lock().capabilities = "r";
    }

    /// Names it.
    ///
    /// # Errors
    /// When the name has spaces or other characters that would break a list.
    pub fn set_name(&self, name: &[u8]) -> Result<(), ReplyError> {
        let name = plain(name).ok_or(ReplyError::ClientName)?;
        self.names.lock().name = name;
        Ok(())
    }

    /// Takes its name away.
    pub fn forget_name(&self) {
        self.names.lock().name.clear();
    }

    /// Sets one of the facts about its library.
    ///
    /// # Errors
    /// When the value would break a list.
    pub fn set_info(&self, fact: ClientFact, value: &Bytes) -> Result<(), ReplyError> {
        let word = match fact {
            ClientFact::LibraryName => "lib-name",
            ClientFact::LibraryVersion => "lib-ver",
        };
        let value = plain(value).ok_or_else(|| ReplyError::ClientInfoValue(word.into()))?;
        let mut names = self.names.lock();
        match fact {
            ClientFact::LibraryName => names.library = value,
            ClientFact::LibraryVersion => names.library_version = value,
        }
        Ok(())
    }

    /// CLIENT GETNAME.
    pub fn name_reply(&self) -> Reply {
        let names = self.names.lock();
        if names.name.is_empty() { Reply::Null } else { Reply::bulk(names.name.clone()) }
    }

    /// CLIENT INFO.
    pub fn info_reply(&self) -> Reply {
        let text = format!("{}\n", self.describe());
        Reply::Verbatim { format: *b"txt", text: text.into() }
    }

    /// Its line in CLIENT LIST (<https://redis.io/docs/latest/commands/client-list/>).
    pub fn describe(&self) -> String {
        let names = self.names.lock();
        let user = String::from_utf8_lossy(&self.login.user().name).into_owned();
        let queued = i64::from(self.queued.load(Ordering::Relaxed)) - 1;
        let [channels, patterns, shard_channels] = self.subscriptions();
        let (pushes, pushed) = self.mailbox.held();
        let [input, room, queue, output, total] =
            self.memory.each_ref().map(|place| place.load(Ordering::Relaxed));
        let watched = self.watched.count();
        let redirect = self.tracking.redirect();
        let events = if output > 0 { "rw" } else { "r" };
        let resp = if self.protocol() == Protocol::Resp3 { 3 } else { 2 };
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={channels} \
             psub={patterns} ssub={shard_channels} multi={queued} watch={watched} \
             qbuf={input} qbuf-free={room} \
             argv-mem=0 multi-mem={queue} rbs=0 rbp=0 obl={output} oll={pushes} omem={} \
             tot-mem={} events={events} cmd={} \
             user={user} redir={redirect} resp={resp} lib-name={} \
             lib-ver={}",
            self.id,
            self.address,
            self.local_address,
            self.descriptor,
            names.name,
            self.age().as_secs(),
            self.idle().as_secs(),
            self.flags(),
            self.db.load(Ordering::Relaxed),
            output + pushed,
            total + pushed,
            self.command_name(),
            names.library,
            names.library_version,
        )
    }

    /// What CLIENT LIST calls flags; `N` is that there are none.
    fn flags(&self) -> String {
        let all = [
            ('O', self.is_monitor()),
            ('S', self.is_redis_replica()),
            ('P', self.is_subscriber()),
            ('x', self.queued.load(Ordering::Relaxed) > 0),
            ('b', self.is_blocked()),
            ('T', !self.touches()),
        ];
        let all = all.into_iter().chain(self.tracking.flags());
        let flags: String = all.filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).collect();
        if flags.is_empty() { "N".into() } else { flags }
    }

    fn command_name(&self) -> &'static str {
        let id = self.last_command.load(Ordering::Relaxed);
        if id == NO_COMMAND { "NULL" } else { talus_commands::by_id(id).map_or("NULL", |c| c.name) }
    }

    /// Ends the connection, after the reply that is being made.
    pub fn kill(&self) {
        self.killed.store(true, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Whether it was killed.
    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Relaxed)
    }

    /// Waits until it is killed, or returns at once if it was.
    pub async fn killed(&self) {
        self.killed_or_pushed(false).await;
    }

    /// From now on its connection watches the mailbox while it waits, which others are spared.
    pub fn expect_pushes(&self) {
        self.expects_pushes.store(true, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Waits until it is killed or, if it `takes_pushes`, there is one.
    pub async fn killed_or_pushed(&self, takes_pushes: bool) {
        loop {
            // Before the look at what was: a change between the two is heard.
            let changed = self.changed.notified();
            if self.is_killed() {
                return;
            }
            let expects = self.is_subscriber() || self.expects_pushes.load(Ordering::Relaxed);
            tokio::select! {
                biased;
                () = changed => {}
                () = self.mailbox.filled(), if takes_pushes && expects => return,
            }
        }
    }
}

/// Text of printable characters without spaces.
fn plain(text: &[u8]) -> Option<String> {
    let printable = text.iter().all(|b| (b'!'..=b'~').contains(b));
    printable.then(|| String::from_utf8_lossy(text).into_owned())
}

/// All connections of the node.
#[derive(Default)]
pub struct Clients {
    last_id: AtomicU64,
    by_id: Mutex<BTreeMap<u64, Arc<Client>>>,
}

impl Clients {
    /// A new connection.
    pub fn add(
        &self,
        address: SocketAddr,
        local_address: SocketAddr,
        descriptor: RawFd,
    ) -> Arc<Client> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let client = Arc::new(Client::new(id, address, local_address, descriptor));
        self.by_id.lock().insert(id, Arc::clone(&client));
        client
    }

    /// A connection that ended.
    pub fn remove(&self, id: u64) {
        self.by_id.lock().remove(&id);
    }

    /// The one with a number.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.by_id.lock().get(&id).cloned()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.by_id.lock().len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What all of them hold.
    pub fn bytes(&self) -> usize {
        self.all().iter().map(|client| client.memory()).map(|[.., total]| total).sum()
    }

    /// All of them, by number.
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.by_id.lock().values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn everybody_hears_of_a_kill_now_or_later() {
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
        let client = Clients::default().add(nowhere, nowhere, 0);
        let waiting = [(); 2].map(|()| {
            let client = Arc::clone(&client);
            tokio::spawn(async move { client.killed().await })
        });
        tokio::task::yield_now().await;
        client.kill();
        for waiting in waiting {
            waiting.await.expect("it ends");
        }
        client.killed().await;
        client.killed().await;
    }
}
