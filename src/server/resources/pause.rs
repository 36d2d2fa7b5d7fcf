//! CLIENT PAUSE: requests wait, none is refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

use crate::session::Plan;
use crate::{Server, now};
use talus_commands::{AdminVerb, Command, Group, scripting};

/// Whether requests are held back.
#[derive(Default)]
pub struct Pause {
    /// Spares the lock while nothing is paused.
    active: AtomicBool,
    state: Mutex<Option<Until>>,
    changed: Notify,
    /// Each connection that is held has a clone.
    held: Arc<()>,
}

#[derive(Clone, Copy)]
struct Until {
    end: Instant,
    reads_too: bool,
}

impl Pause {
    /// Holds requests back for a while; a pause of both kinds is not weakened by a later one.
    pub fn begin(&self, duration: Duration, reads_too: bool) {
        let end = now() + duration;
        let mut state = self.state.lock();
        let running = state.filter(|u| u.end > now());
        *state = Some(Until {
            end: running.map_or(end, |u| u.end.max(end)),
            reads_too: reads_too || running.is_some_and(|u| u.reads_too),
        });
        self.active.store(true, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Lets requests pass again.
    pub fn end(&self) {
        *self.state.lock() = None;
        self.active.store(false, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Whether a request must wait.
    pub fn holds(&self, writes: bool) -> bool {
        self.active.load(Ordering::Acquire) && self.remaining(writes).is_some()
    }

    /// As [`Pause::wait`], for a connection that is not blocked by anything else.
    pub async fn hold(&self, writes: bool) {
        let _counted = Arc::clone(&self.held);
        self.wait(writes).await;
    }

    /// How many connections are held.
    pub fn held(&self) -> usize {
        Arc::strong_count(&self.held) - 1
    }

    /// Waits until requests of this kind pass.
    pub async fn wait(&self, writes: bool) {
        loop {
            let changed = self.changed.notified();
            let Some(remaining) = self.remaining(writes) else { return };
            // Whether time is up or the pause has changed: look again.
            let _ = tokio::time::timeout(remaining, changed).await;
        }
    }

    fn remaining(&self, writes: bool) -> Option<Duration> {
        let until = (*self.state.lock())?;
        let left = until.end.checked_duration_since(now()).filter(|left| !left.is_zero())?;
        (writes || until.reads_too).then_some(left)
    }
}

impl Server {
    /// Whether CLIENT PAUSE WRITE holds this back. As in Redis, it holds PUBLISH and PFCOUNT, and no script that is
    /// declared not to write.
    pub(crate) fn pauses_as_write(&self, plan: &Plan) -> bool {
        let store = self.replica.load().current.load();
        let writes = |command: &Command, request: &[Bytes]| match command.group {
            Group::HyperLogLog => true,
            Group::Scripting if command.is_write() => {
                !scripting::changes_no_data(&store, command, request)
            }
            _ => command.is_write(),
        };
        match plan {
            Plan::Read(query) | Plan::Block(query, _) => writes(query.command, &query.request),
            Plan::Write(command, item) => item.requests.iter().any(|it| writes(command, &it.args)),
            Plan::Exec(exec) => exec.requests().any(|(command, request)| writes(command, request)),
            plan => matches!(plan, Plan::Admin(AdminVerb::Publish { .. } | AdminVerb::Migrate(_))),
        }
    }
}
