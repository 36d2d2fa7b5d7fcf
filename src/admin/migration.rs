//! The paths for a live migration from Redis. Any node answers them.

use axum::Json;
use axum::extract::State;

use super::routes::{Backend, Input, Output};
use super::{Done, Refusal};
pub use talus_migrate::{Cutover, Source, Status};

/// What may be asked of a migration.
pub enum Order {
    /// Follow this source.
    Start(Box<Source>),
    /// Follow no longer, and take writes.
    Cutover(Cutover),
    /// Follow no longer, and delete what has come.
    Abort,
}

/// Returns the migration status.
#[utoipa::path(get, path = "/v1/migration", responses(
    (status = 200, body = Status),
    (status = 503, body = Refusal),
))]
pub(super) async fn migration(State(backend): Backend) -> Output<Status> {
    Ok(Json(backend.migration().await?))
}

/// Starts replicating from a Redis or Valkey server into an empty cluster.
#[utoipa::path(post, path = "/v1/migration", request_body = Source, responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn start_migration(
    State(backend): Backend,
    source: Input<Source>,
) -> Output<Done> {
    Ok(Json(backend.migrate(Order::Start(Box::new(source?.0))).await?))
}

/// Completes the migration once the cluster has caught up with the source. The cluster then accepts writes.
#[utoipa::path(post, path = "/v1/migration/cutover", request_body = Cutover, responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn cut_over(State(backend): Backend, how: Input<Cutover>) -> Output<Done> {
    Ok(Json(backend.migrate(Order::Cutover(how?.0)).await?))
}

/// Aborts the migration and deletes all migrated data.
#[utoipa::path(delete, path = "/v1/migration", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn abort_migration(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.migrate(Order::Abort).await?))
}
