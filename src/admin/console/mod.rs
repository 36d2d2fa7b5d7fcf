//! The console: files that the binary carries, and that a browser runs as they are.
//!
//! They hold no data and are for everybody; all else the console asks of `/v1`, like any other client. `app.js`
//! tells how its files hang together.
//!
//! Invariants
//! * The browser is told to load nothing from elsewhere, and to refuse every way from a string to markup or code.

use super::gates;
use axum::Router;
use axum::extract::Request;
use axum::http::header;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!($name))),*] };
}

const FILES: &[(&str, &str)] = files![
    "api.js",
    "app.js",
    "charts.js",
    "cluster.js",
    "dialogs.js",
    "dom.js",
    "format.js",
    "icon.svg",
    "index.html",
    "pages/audit.js",
    "pages/backups.js",
    "pages/clients.js",
    "pages/hot.js",
    "pages/keys.js",
    "pages/members.js",
    "pages/migration.js",
    "pages/overview.js",
    "pages/performance.js",
    "pages/settings.js",
    "pages/shards.js",
    "pages/shell.js",
    "pages/slowlog.js",
    "pages/storage.js",
    "pages/topology.js",
    "pages/users.js",
    "pages/value.js",
    "style.css",
    "widgets.js",
];

/// The files, and the ways to them. Those are relative, for a proxy may serve all below a path of its own.
pub fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let lead_there = get(async || Redirect::temporary("console/"));
    Router::new()
        .route("/", lead_there.clone())
        .route("/console", lead_there)
        .route("/console/", get(file))
        .route("/console/{*name}", get(file))
}

async fn file(request: Request) -> Response {
    let name = request.uri().path().strip_prefix("/console/").filter(|name| !name.is_empty());
    let found = FILES.iter().find(|(known, _)| *known == name.unwrap_or("index.html"));
    let Some((name, text)) = found else { return gates::unknown(request).await.into_response() };
    let kind = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // After an upgrade no old file meets a new one.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, *text).into_response()
}
