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

use super::Server;
use crate::commands::events;
use crate::config::{EventClasses, Live};
use crate::telemetry::Metrics;

/// What a change takes in memory beside its key.
const CHANGE_BYTES: usize = size_of::<storage::Change>();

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

    /// Takes changes that were committed, if their events are asked for or messages come with them.
    pub fn note(&self, touched: Touched) {
        let config = self.config.now();
        let classes = config.server.keyspace_events;
        let has_events = classes.has('K') || classes.has('E');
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
            for (key, change) in touched.changes() {
                let asked = events(change).filter(|event| classes.has(event.class));
                let messages = asked.flat_map(|it| messages(classes, change.db, key, it.name));
                messages.for_each(|message| _ = server.tell(&message));
                coop::consume_budget().await;
            }
            for Message { sharded, channel, payload } in touched.messages {
                server.tell(&Publication { channel, message: payload, sharded });
                coop::consume_budget().await;
            }
        }
    }
}

/// Publishes `keymiss` for what a read has not found.
pub fn publish_misses(server: &Server, misses: impl IntoIterator<Item = Misses>) {
    for (db, key) in misses.into_iter().flat_map(|misses| misses.keys) {
        for message in messages(server.config.now().server.keyspace_events, db, &key, "keymiss") {
            server.replica.load().broadcast.send(&message);
            server.tell(&message);
        }
    }
}

/// Whether `keymiss` is asked for.
pub fn wants_misses(server: &Server) -> bool {
    server.config.now().server.keyspace_events.has('m')
}

/// An event on the channel of its key and on that of its name, as far as those are asked for.
fn messages<'a>(
    classes: EventClasses,
    db: u32,
    key: &'a [u8],
    event: &'a str,
) -> impl Iterator<Item = Publication> {
    let kinds =
        [('K', "keyspace", key, event.as_bytes()), ('E', "keyevent", event.as_bytes(), key)];
    kinds.into_iter().filter(move |kind| classes.has(kind.0)).map(
        move |(_, kind, about, message)| {
            let channel = [format!("__{kind}@{db}__:").as_bytes(), about].concat().into();
            Publication { channel, message: Bytes::copy_from_slice(message), sharded: false }
        },
    )
}
