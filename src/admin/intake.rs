//! Receives a complete request before its connection counts as busy, so that a slow upload holds no slot.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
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

/// A refusal with its HTTP status. An oversized body has the code `bad_request`, but the status 413.
type Rejection = (StatusCode, Refusal);

async fn buffered(request: Request, time_max: Duration) -> Result<Request, Rejection> {
    let (head, body) = request.into_parts();
    let announced = body.size_hint().lower();
    if announced > BODY_BYTES_MAX as u64 {
        // With `Expect`, reading would ask the client to send the body.
        if !head.headers.contains_key(header::EXPECT) {
            discard(body.into_data_stream());
        }
        let message = format!("the request body of {announced} bytes is too large");
        return Err(bad_body(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    let Ok(body) = timeout(time_max, read(body.into_data_stream())).await else {
        let message =
            "the request body did not arrive within admin.request_timeout_ms; nothing was done";
        return Err((Code::Timeout.status(), Refusal::new(Code::Timeout, message)));
    };
    Ok(Request::from_parts(head, Body::from(body?)))
}

async fn read(mut chunks: BodyDataStream) -> Result<Vec<u8>, Rejection> {
    let mut body = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| {
            bad_body(StatusCode::BAD_REQUEST, format!("cannot read the request body: {error}"))
        })?;
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            discard(chunks);
            return Err(bad_body(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the request body is too large".into(),
            ));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn discard(chunks: BodyDataStream) {
    tokio::spawn(timeout(LINGER, chunks.all(|it| std::future::ready(it.is_ok()))));
}

fn bad_body(status: StatusCode, message: String) -> Rejection {
    let help = format!("send a complete body of at most {BODY_BYTES_MAX} bytes");
    (status, Refusal::new(Code::BadRequest, message).help(help))
}

fn closing(response: impl IntoResponse) -> Response {
    ([(header::CONNECTION, HeaderValue::from_static("close"))], response).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_of_unknown_length_is_limited() {
        for (more, status) in [(0, None), (1, Some(StatusCode::PAYLOAD_TOO_LARGE))] {
            let chunks = [BODY_BYTES_MAX, more].map(|size| std::io::Result::Ok(vec![0_u8; size]));
            let body = Body::from_stream(futures::stream::iter(chunks));
            assert_eq!(read(body.into_data_stream()).await.err().map(|it| it.0), status);
        }
    }
}
