//! How a node hears of the changes in shards of which it has no replica, for its clients that wait, track or subscribe.
//!
//! While it has such clients, a node that has a replica relays to it what that applies.
//!
//! Invariants
//! * The changes of a shard come from one source at a time: the replica here if it serves, else one stream.
//! * Whenever the source changes, or may have missed anything, observers are told as of a snapshot: waiters ask again,
//!   and caches are invalidated.
//! * While the replica here hears no leader, no value of its shard stays in a client's cache.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{BoxStream, StreamExt};
use parking_lot::Mutex;
use proto::log::v1::Origin;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{self as wire, Changed, KeyChange, Publication, ScriptRead, WaitAttempt};
use raft::{NodeId, ShardId};
use storage::{Change, Kind, Message, Store, Touched};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{Route, Shards};
use crate::read::consistency::applied_index;
use crate::{Observers, Server};
use talus_base::clock::now;
use talus_commands::acl::{Caller, Users};
use talus_replication::keyspace::{Attempt, Observer};
use talus_replication::transaction::TxnId;

/// Commits that wait for one node. If it takes them more slowly, its stream ends.
const WAITING_MAX: usize = 256;
/// For so long after its last such client a node goes on listening.
const LINGER: Duration = Duration::from_secs(60);
/// Between two looks at whether that is needed, and whether the source is there.
const PERIOD: Duration = Duration::from_millis(250);
/// How long a stream may take to begin.
const BEGIN_MAX: Duration = Duration::from_secs(1);
/// A replica that has had no leader for so long begins none: it would end it at once, and each time all waiters ask again.
const UNLED_MAX: Duration = Duration::from_secs(2);

/// What a node sends to one that listens.
pub type ChangesStream = BoxStream<'static, Result<Changed, Status>>;

/// When this node last had a client that needs changes.
#[derive(Default)]
pub(super) struct Interest(Mutex<Option<Instant>>);

/// Both ends of the streams of one shard at this node.
#[derive(Default)]
pub(super) struct Relay {
    listeners: Mutex<Vec<mpsc::Sender<Changed>>>,
    is_listening: AtomicBool,
    /// The log index up to which the incoming stream has notified this node's observers.
    /// It is 0 if there is no stream, or if its sender reports no indexes.
    received: watch::Sender<u64>,
}

impl Relay {
    /// Waits until the incoming stream has delivered a log index. Returns false if it cannot.
    pub(super) async fn reach(&self, index: u64) -> bool {
        let mut received = self.received.subscribe();
        received.wait_for(|it| *it == 0 || *it >= index).await.is_ok_and(|it| *it != 0)
    }
}

/// Hears of what one replica applies.
struct ShardObserver {
    route: Weak<Route>,
    node: Arc<Observers>,
}

impl Observer for ShardObserver {
    fn applied(&self, store: &Store, touched: Touched, attempts: Vec<Attempt>) {
        let Some(route) = self.route.upgrade().filter(|it| it.is_serving.load(Relaxed)) else {
            return;
        };
        let mut listeners = route.relay.listeners.lock();
        if !listeners.is_empty() {
            let changed = pack(applied_index(store.applied()), &touched, &attempts);
            listeners.retain(|listener| listener.try_send(changed.clone()).is_ok());
        }
        drop(listeners);
        self.node.applied(store, touched, attempts);
    }

    fn users_changed(&self, users: Arc<Users>) {
        self.node.users_changed(users);
    }

    fn called(&self, origin: Origin, caller: &Caller) {
        self.node.called(origin, caller);
    }

    fn commit_differed(&self, id: TxnId) {
        self.node.commit_differed(id);
    }

    fn wants_fields(&self) -> bool {
        self.node.wants_fields()
    }

    fn replaced(&self) {
        self.route.upgrade().inspect(|route| route.relay.listeners.lock().clear());
        self.node.replaced();
    }
}

impl Shards {
    /// Who is to hear of what a replica applies.
    pub fn observer_of(&self, route: &Arc<Route>) -> Arc<dyn Observer> {
        Arc::new(ShardObserver { route: Arc::downgrade(route), node: Arc::clone(&self.observers) })
    }

    /// Says whether clients may read at the replica of a shard.
    pub fn set_serving(&self, route: &Route, serves: bool) {
        if route.is_serving.swap(serves, Relaxed) != serves {
            route.relay.listeners.lock().clear();
            self.observers.replaced();
        }
    }

