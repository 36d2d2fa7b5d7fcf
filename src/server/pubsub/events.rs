//! Keyspace events: changes of keys as messages on channels; and the messages of scripts.
//!
//! Every node applies every change, so each tells its own subscribers of all of them, whoever made them.
//! Reads are in no log: the node that answers one publishes its `keymiss` to all.
//!
//! Invariants
//! * Events are published in the order of the log, after what they tell of can be read.
//! * Whoever applies the log waits for no subscriber: what finds no room is lost, and counted.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::node::v1::Publication;
use storage::{Message, Misses, Touched};
use tokio::sync::Notify;
use tokio::task::coop;

use super::subkeys::{self, FieldEvent};
use crate::Server;
use talus_base::config::{EventClasses, Live};
use talus_base::telemetry::Metrics;
use talus_commands::{Event, events};

/// What a change takes in memory beside its key.
const CHANGE_BYTES: usize = size_of::<storage::Change>();

const KEY_MISS: Event = Event { name: "keymiss", class: 'm' };

/// Changes on their way from the log to subscribers.
pub struct Events {
    config: Live,
    telemetry: Arc<Metrics>,
    queue: Mutex<Queue>,
    filled: Notify,
}

#[derive(Default)]
struct Queue {
    /// Each with what was asked for when it was made.
    changes: Vec<(Touched, EventClasses)>,
    bytes: usize,
}

impl Events {
    /// None so far.
    pub fn new(config: Live, telemetry: Arc<Metrics>) -> Self {
        Self { config, telemetry, queue: Mutex::default(), filled: Notify::new() }
    }

    /// Whether subkey notifications are enabled.
    pub fn wants_fields(&self) -> bool {
        self.config.now().server.keyspace_events.has_subkeys()
    }

    /// Takes changes that were committed, if their events are asked for or messages come with them.
    pub fn note(&self, touched: Touched) {
        let config = self.config.now();
        let classes = config.server.keyspace_events;
        let has_events = classes.has('K') || classes.has('E') || classes.has_subkeys();
        let count = touched.messages.len() + if has_events { touched.changes().len() } else { 0 };
        if count == 0 {
            return;
        }
        let mut queue = self.queue.lock();
        if queue.bytes >= config.limits.messages_bytes_max.as_usize() {
            return self.telemetry.counters.messages_lost.add(count as u64);
        }
        queue.bytes += touched.keys().map(|(_, key)| key.len() + CHANGE_BYTES).sum::<usize>();
        queue.bytes += touched.messages.iter().map(message_bytes).sum::<usize>();
        queue.bytes += touched.field_bytes();
        if touched.has_lost_fields() {
            self.telemetry.counters.messages_lost.increment();
        }
        queue.changes.push((touched, classes));
        self.filled.notify_one();
    }
}

fn message_bytes(message: &Message) -> usize {
    size_of::<Message>() + message.channel.len() + message.payload.len()
}

/// Publishes events for as long as the node runs.
pub async fn publish_events(server: Arc<Server>) {
    let waiting = &server.observers.events;
    loop {
        waiting.filled.notified().await;
        let Queue { changes, .. } = std::mem::take(&mut *waiting.queue.lock());
        for (touched, classes) in changes {
            publish_changes(&server, &touched, classes).await;
            for Message { sharded, channel, payload } in touched.messages {
                server.tell(&Publication { channel, message: payload, sharded });
                coop::consume_budget().await;
            }
        }
    }
}

/// Most events have no subscriber. That is found out once for each kind, and then no message is made.
async fn publish_changes(server: &Server, touched: &Touched, classes: EventClasses) {
    let mut kinds: Vec<((u32, Event), Channels)> = Vec::new();
    let has_subkeys =
        classes.has_subkeys() && server.pubsub.may_have_audience(&subkeys::PREFIX.into());
    for (position, (key, change)) in touched.changes().enumerate() {
        for event in events(change) {
            let kind = (change.db, event);
            let at = kinds.iter().position(|(known, _)| *known == kind).unwrap_or_else(|| {
                kinds.push((kind, Channels::new(classes, change.db, event).heard_at(server)));
                kinds.len() - 1
            });
            kinds[at].1.messages(key).for_each(|message| _ = server.tell(&message));
            if has_subkeys && event.class == 'h' {
                let fields = touched.fields(position);
                let event = FieldEvent { db: change.db, name: event.name, key, fields };
                event.publish(server, classes).await;
            }
        }
        coop::consume_budget().await;
    }
}

/// Publishes `keymiss` for what a read has not found.
pub fn publish_misses(server: &Server, misses: impl IntoIterator<Item = Misses>) {
    for (db, key) in misses.into_iter().flat_map(|misses| misses.keys) {
        let channels = Channels::new(server.config.now().server.keyspace_events, db, KEY_MISS);
        for message in channels.messages(&key) {
            server.replica.load().broadcast.send(&message);
            server.tell(&message);
        }
    }
}

/// Whether `keymiss` is asked for.
pub fn wants_misses(server: &Server) -> bool {
    server.config.now().server.keyspace_events.has(KEY_MISS.class)
}

/// Where one kind of event in one database is published.
struct Channels {
    event: &'static str,
    /// What the channel of each key begins with.
    of_keys: Option<Bytes>,
    of_event: Option<Bytes>,
}

impl Channels {
    /// Those that are asked for.
    fn new(classes: EventClasses, db: u32, Event { name, class }: Event) -> Self {
        let is_asked = |letter| classes.has(letter) && classes.has(class);
        Self {
            event: name,
            of_keys: is_asked('K').then(|| format!("__keyspace@{db}__:").into()),
            of_event: is_asked('E').then(|| format!("__keyevent@{db}__:{name}").into()),
        }
    }

    /// Those of them that may have subscribers at this node.
    fn heard_at(self, server: &Server) -> Self {
        let heard = |prefix: Option<Bytes>| prefix.filter(|it| server.pubsub.may_have_audience(it));
        Self { of_keys: heard(self.of_keys), of_event: heard(self.of_event), ..self }
    }

    fn messages(&self, key: &[u8]) -> impl Iterator<Item = Publication> {
        let of_key =
            self.of_keys.iter().map(move |it| ([&it[..], key].concat().into(), self.event.into()));
        let of_event =
            self.of_event.iter().map(move |it| (it.clone(), Bytes::copy_from_slice(key)));
        of_key.chain(of_event).map(|(channel, message)| Publication {
            channel,
            message,
            sharded: false,
        })
    }
}
