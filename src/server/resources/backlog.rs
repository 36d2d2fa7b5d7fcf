//! Input that a connection has read ahead while it could not execute requests.
//!
//! Backlogs have their own account. If they were charged to the client budget, a long pipeline would leave no memory for
//! its own replies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Buf, BytesMut};

use super::budget::Budget;
use crate::connection::limits::{FREE_BYTES, READ_BYTES_MAX};

/// One connection's queue of bytes, in chunks that are freed as they are consumed.
pub(crate) struct Backlog {
    budget: Arc<Budget>,
    chunks: VecDeque<BytesMut>,
    bytes: usize,
}

impl Backlog {
    pub fn new(budget: Arc<Budget>) -> Self {
        Self { budget, chunks: VecDeque::new(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the node has no memory for this backlog to grow.
    pub fn lacks_memory(&self) -> bool {
        self.bytes > FREE_BYTES && self.budget.are_backlogs_full()
    }

    pub fn push(&mut self, bytes: &[u8]) {
        match self.chunks.back_mut() {
            Some(last) if last.len() + bytes.len() <= READ_BYTES_MAX / 4 => {
                last.extend_from_slice(bytes);
            }
            _ => self.chunks.extend(bytes.chunks(READ_BYTES_MAX).map(BytesMut::from)),
        }
        self.bytes += bytes.len();
        self.budget.backlogs.fetch_add(bytes.len(), Relaxed);
    }

    /// Moves the oldest bytes into the spare capacity of `input`, as a socket read would. False if there are none.
    pub fn pop_into(&mut self, input: &mut BytesMut) -> bool {
        let Some(first) = self.chunks.front_mut() else { return false };
        let count = first.len().min((input.capacity() - input.len()).max(1));
        input.extend_from_slice(&first[..count]);
        first.advance(count);
        self.chunks.pop_front_if(|first| first.is_empty());
        self.bytes -= count;
        self.budget.backlogs.fetch_sub(count, Relaxed);
        if self.bytes == 0 {
            self.chunks.shrink_to_fit();
        }
        true
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.budget.backlogs.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use talus_base::config::{Live, Loaded};

    use super::*;

    #[test]
    fn backlogs_keep_their_order_and_share_one_limit() {
        let mut loaded = Loaded::default();
        loaded.config.limits.clients_bytes_max.0 = 1 << 20;
        loaded.config.server.query_buffer_bytes_max.0 = 1 << 20;
        let budget = Budget::new(Live::new(loaded));
        let sent = Vec::from_iter((0..800_000).map(|at| (at % 251) as u8));
        let [mut first, second, small, third] = [777, 100_000, 0, 1].map(|size| {
            let mut backlog = Backlog::new(Arc::clone(&budget));
            if size > 0 {
                sent.chunks(size).for_each(|piece| backlog.push(piece));
            }
            backlog
        });
        assert!(second.lacks_memory() && !small.lacks_memory());
        let mut input = BytesMut::new();
        while first.pop_into(&mut input) {}
        assert!(input == sent && !second.lacks_memory());
        drop((second, third));
        assert_eq!(budget.backlogs.load(Relaxed), 0);
    }
}
