//! Every path, its handler and its description.

use super::backend::{Action, AdminBackend, ClusterView, Done, NewMember};
use super::digest::DigestView;
use super::migration::{self, abort_migration, cut_over, start_migration};
use super::preflight::Preflight;
use super::refusal::{Code, Refusal};
use super::{audit, backup, commands, sessions, shards};
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use storage::SLOTS;
use talus_base::config::live::Shown;
use utoipa::{IntoParams, OpenApi, ToSchema};

pub(super) type Backend = State<Arc<dyn AdminBackend>>;
type Member = Result<Path<u64>, PathRejection>;
type Forced = Result<Query<Force>, QueryRejection>;
pub(super) type Input<T> = Result<Json<T>, JsonRejection>;
pub(super) type Output<T> = Result<Json<T>, Refusal>;

/// What is for everybody.
pub fn open() -> Router<Arc<dyn AdminBackend>> {
    Router::new()
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/api/openapi.json", get(openapi))
}

/// What needs the token or a user, or else to come from this machine.
pub fn guarded() -> Router<Arc<dyn AdminBackend>> {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/v1/cluster", get(cluster))
        .route("/v1/alerts", get(super::alerts::alerts))
        .route("/v1/events", get(super::stats::events))
        .route("/v1/members", post(add_learner))
        .route("/v1/members/{id}", delete(remove))
        .route("/v1/members/{id}/promote", post(promote))
        .route("/v1/members/{id}/demote", post(demote))
        .route("/v1/members/{id}/replace", post(replace))
        .route("/v1/members/{id}/drain", post(drain))
        .route("/v1/members/{id}/undrain", post(undrain))
        .route("/v1/members/{id}/rebuild", post(rebuild))
        .route("/v1/leader/transfer", post(transfer))
        .route("/v1/preflight", post(preflight))
        .route("/v1/snapshot", post(snapshot))
        .route("/v1/finalize", post(finalize))
        .route("/v1/digest", get(digest))
        .route("/v1/verify", post(verify))
        .route("/v1/recover", post(recover))
        .route("/v1/shards", get(shards::shards))
        .route("/v1/shards/split", post(shards::split))
        .route(shards::SPLIT_PREVIEW_PATH, post(shards::preview_split))
        .route("/v1/shards/balance", post(shards::balance).delete(shards::pause_balance))
        .route("/v1/shards/move", post(shards::move_replica).delete(shards::cancel_move))
        .route("/v1/backup", get(backup::backups))
        .route("/v1/backup/jobs", get(backup::backup_jobs).post(backup::begin_backup))
        .route("/v1/backup/schedule", post(backup::schedule_backups))
        .route("/v1/config", get(config))
        .route("/v1/members/{id}/config", get(member_config))
        .route(
            sessions::PATH,
            get(sessions::who).post(sessions::sign_in).delete(sessions::sign_out),
        )
        .route(
            "/v1/migration",
            get(migration::migration).post(start_migration).delete(abort_migration),
        )
        .route("/v1/migration/cutover", post(cut_over))
}

/// What needs the same, and answers by what its caller may read.
pub fn guarded_for_readers() -> Router<Arc<dyn AdminBackend>> {
    Router::new()
        .route(commands::PATH, post(commands::command))
        .route("/v1/audit", get(audit::audit))
        .route("/v1/stats", get(super::stats::stats))
}

/// The description of the interface.
#[derive(OpenApi)]
#[openapi(
    info(title = "Talus", description = "The administration and monitoring API of a Talus node."),
    paths(
        live,
        ready,
        metrics,
        cluster,
        super::alerts::alerts,
        super::stats::events,
        super::stats::stats,
        add_learner,
        remove,
        promote,
        demote,
        replace,
        drain,
        undrain,
        rebuild,
        transfer,
        preflight,
        snapshot,
        finalize,
        digest,
        verify,
        recover,
        shards::shards,
        shards::split,
        shards::preview_split,
        shards::balance,
        shards::pause_balance,
        shards::move_replica,
        shards::cancel_move,
        backup::backups,
        backup::backup_jobs,
        backup::begin_backup,
        backup::schedule_backups,
        config,
        member_config,
        sessions::who,
        sessions::sign_in,
        sessions::sign_out,
        commands::command,
        audit::audit,
        migration::migration,
        migration::start_migration,
        migration::cut_over,
        migration::abort_migration,
        super::data::export,
        super::data::changes,
    )
)]
pub struct Description;

/// Whether the node is ready, and if not, why.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Readiness {
    /// Whether the node can serve clients.
    pub ready: bool,
    /// Why the node is not ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The replacement for a member.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// ID of a learner that has caught up.
    pub with: u64,
}

/// The target of a leadership transfer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Transferee {
    /// ID of a voter. Defaults to the best voter by priority and log position.
    pub to: Option<u64>,
}

