//! What a connection is sent without having asked for it.
//!
//! Whoever has something for a client puts it here, from any thread, and goes on. The connection takes it when
//! it is between two replies.
//!
//! Invariants
//! * What is put here is taken in that order.
//! * Nobody waits for a client: a mailbox that holds more than it may takes nothing any more.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use resp::Protocol;
use tokio::sync::Notify;
use tokio::task::coop;

use talus_base::clock::now;
use talus_base::config::value::OutputLimit;

/// Frames for which an empty mailbox keeps room: few, as there are many mailboxes.
const ROOM_KEPT: usize = 64;
/// Frames that are dropped before others may get a turn.
const DROPPED_AT_ONCE: usize = 64;

/// The mailbox of one connection.
#[derive(Default)]
pub struct Mailbox {
    queue: Mutex<Queue>,
    /// Whether there is anything: spares the lock.
    has_some: AtomicBool,
    filled: Notify,
}

#[derive(Default)]
struct Queue {
    /// Whole ones, but for the first, of which a part may have been taken.
    frames: VecDeque<Bytes>,
    is_first_begun: bool,
    bytes: usize,
    /// Since when there is more than the soft limit allows.
    over_soft: Option<Instant>,
    is_closed: bool,
}

impl Mailbox {
    /// Puts a frame behind the others. False if the client leaves too much here: then it is to be disconnected,
    /// and whatever else comes for it is dropped.
    pub fn put(&self, frame: Bytes, limit: &OutputLimit) -> bool {
        let mut queue = self.queue.lock();
        if queue.is_closed {
            return true;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        if queue.is_over(limit) {
            queue.is_closed = true;
            return false;
        }
        // Who takes only some of it comes back for the rest without being told.
        if queue.frames.len() == 1 {
            self.has_some.store(true, Ordering::Release);
            self.filled.notify_one();
        }
        true
    }

    /// Whether there is anything.
    pub fn has_some(&self) -> bool {
        self.has_some.load(Ordering::Acquire)
    }

    /// Returns as soon as there is something.
    pub async fn filled(&self) {
        while !self.has_some() {
            self.filled.notified().await;
        }
    }

    /// Moves the next `count` bytes to the end of `out`, or as many as there are. Where that ends amid a frame,
    /// nothing else may be written before the [rest](Self::begun) of it.
    pub fn take(&self, protocol: Protocol, out: &mut BytesMut, count: usize) {
        let mut queue = self.queue.lock();
        let end = out.len() + count;
        while out.len() < end && queue.take_part(protocol, out, end) {}
        self.has_some.store(!queue.frames.is_empty(), Ordering::Release);
    }

    /// How many bytes are left of a frame of which a part was taken.
    pub fn begun(&self) -> usize {
        let queue = self.queue.lock();
        queue.frames.front().filter(|_| queue.is_first_begun).map_or(0, Bytes::len)
    }

    /// How many frames there are, and of how many bytes.
    pub fn held(&self) -> (usize, usize) {
        let queue = self.queue.lock();
        (queue.frames.len(), queue.bytes)
    }

    /// Whether it takes nothing any more.
    pub fn is_closed(&self) -> bool {
        self.queue.lock().is_closed
    }

    /// Takes nothing any more, and drops what is left: of a client that was slow that may be a million frames.
    pub async fn close(&self) {
        let closed = Queue { is_closed: true, ..Queue::default() };
        let mut left = std::mem::replace(&mut *self.queue.lock(), closed).frames;
        while !left.is_empty() {
            left.truncate(left.len().saturating_sub(DROPPED_AT_ONCE));
            coop::consume_budget().await;
        }
    }
}

impl Queue {
    fn is_over(&mut self, limit: &OutputLimit) -> bool {
        let is_over = |limit: usize| limit > 0 && self.bytes > limit;
        if is_over(limit.hard.as_usize()) {
            return true;
        }
        if !is_over(limit.soft.as_usize()) {
            self.over_soft = None;
            return false;
        }
        self.over_soft.get_or_insert_with(now).elapsed() >= limit.soft_s.duration()
    }

