//! The paths that tell data: exports, and the change feed as server-sent events.
//!
//! Invariants
//! * To be on this machine gives no more rights here than at the port for Redis clients.
//! * Their answers last long, so they get half of the connections at most: health is still told.

use super::Limits;
use super::backend::{AdminBackend, Reader};
use super::refusal::{Code, Refusal};
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, header};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use serde::Deserialize;
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use talus_commands::effects::{Page, Watch};
use talus_commands::export::Format;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use utoipa::IntoParams;

/// The header that tells of which log index an export is.
pub const LOG_INDEX: &str = "talus-log-index";
/// The header with the cursor from which the change feed continues an export.
pub const CURSOR: &str = "talus-cursor";

/// A watcher that is told no changes for so long is sent a bookmark.
const BOOKMARK_MS: u64 = 5000;

type Backend = Arc<dyn AdminBackend>;

/// Places for answers that are under way.
#[derive(Clone)]
pub struct Places(Arc<Semaphore>);

impl Places {
    fn take(self) -> Result<OwnedSemaphorePermit, Refusal> {
        self.0.try_acquire_owned().map_err(|_| {
            Refusal::new(Code::Conflict, "too many exports and watchers at this node").help(
                "use another node, or raise admin.connections_max; exports and change feeds \
                     may use half of that limit",
            )
        })
    }
}

/// What needs a [`Reader`].
pub fn routes(limits: &Limits) -> Router<Backend> {
    let places = Places(Arc::new(Semaphore::new(limits.connections_max.div_ceil(2) as usize)));
    Router::new()
        .route("/v1/export", get(export))
        .route("/v1/changes", get(changes))
        .route_layer(Extension(places))
}

/// Export options.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Form {
    /// Output format: rdb, json or resp.
    format: String,
    /// Server that will load the RDB file: redis (the default) or valkey.
    target: Option<String>,
}

/// Exports all data at one log index, returned in the `Talus-Log-Index` header. A sharded cluster exports each
/// shard at its own index and omits the header. The change feed continues from the `Talus-Cursor` header.
/// Requires permission to run SYNC.
#[utoipa::path(get, path = "/v1/export", params(Form), responses(
    (status = 200, content_type = "application/octet-stream"),
    (status = 400, body = Refusal),
    (status = 503, body = Refusal),
))]
pub async fn export(
    State(backend): State<Backend>,
    Extension(reader): Extension<Reader>,
    Extension(places): Extension<Places>,
    form: Result<Query<Form>, QueryRejection>,
) -> Result<Response, Refusal> {
    let Form { format, target } = form?.0;
    let format = Format::named(&format, target.as_deref().unwrap_or("redis")).ok_or_else(|| {
        Refusal::new(Code::BadRequest, "unknown export format or target")
            .help("`format` must be rdb, json or resp; `target` must be redis or valkey")
    })?;
    let place = places.take()?;
    let export = backend.export(reader, format).await?;
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    let index = export.index.map(|index| [(LOG_INDEX, index.to_string())]);
    let cursor = [(CURSOR, export.cursor)];
    Ok((kind, index, cursor, Body::from_stream(holding(place, export.pieces))).into_response())
}

/// Streams changes after a cursor as `changes` and `bookmark` events; an `error` event ends the stream.
/// Requires permission to run TALUS CHANGES, and includes only keys that the caller may read.
#[utoipa::path(get, path = "/v1/changes",
    params(
        ("after" = Option<String>, Query, description = "A cursor or log index. Defaults to now."),
        ("prefix" = Option<Vec<String>>, Query, description = "Only keys with one of these prefixes."),
        ("type" = Option<Vec<String>>, Query, description = "Only keys of these types."),
        ("parts" = Option<String>, Query, description = "`all` reports every part of a cross-shard transaction, even if its changes are filtered out."),
        ("Last-Event-ID" = Option<String>, Header, description = "Overrides `after`."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream"),
        (status = 400, body = Refusal),
        (status = 410, body = Refusal),
        (status = 503, body = Refusal),
    )
)]
pub async fn changes(
    State(backend): State<Backend>,
    Extension(reader): Extension<Reader>,
    Extension(places): Extension<Places>,
    headers: HeaderMap,
    options: Result<Query<Vec<(String, String)>>, QueryRejection>,
) -> Result<Response, Refusal> {
    let mut watch = Watch::default();
    for (name, value) in options?.0 {
        watch.set(name.as_bytes(), value.into()).map_err(|error| {
            Refusal::new(Code::BadRequest, format!("{name}: {error}"))
                .help("the options are after, prefix, type and parts=all")
        })?;
    }
    if let Some(cursor) = headers.get("last-event-id") {
        watch.after = Some(cursor.as_bytes().to_vec().into());
    }
    let place = places.take()?;
    let first = backend.changes(reader.clone(), watch.clone()).await?;
    watch.block_ms = Some(BOOKMARK_MS);
    let events = pages(backend, reader, watch, first).flat_map(events);
    Ok(Sse::new(holding(place, events.map(Ok::<_, Infallible>))).into_response())
}

/// A page, and all that follow up to the first refusal.
fn pages(
    backend: Backend,
    reader: Reader,
    watch: Watch,
    first: Page,
) -> impl Stream<Item = Result<Page, Refusal>> {
    let cursor = |page: &Page| page.next_cursor();
    let rest = stream::unfold(Some(cursor(&first)), move |after| {
        let (backend, reader, mut watch) = (Arc::clone(&backend), reader.clone(), watch.clone());
        async move {
            watch.after = Some(after?.into());
            let page = backend.changes(reader, watch).await;
            let next = page.as_ref().ok().map(cursor);
            Some((page, next))
        }
    });
    stream::iter([Ok(first)]).chain(rest)
}

fn events(page: Result<Page, Refusal>) -> BoxStream<'static, Event> {
    let event = |(name, cursor, data): (&'static str, String, serde_json::Value)| {
        Event::default().event(name).id(cursor).data(data.to_string())
    };
    match page {
        Ok(page) => stream::iter(page.events().map(event)).boxed(),
        Err(refusal) => {
            stream::iter([Event::default().event("error").data(json!(refusal).to_string())]).boxed()
        }
    }
}

/// A stream that keeps a place for as long as it is there.
pub(crate) fn holding<P, S: Stream>(place: P, items: S) -> impl Stream<Item = S::Item> {
    items.inspect(move |_| {
        let _held = &place;
    })
}
