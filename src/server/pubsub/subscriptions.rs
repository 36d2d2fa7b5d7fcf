//! Who has subscribed to what.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use proto::node::v1::{Publication, Subscribed};
use resp::Reply;

use super::patterns::Patterns;
use crate::clients::Client;
use talus_commands::verbs::Topic;

/// Clients by their number.
pub type Subscribers = BTreeMap<u64, Arc<Client>>;

/// All subscriptions, by name and by client.
#[derive(Default)]
pub struct Subscriptions {
    /// The subscribers of each name; for each topic. None is without.
    names: [BTreeMap<Bytes, Subscribers>; 3],
    patterns: Patterns,
    /// The names that each client has subscribed to; for each topic. No client is without.
    clients: BTreeMap<u64, [BTreeSet<Bytes>; 3]>,
}

impl Subscriptions {
    /// Subscribes a client to a name, unless it has done so before.
    pub fn add(&mut self, client: &Arc<Client>, topic: Topic, name: &[u8]) {
        let known = self.names[topic as usize].get_key_value(name);
        // What a client sends is a part of a larger buffer, which would be kept with it.
        let name = known.map_or_else(|| Bytes::copy_from_slice(name), |(name, _)| name.clone());
        let subscribers = self.names[topic as usize].entry(name.clone()).or_default();
        if subscribers.is_empty() && topic == Topic::Pattern {
            self.patterns.add(name.clone());
        }
        subscribers.insert(client.id(), Arc::clone(client));
        let own = self.clients.entry(client.id()).or_default();
        own[topic as usize].insert(name);
        client.note_subscriptions(own.each_ref().map(BTreeSet::len));
    }

    /// Ends a subscription, if there is one.
    pub fn remove(&mut self, client: &Client, topic: Topic, name: &[u8]) {
        let Some(own) = self.clients.get_mut(&client.id()) else { return };
        if !own[topic as usize].remove(name) {
            return;
        }
        let counts = own.each_ref().map(BTreeSet::len);
        client.note_subscriptions(counts);
        if counts == [0; 3] {
            self.clients.remove(&client.id());
        }
        let names = &mut self.names[topic as usize];
        let Some(subscribers) = names.get_mut(name) else { return };
        subscribers.remove(&client.id());
        if subscribers.is_empty() {
            names.remove(name);
            if topic == Topic::Pattern {
                self.patterns.remove(name);
            }
        }
    }

    /// What a client has subscribed to, at most so many names.
    pub fn names_of(&self, client: &Client, topic: Topic, count: usize) -> Vec<Bytes> {
        let own = self.clients.get(&client.id());
        own.map_or_else(Vec::new, |own| own[topic as usize].iter().take(count).cloned().collect())
    }

    /// Who is told of a publication, and what: a client once for each of its subscriptions that it matches.
    pub fn audience(
        &self,
        publication: &Publication,
    ) -> impl Iterator<Item = (Reply, &Subscribers)> {
        let Publication { channel, message, sharded } = publication.clone();
        let (topic, word) = match sharded {
            true => (Topic::ShardChannel, "smessage"),
            false => (Topic::Channel, "message"),
        };
        let to_channel = self.names[topic as usize].get(&channel).map(|subscribers| {
            let words = [word.into(), channel.clone(), message.clone()];
            (push(words), subscribers)
        });
        let matching = if sharded { Vec::new() } else { self.patterns.matching(&channel) };
        let to_patterns = matching.into_iter().filter_map(move |pattern| {
            let subscribers = self.names[Topic::Pattern as usize].get(pattern)?;
            let words = ["pmessage".into(), pattern.clone(), channel.clone(), message.clone()];
            Some((push(words), subscribers))
        });
        to_channel.into_iter().chain(to_patterns)
    }

    /// False only if no channel that begins so has a subscriber.
    pub fn may_have_audience(&self, prefix: &Bytes) -> bool {
        let next = |topic: Topic| self.names[topic as usize].range::<Bytes, _>(prefix..).next();
        let has_longer = |topic| next(topic).is_some_and(|(name, _)| name.starts_with(prefix));
        has_longer(Topic::Channel)
            || has_longer(Topic::Pattern)
            || self.patterns.candidates(prefix).next().is_some()
    }

    /// How many names of each topic have subscribers.
    pub fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeMap::len)
    }

    /// How many clients have subscriptions.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// How many subscribers each of these names has.
    pub fn look_up(&self, topic: Topic, names: &[Bytes]) -> Vec<Subscribed> {
        let look_up = |name: &Bytes| {
            let clients = self.names[topic as usize].get(name).map_or(0, Subscribers::len) as u64;
            Subscribed { name: name.clone(), clients }
        };
        names.iter().map(look_up).collect()
    }

    /// The next names from a place on, at most so many.
    pub fn after(&self, topic: Topic, from: &Bound<Bytes>, count: usize) -> Vec<Subscribed> {
        let names = self.names[topic as usize].range::<Bytes, _>((from.clone(), Bound::Unbounded));
        let subscribed = names.map(|(name, subscribers)| Subscribed {
            name: name.clone(),
            clients: subscribers.len() as u64,
        });
        subscribed.take(count).collect()
    }
}

