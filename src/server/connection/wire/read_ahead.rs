//! Reads a client's input while its connection waits, so that it can send a whole pipeline before it reads any reply.
//!
//! Invariants
//! * A wait leaves `input` unchanged: what it reads goes to the backlog, which `receive` consumes before the socket.
//! * A client that keeps reading replies gets TCP backpressure, and is never disconnected for the length of its pipeline.

use std::io;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::{STALL_MAX, Step, Wire};
use crate::connection::limits::READ_BYTES_MAX;
use crate::now;

/// A client that has read nothing for this long may be blocked in sending.
const READ_AHEAD_AFTER: Duration = Duration::from_millis(50);
/// The time that a client above its query buffer limit has to resume reading.
const OVER_LIMIT_MAX: Duration = Duration::from_secs(3);

/// The reason that a backlog cannot grow.
#[derive(Clone, Copy)]
pub(super) enum Overflow {
    Client,
    Node,
}

impl Overflow {
    /// Other clients may free the node's memory, so that is worth a longer wait.
    fn grace(self) -> Duration {
        match self {
            Self::Client => OVER_LIMIT_MAX,
            Self::Node => STALL_MAX / 2,
        }
    }
}

impl Wire {
    /// Writes all pending replies.
    ///
    /// # Errors
    /// When the connection broke or was killed, or the client did not read its replies.
    pub async fn drain(&mut self) -> io::Result<()> {
        self.note();
        while !self.write_now()? {
            let since = now();
            self.stalled.get_or_insert(since);
            Box::pin(self.write_some(since)).await?;
            self.waited += since.elapsed();
        }
        self.settle();
        Ok(())
    }

    /// Waits until the client has read some output. If it does not do so promptly, reads its input meanwhile.
    async fn write_some(&mut self, since: Instant) -> io::Result<()> {
        let (pending, mut last_read, mut has_ended) = (self.output.len(), since, false);
        while self.output.len() == pending {
            let overflow = self.overflow();
            let reads = !has_ended && overflow.is_none() && since.elapsed() >= READ_AHEAD_AFTER;
            let step = match reads || has_ended {
                true => Ok(self.step(reads, false).await),
                false => timeout(READ_AHEAD_AFTER, self.step(false, false)).await,
            };
            match step.ok().transpose()? {
                Some(Step::Read(0)) => has_ended = true,
                Some(Step::Read(bytes)) => {
                    self.read_ahead(bytes);
                    last_read = now();
                    self.write_now()?;
                }
                Some(Step::Wrote(bytes)) => self.wrote(bytes),
                Some(Step::Killed) => return Err(io::Error::other("killed")),
                Some(Step::Late) => {
                    return Err(self.give_up("the client is not reading its replies"));
                }
                Some(Step::Pushed) | None => {
                    if let Some(overflow) = overflow.filter(|it| last_read.elapsed() >= it.grace())
                    {
                        return Err(self.disconnect_for(overflow));
                    }
                }
            }
        }
        Ok(())
    }

    /// Moves the bytes that were just read from the end of `input` to the backlog.
    pub(super) fn read_ahead(&mut self, bytes: usize) {
        let start = self.input.len() - bytes;
        self.backlog.push(&self.input[start..]);
        self.input.truncate(start);
        self.read(bytes);
        self.input.reserve(self.read_bytes);
    }

    /// Restarts the stall timer of a client that is still sending its pipeline. A trickle does not count.
    pub(super) fn note_sending(&mut self, bytes: usize) {
        let Some(stalled) = &mut self.stalled else { return };
        self.sent_while_stalled += bytes;
        if self.sent_while_stalled >= READ_BYTES_MAX {
            (*stalled, self.sent_while_stalled) = (now(), 0);
        }
    }

    pub(super) fn overflow(&self) -> Option<Overflow> {
        if self.backlog.bytes() > self.server.config.now().server.query_buffer_bytes_max.as_usize()
        {
            return Some(Overflow::Client);
        }
        self.backlog.lacks_memory().then_some(Overflow::Node)
    }

    pub(super) fn disconnect_for(&self, overflow: Overflow) -> io::Error {
        let reason = match overflow {
            Overflow::Client => {
                "query buffer limit: unprocessed requests exceed client-query-buffer-limit; raise it or \
                 send shorter pipelines"
            }
            Overflow::Node => {
                "the unprocessed requests of all clients exceed their memory limit; raise \
                 limits.clients_bytes_max or send shorter pipelines"
            }
        };
        self.server.telemetry.counters.input_limit_disconnections.increment();
        tracing::warn!(client = %self.client.describe(), "closed: {reason}");
        io::Error::other(reason)
    }
}
