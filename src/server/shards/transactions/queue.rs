//! Orders one node's transactions by their keys, so that a hot key has one contender per node.
//!
//! The queue only saves conflicts; the shards' locks provide isolation. A transaction joins the queues of all its keys
//! at once and waits only for earlier ones, so there is no cycle.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use talus_replication::transaction::Key;

/// A transaction queues for at most this many of its keys.
const KEYS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Queue(Mutex<State>);

#[derive(Default)]
struct State {
    turns: u64,
    /// The number of the last turn for each key, and a channel that closes when it ends.
    last: BTreeMap<Key, (u64, oneshot::Receiver<()>)>,
}

/// A place in the queue. Dropping it admits the next transactions.
pub(super) struct Turn<'a> {
    queue: &'a Queue,
    number: u64,
    own: Vec<(Key, oneshot::Sender<()>)>,
    earlier: Vec<(Key, oneshot::Receiver<()>)>,
}

impl Queue {
    pub fn join(&self, keys: Vec<Key>) -> Turn<'_> {
        let keys = BTreeSet::from_iter(keys.into_iter().take(KEYS_MAX));
        let (mut own, mut earlier, mut state) = (Vec::new(), Vec::new(), self.0.lock());
        state.turns += 1;
        let number = state.turns;
        for key in keys {
            let (sender, receiver) = oneshot::channel();
            if let Some((_, previous)) = state.last.insert(key.clone(), (number, receiver)) {
                earlier.push((key.clone(), previous));
            }
            own.push((key, sender));
        }
        Turn { queue: self, number, own, earlier }
    }
}

impl Turn<'_> {
    /// A key for which an earlier transaction is queued.
    pub fn contended(&self) -> Option<Key> {
        self.earlier.first().map(|(key, _)| key.clone())
    }

    /// Waits until the earlier turns have ended.
    pub async fn ready(&mut self) {
        while let Some((_, ended)) = self.earlier.last_mut() {
            let _ = ended.await;
            self.earlier.pop();
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        for (key, _) in &self.own {
            if state.last.get(key).is_some_and(|(number, _)| *number == self.number) {
                state.last.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn join<'a>(queue: &'a Queue, names: &'static str) -> Turn<'a> {
        queue.join(names.split(' ').map(|name| Key { db: 0, name: name.into() }).collect())
    }

    fn is_ready(turn: &mut Turn<'_>) -> bool {
        turn.ready().now_or_never().is_some()
    }

    #[test]
    fn turns_with_a_common_key_run_in_order_and_leave_nothing_behind() {
        let queue = Queue::default();
        let [mut first, mut second, mut third, mut unrelated] =
            ["a b a", "b a c", "c", "d"].map(|names| join(&queue, names));
        assert!(is_ready(&mut first) && is_ready(&mut unrelated));
        assert!(!is_ready(&mut second) && !is_ready(&mut third));
        drop(first);
        assert!(is_ready(&mut second) && !is_ready(&mut third));
        drop(second);
        assert!(is_ready(&mut third));
        drop((third, unrelated));
        assert!(queue.0.lock().last.is_empty());
    }
}