/// Whether to override safety checks.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Force {
    /// Override the quorum safety checks. The response states the consequences.
    #[serde(default)]
    force: bool,
}

/// Confirmation of a recovery that may lose data.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// Set to true to recover. Otherwise the error response describes what would be lost.
    #[serde(default, rename = "unsafe")]
    pub is_confirmed: bool,
    /// First slots of the shards to restore from the latest backup even if a replica survives.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from_backup: Vec<u16>,
    /// First slots of the shards to recreate empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discard: Vec<u16>,
}

/// The slot range to compare.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Slots {
    /// First slot. Defaults to 0.
    first: Option<u16>,
    /// Last slot. Defaults to 16383.
    last: Option<u16>,
}

/// Liveness probe: succeeds while the process is running.
#[utoipa::path(get, path = "/health/live", responses((status = 200, body = str)))]
async fn live() -> &'static str {
    "live\n"
}

/// Readiness probe: succeeds if the node can serve clients.
#[utoipa::path(get, path = "/health/ready", responses(
    (status = 200, body = Readiness),
    (status = 503, body = Readiness),
))]
async fn ready(State(backend): Backend) -> impl IntoResponse {
    match backend.ready() {
        Ok(()) => (StatusCode::OK, Json(Readiness { ready: true, reason: None })),
        Err(reason) => {
            let readiness = Readiness { ready: false, reason: Some(reason) };
            (StatusCode::SERVICE_UNAVAILABLE, Json(readiness))
        }
    }
}

/// Returns all metrics in the Prometheus text format.
#[utoipa::path(get, path = "/metrics", responses((status = 200, body = str)))]
async fn metrics(State(backend): Backend) -> impl IntoResponse {
    const FORMAT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, FORMAT)], backend.metrics())
}

async fn openapi() -> Json<utoipa::openapi::OpenApi> {
    Json(Description::openapi())
}

/// Returns the cluster's health and members.
#[utoipa::path(get, path = "/v1/cluster", responses(
    (status = 200, body = ClusterView),
    (status = 401, body = Refusal),
))]
async fn cluster(State(backend): Backend) -> Output<ClusterView> {
    Ok(Json(backend.cluster().await?))
}

/// Adds a learner, a member that replicates the log but does not vote.
#[utoipa::path(post, path = "/v1/members", request_body = NewMember, responses(
    (status = 200, body = Done),
    (status = 400, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn add_learner(State(backend): Backend, member: Input<NewMember>) -> Output<Done> {
    let Json(member) = member?;
    run(&backend, Action::AddLearner { member: complete(member)? }).await
}

/// Promotes a learner that has caught up to voter.
#[utoipa::path(post, path = "/v1/members/{id}/promote", params(("id" = u64, Path), Force), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn promote(State(backend): Backend, id: Member, forced: Forced) -> Output<Done> {
    run(&backend, Action::Promote { id: id?.0, force: forced?.force }).await
}

/// Demotes a voter to learner.
#[utoipa::path(post, path = "/v1/members/{id}/demote", params(("id" = u64, Path), Force), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn demote(State(backend): Backend, id: Member, forced: Forced) -> Output<Done> {
    run(&backend, Action::Demote { id: id?.0, force: forced?.force }).await
}

/// Removes a member. Its ID is never reused.
#[utoipa::path(delete, path = "/v1/members/{id}", params(("id" = u64, Path), Force), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn remove(State(backend): Backend, id: Member, forced: Forced) -> Output<Done> {
    run(&backend, Action::Remove { id: id?.0, force: forced?.force }).await
}

/// Promotes a learner and removes the member `id` in one step.
#[utoipa::path(
    post, path = "/v1/members/{id}/replace", params(("id" = u64, Path), Force),
    request_body = Replacement,
    responses(
        (status = 200, body = Done),
        (status = 404, body = Refusal),
        (status = 409, body = Refusal),
        (status = 503, body = Refusal),
    )
)]
async fn replace(
    State(backend): Backend,
    id: Member,
    forced: Forced,
    by: Input<Replacement>,
) -> Output<Done> {
    run(&backend, Action::Replace { id: id?.0, with: by?.with, force: forced?.force }).await
}

/// Prepares a member for shutdown, and returns when it is safe to stop.
#[utoipa::path(post, path = "/v1/members/{id}/drain", params(("id" = u64, Path), Force), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn drain(State(backend): Backend, id: Member, forced: Forced) -> Output<Done> {
    run(&backend, Action::Drain { id: id?.0, force: forced?.force }).await
}

/// Returns a drained member to service.
#[utoipa::path(post, path = "/v1/members/{id}/undrain", params(("id" = u64, Path)), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn undrain(State(backend): Backend, id: Member) -> Output<Done> {
    run(&backend, Action::Undrain { id: id?.0 }).await
}

/// Makes a diverged member discard its data and rejoin with a new ID.
#[utoipa::path(post, path = "/v1/members/{id}/rebuild", params(("id" = u64, Path)), responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn rebuild(State(backend): Backend, id: Member) -> Output<Done> {
    run(&backend, Action::Rebuild { id: id?.0 }).await
}

