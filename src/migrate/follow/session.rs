//! The progress record that the streams of one leader share. They commit their steps one at a time.

use std::io::{self, ErrorKind};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::FairMutex;
use resp::{Reply, ReplyError, Request};

use super::{Node, unwanted};
use crate::{Progress, Stream, invalid};
use talus_commands::follow::{Follow, OUTDATED};
use talus_commands::limits;

/// The delay before a step is proposed again.
pub const PAUSE: Duration = Duration::from_millis(200);
/// Error codes of a cluster that is busy or has no leader.
const PASSING: [&str; 3] = ["BUSY", "CLUSTERDOWN", "UNCERTAIN"];
/// Error codes that last until an operator acts.
const LASTING: [&str; 3] = ["OOM", "MISCONF", "NOREPLICAS"];
const TOO_LARGE: &str = "ERR the request is too large for the log";
const PROBLEM_CHARS_MAX: usize = 500;

pub struct Session<'s> {
    pub node: &'s Node<'s>,
    /// The last committed record. It stays locked until the outcome of a step is known.
    progress: FairMutex<Progress>,
    ended: OnceLock<io::Error>,
}

impl<'s> Session<'s> {
    pub fn new(node: &'s Node<'s>, progress: Progress) -> Self {
        Self { node, progress: FairMutex::new(progress), ended: OnceLock::new() }
    }

    pub fn is_running(&self) -> bool {
        self.ended.get().is_none() && (self.node.is_wanted)()
    }

    /// Ends all streams. The first reason is kept.
    pub fn end(&self, why: io::Error) {
        self.ended.get_or_init(|| why);
    }

    pub fn outcome(self) -> io::Error {
        self.ended.into_inner().unwrap_or_else(unwanted)
    }

    /// The committed state of a stream.
    pub fn stream(&self, index: usize) -> Stream {
        self.progress.lock().stream_mut(index).clone()
    }

    /// Applies requests together with a change to their stream's state, and waits as long as that can still succeed.
    /// Fails with `QuotaExceeded` if they exceed a limit.
    pub fn step(
        &self,
        index: usize,
        requests: &[(u32, Request)],
        change: impl Fn(&mut Stream),
    ) -> io::Result<()> {
        let advance = |stream: &mut Stream| {
            stream.problem = None;
            change(stream);
        };
        while let Some(error) = self.commit(index, requests, advance)? {
            if limits::is_exceeded(&error) || error.to_string().starts_with(TOO_LARGE) {
                return Err(io::Error::new(ErrorKind::QuotaExceeded, error.to_string()));
            }
            if !LASTING.contains(&error.code().as_str()) {
                return Err(invalid(error));
            }
            self.report(index, io::Error::other(error.to_string()));
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Records why a stream makes no progress. An `InvalidData` error stops the whole migration permanently.
    pub fn report(&self, index: usize, error: io::Error) {
        let is_permanent = error.kind() == ErrorKind::InvalidData;
        let problem = Some(error.to_string().chars().take(PROBLEM_CHARS_MAX).collect());
        if self.is_running() && problem != self.stream(index).problem {
            if !is_permanent {
                tracing::warn!("the migration was interrupted: {error}");
            }
            // If this fails, the next attempt meets the same error and records it.
            let _ = self.commit(index, &[], |stream| {
                (stream.problem, stream.has_stopped) = (problem, is_permanent);
            });
        }
        if is_permanent {
            self.end(error);
        }
    }

    /// Returns the error with which the log has rejected the step, if any.
    fn commit(
        &self,
        index: usize,
        requests: &[(u32, Request)],
        change: impl FnOnce(&mut Stream),
    ) -> io::Result<Option<ReplyError>> {
        let mut current = self.progress.lock();
        let next = current.next(index, change);
        while self.is_running() && !current.has_stopped() {
            let (expected, progress, requests) = (current.of_step(), next.row(), requests.to_vec());
            let step = Follow { expected, progress, requests, ..Follow::default() };
            let Reply::Error(error) = (self.node.propose)(step.into_request()) else {
                *current = next;
                return Ok(None);
            };
            match error.code().as_str() {
                code if PASSING.contains(&code) => std::thread::sleep(PAUSE),
                OUTDATED => self
                    .end(io::Error::other("a previous leader advanced the migration concurrently")),
                _ => return Ok(Some(error)),
            }
        }
        Err(unwanted())
    }
}
