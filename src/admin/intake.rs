//! Receives a complete request before its connection counts as busy, so that a slow upload holds no slot.

use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use tokio::time::timeout;

use super::BODY_BYTES_MAX;
use super::data::holding;
use super::listener::Peer;
use super::refusal::{Code, Refusal};
use super::slots::Slot;

/// How long a refused body is discarded. Closing a socket with unread data can destroy the response.
const LINGER: Duration = Duration::from_secs(10);

pub async fn receive(
    State(time_max): State<Duration>,
    ConnectInfo(slot): ConnectInfo<Slot>,
    request: Request,
    next: Next,
) -> Response {
    let mut request = match buffered(request, time_max).await {
        Ok(request) => request,
        Err(refusal) => return closing(refusal),
    };
    let Some(busy) = slot.begin_request() else {
        return closing(
            Refusal::new(Code::Conflict, "admin.connections_max reached").help("retry"),
        );
    };
    request.extensions_mut().insert(ConnectInfo(Peer(slot.address)));
    let response = next.run(request).await.map(|body| match body.size_hint().exact() {
        Some(_) => body,
        // Exports and change feeds have their own limit.
        None => Body::from_stream(holding(busy, body.into_data_stream())),
    });
    if slot.is_contended() { closing(response) } else { response }
}

async fn buffered(request: Request, time_max: Duration) -> Result<Request, Refusal> {
    let refusal = |message: String| {
        Refusal::new(Code::BadRequest, message)
            .help(format!("send a complete body of at most {BODY_BYTES_MAX} bytes"))
    };
    let (head, body) = request.into_parts();
    let announced = body.size_hint().lower();
    if announced > BODY_BYTES_MAX as u64 {
        // With `Expect`, reading would ask the client to send the body.
        if !head.headers.contains_key(header::EXPECT) {
            let discard = body.into_data_stream().all(|it| std::future::ready(it.is_ok()));
            tokio::spawn(timeout(LINGER, discard));
        }
        return Err(refusal(format!("the request body of {announced} bytes is too large")));
    }
    match timeout(time_max, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(body)) => Ok(Request::from_parts(head, body.into())),
        Ok(Err(error)) => Err(refusal(format!("cannot read the request body: {error}"))),
        Err(_) => Err(Refusal::new(
            Code::Timeout,
            "the request body did not arrive within admin.request_timeout_ms; nothing was done",
        )),
    }
}

fn closing(response: impl IntoResponse) -> Response {
    ([(header::CONNECTION, HeaderValue::from_static("close"))], response).into_response()
}
