//! Messages on their way to one member.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::node::v1::Publication;
use raft::NodeId;
use tokio::sync::Notify;

use talus_base::clock::now;
use talus_base::telemetry::Metrics;

/// Bytes that are sent at once, unless one message is longer.
const BATCH_BYTES: usize = 256 << 10;
/// What a message takes besides its text: most are short.
const MESSAGE_BYTES: usize = 128;
/// How often the log tells that a member misses messages.
const TELL_EVERY: Duration = Duration::from_secs(60);

/// What waits for one member, within a limit.
pub struct Queue {
    member: NodeId,
    telemetry: Arc<Metrics>,
    bytes_max: usize,
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    publications: VecDeque<Publication>,
    bytes: usize,
    is_closed: bool,
    /// Not told yet.
    lost: usize,
    told: Option<Instant>,
}

impl Queue {
    /// Nothing waits yet; later at most so many bytes, unless one message is longer.
    pub fn new(member: NodeId, telemetry: Arc<Metrics>, bytes_max: usize) -> Self {
        let (waiting, filled) = (Mutex::default(), Notify::new());
        Self { member, telemetry, bytes_max, waiting, filled }
    }

    /// Puts a message behind the others, or loses it if there is no room.
    pub fn push(&self, publication: &Publication) {
        let mut waiting = self.waiting.lock();
        let bytes = waiting.bytes + bytes_of(publication);
        if waiting.bytes > 0 && bytes > self.bytes_max {
            return self.lose(&mut waiting, 1);
        }
        waiting.bytes = bytes;
        waiting.publications.push_back(publication.clone());
        // Who takes only some comes back for the rest without being told.
        if waiting.publications.len() == 1 {
            self.filled.notify_waiters();
        }
    }

    /// Returns as soon as there is a message; false once the queue is closed.
    pub async fn filled(&self) -> bool {
        loop {
            // Before the look at what is there: what comes between the two is heard.
            let filled = self.filled.notified();
            {
                let waiting = self.waiting.lock();
                if waiting.is_closed || !waiting.publications.is_empty() {
                    return !waiting.is_closed;
                }
            }
            filled.await;
        }
    }

    /// The next messages, if there are any.
    pub fn take(&self) -> Vec<Publication> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let mut waiting = self.waiting.lock();
        while bytes < BATCH_BYTES
            && let Some(publication) = waiting.publications.pop_front()
        {
            bytes += bytes_of(&publication);
            batch.push(publication);
        }
        waiting.bytes -= bytes;
        batch
    }

    /// Loses all that waits.
    pub fn give_up(&self) {
        let mut waiting = self.waiting.lock();
        let lost = std::mem::take(&mut waiting.publications).len();
        waiting.bytes = 0;
        self.lose(&mut waiting, lost);
    }

    /// Lets whoever waits for messages go.
    pub fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.filled.notify_waiters();
    }

    fn lose(&self, waiting: &mut Waiting, count: usize) {
        self.telemetry.counters.messages_lost.add(count as u64);
        waiting.lost += count;
        if waiting.lost > 0 && waiting.told.is_none_or(|told| told.elapsed() >= TELL_EVERY) {
            let (member, lost) = (self.member, std::mem::take(&mut waiting.lost));
            tracing::warn!(
                member,
                lost,
                "dropped Pub/Sub messages for a slow or unreachable member"
            );
            waiting.told = Some(now());
        }
    }
}

fn bytes_of(publication: &Publication) -> usize {
    publication.channel.len() + publication.message.len() + MESSAGE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publication(message: &str) -> Publication {
        let message = message.to_owned().into();
        Publication { channel: "c".into(), message, sharded: false }
    }

    fn queue(bytes_max: usize) -> (Queue, Arc<Metrics>) {
        let telemetry = Arc::new(Metrics::new([]));
        (Queue::new(2, Arc::clone(&telemetry), bytes_max), telemetry)
    }

    #[tokio::test]
    async fn messages_leave_in_order_and_in_batches() {
        let (queue, _) = queue(usize::MAX);
        let long = "x".repeat(BATCH_BYTES);
        for message in ["1", "2", &long, "3"] {
            queue.push(&publication(message));
        }
        let lengths = || queue.take().iter().map(|it| it.message.len()).collect::<Vec<_>>();
        assert!(queue.filled().await);
        assert_eq!((lengths(), lengths()), (vec![1, 1, BATCH_BYTES], vec![1]));
        assert_eq!((queue.take(), queue.waiting.lock().bytes), (Vec::new(), 0));
        queue.push(&publication("4"));
        queue.close();
        assert!(!queue.filled().await);
    }

    #[test]
    fn what_has_no_room_is_lost_and_counted() {
        let (queue, telemetry) = queue(400);
        for _ in 0..5 {
            queue.push(&publication("x"));
        }
        let lost = || telemetry.counters.messages_lost.get();
        assert_eq!(lost(), 2);
        queue.give_up();
        assert_eq!(lost(), 5);
        queue.push(&publication(&"x".repeat(500)));
        assert_eq!(lost(), 5, "one alone may be longer");
        assert_eq!(queue.take().len(), 1);
    }
}
