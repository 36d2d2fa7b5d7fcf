//! Sessions, so that a page in a browser need not keep a password.
//!
//! A session stands for the `Authorization` with which it began, and for nothing else: the gates judge that anew at
//! every request. So it loses what its user loses, and ends with the password.
//!
//! Invariants
//! * It takes two secrets. No script can read the cookie; no page of another origin can read the value of
//!   `Talus-Session`, nor send such a header. A browser shows cookies to all ports of a host, so they are not enough.
//! * Sessions are bounded in number and time, and known to one process.

use super::gates::{Who, equal};
use super::refusal::{Code, Refusal};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use talus_base::clock::now;
use talus_base::config::address::host_and_port;
use utoipa::ToSchema;

/// Where a session begins and ends.
pub const PATH: &str = "/v1/session";
const HEADER: &str = "talus-session";
const LIFETIME: Duration = Duration::from_secs(12 * 3600);
const SESSIONS_MAX: usize = 1024;

/// Those of this node, the oldest first. A cheap handle.
#[derive(Clone, Default)]
pub struct Sessions(Arc<Mutex<VecDeque<Session>>>);

#[derive(Clone)]
struct Session {
    id: String,
    cookie: String,
    authorization: HeaderValue,
    ends: Instant,
}

/// Marks a request that is judged by its `Authorization` alone, even if it comes from this machine.
#[derive(Clone)]
pub struct InSession;

impl Sessions {
    /// Where there are too many, one of the same user gives way before anybody else's.
    fn begin(&self, authorization: HeaderValue) -> Session {
        let secret = || BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        let new = Session { id: secret(), cookie: secret(), authorization, ends: now() + LIFETIME };
        let mut all = self.0.lock();
        if all.len() >= SESSIONS_MAX {
            let own = all.iter().position(|it| it.authorization == new.authorization);
            all.remove(own.unwrap_or(0));
        }
        all.push_back(new.clone());
        new
    }

    fn find(&self, headers: &HeaderMap) -> Option<Session> {
        let id = headers.get(HEADER)?.as_bytes();
        let mut all = self.0.lock();
        all.retain(|session| session.ends > now());
        let session = all.iter().find(|session| equal(session.id.as_bytes(), id))?;
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut cookies =
            lines.flat_map(|line| line.split(';')).filter_map(|it| it.split_once('='));
        let is_sent = cookies.any(|(_, value)| equal(value.as_bytes(), session.cookie.as_bytes()));
        is_sent.then(|| session.clone())
    }

    fn end(&self, id: &[u8]) {
        self.0.lock().retain(|session| !equal(session.id.as_bytes(), id));
    }
}

/// Gives a request of a session the `Authorization` that this stands for.
pub async fn resume(
    State(sessions): State<Sessions>,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    request.extensions_mut().insert(sessions.clone());
    if request.method() == Method::POST && request.uri().path() == PATH {
        request.extensions_mut().insert(InSession);
        return Ok(next.run(request).await);
    }
    if !request.headers().contains_key(HEADER) {
        return Ok(next.run(request).await);
    }
    let ended = || Refusal::new(Code::Unauthorized, "the session has ended").help("sign in again");
    let session = sessions.find(request.headers()).ok_or_else(ended)?;
    request.headers_mut().insert(header::AUTHORIZATION, session.authorization);
    request.extensions_mut().insert(InSession);
    let response = next.run(request).await;
    if response.status() == StatusCode::UNAUTHORIZED {
        sessions.end(session.id.as_bytes());
    }
    Ok(response)
}

/// The authenticated identity.
#[derive(Serialize, ToSchema)]
pub struct Admitted {
    /// Human-readable name.
    #[schema(example = "user ann")]
    who: String,
    /// ID of a new session. Send it in the `Talus-Session` header, together with the cookie.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
}

/// Returns the caller's identity.
#[utoipa::path(get, path = "/v1/session", responses(
    (status = 200, body = Admitted),
    (status = 401, body = Refusal),
))]
pub(super) async fn who(Extension(Who(who)): Extension<Who>) -> Json<Admitted> {
    Json(Admitted { who, session: None })
}

/// Creates a session on this node that replaces the request's `Authorization` header for 12 hours.
#[utoipa::path(post, path = "/v1/session", responses(
    (status = 200, body = Admitted),
    (status = 401, body = Refusal),
))]
pub(super) async fn sign_in(
    Extension(sessions): Extension<Sessions>,
    Extension(Who(who)): Extension<Who>,
    headers: HeaderMap,
) -> impl IntoResponse {
    let authorization = headers.get(header::AUTHORIZATION).cloned();
    let session = sessions.begin(authorization.unwrap_or(HeaderValue::from_static("")));
    let admitted = Admitted { who, session: Some(session.id) };
    (set_cookie(&headers, &session.cookie, LIFETIME), Json(admitted))
}

/// Ends the session of this request.
#[utoipa::path(delete, path = "/v1/session", responses((status = 204)))]
pub(super) async fn sign_out(
    Extension(sessions): Extension<Sessions>,
    headers: HeaderMap,
) -> impl IntoResponse {
    headers.get(HEADER).into_iter().for_each(|id| sessions.end(id.as_bytes()));
    (StatusCode::NO_CONTENT, set_cookie(&headers, "", Duration::ZERO))
}

/// It is named by the port, or nodes of one host would replace each other's. Only the origin tells of TLS that
/// ends at a proxy.
fn set_cookie(
    request: &HeaderMap,
    value: &str,
    lifetime: Duration,
) -> [(header::HeaderName, String); 1] {
    let text = |name| request.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let port = host_and_port(text(header::HOST), 0).map_or(0, |(_, port)| port);
    let secure = if text(header::ORIGIN).starts_with("https:") { "; Secure" } else { "" };
    let seconds = lifetime.as_secs();
    let cookie = format!("talus-{port}={value}; Max-Age={seconds}; HttpOnly; SameSite=Strict");
    [(header::SET_COOKIE, cookie + secure)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_known(sessions: &Sessions, session: &Session) -> bool {
        let headers = [(HEADER, session.id.clone()), ("cookie", format!("a={}", session.cookie))];
        let headers = headers.map(|(name, it)| (name.parse().unwrap(), it.parse().unwrap()));
        sessions.find(&HeaderMap::from_iter(headers)).is_some()
    }

    #[test]
    fn sessions_are_bounded_in_number_and_time() {
        let sessions = Sessions::default();
        let begin = |user| sessions.begin(HeaderValue::from_static(user));
        let (ann, first_of_bob) = (begin("ann"), begin("bob"));
        (0..SESSIONS_MAX).for_each(|_| drop(begin("bob")));
        assert!(is_known(&sessions, &ann) && !is_known(&sessions, &first_of_bob));
        assert_eq!(sessions.0.lock().len(), SESSIONS_MAX);
        sessions.0.lock()[0].ends = now();
        assert!(!is_known(&sessions, &ann));
    }
}
