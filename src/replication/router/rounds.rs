//! Group commit across shards: a node sends its writes to all data shards in rounds.
//!
//! If each shard proposed whenever it was idle, most entries would carry one command and need their own messages and
//! fsync. Writes therefore stay in their outboxes while the previous round is in flight, and then leave together.
//!
//! Invariants
//! * One slow shard at most doubles the length of a round, and is not awaited again until it answers the late batch.
//! * A write is held for at most [`WAIT_MAX`] and [`GATHER_TURNS`] scheduler turns.
//! * [`Router::submit`] waits for no round, and sends the held writes of its shard first.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use parking_lot::Mutex;
use proto::log::v1::Item;
use resp::Reply;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::{Awaited, ENOUGH_COMMANDS, Router};
use talus_base::telemetry::traces::Parent;

/// A round with this many commands per shard does not wait for the previous one.
const ENOUGH_FOR_A_SHARD: usize = ENOUGH_COMMANDS / 4;

/// With fewer concurrent writes, hardly any would share an entry, so waiting only adds latency.
const CONCURRENT_WRITES_MIN: usize = 8;
/// A shorter wait would expire under load and make the entries smaller.
const WAIT_MAX: Duration = Duration::from_millis(50);
/// Scheduler turns before a round, in which connections send their replies and submit their next writes.
const GATHER_TURNS: usize = 3;

/// The rounds of one node. A cheap handle.
#[derive(Clone, Default)]
pub struct Rounds(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The routers that hold writes for the next round.
    routers: Vec<Router>,
    commands: usize,
    in_flight: Arc<InFlight>,
    /// Whether a task [sends the rounds](run).
    is_running: bool,
}

/// Counts the shards that the next round waits for.
#[derive(Debug, Default)]
struct InFlight {
    shards: AtomicUsize,
    /// Whether the wait for these shards has timed out.
    is_late: AtomicBool,
    /// Signals that a shard has answered or that the next round is large enough.
    changed: Notify,
}

/// Counts a shard as unanswered until it is dropped.
#[derive(Debug)]
pub(super) struct Unanswered(Arc<InFlight>);

impl Unanswered {
    fn new(in_flight: &Arc<InFlight>) -> Self {
        in_flight.shards.fetch_add(1, SeqCst);
        Self(Arc::clone(in_flight))
    }

    /// Whether a round has stopped waiting for this answer.
    pub(super) fn is_late(&self) -> bool {
        self.0.is_late.load(SeqCst)
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.0.shards.fetch_sub(1, SeqCst);
        self.0.changed.notify_waiters();
    }
}

impl Rounds {
    /// Submits the parts of a pipeline, as [`Router::submit`] does. The replies are in the order of the parts.
    pub fn submit<'i, I: ExactSizeIterator<Item = &'i Item>>(
        &self,
        commands: usize,
        parts: impl Iterator<Item = (&'i Router, I)>,
        trace: Option<&Parent>,
    ) -> impl Future<Output = Vec<Reply>> + Send + 'static {
        let (mut awaited, replies) = Awaited::new(commands);
        let mut holders = Vec::new();
        for (router, items) in parts {
            let part = awaited.split_to(items.len());
            holders.extend(router.hold(items, part, trace).then(|| router.clone()));
        }
        self.join(holders, commands);
        replies
    }

    /// Submits writes to one shard.
    #[doc(hidden)]
    pub fn submit_to<'i>(
        &self,
        router: &Router,
        items: impl IntoIterator<Item = &'i Item>,
        replies: Awaited,
        trace: Option<&Parent>,
    ) {
        // The system shard has keys only while it is the only shard.
        if router.inner.context.shard == raft::ShardId::SYSTEM {
            return router.submit(items, replies, trace);
        }
        let commands = replies.count();
        self.join(router.hold(items, replies, trace).then(|| router.clone()), commands);
    }

    fn join(&self, routers: impl IntoIterator<Item = Router>, commands: usize) {
        let mut state = self.0.lock();
        state.routers.extend(routers);
        state.commands += commands;
        if !state.is_running && !state.routers.is_empty() {
            state.is_running = true;
            // From another thread, the first entry would start an fsync before the last is proposed.
            state.routers[0].inner.home().spawn(run(Arc::clone(&self.0)));
        } else if state.has_enough() {
            state.in_flight.changed.notify_waiters();
        }
    }
}

impl State {
    fn has_enough(&self) -> bool {
        self.commands >= ENOUGH_COMMANDS.max(ENOUGH_FOR_A_SHARD * self.routers.len())
    }

    /// Unanswered shards count too: rounds that do not wait stay small under any load.
    fn is_lightly_loaded(&self) -> bool {
        self.commands + self.in_flight.shards.load(SeqCst) < CONCURRENT_WRITES_MIN
    }

    fn take_round(&mut self) -> Option<(Vec<Router>, Arc<InFlight>)> {
        self.commands = 0;
        self.is_running = !self.routers.is_empty();
        self.is_running.then(|| (std::mem::take(&mut self.routers), Arc::clone(&self.in_flight)))
    }
}

/// Sends rounds until no write is held.
async fn run(state: Arc<Mutex<State>>) {
    loop {
        let has_enough = state.lock().has_enough();
        if !has_enough {
            for _ in 0..GATHER_TURNS {
                yield_now().await;
            }
        }
        let (is_lightly_loaded, round) = {
            let mut state = state.lock();
            (state.is_lightly_loaded(), state.take_round())
        };
        let Some((routers, in_flight)) = round else { return };
        let is_shared = routers.len() > 1;
        for router in routers {
            router.release(Unanswered::new(&in_flight), is_shared);
        }
        if !is_lightly_loaded {
            await_round(&state, &in_flight).await;
        }
        tokio::task::coop::consume_budget().await;
    }
}

