//! Administration over HTTP: health, metrics, membership, exports, changes, and the console.
//!
//! `backend` says what a node can be asked, `routes` under which path, `gates` who may ask.
//! Nothing here decides anything about the cluster: that is the backend's.
//!
//! Invariants
//! * A request is bounded in size and time, connections in number and silence.
//! * What is refused says why, and what to do instead, as JSON.
//! * Nothing changes for a web page of another origin.
//! * Without the token or a user, only health, the description, the book and the files of the console are
//!   told; all else only to direct local requests, while `admin.trust_local` is on and there is no token.
//! * Every change that is asked for is in the audit log.

pub mod alerts;
mod audit;
pub mod backend;
pub mod backup;
pub mod commands;
mod console;
pub mod data;
pub mod digest;
#[doc(hidden)]
pub mod failure;
#[cfg(test)]
mod fake;
mod gates;
mod health;
mod intake;
mod listener;
mod local;
pub mod migration;
mod preflight;
pub mod refusal;
pub mod routes;
mod sessions;
pub mod shards;
mod slots;
pub mod stats;
#[cfg(test)]
mod tests;

// The CLI tests compile `fake` too, so it refers to this crate by name.
#[cfg(test)]
extern crate self as talus_admin;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
pub use backend::{Action, AdminBackend, ClusterFacts, ClusterView, Done};
pub use digest::DigestView;
use listener::Limited;
pub use preflight::Preflight;
pub use refusal::{Code, Refusal};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use talus_base::config::Config;
use talus_base::tls::Tls;
use talus_server::audit::Audit;
use tokio::net::TcpListener;

const BODY_BYTES_MAX: usize = 64 << 10;

/// What a request must keep to.
#[derive(Debug, Clone)]
pub struct Limits {
    /// What `Authorization: Bearer` must carry; empty: there is none.
    pub token: Arc<str>,
    /// When a request is given up.
    pub request_timeout: Duration,
    /// Connections at a time.
    pub connections_max: u32,
}

impl Limits {
    /// As configured.
    pub fn of(config: &Config) -> Limits {
        Limits {
            token: config.admin.token.as_str().into(),
            request_timeout: config.admin.request_timeout_ms.duration(),
            connections_max: config.admin.connections_max,
        }
    }
}

/// The limits, the access policy and the audit log of a server.
#[doc(hidden)]
#[derive(Clone)]
pub struct Options {
    pub limits: Limits,
    pub trust_local: bool,
    pub audit: Audit,
}

impl Options {
    /// The options of a node.
    pub fn of(server: &talus_server::Server) -> Self {
        let (config, audit) = (server.config.config(), server.observers.audit.clone());
        Self { limits: Limits::of(&config), trust_local: config.admin.trust_local, audit }
    }
}

impl From<Limits> for Options {
    fn from(limits: Limits) -> Self {
        Self { limits, trust_local: true, audit: Audit::default() }
    }
}

/// All paths, answered by `backend`.
pub fn router(backend: Arc<dyn AdminBackend>, limits: &Limits) -> Router {
    router_with(backend, &limits.clone().into())
}

fn router_with(backend: Arc<dyn AdminBackend>, options: &Options) -> Router {
    let limits = &options.limits;
    let reader = from_fn_with_state(options.clone(), gates::reader);
    let guarded = routes::guarded()
        .merge(routes::guarded_for_readers().route_layer(reader.clone()))
        .route_layer(from_fn_with_state((options.clone(), backend.clone()), gates::authorized))
        .route_layer(from_fn(gates::same_origin))
        .route_layer(from_fn_with_state(options.audit.clone(), audit::record));
    let data = data::routes(limits).route_layer(reader);
    routes::open()
        .merge(console::routes())
        .merge(guarded)
        .merge(data)
        .fallback(gates::unknown)
        .method_not_allowed_fallback(gates::wrong_method)
        .layer(from_fn_with_state(sessions::Sessions::default(), sessions::resume))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(limits.clone(), gates::in_time))
        .with_state(backend)
}

/// Serves HTTP on `listener`, over `tls` if given, until `stop` is ready and requests in progress are
/// answered. `pages` are served beside the interface, and pass none of its gates.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    backend: Arc<dyn AdminBackend>,
    pages: Router,
    limits: impl Into<Options>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    const GRACE: Duration = Duration::from_secs(15);
    let options: Options = limits.into();
    let limits = &options.limits;
    let idle_max = limits.request_timeout + GRACE;
    let router = router_with(backend, &options)
        .merge(pages)
        .layer(from_fn_with_state(limits.request_timeout, intake::receive))
        .into_make_service_with_connect_info::<slots::Slot>();
    let listener = Limited::new(listener, tls, limits.connections_max, idle_max)?;
    axum::serve(listener, router).with_graceful_shutdown(stop).await
}
