//! The paths for shards. A change is answered when it is in the plan; whoever leads carries it out.

use std::fmt;

use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::routes::{Backend, Input, Output};
use super::{Code, Done, Refusal};
pub use talus_server::shards::map::Move;
pub use talus_server::shards::tolerance::Condition;
use talus_server::shards::tolerance::named;

/// The path of a split's dry run.
pub const SPLIT_PREVIEW_PATH: &str = "/v1/shards/split/preview";

/// A cluster's shards and the operations in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardsView {
    /// All shards, in slot order.
    pub shards: Vec<ShardView>,
    /// Whether every shard has a leader and no operation is pending.
    pub is_steady: bool,
    /// Slots at which splits are pending.
    pub splits: Vec<u16>,
    /// Whether balancing is in progress.
    pub is_balancing: bool,
    /// Nodes whose replicas are being moved to other nodes.
    pub leaving: Vec<u64>,
    /// The first of the moves in progress.
    pub moving: Option<Move>,
    /// All moves in progress, at most one per shard.
    #[serde(default)]
    pub running: Vec<Move>,
    /// The moves that would balance the cluster as it is now.
    pub moves: Vec<Move>,
    /// Whether moves are blocked because no target node has enough disk space.
    #[serde(default)]
    pub lacks_room: bool,
    /// Whether moves are waiting for an unreachable or drained node.
    #[serde(default)]
    pub awaits_node: bool,
}

/// One shard. Fields that its replicas report are null while none is reachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardView {
    /// First slot, which identifies the shard.
    pub first: u16,
    /// Last slot.
    pub last: u16,
    /// Node ID of the leader.
    pub leader: Option<u64>,
    /// Nodes with a voting replica.
    pub voters: Vec<u64>,
    /// Nodes with a non-voting replica.
    pub learners: Vec<u64>,
    /// Number of keys; briefly unknown after a split.
    pub keys: Option<u64>,
    /// Data size in bytes.
    pub bytes: Option<u64>,
    /// Requests in the last second.
    pub requests_per_s: Option<u64>,
    /// The operation in progress, if any.
    pub doing: Option<String>,
    /// The state of its replicas.
    #[serde(default)]
    pub condition: Condition,
    /// Voters on nodes that are unreachable, out of service or removed.
    #[serde(default)]
    pub unreachable: Vec<u64>,
    /// Voters whose replica is damaged.
    #[serde(default)]
    pub damaged: Vec<u64>,
}

/// What an operator asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reshard {
    /// So many shards.
    SplitInto(usize),
    /// A shard that begins at this slot.
    SplitAt(u16),
    /// To begin balancing, or to pause it.
    Balance(bool),
    /// One move.
    Move(Move),
    /// To give up the one that is under way.
    CancelMove,
}

/// A split request. Set exactly one of `shards` and `at`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Split {
    /// Target number of shards. Shards with the most slots are split first.
    pub shards: Option<usize>,
    /// First slot of the new shard.
    pub at: Option<u16>,
    /// Allows the first split while the change backlog is enabled. Redis replicas are disconnected, and change feed
    /// consumers must support shards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_backlog: bool,
}

impl Split {
    fn asked(&self) -> Result<Reshard, Refusal> {
        match (self.shards, self.at) {
            (Some(count), None) => Ok(Reshard::SplitInto(count)),
            (None, Some(slot)) => Ok(Reshard::SplitAt(slot)),
            _ => Err(Refusal::new(Code::BadRequest, "set exactly one of `shards` and `at`")),
        }
    }
}

/// The predicted effect of a split.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SplitPreview {
    /// Number of shards afterward.
    pub shards: usize,
    /// First slots of the new shards.
    pub splits: Vec<u16>,
    /// What changes for applications and operators.
    pub changes: Vec<String>,
}

impl fmt::Display for SplitPreview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shards, splits, changes } = self;
        if splits.is_empty() {
            return writeln!(f, "nothing would change");
        }
        writeln!(
            f,
            "the cluster would have {shards} shards, after a split at {}",
            named("slot", splits)
        )?;
        changes.iter().try_for_each(|change| writeln!(f, " ! {change}"))
    }
}

/// Lists each shard's slots, size, load, leader, replicas and current activity.
#[utoipa::path(get, path = "/v1/shards", responses((status = 200, body = ShardsView)))]
pub(super) async fn shards(State(backend): Backend) -> Output<ShardsView> {
    Ok(Json(backend.shards().await?))
}

/// Splits shards in place. A split cannot be undone.
#[utoipa::path(post, path = "/v1/shards/split", request_body = Split, responses(
    (status = 200, body = Done),
    (status = 400, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn split(State(backend): Backend, split: Input<Split>) -> Output<Done> {
    let split = split?.0;
    Ok(Json(backend.reshard_with(split.asked()?, split.keep_backlog).await?))
}

/// Dry run: returns what a split would change, or why it would be refused.
#[utoipa::path(post, path = "/v1/shards/split/preview", request_body = Split, responses(
    (status = 200, body = SplitPreview),
    (status = 400, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn preview_split(
    State(backend): Backend,
    split: Input<Split>,
) -> Output<SplitPreview> {
    let split = split?.0;
    Ok(Json(backend.preview_split(split.asked()?, split.keep_backlog).await?))
}

/// Moves replicas until the nodes are balanced.
#[utoipa::path(post, path = "/v1/shards/balance", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn balance(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::Balance(true)).await?))
}

/// Pauses balancing after the moves in progress.
#[utoipa::path(delete, path = "/v1/shards/balance", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn pause_balance(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::Balance(false)).await?))
}

/// Moves one replica to another node.
#[utoipa::path(post, path = "/v1/shards/move", request_body = Move, responses(
    (status = 200, body = Done),
    (status = 404, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn move_replica(State(backend): Backend, asked: Input<Move>) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::Move(asked?.0)).await?))
}

/// Cancels the moves that are not required, and pauses balancing. A replica that has caught up may still be promoted.
#[utoipa::path(delete, path = "/v1/shards/move", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn cancel_move(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::CancelMove).await?))
}