/// Waits until the next round may leave.
async fn await_round(state: &Mutex<State>, in_flight: &InFlight) {
    // No other shard shows how long a single one should take.
    if in_flight.shards.load(SeqCst) <= 1 {
        return;
    }
    let (sent, mut limit) = (Instant::now(), WAIT_MAX);
    loop {
        let changed = in_flight.changed.notified();
        let shards = in_flight.shards.load(SeqCst);
        if shards == 0 || state.lock().has_enough() {
            return;
        }
        limit = wait_limit(limit, shards, sent.elapsed());
        if timeout_at(sent + limit, changed).await.is_err() {
            in_flight.is_late.store(true, SeqCst);
            state.lock().in_flight = Arc::default();
            return;
        }
    }
}

/// Lowers the `limit` of a round once only one shard is unanswered: it gets as long again as the others took.
fn wait_limit(limit: Duration, shards: usize, elapsed: Duration) -> Duration {
    if shards == 1 { limit.min(elapsed * 2) } else { limit }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::super::RouterLimits;
    use super::super::outbox::{Outbox, Verdict};
    use super::*;

    fn with_unanswered(shards: usize) -> (Mutex<State>, Arc<InFlight>, Vec<Unanswered>) {
        let state = State::default();
        let in_flight = Arc::clone(&state.in_flight);
        let unanswered = Vec::from_iter((0..shards).map(|_| Unanswered::new(&in_flight)));
        (Mutex::new(state), in_flight, unanswered)
    }

    #[tokio::test]
    async fn a_round_waits_for_all_shards() {
        // The test never yields, so no timer fires.
        let (state, in_flight, mut unanswered) = with_unanswered(16);
        let mut wait = std::pin::pin!(await_round(&state, &in_flight));
        assert_eq!(wait.as_mut().now_or_never(), None);
        unanswered.truncate(2);
        assert_eq!(wait.as_mut().now_or_never(), None);
        unanswered.clear();
        assert_eq!(wait.now_or_never(), Some(()));
    }

    #[test]
    fn the_last_shard_at_most_doubles_a_round() {
        let ms = Duration::from_millis;
        assert_eq!(wait_limit(WAIT_MAX, 2, ms(3)), WAIT_MAX);
        assert_eq!(wait_limit(WAIT_MAX, 1, ms(3)), ms(6));
        assert_eq!(wait_limit(ms(6), 1, ms(5)), ms(6));
        assert_eq!(wait_limit(WAIT_MAX, 1, ms(40)), WAIT_MAX);
    }

    #[tokio::test]
    async fn a_single_shard_is_not_awaited() {
        let (state, in_flight, _unanswered) = with_unanswered(1);
        assert_eq!(await_round(&state, &in_flight).now_or_never(), Some(()));
    }

    #[test]
    fn load_counts_held_commands_and_unanswered_shards() {
        for (commands, shards, is_light) in [(1, 3, true), (1, 7, false), (8, 0, false)] {
            let (state, _, _unanswered) = with_unanswered(shards);
            state.lock().commands = commands;
            assert_eq!(state.lock().is_lightly_loaded(), is_light);
        }
    }

    #[tokio::test]
    async fn stalled_batches_are_awaited_once_and_for_a_bounded_time() {
        let (state, in_flight, stalled) = with_unanswered(5);
        await_round(&state, &in_flight).await;
        assert_eq!(state.lock().in_flight.shards.load(SeqCst), 0);
        assert!(stalled.iter().all(Unanswered::is_late));
    }

    #[tokio::test]
    async fn a_large_round_does_not_wait() {
        let (state, in_flight, _unanswered) = with_unanswered(16);
        state.lock().commands = ENOUGH_COMMANDS;
        assert_eq!(await_round(&state, &in_flight).now_or_never(), Some(()));
    }

    #[test]
    fn a_shard_counts_once_and_only_while_it_keeps_up() {
        let limits = RouterLimits {
            waiting_bytes_max: 1 << 20,
            batch_bytes_max: 1 << 10,
            batches_in_flight_max: 2,
            timeout: Duration::from_secs(1),
        };
        let release = |outbox: &mut Outbox, in_flight: &Arc<InFlight>| {
            outbox.accept(&[Item::default()], Awaited::new(1).0, None);
            outbox.release(Unanswered::new(in_flight));
            in_flight.shards.load(SeqCst)
        };
        let (mut outbox, in_flight) = (Outbox::new(1, 1, limits), Arc::<InFlight>::default());
        assert_eq!(release(&mut outbox, &in_flight), 0, "no leader is known");
        outbox.route_to(1, Some(2));
        assert_eq!(release(&mut outbox, &in_flight), 1);
        assert_eq!(release(&mut outbox, &in_flight), 1);
        assert_eq!(release(&mut outbox, &Arc::default()), 0, "the window is full");
        outbox.complete(1, 1, Verdict::Replies(vec![Reply::OK; 2]));
        assert_eq!(in_flight.shards.load(SeqCst), 1);
        outbox.complete(2, 1, Verdict::Replies(vec![Reply::OK]));
        assert_eq!(in_flight.shards.load(SeqCst), 0);

        let (mut outbox, next) = (Outbox::new(1, 1, limits), Arc::<InFlight>::default());
        outbox.route_to(1, Some(2));
        assert_eq!(release(&mut outbox, &in_flight), 1);
        in_flight.is_late.store(true, SeqCst);
        assert_eq!(release(&mut outbox, &next), 0, "an earlier batch is late");
        outbox.complete(1, 1, Verdict::Replies(vec![Reply::OK]));
        assert_eq!(release(&mut outbox, &next), 1, "the late batch is answered");
    }
}
