//! Channels at this node: who has subscribed to what, and who is told when something is published.
//!
//! A message is for those who listen at that moment, and kept for nobody. What comes from clients of this node and
//! what comes from other nodes is told in the same way.
//!
//! Invariants
//! * A subscription is confirmed before anything that is published there, and its end after.
//! * Nobody who only looks for subscriptions keeps others from publishing for long.

pub(crate) mod events;
mod patterns;
pub(crate) mod pushes;
mod subkeys;
mod subscriptions;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use proto::node::v1::{Publication, Subscribed, SubscriptionsRequest};
use resp::{Protocol, Reply};
use tokio::task::coop;

use self::pushes::Pushes;
use super::Server;
use crate::clients::Client;
use crate::session::{Door, Gatekeeper};
use subscriptions::Subscriptions;
use talus_commands::verbs::{Subscription, Topic};

/// Names that are looked at while others wait.
const NAMES_MAX: usize = 64;

/// The subscriptions of all clients. They change while nothing is published.
#[derive(Default)]
pub struct PubSub {
    subscriptions: RwLock<Subscriptions>,
}

impl Server {
    /// Tells the subscribers at this node what was published, here or elsewhere. How many they are.
    pub fn tell(&self, publication: &Publication) -> usize {
        self.pubsub.tell(publication, &self.pushes)
    }

    /// Tells the subscribers at this node of an event of Sentinel. An application that listens to `*` at the port for
    /// data means its own channels, and is spared.
    pub fn announce(&self, channel: &'static str, message: String) {
        let event =
            Publication { channel: channel.into(), message: message.into(), sharded: false };
        for (message, subscribers) in self.pubsub.subscriptions.read().audience(&event) {
            let is_for_all = matches!(&message, Reply::Push(words) if words[1] == Reply::bulk("*"));
            let hears = |client: &&Arc<Client>| !is_for_all || self.door(client) == Door::Sentinel;
            let push = self.pushes.write(&message, Protocol::Resp3);
            subscribers.values().filter(hears).for_each(|client| push.send(client));
        }
    }
}

impl PubSub {
    fn tell(&self, publication: &Publication, pushes: &Pushes) -> usize {
        let subscriptions = self.subscriptions.read();
        let mut count = 0;
        for (message, subscribers) in subscriptions.audience(publication) {
            let push = pushes.write(&message, Protocol::Resp3);
            subscribers.values().for_each(|client| push.send(client));
            count += subscribers.len();
        }
        count
    }

    /// False only if no channel that begins so has a subscriber.
    pub fn may_have_audience(&self, prefix: &Bytes) -> bool {
        self.subscriptions.read().may_have_audience(prefix)
    }

    /// Carries out SUBSCRIBE or a relative of it. `confirm` gets a confirmation of each name, and one if there is
    /// none.
    pub async fn change(
        &self,
        client: &Arc<Client>,
        asked: &Subscription,
        mut confirm: impl FnMut(Reply) + Send,
    ) {
        if asked.ends && asked.names.is_empty() {
            return self.end_all(client, asked, confirm).await;
        }
        for some in asked.names.chunks(NAMES_MAX) {
            self.change_some(client, asked, some, &mut confirm);
            coop::consume_budget().await;
        }
    }

    async fn end_all(
        &self,
        client: &Arc<Client>,
        asked: &Subscription,
        mut confirm: impl FnMut(Reply) + Send,
    ) {
        let mut some = self.names_of(client, asked.topic);
        if some.is_empty() {
            confirm(confirmation(client, asked, Reply::Null));
        }
        while !some.is_empty() {
            self.change_some(client, asked, &some, &mut confirm);
            coop::consume_budget().await;
            some = self.names_of(client, asked.topic);
        }
    }

    fn change_some(
        &self,
        client: &Arc<Client>,
        asked: &Subscription,
        names: &[Bytes],
        confirm: &mut impl FnMut(Reply),
    ) {
        let mut subscriptions = self.subscriptions.write();
        for name in names {
            match asked.ends {
                true => subscriptions.remove(client, asked.topic, name),
                false => subscriptions.add(client, asked.topic, name),
            }
            confirm(confirmation(client, asked, Reply::Bulk(name.clone())));
        }
    }

    /// Some of what a client has subscribed to.
    fn names_of(&self, client: &Client, topic: Topic) -> Vec<Bytes> {
        self.subscriptions.read().names_of(client, topic, NAMES_MAX)
    }

    /// Whether all subscriptions of a client are allowed.
    pub fn has_only(&self, client: &Client, is_allowed: impl Fn(Topic, &[u8]) -> bool) -> bool {
        Topic::ALL.into_iter().all(|topic| {
            let names = self.subscriptions.read().names_of(client, topic, usize::MAX);
            names.iter().all(|name| is_allowed(topic, name))
        })
    }

    /// Ends all subscriptions of a client, and says nothing of it.
    pub async fn leave(&self, client: &Client) {
        while client.is_subscriber() {
            self.end_some(client);
            coop::consume_budget().await;
        }
    }

    /// The same at once, for a client whose connection has broken off.
    pub fn forget(&self, client: &Client) {
        while client.is_subscriber() {
            self.end_some(client);
        }
    }

    fn end_some(&self, client: &Client) {
        let mut subscriptions = self.subscriptions.write();
        for topic in Topic::ALL {
            for name in subscriptions.names_of(client, topic, NAMES_MAX) {
                subscriptions.remove(client, topic, &name);
            }
        }
    }

    /// How many channels, patterns and shard channels have subscribers.
    pub fn counts(&self) -> [usize; 3] {
        self.subscriptions.read().counts()
    }

    /// How many clients have subscribed to anything.
    pub fn clients(&self) -> usize {
        self.subscriptions.read().clients()
    }

    /// What clients have subscribed to, as far as it is asked for.
    pub async fn list(&self, asked: &SubscriptionsRequest) -> Vec<Subscribed> {
        let Some(topic) = Topic::ALL.get(asked.topic as usize).copied() else { return Vec::new() };
        if asked.names.is_empty() {
            return self.matching(topic, &asked.pattern).await;
        }
        let mut found = Vec::new();
        for some in asked.names.chunks(NAMES_MAX) {
            found.extend(self.subscriptions.read().look_up(topic, some));
            coop::consume_budget().await;
        }
        found
    }

    async fn matching(&self, topic: Topic, pattern: &[u8]) -> Vec<Subscribed> {
        let (mut found, mut from) = (Vec::new(), Bound::Unbounded);
        loop {
            let some = self.subscriptions.read().after(topic, &from, NAMES_MAX);
            let Some(last) = some.last() else { return found };
            from = Bound::Excluded(last.name.clone());
            found.extend(some.into_iter().filter(|it| resp::glob(pattern, &it.name, false)));
            coop::consume_budget().await;
        }
    }
}

/// What a client hears of one of its subscriptions: what became of it, and how many of the kind it has now.
fn confirmation(client: &Client, asked: &Subscription, name: Reply) -> Reply {
    let [channels, patterns, shard_channels] = client.subscriptions();
    let count = match asked.topic {
        Topic::Channel | Topic::Pattern => channels + patterns,
        Topic::ShardChannel => shard_channels,
    };
    Reply::Push(vec![Reply::bulk(asked.word()), name, Reply::count(count)])
}
