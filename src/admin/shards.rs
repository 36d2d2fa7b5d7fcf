//! The paths for shards. A change is answered when it is in the plan; whoever leads carries it out.

use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::routes::{Backend, Input, Output};
use super::{Code, Done, Refusal};
pub use talus_server::shards::map::Move;

/// The shards of a cluster, and what is going on with them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardsView {
    /// In the order of their slots.
    pub shards: Vec<ShardView>,
    /// Whether all have a leader, and nothing is left to do.
    pub is_steady: bool,
    /// Slots at which shards are yet to begin.
    pub splits: Vec<u16>,
    /// Whether replicas are moved until the nodes have about as much.
    pub is_balancing: bool,
    /// Nodes whose replicas are moved away.
    pub leaving: Vec<u64>,
    /// The move that is under way.
    pub moving: Option<Move>,
    /// The moves that would balance the cluster as it is now.
    pub moves: Vec<Move>,
    /// Whether there are none only because no disk has the room.
    #[serde(default)]
    pub lacks_room: bool,
    /// Whether replicas would move if a node that is away or drained came back.
    #[serde(default)]
    pub awaits_node: bool,
}

/// One shard. What only its replicas know is missing while none answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardView {
    /// Its first slot, by which it is named.
    pub first: u16,
    /// Its last one.
    pub last: u16,
    /// The node that leads it.
    pub leader: Option<u64>,
    /// The nodes whose replicas vote.
    pub voters: Vec<u64>,
    /// Those whose replicas do not.
    pub learners: Vec<u64>,
    /// Its keys; not known for a moment after a split.
    pub keys: Option<u64>,
    /// The size of its data.
    pub bytes: Option<u64>,
    /// Requests in the last second.
    pub requests_per_s: Option<u64>,
    /// What is going on with it.
    pub doing: Option<String>,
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

/// Where to split: one of the two.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Split {
    /// So that there are so many shards; the widest are split first.
    pub shards: Option<usize>,
    /// So that a shard begins at this slot.
    pub at: Option<u16>,
}

/// The shards: their slots, sizes, load, leaders and replicas, and what is going on.
#[utoipa::path(get, path = "/v1/shards", responses((status = 200, body = ShardsView)))]
pub(super) async fn shards(State(backend): Backend) -> Output<ShardsView> {
    Ok(Json(backend.shards().await?))
}

/// Splits shards in place. They never merge again.
#[utoipa::path(post, path = "/v1/shards/split", request_body = Split, responses(
    (status = 200, body = Done),
    (status = 400, body = Refusal),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn split(State(backend): Backend, split: Input<Split>) -> Output<Done> {
    let asked = match split?.0 {
        Split { shards: Some(count), at: None } => Reshard::SplitInto(count),
        Split { shards: None, at: Some(slot) } => Reshard::SplitAt(slot),
        _ => return Err(Refusal::new(Code::BadRequest, "say either `shards` or `at`")),
    };
    Ok(Json(backend.reshard(asked).await?))
}

/// Moves replicas, one at a time, until the nodes have about as much.
#[utoipa::path(post, path = "/v1/shards/balance", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn balance(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::Balance(true)).await?))
}

/// Pauses that, after the move that is under way.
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

/// Gives up the move that is under way, if any, and pauses a balance. A replica that has caught up may still get its vote.
#[utoipa::path(delete, path = "/v1/shards/move", responses(
    (status = 200, body = Done),
    (status = 409, body = Refusal),
    (status = 503, body = Refusal),
))]
pub(super) async fn cancel_move(State(backend): Backend) -> Output<Done> {
    Ok(Json(backend.reshard(Reshard::CancelMove).await?))
}
