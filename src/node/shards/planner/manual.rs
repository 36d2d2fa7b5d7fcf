//! Moves that an operator starts or cancels.

use super::layout_for;
use talus_admin::{Code, Refusal};
use talus_server::Server;
use talus_server::shards::map::{Map, Move, Plan};

/// Adds a move to the plan, unless it is already there or done.
pub fn begin_move(server: &Server, map: &Map, plan: &mut Plan, asked: Move) -> Result<(), Refusal> {
    let no_shard =
        || Refusal::new(Code::NotFound, format!("no shard begins at slot {}", asked.shard));
    let voters = map.rows.get(&asked.shard).ok_or_else(no_shard)?.voting_nodes();
    let (Some(from), Some(to)) = (asked.from, asked.to) else {
        return Err(Refusal::new(Code::BadRequest, "a move needs a source node and a target node"));
    };
    if asked.is_done(&voters) || plan.move_of(asked.shard) == Some(asked) {
        return Ok(());
    }
    let layout = layout_for(&server.shards.load(), &server.config.config(), map, plan);
    let conflict = if !layout.has_capacity(&asked) {
        "another move is in progress; wait for it or run `talus cluster cancel-move`".to_owned()
    } else if !voters.contains(&from) {
        format!("node {from} has no replica of that shard")
    } else if voters.contains(&to) {
        format!("node {to} already has a replica of that shard")
    } else if !layout.has_room(to, asked.shard) {
        format!("not enough disk space on node {to} for that shard")
    } else if !layout.allows(&asked) {
        format!(
            "node {to} cannot accept a replica now, or the shard has no leader or no quorum; check `talus cluster status`"
        )
    } else if layout.has_old_learner(&asked) {
        format!("node {to} still has a learner from an earlier move; retry after it is removed")
    } else if layout.would_revert(&asked) {
        format!(
            "the shard would have too many voters in the zone of node {to}; choose a node in another zone, or set shards.repair_after_s to 0"
        )
    } else {
        let moves = Vec::from_iter(plan.moves().chain([asked]));
        plan.set_moves(moves);
        plan.queue = None;
        return Ok(());
    };
    Err(Refusal::new(Code::Conflict, conflict))
}

/// Cancels all moves that are not required, and pauses balancing.
pub fn cancel_moves(server: &Server, map: &Map, plan: &mut Plan) -> Result<(), Refusal> {
    let layout = layout_for(&server.shards.load(), &server.config.config(), map, plan);
    let (required, optional): (Vec<_>, Vec<_>) = plan.moves().partition(|it| layout.needs(it));
    if optional.is_empty() && !required.is_empty() {
        let text = "the shard needs this move, so it would restart if cancelled";
        return Err(Refusal::new(Code::Conflict, text).help(
            "to keep a node that is being removed, run `talus cluster undrain`; to stop automatic repair, set shards.repair_after_s to 0",
        ));
    }
    plan.set_moves(required);
    (plan.queue, plan.is_balancing) = (None, false);
    Ok(())
}