/// Transfers leadership to another voter.
#[utoipa::path(post, path = "/v1/leader/transfer", request_body = Transferee, responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn transfer(State(backend): Backend, transferee: Input<Transferee>) -> Output<Done> {
    let Json(transferee) = transferee?;
    run(&backend, Action::Transfer { to: transferee.to }).await
}

/// Dry run: returns a change's effect on the quorum, or why it would be refused.
// A path of its own: an older version would overlook a parameter, and make the change.
#[utoipa::path(post, path = "/v1/preflight", request_body = Action, responses(
    (status = 200, body = Preflight),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn preflight(State(backend): Backend, action: Input<Action>) -> Output<Preflight> {
    let action = match action?.0 {
        Action::AddLearner { member } => Action::AddLearner { member: complete(member)? },
        action => action,
    };
    Ok(Json(backend.preflight(action).await?))
}

/// Takes a snapshot on this node.
#[utoipa::path(post, path = "/v1/snapshot", responses((status = 200, body = Done)))]
async fn snapshot(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.snapshot().await?))
}

/// Finalizes an upgrade by raising the feature level, even if members hold it. This is irreversible.
#[utoipa::path(post, path = "/v1/finalize", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
    (status = 504, body = Refusal),
))]
async fn finalize(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.finalize().await?))
}

/// Returns every replica's digest at one log index.
#[utoipa::path(get, path = "/v1/digest", responses(
    (status = 200, body = DigestView),
    (status = 503, body = Refusal),
))]
async fn digest(State(backend): Backend) -> Output<DigestView> {
    Ok(Json(backend.digest().await?))
}

/// Compares the replicas, and takes any that differ from a majority of voters out of service.
#[utoipa::path(post, path = "/v1/verify", params(Slots), responses(
    (status = 200, body = DigestView),
    (status = 400, body = Refusal),
    (status = 503, body = Refusal),
))]
async fn verify(
    State(backend): Backend,
    slots: Result<Query<Slots>, QueryRejection>,
) -> Output<DigestView> {
    let Slots { first, last } = slots?.0;
    let (first, last) = (first.unwrap_or(0), last.unwrap_or(SLOTS - 1));
    if first > last || last >= SLOTS {
        let refusal =
            Refusal::new(Code::BadRequest, format!("invalid slot range {first} to {last}"));
        return Err(refusal.help(format!(
            "slots range from 0 to {}, and `first` must not exceed `last`",
            SLOTS - 1
        )));
    }
    Ok(Json(backend.verify(first..last + 1).await?))
}

/// Recovers from permanent quorum loss: rebuilds the affected shards or, if unsharded, bootstraps a new cluster from this node.
#[utoipa::path(post, path = "/v1/recover", request_body = Recovery, responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
))]
async fn recover(State(backend): Backend, recovery: Input<Recovery>) -> Output<Done> {
    Ok(Json(backend.recover_with(recovery?.0).await?))
}

/// Lists this node's settings with their values and sources.
#[utoipa::path(get, path = "/v1/config", responses((status = 200, body = Vec<Shown>)))]
async fn config(State(backend): Backend) -> Json<Vec<Shown>> {
    Json(backend.settings())
}

/// Lists a member's settings with their values and sources.
#[utoipa::path(get, path = "/v1/members/{id}/config", params(("id" = u64, Path)), responses(
    (status = 200, body = Vec<Shown>),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
))]
async fn member_config(State(backend): Backend, id: Member) -> Output<Vec<Shown>> {
    Ok(Json(backend.settings_of(id?.0).await?))
}

async fn run(backend: &Arc<dyn AdminBackend>, action: Action) -> Output<Done> {
    Ok(Json(backend.run(action).await?))
}

/// Fills in the address for other nodes, and refuses what is no address.
fn complete(mut member: NewMember) -> Result<NewMember, Refusal> {
    use talus_base::config::address::{RPC_ABOVE, host_and_port, join_host_port};
    let bad = |text: &str| {
        Refusal::new(Code::BadRequest, format!("'{text}' is not HOST:PORT"))
            .help(r#"for example, {"resp": "10.0.0.4:6379"}"#)
    };
    let (host, port) = host_and_port(&member.resp, 6379).ok_or_else(|| bad(&member.resp))?;
    member.resp = join_host_port(&host, port);
    if member.rpc.is_empty() {
        let rpc = port.checked_add(RPC_ABOVE).ok_or_else(|| bad(&member.rpc))?;
        member.rpc = join_host_port(&host, rpc);
    }
    for text in [&member.rpc, &member.http].into_iter().filter(|text| !text.is_empty()) {
        host_and_port(text, 0).filter(|(_, port)| *port != 0).ok_or_else(|| bad(text))?;
    }
    Ok(member)
}