fn push<const N: usize>(words: [Bytes; N]) -> Reply {
    Reply::Push(words.map(Reply::Bulk).into())
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::clients::Clients;

    fn clients<const N: usize>() -> [Arc<Client>; N] {
        let (clients, nowhere) = (Clients::default(), SocketAddr::from(([127, 0, 0, 1], 1)));
        [(); N].map(|()| clients.add(nowhere, nowhere, 0))
    }

    /// The first and second word that each client is told, and its number.
    fn told(subscriptions: &Subscriptions, channel: &str, sharded: bool) -> Vec<String> {
        let channel = Bytes::copy_from_slice(channel.as_bytes());
        let publication = Publication { channel, message: "x".into(), sharded };
        let mut told = Vec::new();
        for (message, subscribers) in subscriptions.audience(&publication) {
            let Reply::Push(words) = message else { panic!("{message:?}") };
            let [Reply::Bulk(word), Reply::Bulk(name), ..] = &words[..] else {
                panic!("{words:?}")
            };
            let (word, name) = (String::from_utf8_lossy(word), String::from_utf8_lossy(name));
            told.extend(subscribers.keys().map(|client| format!("{word} {name} {client}")));
        }
        told
    }

    #[test]
    fn each_subscription_that_matches_is_told() {
        let [one, other] = clients();
        let mut all = Subscriptions::default();
        all.add(&one, Topic::Channel, b"news");
        all.add(&one, Topic::Pattern, b"n*");
        all.add(&one, Topic::Pattern, b"x*");
        all.add(&other, Topic::Pattern, b"n*");
        all.add(&other, Topic::ShardChannel, b"news");
        let expected = ["message news 1", "pmessage n* 1", "pmessage n* 2"];
        assert_eq!(told(&all, "news", false), expected);
        assert_eq!(told(&all, "news", true), ["smessage news 2"]);
        assert!(told(&all, "old", false).is_empty());
        assert_eq!((one.subscriptions(), other.subscriptions()), ([1, 2, 0], [0, 1, 1]));
        assert_eq!((all.counts(), all.clients()), ([1, 2, 1], 2));
    }

    #[test]
    fn no_audience_of_a_prefix_is_overlooked() {
        let [client] = clients();
        let channels = [("ab", true), ("abc", true), ("a", false), ("b", false)];
        let patterns = [("*", true), ("a?c", true), ("abc*", true), ("ac*", false)];
        for (topic, cases) in [(Topic::Channel, channels), (Topic::Pattern, patterns)] {
            for (name, expected) in cases {
                let mut all = Subscriptions::default();
                all.add(&client, topic, name.as_bytes());
                assert_eq!(all.may_have_audience(&"ab".into()), expected, "{name}");
            }
        }
    }

    #[test]
    fn nothing_is_left_of_who_has_left() {
        let [one, other] = clients();
        let mut all = Subscriptions::default();
        for topic in Topic::ALL {
            all.add(&one, topic, b"a");
            all.add(&one, topic, b"a");
            all.add(&other, topic, b"a");
            all.remove(&one, topic, b"b");
            all.remove(&one, topic, b"a");
            assert!(all.names_of(&one, topic, 1).is_empty() && !one.is_subscriber());
        }
        assert_eq!((all.counts(), all.clients()), ([1; 3], 1));
        for topic in Topic::ALL {
            assert_eq!(all.names_of(&other, topic, 1), ["a"]);
            all.remove(&other, topic, b"a");
        }
        assert_eq!((all.counts(), all.clients()), ([0; 3], 0));
        assert!(told(&all, "a", false).is_empty());
    }

    #[test]
    fn names_are_listed_some_at_a_time() {
        let [client] = clients();
        let mut all = Subscriptions::default();
        for name in ["c", "a", "b"] {
            all.add(&client, Topic::Channel, name.as_bytes());
        }
        let names = |from| {
            let some = all.after(Topic::Channel, &from, 2);
            some.into_iter().map(|it| it.name).collect::<Vec<_>>()
        };
        assert_eq!(names(Bound::Unbounded), ["a", "b"]);
        assert_eq!(names(Bound::Excluded("b".into())), ["c"]);
        let known = all.look_up(Topic::Channel, &["a".into(), "d".into()]);
        assert_eq!(known.iter().map(|it| it.clients).collect::<Vec<_>>(), [1, 0]);
    }
}
