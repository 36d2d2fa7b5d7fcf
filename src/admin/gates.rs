//! What every request passes before its handler: time, origin, token or user.

use super::audit::Draft;
use super::backend::{AdminBackend, Login, Reader, Right};
use super::listener::Peer;
use super::refusal::{Code, Refusal};
use super::sessions::{self, InSession};
use super::{Limits, Options, commands, local};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::net::SocketAddr;
use std::sync::Arc;

/// Gives a request up that takes too long. What it asked for may still happen.
pub async fn in_time(State(limits): State<Limits>, request: Request, next: Next) -> Response {
    let answer = tokio::time::timeout(limits.request_timeout, next.run(request));
    answer.await.unwrap_or_else(|_| {
        let message = "the request exceeded admin.request_timeout_ms; it may still take effect";
        Refusal::new(Code::Timeout, message)
            .help("check the cluster's state before retrying")
            .into_response()
    })
}

/// Keeps web pages of other origins from changing anything through somebody's browser. Tools send
/// no origin, and pages served from here send this one.
pub async fn same_origin(request: Request, next: Next) -> Response {
    if is_harmless(&request) {
        return next.run(request).await;
    }
    Refusal::new(Code::Forbidden, "cross-origin requests cannot make changes").into_response()
}

fn is_harmless(request: &Request) -> bool {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
    let host = header(header::HOST);
    let own = |origin: &str| origin.split_once("://").map(|(_, authority)| authority) == host;
    reads(request) || header(header::ORIGIN).is_none_or(own)
}

/// Whether its method says that it changes nothing.
pub fn reads(request: &Request) -> bool {
    [Method::GET, Method::HEAD].contains(request.method())
}

/// As whom a request was let in, for people.
#[derive(Clone)]
pub struct Who(pub String);

/// Admits the token, a user with the required permission, or a trusted local request.
pub async fn authorized(
    State((options, backend)): State<(Options, Arc<dyn AdminBackend>)>,
    ConnectInfo(Peer(address)): ConnectInfo<Peer>,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let is_in_session = request.extensions().get::<InSession>().is_some();
    let (who, admitted) = match options.limits.token.is_empty() {
        true if !is_in_session && is_trusted(&options, address, &request) => {
            ("this machine".into(), Ok(()))
        }
        false if has_token(&options.limits, &request) => ("the token".into(), Ok(())),
        _ => {
            let login = login(address, &request).ok_or_else(|| unauthorized(&options))?;
            let who = format!("user {}", String::from_utf8_lossy(&login.user));
            (who, backend.admit(login, right_to(&request)).await)
        }
    };
    if let Some(draft) = request.extensions().get::<Arc<Draft>>() {
        let is_proven = admitted.as_ref().err().is_none_or(|it| it.code == Code::Forbidden);
        draft.entry().who = is_proven.then(|| who.clone());
    }
    admitted?;
    request.extensions_mut().insert(Who(who));
    Ok(next.run(request).await)
}

/// Tells a handler who asks for data.
pub async fn reader(
    State(options): State<Options>,
    ConnectInfo(Peer(address)): ConnectInfo<Peer>,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let reader = match login(address, &request) {
        Some(login) => Reader::User(login),
        None if is_trusted(&options, address, &request) => Reader::Local(address),
        None if !options.limits.token.is_empty() && has_token(&options.limits, &request) => {
            // Its commands run without a password, so protected mode must see through a proxy.
            let caller = Peer(local::caller(address, &request));
            request.extensions_mut().insert(ConnectInfo(caller));
            Reader::Operator
        }
        None => return Err(unauthorized(&options)),
    };
    request.extensions_mut().insert(reader);
    Ok(next.run(request).await)
}

fn unauthorized(options: &Options) -> Refusal {
    let message = match (options.limits.token.is_empty(), options.trust_local) {
        (false, _) => "the token is missing or wrong",
        (true, true) => {
            "remote and forwarded requests need credentials, and admin.token is not set"
        }
        (true, false) => {
            "credentials are required: admin.trust_local is off, and admin.token is not set"
        }
    };
    Refusal::new(Code::Unauthorized, message).help(
        "send `Authorization: Bearer …` with the value of admin.token, or a user and password (Basic)",
    )
}

/// What `Authorization` has behind the name of a scheme.
fn sent<'r>(request: &'r Request, scheme: &[u8]) -> Option<&'r [u8]> {
    request.headers().get(header::AUTHORIZATION)?.as_bytes().strip_prefix(scheme)
}

fn has_token(limits: &Limits, request: &Request) -> bool {
    sent(request, b"Bearer ").is_some_and(|sent| equal(sent, limits.token.as_bytes()))
}

/// Whether a request needs no credentials.
fn is_trusted(options: &Options, address: SocketAddr, request: &Request) -> bool {
    options.trust_local && options.limits.token.is_empty() && local::is_local(address, request)
}

fn login(address: SocketAddr, request: &Request) -> Option<Login> {
    let text = BASE64_STANDARD.decode(sent(request, b"Basic ")?).ok()?;
    let (user, password) = text.split_at(text.iter().position(|byte| *byte == b':')?);
    Some(Login { address, user: user.to_vec(), password: password[1..].to_vec() })
}

fn right_to(request: &Request) -> Right {
    match request.uri().path() {
        path if path.starts_with("/v1/migration") => Right::Migrate,
        // What commands need beyond it, ACL decides.
        sessions::PATH | commands::PATH => Right::Look,
        _ if !reads(request) => Right::Change,
        // Writes wait for it, and every replica reads all its data.
        "/v1/digest" => Right::Change,
        path if path.ends_with("/config") => Right::SeeSettings,
        "/v1/audit" => Right::SeeAudit,
        _ => Right::Look,
    }
}

/// Compares in a time that depends on the lengths only.
pub fn equal(a: &[u8], b: &[u8]) -> bool {
    let differences = a.iter().zip(b).fold(0, |all, (a, b)| all | (a ^ b));
    a.len() == b.len() && differences == 0
}

/// What is not there.
pub async fn unknown(request: Request) -> Refusal {
    let path = request.uri().path().to_owned();
    Refusal::new(Code::NotFound, format!("unknown path {path}"))
        .help("GET /api/openapi.json describes every request")
}

/// What is there, but not for this method.
pub async fn wrong_method(request: Request) -> Refusal {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    Refusal::new(Code::BadRequest, format!("{path} does not support {method}"))
        .help("GET /api/openapi.json describes every request")
}
