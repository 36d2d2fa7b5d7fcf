//! Scripts and functions in cross-shard transactions. Lua runs on a blocking thread, and its calls become steps here.
//!
//! Invariants
//! * When this side stops, the script ends at its next call or charge, and cannot catch that.
//! * An attempt that may hold locks waits only briefly for a thread, because the threads may be waiting for its locks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use resp::{Reply, ReplyError};
use storage::{Steps, slot_of};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::listings::Listings;
use super::{Attempt, Stop, program};
use crate::shards::Shards;
use talus_commands::acl::Caller;
use talus_commands::scripting::coordinated::{self, Context, Coordinator, Operation, Outcome};
use talus_commands::scripting::{Kind, marked_call};
use talus_commands::{COMPATIBILITY_LEVEL, Command};
use talus_replication::keyspace::users::SERVER;
use talus_replication::router::RequestLimits;
use talus_replication::transaction::{Key, Step, errors};

static THREADS: Semaphore = Semaphore::const_new(128);
/// Scripts in MULTI cannot queue for long, so they do not compete with those that can.
static THREADS_IN_MULTI: Semaphore = Semaphore::const_new(64);
/// For scripts that use much CPU time or memory.
static EXPENSIVE: Semaphore = Semaphore::const_new(2);
const WAIT_WITH_LOCKS: Duration = Duration::from_millis(500);
/// A script that makes no call for this long checks that its transaction can still commit.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// Killing a runaway script spares the short ones that happen to be running.
const KILLABLE_AFTER: Duration = Duration::from_millis(500);

/// Delivers `SCRIPT KILL` and `FUNCTION KILL`. Each killable script holds a receiver.
#[derive(Default)]
pub(super) struct Kills {
    scripts: watch::Sender<()>,
    functions: watch::Sender<()>,
}

impl Kills {
    fn of(&self, kind: Kind) -> &watch::Sender<()> {
        match kind {
            Kind::Script => &self.scripts,
            Kind::Library => &self.functions,
        }
    }

    /// Returns when a script that starts now is killed.
    async fn wait(&self, kind: Kind) -> ReplyError {
        sleep(KILLABLE_AFTER).await;
        // The sender outlives this call.
        let _ = self.of(kind).subscribe().changed().await;
        ReplyError::Raw("ERR Script killed by user with SCRIPT KILL...".into())
    }
}

impl Shards {
    /// Aborts the long-running scripts that this node coordinates. Returns whether there were any.
    pub(crate) fn kill_scripts(&self, kind: Kind) -> bool {
        self.coordinator.kills.of(kind).send(()).is_ok()
    }
}

/// Runs one script or function. Its error is an ordinary reply, which keeps its earlier writes.
pub(super) fn run<'a>(
    attempt: &'a mut Attempt<'_>,
    db: u32,
    request: &'a [Bytes],
) -> BoxFuture<'a, Result<Reply, Stop>> {
    Box::pin(async move {
        let shards = attempt.shards;
        let thread = match attempt.item.transaction {
            true => acquire(&THREADS_IN_MULTI, WAIT_WITH_LOCKS).await.ok_or(Stop::Retry)?,
            false => queue_for_thread(shards).await?,
        };
        let mut script = Script::new(attempt, db, request);
        let context = script.context(attempt)?;
        script.caller.clone_from(&context.caller);
        let kind = Kind::of(talus_commands::resolve_at(u32::MAX, request)?);
        let request = request.to_vec();
        let (sender, operations) = mpsc::channel(1);
        let running = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            coordinated::run(context, Box::new(Link(sender)), &request)
        });
        attempt.allow_previews();
        tokio::select! {
            biased;
            error = shards.coordinator.kills.wait(kind) => return Err(Stop::Fail(error)),
            served = script.serve(attempt, operations) => served?,
        }
        let outcome = running.await.map_err(|why| {
            ReplyError::Raw(format!(
                "ERR the script was interrupted, and nothing was written: {why}"
            ))
        })?;
        report(shards, &outcome, script.caller.as_deref());
        let reply = outcome.reply?;
        script.publish(attempt, outcome.messages).await?;
        Ok(reply)
    })
}

