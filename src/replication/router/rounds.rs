//! Pipelines that are cut among shards set out in rounds.
//!
//! Such a pipeline waits for its slowest part. If each shard began its next entry whenever its last one was done, every pipeline
//! would just miss one of them, and wait for two; and entries, which cost the same whatever they hold, would be small. So the parts
//! stay in their outboxes while a round is under way, and then leave together: one entry for each shard, and one sync for all.
//!
//! Invariants
//! * A part is held for no longer than [`GATHER_MAX`], whatever becomes of the round before it.
//! * What goes to one shard alone waits for no round. It takes the parts along that are held before it.

use std::sync::Arc;

use futures::FutureExt;
use parking_lot::Mutex;
use proto::log::v1::Item;
use resp::Reply;
use tokio::sync::{Notify, watch};
use tokio::task::yield_now;

use super::{Awaited, ENOUGH_COMMANDS, GATHER_MAX, Router};
use talus_base::telemetry::traces::Parent;

/// With so many commands for each of its shards a round does not wait for the one before.
const ENOUGH_FOR_A_SHARD: usize = ENOUGH_COMMANDS / 4;

/// Those of one node. A cheap handle.
#[derive(Clone, Default)]
pub struct Rounds(Arc<Inner>);

#[derive(Default)]
struct Inner {
    state: Mutex<State>,
    has_enough: Notify,
}

#[derive(Default)]
struct State {
    next: Round,
    /// A task [sends them off](run).
    is_running: bool,
}

#[derive(Default)]
struct Round {
    /// Those that hold parts.
    routers: Vec<Router>,
    commands: usize,
    /// Each pipeline has a receiver until it is answered.
    pipelines: watch::Sender<()>,
}

impl Round {
    fn has_enough(&self) -> bool {
        self.commands >= ENOUGH_COMMANDS.max(ENOUGH_FOR_A_SHARD * self.routers.len())
    }
}

impl Rounds {
    /// Hands over the parts of a pipeline of so many commands, as [`Router::submit`] does. The replies are in the order of the parts.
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
        let pipeline = self.join(holders, commands);
        replies.inspect(|_| drop(pipeline))
    }

    fn join(&self, routers: Vec<Router>, commands: usize) -> watch::Receiver<()> {
        let mut state = self.0.state.lock();
        state.next.routers.extend(routers);
        state.next.commands += commands;
        if !std::mem::replace(&mut state.is_running, true) {
            tokio::spawn(run(Arc::clone(&self.0)));
        } else if state.next.has_enough() {
            self.0.has_enough.notify_waiters();
        }
        state.next.pipelines.subscribe()
    }
}

/// Sends one round off after the other, until nothing waits. Unless it has enough, all connections that are ready get a turn before.
async fn run(rounds: Arc<Inner>) {
    yield_now().await;
    while let Some(round) = rounds.take_next() {
        release(round.routers);
        let is_over = async {
            let _ = tokio::time::timeout(GATHER_MAX, round.pipelines.closed()).await;
            yield_now().await;
        };
        tokio::select! {
            biased;
            () = rounds.await_enough() => {}
            () = is_over => {}
        }
    }
}

/// Where their entries are proposed: from another thread, the first would begin a sync before the last has come.
fn release(routers: Vec<Router>) {
    let Some(first) = routers.first().cloned() else { return };
    first.inner.home().spawn(async move { routers.iter().for_each(Router::release) });
}

impl Inner {
    fn take_next(&self) -> Option<Round> {
        let mut state = self.state.lock();
        state.is_running = state.next.commands > 0;
        state.is_running.then(|| std::mem::take(&mut state.next))
    }

    async fn await_enough(&self) {
        let told = self.has_enough.notified();
        if !self.state.lock().next.has_enough() {
            told.await;
        }
    }
}
