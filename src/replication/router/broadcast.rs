//! How messages of PUBLISH reach the subscribers at other nodes: beside the log, and at most once.
//!
//! ```text
//! PUBLISH → Broadcast ─┬─ Queue ══gRPC══→ Arrivals → subscribers of another member
//!                      └─ …
//! ```
//! Who publishes waits for nobody. A member that cannot be reached misses what is published meanwhile, and one that
//! takes messages more slowly than they come misses some.
//!
//! Invariants
//! * What one client publishes reaches every member in that order, with gaps at worst.
//! * What is lost is counted, and told in the log.

mod arrivals;
mod queue;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{Stream, unfold};
use parking_lot::Mutex;
use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::{Publication, PublishRequest, Route, Subscribed, SubscriptionsRequest};
use raft::{Node, NodeId, Peers, Status as Membership};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

use super::RouterContext;
use crate::threads::Place;
use arrivals::Arrivals;
use queue::Queue;
use talus_base::telemetry::Metrics;

/// How long a member is left alone after a stream to it has ended.
const PAUSE: Duration = Duration::from_millis(100);
/// How long members are waited for that are asked something.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The way of messages to the other members. It ends with the last handle.
#[derive(Clone)]
pub struct Broadcast {
    inner: Arc<Inner>,
}

struct Inner {
    context: RouterContext,
    /// Connections of its own, on the threads of the clients: neither writes nor heartbeats wait behind it.
    peers: Peers,
    telemetry: Arc<Metrics>,
    /// Of messages that wait for one member.
    bytes_max: usize,
    links: Mutex<BTreeMap<NodeId, Link>>,
    /// How many streams have begun, to all members.
    streams: Arc<AtomicU64>,
    arrivals: Arrivals,
}

/// The way to one member. It ends when this is dropped.
struct Link {
    address: String,
    channel: Channel,
    queue: Arc<Queue>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Broadcast {
    /// Leads to all members, whoever they are from time to time.
    pub fn start(
        context: RouterContext,
        peers: &Peers,
        members: watch::Receiver<Membership>,
        telemetry: Arc<Metrics>,
        bytes_max: usize,
    ) -> Self {
        let clients = context.threads.at(Place::Clients).clone();
        let inner = Arc::new(Inner {
            context,
            peers: peers.apart(clients.clone()),
            telemetry,
            bytes_max,
            links: Mutex::default(),
            streams: Arc::default(),
            arrivals: Arrivals::default(),
        });
        clients.spawn(follow_members(Arc::downgrade(&inner), members));
        Self { inner }
    }

    /// Sends a message to all other members.
    pub fn send(&self, publication: &Publication) {
        if self.inner.links.lock().is_empty() {
            return;
        }
        let own = in_own_memory(publication);
        self.inner.links.lock().values().for_each(|link| link.queue.push(&own));
    }

    /// Tells one of the messages that another member has sent.
    ///
    /// # Errors
    /// When they are meant for somebody else, or come too late.
    pub fn receive(&self, request: &PublishRequest, tell: impl FnOnce()) -> Result<(), Status> {
        let route = self.admit(request.route.as_ref())?;
        self.inner.arrivals.tell(route.source, (route.source_start, request.stream), tell)
    }

    /// Returns when the latest users hold at all other members, as far as those answer soon.
    pub async fn sync_users(&self) {
        let sync = |(id, link): (&NodeId, &Link)| {
            let (mut client, route) =
                (ClusterClient::new(link.channel.clone()), self.inner.route_to(*id));
            tokio::time::timeout(ANSWER_MAX, async move { client.sync_users(route).await.is_ok() })
        };
        let asked: Vec<_> = self.inner.links.lock().iter().map(sync).collect();
        join_all(asked).await;
    }

    /// Whether a request is meant for this node.
    ///
    /// # Errors
    /// When it is not.
    pub fn admit<'r>(&self, route: Option<&'r Route>) -> Result<&'r Route, Status> {
        let context = &self.inner.context;
        let route = route.ok_or_else(|| Status::invalid_argument("no route"))?;
        if route.cluster != context.cluster || route.target != context.node {
            return Err(Status::failed_precondition(
                "the request is addressed to a different node",
            ));
        }
        if context.system.is_expelled(route.source) {
            let text = "the cluster was recovered without the sender";
            return Err(Status::failed_precondition(text));
        }
        Ok(route)
    }

    /// What the clients of all other members have subscribed to, as far as those answer soon.
    pub async fn ask(&self, request: &SubscriptionsRequest) -> Vec<Subscribed> {
        let asked = self.members().into_values().map(|(route, channel)| {
            ask(channel, SubscriptionsRequest { route: Some(route), ..request.clone() })
        });
        join_all(asked).await.concat()
    }

    /// How each of the other members is asked something.
    pub fn members(&self) -> BTreeMap<NodeId, (Route, Channel)> {
        let links = self.inner.links.lock();
        links
            .iter()
            .map(|(&id, link)| (id, (self.inner.route_to(id), link.channel.clone())))
            .collect()
    }
}

