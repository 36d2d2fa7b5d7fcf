//! What this node has denied lately (<https://redis.io/docs/latest/commands/acl-log/>).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use resp::Reply;

use crate::clients::Client;
use talus_base::clock::wall_clock_ms;
use talus_commands::acl::{Context, Denial};

/// As in Redis, a denial is counted with an equal one among so many of the last …
const GROUPED_AMONG: usize = 10;
/// … that is no older than this.
const GROUPED_WITHIN_MS: u64 = 60_000;
/// Of a text that a client has chosen no more is kept.
const TEXT_BYTES_MAX: usize = 1024;

/// The newest first.
#[derive(Default)]
pub struct Denials {
    entries: Mutex<VecDeque<Entry>>,
    next_id: AtomicU64,
}

struct Entry {
    id: u64,
    subject: Subject,
    count: u64,
    client: Bytes,
    created_ms: u64,
    updated_ms: u64,
}

#[derive(PartialEq)]
struct Subject {
    reason: &'static str,
    context: Context,
    object: Bytes,
    user: Bytes,
}

impl Denials {
    /// Takes note of one.
    pub fn note(
        &self,
        client: &Client,
        user: &[u8],
        denial: &Denial,
        context: Context,
        entries_max: usize,
    ) {
        let (reason, object) = denial.reason_and_object();
        let subject = Subject { reason, context, object: kept(object), user: kept(user) };
        let (client, now_ms) = (kept(client.describe().as_bytes()), wall_clock_ms());
        let is_equal = |it: &Entry| {
            it.subject == subject && it.updated_ms.abs_diff(now_ms) <= GROUPED_WITHIN_MS
        };
        let mut entries = self.entries.lock();
        let equal = entries.iter().take(GROUPED_AMONG).position(is_equal);
        let (id, count, created_ms) = match equal.and_then(|at| entries.remove(at)) {
            Some(earlier) => (earlier.id, earlier.count + 1, earlier.created_ms),
            None => (self.next_id.fetch_add(1, Ordering::Relaxed), 1, now_ms),
        };
        entries.push_front(Entry { id, subject, count, client, created_ms, updated_ms: now_ms });
        entries.truncate(entries_max);
    }

    /// ACL LOG count
    pub fn last(&self, count: usize) -> Reply {
        Reply::Array(self.entries.lock().iter().take(count).map(Entry::describe).collect())
    }

    /// ACL LOG RESET
    pub fn reset(&self) -> Reply {
        self.entries.lock().clear();
        Reply::OK
    }
}

impl Entry {
    fn describe(&self) -> Reply {
        let age_ms = wall_clock_ms().saturating_sub(self.updated_ms);
        let fields = [
            ("count", Reply::count(self.count)),
            ("reason", Reply::bulk(self.subject.reason)),
            ("context", Reply::bulk(self.subject.context.name())),
            ("object", Reply::Bulk(self.subject.object.clone())),
            ("username", Reply::Bulk(self.subject.user.clone())),
            ("age-seconds", Reply::Double(age_ms as f64 / 1000.0)),
            ("client-info", Reply::Bulk(self.client.clone())),
            ("entry-id", Reply::count(self.id)),
            ("timestamp-created", Reply::count(self.created_ms)),
            ("timestamp-last-updated", Reply::count(self.updated_ms)),
        ];
        Reply::named(fields)
    }
}

fn kept(text: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&text[..text.len().min(TEXT_BYTES_MAX)])
}
