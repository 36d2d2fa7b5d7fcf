//! The progress record that the streams of one leader share. They commit their steps one at a time.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::FairMutex;
use resp::{Reply, ReplyError, Request};

use super::{Addressed, Node, unwanted};
use crate::server::{array, bytes};
use crate::{Plan, Progress, Stream, invalid};
use talus_base::clock;
use talus_commands::follow::{Follow, OUTDATED, ShardState, ShardStep};
use talus_commands::limits;

/// The delay before a step is proposed again.
pub const PAUSE: Duration = Duration::from_millis(200);
/// A shard that is unavailable for this long is reported as a problem. An election takes less.
const OUTAGE_MIN: Duration = Duration::from_secs(10);
/// Error codes of a cluster that is busy or has no leader.
const PASSING: [&str; 3] = ["BUSY", "CLUSTERDOWN", "UNCERTAIN"];
/// Error codes that last until an operator acts.
const LASTING: [&str; 3] = ["OOM", "MISCONF", "NOREPLICAS"];
const TOO_LARGE: &str = "ERR the request is too large for the log";
const PROBLEM_CHARS_MAX: usize = 500;

pub struct Session<'s> {
    pub node: &'s Node<'s>,
    pub plan: &'s Plan,
    /// The ID of the migration.
    pub id: u64,
    /// The last committed record. It stays locked until the outcome of a step is known.
    progress: FairMutex<Progress>,
    ended: OnceLock<io::Error>,
}

impl<'s> Session<'s> {
    pub fn new(node: &'s Node<'s>, plan: &'s Plan, progress: Progress) -> Self {
        Self {
            node,
            plan,
            id: progress.id,
            progress: FairMutex::new(progress),
            ended: OnceLock::new(),
        }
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
            if !LASTING.contains(&error.code().as_str()) {
                return Err(rejection(&error));
            }
            self.report(index, io::Error::other(error.to_string()));
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Repeats idempotent requests until their shards accept or reject them for good. Returns the replies in order.
    pub fn ask_shards(&self, index: usize, requests: Addressed) -> io::Result<Vec<Reply>> {
        let (mut replies, begun) = (vec![Reply::Null; requests.len()], clock::now());
        let mut pending = Vec::from_iter(0..requests.len());
        while !pending.is_empty() {
            if !self.is_running() {
                return Err(unwanted());
            }
            let answers =
                (self.node.send)(pending.iter().map(|at| requests[*at].clone()).collect());
            pending.iter().zip(answers).for_each(|(at, reply)| replies[*at] = reply);
            pending.retain(|at| {
                has_code(&replies[*at], &PASSING) || has_code(&replies[*at], &LASTING)
            });
            if let Some(&at) = pending.first()
                && let Reply::Error(error) = &replies[at]
            {
                if has_code(&replies[at], &LASTING) || begun.elapsed() > OUTAGE_MIN {
                    let why = format!("waiting for shard {}: {error}", requests[at].0);
                    self.report(index, io::Error::other(why));
                }
                std::thread::sleep(PAUSE);
            }
        }
        Ok(replies)
    }

    /// The current state of some shards.
    pub fn inspect(&self, index: usize, shards: &[Range<u16>]) -> io::Result<Vec<ShardState>> {
        let requests = shards.iter().map(|slots| (slots.start, ShardStep::Inspect.into_request()));
        let replies = self.ask_shards(index, requests.collect())?;
        replies.iter().map(|it| ShardState::from_reply(it).ok_or_else(|| unexpected(it))).collect()
    }

    /// The first keys in some slots of a shard.
    pub fn keys(
        &self,
        index: usize,
        shard: u16,
        db: u32,
        slots: Range<u16>,
    ) -> io::Result<Vec<Bytes>> {
        let request = ShardStep::Keys { db, slots }.into_request();
        let reply = self.ask_shards(index, vec![(shard, request)])?.swap_remove(0);
        array(&reply)
            .and_then(|keys| keys.iter().map(bytes).collect())
            .ok_or_else(|| unexpected(&reply))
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
            let Reply::Error(error) = (self.node.propose)(self.plan.request(step)) else {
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

fn has_code(reply: &Reply, codes: &[&str]) -> bool {
    matches!(reply, Reply::Error(error) if codes.contains(&error.code().as_str()))
}

fn unexpected(reply: &Reply) -> io::Error {
    io::Error::other(format!("unexpected reply from a shard: {reply:?}"))
}

/// Classifies the error with which a log has rejected a step: a limit pauses the stream, a conflict makes it reconnect,
/// and anything else stops the migration.
pub fn rejection(error: &ReplyError) -> io::Error {
    if limits::is_exceeded(error) || error.to_string().starts_with(TOO_LARGE) {
        io::Error::new(ErrorKind::QuotaExceeded, error.to_string())
    } else if error.code() == OUTDATED {
        io::Error::other("its position changed concurrently; reconnecting")
    } else {
        invalid(error)
    }
}
