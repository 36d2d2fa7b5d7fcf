//! What clients are sent without having asked for it: pushes.
//!
//! A push is written once, for any number of clients, and put into the mailbox of each, from where its
//! connection takes it between two replies.
//!
//! Invariants
//! * Whoever sends waits for nobody.
//! * A client that does not take what it is sent is disconnected at its limit; before that, if all clients
//!   together hold too much.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use resp::{Protocol, Reply};

use crate::clients::Client;
use crate::connection::limits::FREE_BYTES;
use crate::resources::budget::Budget;
use talus_base::config::Live;
use talus_base::config::value::{Bytes as Size, OutputLimit};
use talus_base::telemetry::Metrics;

/// Sends clients what they have not asked for.
#[derive(Clone)]
pub struct Pushes {
    config: Live,
    budget: Arc<Budget>,
    telemetry: Arc<Metrics>,
}

/// Something to be sent to any number of clients.
pub struct Push<'p> {
    pushes: &'p Pushes,
    frame: Bytes,
    limit: OutputLimit,
}

impl Pushes {
    /// What waits to be taken is charged to `budget`.
    pub fn new(config: Live, budget: Arc<Budget>, telemetry: Arc<Metrics>) -> Self {
        Self { config, budget, telemetry }
    }

    /// Writes a push. One of RESP3 that holds nothing but strings and numbers is right for clients of RESP2, too.
    pub fn write(&self, push: &Reply, protocol: Protocol) -> Push<'_> {
        let mut frame = BytesMut::with_capacity(push.held_bytes());
        resp::encode(push, protocol, &mut frame);
        self.encoded(frame.freeze())
    }

    /// A push that is written already.
    pub fn encoded(&self, frame: Bytes) -> Push<'_> {
        let limit = self.limit(frame.len());
        Push { pushes: self, frame: self.budget.charge_until_dropped(frame), limit }
    }

    /// What may wait for one client, together with a push so long. Where there is no room for more, whoever takes
    /// what it is sent still hears everything.
    fn limit(&self, length: usize) -> OutputLimit {
        let limit = self.config.now().server.output_limits.pubsub;
        if !self.budget.is_exhausted() {
            return limit;
        }
        let short = length.max(FREE_BYTES) as u64;
        let hard = if limit.hard.0 == 0 { short } else { limit.hard.0.min(short) };
        OutputLimit { hard: Size(hard), ..limit }
    }
}

impl Push<'_> {
    /// Sends it to a client.
    pub fn send(&self, client: &Client) {
        if !client.mailbox.put(self.frame.clone(), &self.limit) {
            self.pushes.telemetry.counters.output_limit_disconnections.increment();
            tracing::warn!(client = %client.describe(), "closed: output buffer limit reached by unread push messages");
            client.kill();
        }
    }
}
