//! The audit log: who has asked this node for which change over HTTP, and what came of it.
//!
//! Every entry is a line of the node's log. The last ones are also kept in memory, for the console.
//!
//! Invariants
//! * A request has its entry even if it is refused, or given up before its answer.
//! * No entry has a password or a value: of a body only the names of commands and keys get in, and of a refusal
//!   only its code. Nor has it a name that was not proven, which may be a password in the wrong field.

use super::backend::Reader;
use super::commands::{self, Batch};
use super::gates::reads;
use super::listener::Peer;
use super::refusal::{Code, Refusal};
use super::routes::Backend;
use super::sessions;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde_json::Value;
use std::collections::VecDeque;
use std::sync::Arc;
use talus_base::clock::wall_clock_ms;
use utoipa::ToSchema;

const ENTRIES_MAX: usize = 1000;
/// Of each text of an entry.
const TEXT_BYTES_MAX: usize = 256;
/// Of the answer to a change.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// One requested change.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct Entry {
    /// Unix time of the request, in milliseconds.
    pub time_ms: u64,
    /// The caller; null if authentication failed.
    #[schema(example = "user ann")]
    pub who: Option<String>,
    /// The caller's IP address.
    pub from: String,
    /// HTTP method and path, or command names.
    #[schema(example = "DELETE /v1/members/3")]
    pub what: String,
    /// The first key, user or setting of each command. Empty unless the reader may run `ACL LOG`.
    pub subject: String,
    /// The result of the request.
    #[schema(example = "refused: would_break")]
    pub outcome: String,
}

/// The last entries, the newest first. A cheap handle.
#[derive(Clone, Default)]
pub struct Audit(Arc<Mutex<VecDeque<Entry>>>);

impl Audit {
    /// Strangers push nobody else's entries out.
    fn keep(&self, mut entry: Entry) {
        for text in [&mut entry.what, &mut entry.subject, &mut entry.outcome] {
            *text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        }
        let Entry { who, from, what, subject, outcome, .. } = &entry;
        match who {
            Some(who) => tracing::info!(who, from, what, subject, outcome, "audit"),
            // As a warning it is counted when it repeats.
            None => tracing::warn!(from, what, outcome, "audit"),
        }
        let mut all = self.0.lock();
        all.push_front(entry);
        if all.len() > ENTRIES_MAX {
            let of_stranger = all.iter().rposition(|entry| entry.who.is_none());
            all.remove(of_stranger.unwrap_or(ENTRIES_MAX));
        }
    }
}

/// The entry of a request that is under way. It is kept when the request ends, however that does, if it says `what`.
pub struct Draft {
    audit: Audit,
    entry: Mutex<Entry>,
}

impl Draft {
    /// For gates and handlers to fill in.
    pub fn entry(&self) -> MutexGuard<'_, Entry> {
        self.entry.lock()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let entry = std::mem::take(self.entry.get_mut());
        if !entry.what.is_empty() {
            self.audit.keep(entry);
        }
    }
}

/// Gives every request that may change something a [`Draft`].
pub async fn record(
    State(audit): State<Audit>,
    ConnectInfo(Peer(address)): ConnectInfo<Peer>,
    mut request: Request,
    next: Next,
) -> Response {
    if reads(&request) {
        request.extensions_mut().insert(audit);
        return next.run(request).await;
    }
    let entry = Entry {
        time_ms: wall_clock_ms(),
        from: address.ip().to_canonical().to_string(),
        what: what(&request),
        outcome: "unknown: cancelled before the response".into(),
        ..Entry::default()
    };
    let draft = Arc::new(Draft { audit, entry: Mutex::new(entry) });
    request.extensions_mut().insert(Arc::clone(&draft));
    let is_of_commands = request.uri().path() == commands::PATH;
    let response = next.run(request).await;
    // Their replies are data, of which their handler tells what may be told.
    if is_of_commands && response.status().is_success() {
        return response;
    }
    note_outcome(&draft, response).await
}

fn what(request: &Request) -> String {
    match (request.method(), request.uri().path()) {
        (&Method::POST, sessions::PATH) => "sign in".into(),
        (&Method::DELETE, sessions::PATH) => "sign out".into(),
        (_, commands::PATH | "/v1/preflight") => String::new(),
        (method, _) => format!("{method} {}", request.uri()),
    }
}

async fn note_outcome(draft: &Draft, response: Response) -> Response {
    let (head, body) = response.into_parts();
    let Ok(body) = to_bytes(body, ANSWER_BYTES_MAX).await else {
        return Refusal::new(Code::Fault, "the response is too large").into_response();
    };
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    draft.entry().outcome = match answer["code"].as_str() {
        _ if head.status.is_success() => answer["message"].as_str().unwrap_or("done").into(),
        Some("timeout") => "unknown: timed out".into(),
        code => format!("refused: {}", code.unwrap_or(head.status.as_str())),
    };
    Response::from_parts(head, Body::from(body))
}

/// Lists recent changes requested from this node over HTTP, newest first. Requires permission to run ACL LOG.
#[utoipa::path(get, path = "/v1/audit", responses(
    (status = 200, body = Vec<Entry>),
    (status = 403, body = Refusal),
))]
pub(super) async fn audit(
    State(backend): Backend,
    ConnectInfo(Peer(address)): ConnectInfo<Peer>,
    Extension(reader): Extension<Reader>,
    Extension(audit): Extension<Audit>,
) -> Json<Vec<Entry>> {
    let trial = Batch { commands: vec!["ACL LOG 0".into()], ..Batch::default() };
    let answers = backend.commands(address, reader, trial).await;
    let tells_names = answers.is_ok_and(|all| all.iter().all(|it| it.failure().is_none()));
    let mut entries = Vec::from(audit.0.lock().clone());
    entries.iter_mut().filter(|_| !tells_names).for_each(|entry| entry.subject.clear());
    Json(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_those_of_strangers_go_first() {
        let audit = Audit::default();
        audit.keep(Entry { who: Some("ann".into()), what: "é".repeat(500), ..Entry::default() });
        (0..2 * ENTRIES_MAX).for_each(|_| audit.keep(Entry::default()));
        let all = audit.0.lock();
        assert_eq!((all.len(), all[ENTRIES_MAX - 1].what.len()), (ENTRIES_MAX, TEXT_BYTES_MAX));
    }
}