    /// Moves the first frame, or as much of it as there is room for up to `end`. False if there is none.
    fn take_part(&mut self, protocol: Protocol, out: &mut BytesMut, end: usize) -> bool {
        let Some(frame) = self.frames.front_mut() else { return false };
        let begin = out.len();
        let part = frame.split_to(frame.len().min(end - begin));
        out.extend_from_slice(&part);
        if protocol == Protocol::Resp2 && !self.is_first_begun && part.first() == Some(&b'>') {
            // What RESP3 calls a push is an array in RESP2, and is the same but for that.
            out[begin] = b'*';
        }
        self.bytes -= part.len();
        self.is_first_begun = !frame.is_empty();
        if frame.is_empty() {
            self.frames.pop_front();
        }
        if self.frames.is_empty() {
            self.over_soft = None;
            self.frames.shrink_to(ROOM_KEPT);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use talus_base::config::value::{Bytes as Size, Seconds};

    const NO_LIMIT: OutputLimit = OutputLimit { hard: Size(0), soft: Size(0), soft_s: Seconds(0) };

    fn taken(mailbox: &Mailbox, protocol: Protocol, count: usize) -> String {
        let mut out = BytesMut::from("x");
        mailbox.take(protocol, &mut out, count);
        String::from_utf8(out[1..].to_vec()).expect("text")
    }

    #[test]
    fn frames_are_taken_in_order_by_each_protocol() {
        let mailbox = Mailbox::default();
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            for frame in [">1\r\n:1\r\n", "+>\r\n"] {
                assert!(mailbox.put(frame.into(), &NO_LIMIT));
            }
            assert_eq!(mailbox.held(), (2, 12));
            let kind = if protocol == Protocol::Resp2 { '*' } else { '>' };
            assert_eq!(taken(&mailbox, protocol, 100), format!("{kind}1\r\n:1\r\n+>\r\n"));
            assert!(!mailbox.has_some());
        }
    }

    #[test]
    fn a_long_frame_is_taken_in_parts() {
        let mailbox = Mailbox::default();
        assert!(mailbox.put(">12345".into(), &NO_LIMIT) && mailbox.put(">6".into(), &NO_LIMIT));
        assert_eq!(mailbox.begun(), 0);
        assert_eq!(taken(&mailbox, Protocol::Resp2, 3), "*12");
        assert_eq!(taken(&mailbox, Protocol::Resp2, 1), "3");
        assert_eq!(taken(&mailbox, Protocol::Resp2, mailbox.begun()), "45");
        assert_eq!((mailbox.begun(), mailbox.held()), (0, (1, 2)));
        assert_eq!(taken(&mailbox, Protocol::Resp2, 100), "*6");
    }

    #[tokio::test]
    async fn who_leaves_too_much_is_given_up_once() {
        let mailbox = Mailbox::default();
        let limit = OutputLimit { hard: Size(10), soft: Size(4), soft_s: Seconds(1000) };
        assert!(mailbox.put("12345".into(), &limit) && mailbox.put("12345".into(), &limit));
        assert!(!mailbox.put("1".into(), &limit), "beyond the hard limit");
        assert!(mailbox.put("1".into(), &limit), "it was told before");
        assert_eq!(mailbox.held(), (3, 11), "nothing more is taken");
        mailbox.close().await;
        assert_eq!(mailbox.held(), (0, 0));
        let impatient = OutputLimit { soft_s: Seconds(0), ..limit };
        let mailbox = Mailbox::default();
        assert!(mailbox.put("1234".into(), &impatient));
        assert!(!mailbox.put("5".into(), &impatient), "beyond the soft limit for too long");
    }

    #[tokio::test]
    async fn who_waits_is_woken_now_or_later() {
        let mailbox = std::sync::Arc::new(Mailbox::default());
        let waiting = std::sync::Arc::clone(&mailbox);
        let waiting = tokio::spawn(async move { waiting.filled().await });
        tokio::task::yield_now().await;
        assert!(mailbox.put("1".into(), &NO_LIMIT));
        waiting.await.expect("it ends");
        mailbox.filled().await;
        assert_eq!(taken(&mailbox, Protocol::Resp3, 100), "1");
    }
}
