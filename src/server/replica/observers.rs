//! Who at this node hears of what the log has changed.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::log::v1::Origin;
use storage::{Store, Touched};

use crate::access::Access;
use crate::audit::Audit;
use crate::monitor::Monitors;
use crate::pubsub::events::Events;
use crate::tracking::Tracking;
use crate::waiters::Waiters;
use talus_base::config::Live;
use talus_base::telemetry::Metrics;
use talus_commands::acl::{Caller, Users};
use talus_replication::keyspace::flushes::ScriptFlush;
use talus_replication::keyspace::{Attempt, Observer};
use talus_replication::transaction::TxnId;

/// They are there before the first entry is applied, and outlive a change of cluster.
pub struct Observers {
    /// Node and incarnation in the batches of this process.
    own_origin: Mutex<(u64, u64)>,
    pub(crate) access: Access,
    #[doc(hidden)]
    pub audit: Audit,
    pub(crate) waiters: Waiters,
    pub(crate) tracking: Tracking,
    pub(crate) events: Events,
    pub(crate) monitors: Monitors,
    pub(crate) telemetry: Arc<Metrics>,
}

impl Observers {
    /// Nobody waits, and nothing has happened.
    pub fn new(config: Live, telemetry: Arc<Metrics>) -> Self {
        Self {
            own_origin: Mutex::default(),
            access: Access::new(config.clone(), Arc::clone(&telemetry)),
            audit: Audit::default(),
            waiters: Waiters::default(),
            tracking: Tracking::default(),
            events: Events::new(config, Arc::clone(&telemetry)),
            monitors: Monitors::default(),
            telemetry,
        }
    }

    /// Until the result is dropped, nobody is served without a password.
    pub fn expect_users(&self) -> impl Send + use<> {
        self.access.loading.subscribe()
    }

    /// Batches with this origin come from clients of this process.
    pub fn set_origin(&self, node: u64, incarnation: u64) {
        *self.own_origin.lock() = (node, incarnation);
    }

    /// A life begins: the next users are those of its cluster, whatever their version.
    pub fn begin_life(&self) {
        self.access.forget_version();
    }

    /// Entries were applied to a shard of which this node has no replica.
    pub(crate) fn applied_elsewhere(&self, touched: Touched, attempts: Vec<Attempt>) {
        self.tracking.applied(&touched, &self.access);
        self.waiters.applied(None, &touched, attempts);
        self.events.note(touched);
    }
}

impl Observer for Observers {
    fn applied(&self, store: &Store, touched: Touched, attempts: Vec<Attempt>) {
        self.tracking.applied(&touched, &self.access);
        self.waiters.applied(Some(store), &touched, attempts);
        self.telemetry.called_by_scripts(touched.calls.counts());
        let changes = touched.changes().len() + touched.emptied.len();
        self.telemetry.counters.keyspace_changes.add(changes as u64);
        self.telemetry.big_keys.offer_changed(&touched);
        self.monitors.show_applied(&touched.calls);
        self.events.note(touched);
    }

    fn users_changed(&self, users: Arc<Users>) {
        self.access.replace(users);
    }

    fn called(&self, origin: Origin, caller: &Caller) {
        if (origin.node, origin.incarnation) == *self.own_origin.lock() {
            self.access.note_scripts(None, caller);
        }
    }

    fn script_flushed(&self, flush: &ScriptFlush) {
        if (flush.origin.node, flush.origin.incarnation) == *self.own_origin.lock() {
            self.audit.keep_script(flush);
        }
    }

    fn commit_differed(&self, _id: TxnId) {
        self.telemetry.counters.cross_shard_mismatches.increment();
    }

    fn wants_fields(&self) -> bool {
        self.events.wants_fields()
    }

    fn replaced(&self) {
        self.tracking.invalidate_all();
        self.waiters.wake_all();
    }
}
