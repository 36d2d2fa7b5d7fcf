//! How a node ends a script that it runs as a long read. One in the log cannot be killed: replicas could not agree
//! on where.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use resp::ReplyWriter;
use storage::{Steps, View};

use crate::errors::refuse;
use crate::{Args, Command, Result, within_read_budget};

/// Shared by the thread that runs a script and whoever may kill it.
#[derive(Debug)]
pub struct Control {
    has_ended: AtomicBool,
    budget_factor: u64,
}

impl Control {
    /// For a script that may compute for so many times its budget. The commands that it calls are charged in full.
    pub fn new(budget_factor: u64) -> Self {
        Self { has_ended: AtomicBool::new(false), budget_factor }
    }

    /// Ends the script when it is next charged.
    pub fn end(&self) {
        self.has_ended.store(true, Relaxed);
    }

    /// Whether it was killed, or has come to its end.
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// Runs the script, as [`Command::give`] does.
    pub fn give(
        &self,
        view: &View<'_>,
        command: &'static Command,
        request: &[Bytes],
        seed: u64,
        out: &mut ReplyWriter<'_>,
    ) -> Result<()> {
        let args = &mut Args::new(command, request);
        let reply = within_read_budget(view, || super::answer(view, args, seed, Some(self)));
        self.end();
        crate::check_lookups(view.steps(), view.level())?;
        let _ = out.reply(&reply?);
        Ok(())
    }

    /// Charges what the script computes, if it may go on.
    pub(super) fn spend(&self, steps: &Steps, count: u64) -> Result<()> {
        if self.has_ended() {
            return Err(refuse("ERR Script killed by user with SCRIPT KILL...").into());
        }
        Ok(steps.spend(count.div_ceil(self.budget_factor))?)
    }
}
