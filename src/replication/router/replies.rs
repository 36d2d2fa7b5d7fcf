//! The replies to one hand-over, of which each shard gives a part.
//!
//! Invariants
//! * Whoever waits is woken once, when the last part is given or dropped.
//! * A reply that nobody has given says that the outcome is unknown.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use resp::{Reply, ReplyError};
use tokio::sync::oneshot;

use super::uncertain;

/// Successive replies that somebody waits for.
#[derive(Debug)]
pub struct Awaited {
    all: Arc<All>,
    places: Range<usize>,
    /// When the wait began.
    pub since: Instant,
}

#[derive(Debug)]
struct All {
    replies: Mutex<Vec<Reply>>,
    waiter: Option<oneshot::Sender<Vec<Reply>>>,
}

impl Drop for All {
    fn drop(&mut self) {
        if let Some(waiter) = self.waiter.take() {
            // A connection that is gone wants no answer.
            let _ = waiter.send(std::mem::take(self.replies.get_mut()));
        }
    }
}

impl Awaited {
    /// So many replies, and the wait for all of them.
    pub fn new(count: usize) -> (Self, impl Future<Output = Vec<Reply>>) {
        let (waiter, given) = oneshot::channel();
        let replies = Mutex::new((0..count).map(|_| uncertain().into()).collect());
        let all = Arc::new(All { replies, waiter: Some(waiter) });
        let given = async { given.await.expect("they are sent as they are dropped") };
        (Self { all, places: 0..count, since: Instant::now() }, given)
    }

    /// How many they are.
    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// The memory of all replies to the hand-over so far.
    pub(super) fn held_bytes(&self) -> usize {
        self.all.replies.lock().iter().map(Reply::held_bytes).sum()
    }

    /// Takes the first so many away, for another to give.
    #[must_use]
    pub fn split_to(&mut self, count: usize) -> Self {
        assert!(count <= self.count(), "no reply is given twice");
        let places = self.places.start..self.places.start + count;
        self.places.start = places.end;
        Self { all: Arc::clone(&self.all), places, since: self.since }
    }

    /// Takes as many of these replies as are awaited.
    pub fn give(self, replies: impl Iterator<Item = Reply>) {
        let mut all = self.all.replies.lock();
        all[self.places].iter_mut().zip(replies).for_each(|(place, reply)| *place = reply);
    }

    /// Gives one error for all.
    pub fn fail(self, error: &ReplyError) {
        self.give(std::iter::repeat_with(|| error.clone().into()));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn parts_come_in_any_order_and_a_lost_one_is_uncertain() {
        let (mut last, replies) = Awaited::new(4);
        let (first, lost) = (last.split_to(1), last.split_to(1));
        let (mut replies, mut numbers) = (pin!(replies), (0..).map(Reply::Integer));
        last.give(&mut numbers);
        first.give(&mut numbers);
        assert_eq!(replies.as_mut().now_or_never(), None);
        drop(lost);
        let [zero, one, two] = [0, 1, 2].map(Reply::Integer);
        assert_eq!(replies.now_or_never(), Some(vec![two, uncertain().into(), zero, one]));
    }
}