async fn acquire(permits: &'static Semaphore, limit: Duration) -> Option<SemaphorePermit<'static>> {
    timeout(limit, permits.acquire()).await.ok()?.ok()
}

async fn queue_for_thread(shards: &Shards) -> Result<SemaphorePermit<'static>, ReplyError> {
    const BUSY: &str = "too many cross-shard scripts are running to start this one within \
                        shards.lock_wait_ms; retry, or give its keys the same {hash tag}";
    let limit = shards.live.now().shards.lock_wait_ms.duration();
    acquire(&THREADS, limit).await.ok_or_else(|| ReplyError::Busy(BUSY.into()))
}

/// Feeds statistics, monitors, the ACL log and tracking. The keys are still locked, so tracking misses no change.
fn report(shards: &Shards, Outcome { calls, .. }: &Outcome, caller: Option<&Caller>) {
    let observers = &shards.observers;
    observers.tracking.remember_script_reads(calls);
    observers.telemetry.called_by_scripts(calls.counts());
    observers.monitors.show_calls(&shards.live, calls);
    if let Some(caller) = caller {
        observers.access.note_scripts(None, caller);
    }
}

/// The Lua thread's end of the channel.
struct Link(mpsc::Sender<(Operation, oneshot::Sender<Reply>)>);

impl Coordinator for Link {
    fn perform(&self, operation: Operation) -> Option<Reply> {
        let (answer, reply) = oneshot::channel();
        self.0.blocking_send((operation, answer)).ok()?;
        reply.blocking_recv().ok()
    }

    fn has_ended(&self) -> bool {
        self.0.is_closed()
    }
}

/// The coordinator's state for a running script.
struct Script {
    db: u32,
    declared: Vec<Key>,
    /// A slot of the shard that caches the script.
    home: u16,
    calls: u64,
    caller: Option<Arc<Caller>>,
    listings: Listings,
    expensive: Option<SemaphorePermit<'static>>,
}

impl Script {
    fn new(attempt: &Attempt<'_>, db: u32, request: &[Bytes]) -> Self {
        let names = talus_commands::keys_of(request);
        let declared = Vec::from_iter(names.map(|name| Key { db, name: name.clone() }));
        let home = declared.first().map_or(attempt.primary(), Key::slot);
        Self {
            db,
            declared,
            home,
            calls: 0,
            caller: None,
            listings: Listings::default(),
            expensive: None,
        }
    }

    fn context(&self, attempt: &Attempt<'_>) -> Result<Context, ReplyError> {
        let (shards, item) = (attempt.shards, attempt.item);
        let users = shards.observers.access.users();
        let caller = match item.user {
            SERVER => None,
            revision => Caller::of(users.by_revision(revision).ok_or(ReplyError::OutdatedUser)?),
        };
        // The local system replica may lag behind the shard that asked for a transaction.
        let level = shards.system.level().max(COMPATIBILITY_LEVEL);
        let replica = shards.route_of(self.home).serving();
        Ok(Context {
            db: self.db,
            databases: users.config.databases(),
            level,
            caller,
            author: item.author,
            seed: rand::random(),
            quota: RequestLimits::of(&shards.live).for_read(&Steps::at_level(level)),
            store: replica.unwrap_or_else(|| Arc::clone(&shards.system)).current.load_full(),
        })
    }

    /// Performs the script's operations until it ends, or its transaction cannot commit.
    async fn serve(
        &mut self,
        attempt: &mut Attempt<'_>,
        mut operations: mpsc::Receiver<(Operation, oneshot::Sender<Reply>)>,
    ) -> Result<(), Stop> {
        loop {
            let Some(next) = timeout(PROBE_AFTER, operations.recv()).await.transpose() else {
                return Ok(());
            };
            attempt.check_timeout()?;
            match next {
                Ok((operation, answer)) => {
                    let reply = self.perform(attempt, operation).await?;
                    let _ = answer.send(reply);
                }
                Err(_) => attempt.probe().await?,
            }
        }
    }