    /// The shards whose replicas here serve clients, but hear of no leader. They end their streams.
    pub(crate) fn cut_off(&self) -> BTreeSet<ShardId> {
        if self.system.consensus.is_alone_awake() {
            return BTreeSet::new();
        }
        let routes = self.routes();
        let unled = routes.iter().filter(|route| route.serving().is_some_and(|it| !it.is_led()));
        unled.inspect(|it| it.relay.listeners.lock().clear()).map(|it| it.shard).collect()
    }

    /// Whether a client may have got a value of a shard since this was last asked: from its replica here, or from a leader.
    fn may_have_answered(&self, shard: ShardId) -> bool {
        self.replica(shard).is_some_and(|it| it.was_read.swap(false, Relaxed))
            || self.system.consensus.claimant_of(shard).is_some()
    }

    /// A client needs changes from now on. Returns when the streams have begun that were missing, or could not.
    pub(crate) async fn listen(self: &Arc<Self>) {
        if !self.is_split() {
            return;
        }
        *self.interest.0.lock() = Some(now());
        let is_missing = |route: &&Arc<Route>| {
            !route.is_serving.load(Relaxed) && !route.relay.is_listening.swap(true, Relaxed)
        };
        let begin = |route: &Arc<Route>| {
            let (begun, has_begun) = oneshot::channel();
            tokio::spawn(Arc::clone(self).listen_to(Arc::clone(route), begun));
            has_begun
        };
        join_all(self.routes().iter().filter(is_missing).map(begin)).await;
    }

    /// `begun` is dropped after the first attempt.
    async fn listen_to(self: Arc<Self>, route: Arc<Route>, begun: oneshot::Sender<()>) {
        let (mut begun, mut had_source) = (Some(begun), true);
        while self.needs(&route) {
            let source = self.open(&route).await;
            if std::mem::replace(&mut had_source, source.is_some()) || had_source {
                self.observers.replaced();
            }
            route.relay.received.send_replace(source.as_ref().map_or(0, |(_, index, _)| *index));
            begun.take();
            match source {
                Some((node, _, stream)) => self.take_changes(&route, node, stream).await,
                None => sleep(PERIOD).await,
            }
            route.relay.received.send_replace(0);
        }
        route.relay.is_listening.store(false, Relaxed);
    }

    fn needs(&self, route: &Route) -> bool {
        !route.is_serving.load(Relaxed)
            && self.interest.0.lock().is_some_and(|at| at.elapsed() < LINGER)
    }

    /// Returns the sender, the log index after which its stream starts, and the stream.
    async fn open(&self, route: &Route) -> Option<(NodeId, u64, Streaming<Changed>)> {
        for node in route.nodes().into_iter().filter(|node| self.system.consensus.is_present(*node))
        {
            let opened = async {
                let (channel, route) = self.call(node, route.shard)?;
                let mut client = ClusterClient::new(channel).max_decoding_message_size(usize::MAX);
                let mut stream = client.changes(route).await.ok()?.into_inner();
                stream.message().await.ok()?.map(|first| (node, first.index, stream))
            };
            if let Ok(Some(source)) = timeout(BEGIN_MAX, opened).await {
                return Some(source);
            }
        }
        None
    }

    async fn take_changes(&self, route: &Route, node: NodeId, mut stream: Streaming<Changed>) {
        while self.needs(route) && self.system.consensus.is_present(node) {
            match timeout(PERIOD, stream.message()).await {
                Ok(Ok(Some(changed))) => {
                    let index = changed.index;
                    let (touched, attempts) = unpack(changed);
                    self.observers.applied_elsewhere(touched, attempts);
                    route.relay.received.send_replace(index);
                }
                Ok(_) => return,
                Err(_) => {}
            }
        }
    }
}

/// Listens while this node has clients that need it, also to shards that are new or have left it.
pub async fn listen_regularly(server: Arc<Server>) {
    let mut cut_off = BTreeSet::new();
    loop {
        sleep(PERIOD).await;
        let (shards, observers) = (server.shards.load_full(), &server.observers);
        let has_subscribers = || server.clients.all().iter().any(|client| client.is_subscriber());
        if !shards.is_split() {
            continue;
        }
        let before = std::mem::replace(&mut cut_off, shards.cut_off());
        // Each is asked, for that clears its mark.
        let answered = cut_off.iter().filter(|shard| shards.may_have_answered(**shard)).count();
        if answered > 0 || !cut_off.is_subset(&before) {
            observers.tracking.invalidate_all();
        }
        if observers.waiters.has_any()
            || observers.tracking.counts().clients > 0
            || has_subscribers()
        {
            shards.listen().await;
        }
    }
}

