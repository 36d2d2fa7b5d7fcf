//! Records HTTP requests in the audit log ([`talus_server::audit`]), and serves that log.
//!
//! Invariants
//! * A complete request has its entry even if it is refused, or given up before its answer.
//! * No entry has a password or a value: of a body only the names of commands and keys get in, and of a refusal
//!   only its code. Nor has it a name that was not proven, which may be a password in the wrong field.

use super::backend::Reader;
use super::commands::{self, Batch};
use super::gates::reads;
use super::listener::Peer;
use super::refusal::{Code, Refusal};
use super::routes::Backend;
use super::sessions;
use super::shards::SPLIT_PREVIEW_PATH;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use std::sync::Arc;
use talus_base::clock::wall_clock_ms;
use talus_server::audit::{Audit, CANCELLED, Entry};

/// Of the answer to a change.
const ANSWER_BYTES_MAX: usize = 1 << 20;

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
        outcome: CANCELLED.into(),
        ..Entry::default()
    };
    let draft = Arc::new(Draft { audit, entry: Mutex::new(entry) });
    request.extensions_mut().insert(Arc::clone(&draft));
    let is_of_commands = request.uri().path() == commands::PATH;
    // A backup runs in the background and can still fail.
    let success = if request.uri().path() == "/v1/backup/jobs" { "started" } else { "done" };
    let response = next.run(request).await;
    // Their replies are data, of which their handler tells what may be told.
    if is_of_commands && response.status().is_success() {
        return response;
    }
    note_outcome(&draft, response, success).await
}

fn what(request: &Request) -> String {
    match (request.method(), request.uri().path()) {
        (&Method::POST, sessions::PATH) => "sign in".into(),
        (&Method::DELETE, sessions::PATH) => "sign out".into(),
        (_, commands::PATH | "/v1/preflight" | SPLIT_PREVIEW_PATH) => String::new(),
        (method, _) => format!("{method} {}", request.uri()),
    }
}

async fn note_outcome(draft: &Draft, response: Response, success: &str) -> Response {
    let (head, body) = response.into_parts();
    let Ok(body) = to_bytes(body, ANSWER_BYTES_MAX).await else {
        return Refusal::new(Code::Fault, "the response is too large").into_response();
    };
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    draft.entry().outcome = match answer["code"].as_str() {
        _ if head.status.is_success() => answer["message"].as_str().unwrap_or(success).into(),
        Some("timeout") => "unknown: timed out".into(),
        code => format!("refused: {}", code.unwrap_or(head.status.as_str())),
    };
    Response::from_parts(head, Body::from(body))
}

/// Lists this node's recent HTTP changes and administrative Redis commands, newest first.
/// Requires permission to run ACL LOG.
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
    let mut entries = audit.entries();
    entries.iter_mut().filter(|_| !tells_names).for_each(|entry| entry.subject.clear());
    Json(entries)
}