    async fn perform(
        &mut self,
        attempt: &mut Attempt<'_>,
        operation: Operation,
    ) -> Result<Reply, Stop> {
        match operation {
            Operation::Begin(args) => {
                let mut steps = vec![(self.home, Step { args, ..Step::default() })];
                steps.extend(self.declared.drain(..).map(|key| (key.slot(), Step::lock(key))));
                Ok(attempt.run(steps).await?.swap_remove(0))
            }
            Operation::Search(digest) => {
                let shards = attempt.shards;
                Ok(shards.find_script_source(digest).await.map_or(Reply::Null, Reply::Bulk))
            }
            Operation::Cache(request) => Ok(attempt.shards.carry_out_at(self.home, request).await),
            Operation::Call { db, command, mut request, ignores_oom } => {
                self.count_calls(attempt.shards, 1)?;
                let locks = self.locks_ahead(attempt, db, command, &request);
                if !locks.is_empty() {
                    attempt.run(locks).await?;
                }
                if command.name == "scan" {
                    self.listings.widen_scan(&mut request);
                }
                attempt.ignores_oom = ignores_oom;
                let reply = call(attempt, db, command, request).await;
                attempt.ignores_oom = false;
                if let ("keys" | "scan", Ok(listing)) = (command.name, &reply) {
                    self.listings.record(db, listing);
                }
                reply
            }
            Operation::Time => Ok(Reply::count(attempt.time_ms().await?)),
            Operation::Escalate => {
                self.expensive = acquire(&EXPENSIVE, WAIT_WITH_LOCKS).await;
                if self.expensive.is_some() { Ok(Reply::OK) } else { Err(Stop::Retry) }
            }
        }
    }

    /// The steps that lock the next batch of listed keys, if a call uses one of them.
    fn locks_ahead(
        &mut self,
        attempt: &Attempt<'_>,
        db: u32,
        command: &Command,
        request: &[Bytes],
    ) -> Vec<(u16, Step)> {
        let used = command.keys_of(request).map(|(name, _)| Key { db, name: name.clone() });
        let mut keys = self.listings.batch_for(used);
        // A listing also shows keys that the user may not access.
        keys.retain(|key| {
            attempt.gains_from_locking(key)
                && self.caller.as_ref().is_none_or(|it| it.user.may_read_in(key.db, &key.name))
        });
        program::lock_steps(attempt, keys)
    }

    fn count_calls(&mut self, shards: &Shards, count: usize) -> Result<(), ReplyError> {
        self.calls += count as u64;
        match u64::from(shards.live.now().shards.transaction_calls_max) {
            max if self.calls > max => Err(errors::exceeded("shards.transaction_calls_max", max)),
            _ => Ok(()),
        }
    }

    /// Adds the script's messages to the primary's intent, so that they are published only if it commits.
    async fn publish(
        &mut self,
        attempt: &mut Attempt<'_>,
        messages: Vec<Vec<Bytes>>,
    ) -> Result<(), Stop> {
        if messages.is_empty() {
            return Ok(());
        }
        self.count_calls(attempt.shards, messages.len())?;
        let primary = attempt.primary();
        let step = |args| (primary, Step { args, writes: true, ..Step::default() });
        let steps = Vec::from_iter(messages.into_iter().map(step));
        attempt.run(steps).await.map(drop)
    }
}

async fn call(
    attempt: &mut Attempt<'_>,
    db: u32,
    command: &'static Command,
    request: Vec<Bytes>,
) -> Result<Reply, Stop> {
    let Some(args) = marked_call(command, &request) else {
        return program::call(attempt, db, &request).await;
    };
    let step = (slot_of(&request[1]), Step { args, ..Step::of(db, command, request) });
    Ok(attempt.run(vec![step]).await?.swap_remove(0))
}
