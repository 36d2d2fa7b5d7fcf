//! The audit log of a node, shared by the HTTP API and the Redis ports.
//!
//! Every entry is a line in the node's log. The latest entries are also kept in memory for the console.
//! `rules` selects and describes Redis commands, and `requests` records them.
//!
//! Invariants
//! * An entry contains no password, no value and no unauthenticated user name.
//! * Only the node that received a request records it.

mod requests;
mod rules;

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use utoipa::ToSchema;

pub(crate) use requests::Pending;

const ENTRIES_MAX: usize = 1000;
/// The limit for each text of an entry.
const TEXT_BYTES_MAX: usize = 256;

/// The outcome of a request that ended without a response.
pub const CANCELLED: &str = "unknown: cancelled before the response";

/// One requested change.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct Entry {
    /// Unix time of the request, in milliseconds.
    pub time_ms: u64,
    /// The caller; null if authentication failed.
    #[schema(example = "user ann")]
    pub who: Option<String>,
    /// The caller's IP address, or `script` for a command that a script called.
    pub from: String,
    /// HTTP method and path, or command names.
    #[schema(example = "DELETE /v1/members/3")]
    pub what: String,
    /// The keys, databases, users or settings concerned. Empty unless the reader may run `ACL LOG`.
    pub subject: String,
    /// The result of the request.
    #[schema(example = "refused: would_break")]
    pub outcome: String,
}

/// A shared handle to the latest entries.
#[derive(Clone, Default)]
pub struct Audit(Arc<Mutex<VecDeque<Entry>>>);

impl Audit {
    /// Logs and retains an entry. Unauthenticated callers displace only each other's entries.
    pub fn keep(&self, mut entry: Entry) {
        let texts = [&mut entry.what, &mut entry.subject, &mut entry.outcome];
        for text in texts.into_iter().chain(&mut entry.who) {
            *text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        }
        let Entry { who, from, what, subject, outcome, .. } = &entry;
        match who {
            Some(who) => tracing::info!(who, from, what, subject, outcome, "audit"),
            // Repeated warnings are counted instead of written.
            None => tracing::warn!(from, what, outcome, "audit"),
        }
        let mut all = self.0.lock();
        all.push_front(entry);
        if all.len() > ENTRIES_MAX {
            let unauthenticated = all.iter().rposition(|entry| entry.who.is_none());
            all.remove(unauthenticated.unwrap_or(ENTRIES_MAX));
        }
    }

    /// The retained entries, newest first.
    pub fn entries(&self) -> Vec<Entry> {
        self.0.lock().clone().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_unauthenticated_ones_go_first() {
        let audit = Audit::default();
        audit.keep(Entry { who: Some("ann".into()), what: "é".repeat(500), ..Entry::default() });
        (0..2 * ENTRIES_MAX).for_each(|_| audit.keep(Entry::default()));
        let all = audit.entries();
        assert_eq!((all.len(), all[ENTRIES_MAX - 1].what.len()), (ENTRIES_MAX, TEXT_BYTES_MAX));
    }
}
