//! The scripts and functions that this node runs as long reads: SCRIPT KILL, FUNCTION KILL and STATS, and `BUSY`.
//!
//! Only other long work may wait for them, so others are refused only under `busy-reply-threshold`: for those who
//! rely on it to learn of a script that does not end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use resp::{Reply, ReplyError, Request};

use crate::Server;
use crate::read::{barrier, of_key, refusal};
use crate::session::Query;
use talus_base::clock::now;
use talus_commands::scripting::{self, Control, Kind, Usage};

/// Under a threshold a script may compute for so many budgets, or it would end before anybody could kill it.
const BUDGET_FACTOR: u64 = 60;

/// At most one for each connection.
#[derive(Default)]
pub struct RunningScripts {
    /// The oldest first.
    scripts: Mutex<Vec<Script>>,
    /// Whether any has a threshold: spares every request the lock.
    may_be_busy: AtomicBool,
}

struct Script {
    kind: Kind,
    request: Request,
    begun: Instant,
    /// From this age on it can be killed; and, unless that is zero, others are refused.
    threshold: Duration,
    control: Arc<Control>,
}

/// A script's place in the list. It ends with that.
pub struct Listed<'a> {
    list: &'a RunningScripts,
    pub control: Arc<Control>,
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.control.end();
        self.list.change(|scripts| scripts.retain(|script| !script.control.has_ended()));
    }
}

impl Script {
    fn can_be_killed(&self) -> bool {
        !self.control.has_ended() && self.begun.elapsed() >= self.threshold
    }

    fn is_busy(&self) -> bool {
        !self.threshold.is_zero() && self.can_be_killed()
    }
}

impl RunningScripts {
    /// Lists a script that is about to run.
    pub fn begin(&self, query: &Query, threshold: Duration) -> Listed<'_> {
        let control = Arc::new(Control::new(if threshold.is_zero() { 1 } else { BUDGET_FACTOR }));
        let (kind, request) = (Kind::of(query.command), query.request.clone());
        let script =
            Script { kind, request, begun: now(), threshold, control: Arc::clone(&control) };
        self.change(|scripts| scripts.push(script));
        Listed { list: self, control }
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Script>)) {
        let mut scripts = self.scripts.lock();
        change(&mut scripts);
        self.may_be_busy.store(scripts.iter().any(|script| !script.threshold.is_zero()), Relaxed);
    }

    /// What requests hear while a script is over its threshold.
    pub fn busy(&self) -> Option<ReplyError> {
        if !self.may_be_busy.load(Relaxed) {
            return None;
        }
        let command = match self.scripts.lock().iter().find(|script| script.is_busy())?.kind {
            Kind::Script => "SCRIPT",
            Kind::Library => "FUNCTION",
        };
        Some(ReplyError::Busy(format!(
            "Redis is busy running a script. You can only call {command} KILL or SHUTDOWN NOSAVE."
        )))
    }

    fn kill(&self, kind: Kind) -> Result<Reply, ReplyError> {
        let is_meant = |script: &&Script| script.kind == kind && script.can_be_killed();
        if self.scripts.lock().iter().filter(is_meant).inspect(|it| it.control.end()).count() > 0 {
            return Ok(Reply::OK);
        }
        let none = || ReplyError::Raw("NOTBUSY No scripts in execution right now.".into());
        Err(self.busy().unwrap_or_else(none))
    }

    /// Its request, and its age in milliseconds.
    fn oldest_function(&self) -> Option<(Request, u64)> {
        let scripts = self.scripts.lock();
        let oldest = scripts.iter().find(|it| it.kind == Kind::Library && it.can_be_killed())?;
        Some((oldest.request.clone(), oldest.begun.elapsed().as_millis() as u64))
    }
}

/// Ends this node's long reads and cross-shard scripts of one kind.
pub(super) fn kill(server: &Server, kind: Kind) -> Result<Reply, ReplyError> {
    let reads = server.scripts.kill(kind);
    if server.shards.load().kill_scripts(kind) { Ok(Reply::OK) } else { reads }
}

pub async fn function_stats(server: &Server) -> Result<Reply, ReplyError> {
    let replica = server.replica.load_full();
    barrier(&replica).await?;
    let usage = of_key(&replica, 0, Usage::of).await?;
    let usage = crate::damage::guard(&replica.current.load_full(), || usage.map_err(refusal))?;
    Ok(scripting::stats(usage, server.scripts.oldest_function()))
}
