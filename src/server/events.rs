//! Keyspace events: changes of keys as messages on channels.
//!
//! Every node applies every change, so each tells its own subscribers of all of them, whoever made them.
//!
//! Invariants
//! * Events are published in the order of the log, after what they tell of can be read.
//! * Whoever applies the log waits for no subscriber: what finds no room is lost, and counted.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::node::v1::Publication;
use storage::Touched;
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

    /// Takes changes that were committed, if their events are asked for.
    pub fn note(&self, touched: Touched) {
        let config = self.config.now();
        let classes = config.server.keyspace_events;
        if !(classes.has('K') || classes.has('E')) || touched.changes().len() == 0 {
            return;
        }
        let mut queue = self.queue.lock();
        if queue.bytes >= config.limits.messages_bytes_max.as_usize() {
            return self.telemetry.counters.messages_lost.add(touched.changes().len() as u64);
        }
        queue.bytes += touched.keys().map(|(_, key)| key.len() + CHANGE_BYTES).sum::<usize>();
        queue.changes.push((touched, classes));
        self.filled.notify_one();
    }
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
                asked.for_each(|event| publish(&server, classes, change.db, key, event.name));
                coop::consume_budget().await;
            }
        }
    }
}

fn publish(server: &Server, classes: EventClasses, db: u32, key: &[u8], event: &str) {
    let tell = |kind: &str, about: &[u8], message: &[u8]| {
        let channel = [format!("__{kind}@{db}__:").as_bytes(), about].concat().into();
        let message = Bytes::copy_from_slice(message);
        server.tell(&Publication { channel, message, sharded: false });
    };
    if classes.has('K') {
        tell("keyspace", key, event.as_bytes());
    }
    if classes.has('E') {
        tell("keyevent", event.as_bytes(), key);
    }
}