/// The same message. What a client sends is a part of a larger buffer, which would be kept as long as that waits.
fn in_own_memory(publication: &Publication) -> Publication {
    let Publication { channel, message, sharded } = publication;
    let mut both = Bytes::from([&channel[..], &message[..]].concat());
    Publication { channel: both.split_to(channel.len()), message: both, sharded: *sharded }
}

async fn ask(channel: Channel, request: SubscriptionsRequest) -> Vec<Subscribed> {
    let mut client = ClusterClient::new(channel).max_decoding_message_size(usize::MAX);
    match tokio::time::timeout(ANSWER_MAX, client.subscriptions(request)).await {
        Ok(Ok(reply)) => reply.into_inner().subscribed,
        // Its clients hear nothing of this node, either.
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

impl Inner {
    fn clients(&self) -> &Handle {
        self.context.threads.at(Place::Clients)
    }

    fn route_to(&self, target: NodeId) -> Route {
        Route {
            cluster: self.context.cluster.clone(),
            shard: self.context.shard.0,
            target,
            source: self.context.node,
            source_start: self.context.incarnation,
            ..Route::default()
        }
    }

    /// Leads to these members, and to nobody else.
    fn lead_to(&self, members: &BTreeMap<NodeId, Node>) {
        let mut links = self.links.lock();
        links.retain(|id, link| {
            let is_there = members.get(id).is_some_and(|node| node.rpc == link.address);
            if !is_there {
                self.peers.forget(&link.address);
            }
            is_there
        });
        for (id, node) in members.iter().filter(|(id, _)| **id != self.context.node) {
            if !links.contains_key(id)
                && let Some(link) = self.open(*id, node)
            {
                links.insert(*id, link);
            }
        }
    }

    /// None if the member's address is none.
    fn open(&self, id: NodeId, node: &Node) -> Option<Link> {
        let channel = self.peers.channel(node).ok()?;
        let queue = Arc::new(Queue::new(id, Arc::clone(&self.telemetry), self.bytes_max));
        let way = Way {
            channel: channel.clone(),
            route: self.route_to(id),
            queue: Arc::clone(&queue),
            streams: Arc::clone(&self.streams),
        };
        self.clients().spawn(way.run());
        Some(Link { address: node.rpc.clone(), channel, queue })
    }
}

async fn follow_members(broadcast: Weak<Inner>, mut members: watch::Receiver<Membership>) {
    loop {
        let now = members.borrow_and_update().members.clone();
        let Some(inner) = broadcast.upgrade() else { return };
        inner.lead_to(&now);
        drop(inner);
        if members.changed().await.is_err() {
            return;
        }
    }
}

/// What sends the messages of a queue.
struct Way {
    channel: Channel,
    route: Route,
    queue: Arc<Queue>,
    streams: Arc<AtomicU64>,
}

impl Way {
    /// Sends what comes, by one stream after the other, until the queue is closed.
    async fn run(self) {
        while self.queue.filled().await {
            let lasts = Arc::new(());
            let messages = self.departures(Arc::downgrade(&lasts));
            let mut client = ClusterClient::new(self.channel.clone());
            if let Err(status) = client.publish(messages).await {
                tracing::debug!(%status, member = self.route.target, "a Pub/Sub stream to a member failed");
            }
            drop(lasts);
            // They would be old when the member is there again, and nobody waits for them.
            self.queue.give_up();
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The messages of one stream as the connection takes them. It may want some when the stream has broken: then it
    /// `lasts` no more, and they are for the next one.
    fn departures(
        &self,
        lasts: Weak<()>,
    ) -> impl Stream<Item = PublishRequest> + Send + 'static + use<> {
        let stream = self.streams.fetch_add(1, Ordering::Relaxed);
        let route = self.route.clone();
        unfold((Arc::clone(&self.queue), lasts), move |(queue, lasts)| {
            let route = Some(route.clone());
            async move {
                if !queue.filled().await || lasts.strong_count() == 0 {
                    return None;
                }
                let publications = queue.take();
                Some((PublishRequest { route, stream, publications }, (queue, lasts)))
            }
        })
    }
}
