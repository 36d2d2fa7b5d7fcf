//! PUBLISH and PUBSUB.
//!
//! PUBLISH tells the subscribers at all nodes, and counts those at this one, as in a cluster of Redis: to hear how
//! many there are elsewhere would take longer than to tell them. PUBSUB asks all nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::node::v1::{Publication, SubscriptionsRequest};
use resp::Reply;

use crate::Server;
use talus_commands::verbs::{PubSubVerb, Topic};

/// PUBLISH and SPUBLISH.
pub fn publish(server: &Server, sharded: bool, channel: Bytes, message: Bytes) -> Reply {
    let replica = server.replica.load();
    if let Err(error) = replica.serves() {
        return Reply::Error(error);
    }
    let publication = Publication { channel, message, sharded };
    replica.broadcast.send(&publication);
    Reply::count(server.tell(&publication))
}

/// PUBSUB.
pub async fn pubsub(server: &Server, verb: PubSubVerb) -> Reply {
    match verb {
        PubSubVerb::Channels { topic, pattern } => {
            let names = matching(server, topic, pattern).await.into_keys();
            Reply::Array(names.map(Reply::Bulk).collect())
        }
        PubSubVerb::Patterns => Reply::count(matching(server, Topic::Pattern, None).await.len()),
        PubSubVerb::Subscribers { channels, .. } if channels.is_empty() => Reply::EMPTY_ARRAY,
        PubSubVerb::Subscribers { topic, channels } => {
            let mut names = channels.clone();
            names.sort();
            names.dedup();
            let counts = everywhere(server, topic, names, Bytes::new()).await;
            let pairs = channels.into_iter().flat_map(|channel| {
                let count = counts.get(&channel).copied().unwrap_or_default();
                [Reply::Bulk(channel), Reply::count(count)]
            });
            Reply::Array(pairs.collect())
        }
    }
}

async fn matching(server: &Server, topic: Topic, pattern: Option<Bytes>) -> BTreeMap<Bytes, u64> {
    everywhere(server, topic, Vec::new(), pattern.unwrap_or_else(|| Bytes::from_static(b"*"))).await
}

/// How many clients at all nodes have subscribed to what.
async fn everywhere(
    server: &Server,
    topic: Topic,
    names: Vec<Bytes>,
    pattern: Bytes,
) -> BTreeMap<Bytes, u64> {
    let asked = SubscriptionsRequest { route: None, topic: topic as u32, names, pattern };
    let replica = server.replica.load_full();
    let (here, elsewhere) = (server.pubsub.list(&asked).await, replica.broadcast.ask(&asked).await);
    let mut clients = BTreeMap::<Bytes, u64>::new();
    for subscribed in here.into_iter().chain(elsewhere) {
        *clients.entry(subscribed.name).or_default() += subscribed.clients;
    }
    clients
}