/// Begins a stream to another node.
///
/// # Errors
/// When the shard is not served here, or has no leader.
pub fn serve_changes(shards: &Shards, asked: &wire::Route) -> Result<ChangesStream, Status> {
    let (route, replica) = shards.asked_for(Some(asked))?;
    if route.unled() >= UNLED_MAX {
        return Err(Status::unavailable("the shard has no leader"));
    }
    let (listener, changes) = mpsc::channel(WAITING_MAX);
    let mut listeners = route.relay.listeners.lock();
    // The index is read under the lock, so the stream contains every later entry.
    let index = applied_index(replica.current.load().applied());
    let _ = listener.try_send(Changed { index, ..Changed::default() });
    listeners.retain(|other| !other.is_closed());
    listeners.push(listener);
    Ok(ReceiverStream::new(changes).map(Ok).boxed())
}

fn pack(index: u64, touched: &Touched, attempts: &[Attempt]) -> Changed {
    let number = |kind: Option<Kind>| kind.map_or(0, |kind| kind as u32 + 1);
    let change = |(position, (key, it)): (usize, (&[u8], &Change))| KeyChange {
        db: it.db,
        key: Bytes::copy_from_slice(key),
        event: it.event.into(),
        author: it.author,
        kind_before: number(it.before),
        kind: number(it.after),
        size_before: it.size_before,
        size: it.size,
        has_new_deadline: it.has_new_deadline,
        fields: touched.fields(position).to_vec(),
    };
    let publication = |it: &Message| Publication {
        channel: it.channel.clone(),
        message: it.payload.clone(),
        sharded: it.sharded,
    };
    let attempt = |it: &Attempt| WaitAttempt {
        waiter: it.waiter,
        node: it.node,
        incarnation: it.incarnation,
        db: it.db,
        in_vain: it.in_vain.clone(),
        first_change: it.changes.start as u64,
        changes: it.changes.len() as u64,
    };
    Changed {
        index,
        changes: touched.changes().enumerate().map(change).collect(),
        emptied: touched.emptied.clone(),
        publications: touched.messages.iter().map(publication).collect(),
        attempts: attempts.iter().map(attempt).collect(),
        reads: touched
            .calls
            .reads
            .iter()
            .cloned()
            .map(|(author, key)| ScriptRead { author, key })
            .collect(),
    }
}

fn unpack(changed: Changed) -> (Touched, Vec<Attempt>) {
    let kind = |number: u32| Kind::SUPPORTED.get(number.checked_sub(1)? as usize).copied();
    let mut touched = Touched::default();
    for it in changed.changes {
        let KeyChange { db, author, size, size_before, has_new_deadline, .. } = it;
        let (event, before, after) = (lasting(it.event), kind(it.kind_before), kind(it.kind));
        touched.push_fields(it.fields);
        touched.push(
            &it.key,
            Change {
                db,
                key: 0..0,
                event,
                author,
                before,
                after,
                size,
                size_before,
                has_new_deadline,
            },
        );
    }
    let message =
        |it: Publication| Message { sharded: it.sharded, channel: it.channel, payload: it.message };
    touched.emptied = changed.emptied;
    touched.messages = changed.publications.into_iter().map(message).collect();
    touched.calls.reads = changed.reads.into_iter().map(|it| (it.author, it.key)).collect();
    let attempt = |it: WaitAttempt| {
        let changes = it.first_change as usize..(it.first_change + it.changes) as usize;
        Attempt::of(it.waiter, [it.node, it.incarnation], it.db, it.in_vain, changes)
    };
    (touched, changed.attempts.into_iter().map(attempt).collect())
}

/// The name of an event, for as long as the process runs. There are no more of them than commands.
fn lasting(event: String) -> &'static str {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    names.get(event.as_str()).copied().unwrap_or_else(|| {
        let name = &*event.leak();
        names.insert(name);
        name
    })
}
