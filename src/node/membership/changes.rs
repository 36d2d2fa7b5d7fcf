//! What an operator asks of the leader: who is a member, who votes, who leads.
//!
//! Invariants
//! * Asking again is harmless: what is as asked for already succeeds, and nothing is proposed.
//! * Whatever force overrides is told to whoever asked, and logged before it is done.

use std::sync::Arc;
use std::time::Duration;

use raft::{MembershipError, Node, NodeId, Status};

use super::drain;
use crate::api::backend::{facts, stay};
use crate::api::service::ask_leader;
use crate::maintenance::verify;
use crate::shards::vacate;
use talus_admin::backend::NewMember;
use talus_admin::{Action, ClusterFacts, Code, Done, Preflight, Refusal};
use talus_server::shards::map::Move;
use talus_server::{Replica, Server};

/// How long an action follows the leadership: it moves once for a leader that is to go itself.
const FOLLOW_MAX: Duration = Duration::from_secs(15);

/// Runs an action at whoever leads. A leader that has to go first hands over, and whoever leads
/// then does the rest.
pub(crate) async fn run_at_leader(server: &Arc<Server>, action: Action) -> Result<Done, Refusal> {
    const PAUSE: Duration = Duration::from_millis(100);
    let deadline = talus_base::clock::now() + FOLLOW_MAX;
    let mut moved = false;
    loop {
        let replica = server.replica.load_full();
        stay(&replica)?;
        let ran = match replica.consensus.status().is_leader() {
            true => run_here(server, &action).await,
            false => ask_leader(&replica, &action).await,
        };
        match (ran, concerned_if_applied(&action, &replica.consensus.status())) {
            (Err(it), _) if it.code == Code::NotLeader && talus_base::clock::now() < deadline => {
                moved = true;
            }
            // A leader that was replaced in the middle of the change has left the rest to the next.
            (Err(_), Some(id)) if moved => return Ok(done(&action, id, &replica)),
            (ran, _) => return ran,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs an action at this node, which must lead.
pub(crate) async fn run_here(server: &Arc<Server>, action: &Action) -> Result<Done, Refusal> {
    let replica = server.replica.load_full();
    if let Some(id) = already(&replica, action).await {
        let done = done(action, id, &replica);
        return Ok(Done {
            message: format!("{}; nothing has changed", as_it_is(action, id)),
            ..done
        });
    }
    let loss = match action.is_forced() {
        true => preflight(server, action).await.ok().and_then(|preflight| preflight.loss),
        false => None,
    };
    let ran = make(server, &replica, action);
    let Some(loss) = loss else { return ran.await };
    tracing::warn!(?action, "forced, although {loss}");
    let told = |message| format!("{message}; forced, although {loss}");
    let done = ran.await.map_err(|it| Refusal { message: told(it.message), ..it })?;
    Ok(Done { message: told(done.message), ..done })
}

/// Makes the change.
async fn make(server: &Arc<Server>, replica: &Replica, action: &Action) -> Result<Done, Refusal> {
    let consensus = &replica.consensus;
    let done = |id: NodeId| done(action, id, replica);
    match *action {
        Action::AddLearner { ref member } => {
            return Ok(done(consensus.join(node_of(member)).await?));
        }
        Action::Transfer { to } => return Ok(done(consensus.transfer_leader(to).await?)),
        Action::Promote { id, force } => consensus.promote(id, force).await?,
        Action::Demote { id, force } => consensus.demote(id, force).await?,
        Action::Remove { id, force: false } if server.is_split() => {
            remove_when_vacant(server, replica, id).await?
        }
        Action::Remove { id, force } => consensus.remove(id, force).await?,
        Action::Replace { id, with, force: false } if server.is_split() => {
            replace_when_vacant(server, replica, id, with).await?
        }
        Action::Replace { id, with, force } => consensus.replace(id, with, force).await?,
        Action::Drain { id, force } => drain::begin(server, id, force).await?,
        Action::Undrain { id } => {
            if !drain::end(server, id).await? {
                let message = format!("node {id} stays a member, but it does not answer");
                return Ok(Done { message, ..done(id) });
            }
        }
        Action::Rebuild { id } => verify::rebuild(server, id).await?,
    }
    Ok(done(action.member().unwrap_or_default()))
}

/// Its replicas go first, unless the system shard could not do without it.
async fn remove_when_vacant(server: &Server, replica: &Replica, id: NodeId) -> Result<(), Refusal> {
    let (consensus, status) = (&replica.consensus, replica.consensus.status());
    if status.voters.contains(&id) {
        consensus.check_votes(Some(id), None).await?;
    }
    if status.members.contains_key(&id) {
        vacate::run(server, id).await?;
    }
    Ok(consensus.remove(id, false).await?)
}

/// Only a voter takes replicas, unless the system shard can have no more: then `with` gets its vote last.
async fn replace_when_vacant(
    server: &Server,
    replica: &Replica,
    id: NodeId,
    with: NodeId,
) -> Result<(), Refusal> {
    let (consensus, voters) = (&replica.consensus, replica.consensus.status().voters);
    if !voters.contains(&with) {
        if voters.len() >= raft::VOTERS_MAX {
            consensus.check_votes(Some(id), Some(with)).await?;
            vacate::run(server, id).await?;
            return Ok(consensus.replace(id, with, false).await?);
        }
        vacate::check_replacement(server, id, with).await?;
        consensus.promote(with, false).await?;
    }
    remove_when_vacant(server, replica, id).await
}

/// What an action would do at this node, which must lead.
pub(crate) async fn preflight(server: &Arc<Server>, action: &Action) -> Result<Preflight, Refusal> {
    let replica = server.replica.load_full();
    let facts = facts(server).await;
    if let Some(id) = already(&replica, action).await {
        let message = format!("{}; nothing would change", as_it_is(action, id));
        return Ok(Preflight::of(action, facts, message));
    }
    let (consensus, status) = (&replica.consensus, replica.consensus.status());
    let mut member = action.member();
    if let Some(id) = member.filter(|id| !status.members.contains_key(id)) {
        return Err(MembershipError::UnknownMember(id).into());
    }
    let is_silent = |id: NodeId| {
        facts.member(id).is_some_and(|it| it.term.is_none()) && !consensus.is_present(id)
    };
    let checked = match *action {
        Action::Undrain { id } if is_silent(id) && vacate::is_leaving(server, id) => {
            let message = format!("node {id} would stay a member, but it does not answer");
            return Ok(Preflight::of(action, facts, message));
        }
        Action::Drain { id, .. } | Action::Undrain { id } if is_silent(id) => {
            return Err(MembershipError::Silent(id).into());
        }
        // With shards a replacement takes two steps, and an earlier request may have completed one.
        Action::Replace { id, with, force: false } if server.is_split() => {
            let goes = status.is_full_member(id).then_some(id);
            let comes = (!status.voters.contains(&with)).then_some(with);
            consensus.check_votes(goes, comes).await
        }
        Action::AddLearner { ref member } => check_address(member, &status),
        Action::Transfer { to } => consensus.check_transfer(to).await.map(|to| member = Some(to)),
        Action::Drain { id, force: false } => {
            drain::await_others(server, id, talus_base::clock::now()).await
        }
        Action::Drain { id, .. } => drain::check(server, facts.clone(), id),
        Action::Undrain { .. } => Ok(()),
        Action::Rebuild { id } => Ok(verify::check_rebuild(server, &facts, id).await?),
        Action::Remove { id, .. } if !status.voters.contains(&id) => Ok(()),
        Action::Promote { .. }
        | Action::Demote { .. }
        | Action::Remove { .. }
        | Action::Replace { .. } => {
            let (goes, comes) = action.votes();
            consensus.check_votes(goes, comes).await
        }
    };
    let loss = checked.err().map(|why| loss(&why).filter(|_| action.is_forced()).ok_or(why));
    let losses =
        Vec::from_iter(loss.transpose()?.into_iter().chain(lost_shard(server, action).await));
    let loss = (!losses.is_empty()).then(|| losses.join("; "));
    let who = member.map_or_else(|| "the new node".into(), |id| format!("node {id}"));
    let moves = predict_moves(server, action, &facts).await?;
    let message = match moves.len() {
        0 => format!("{who} would {}", outcome(action).1),
        count => format!("{who} would {}; replica moves: {count}", outcome(action).1),
    };
    Ok(Preflight { loss, ..Preflight::with_moves(action, facts, message, &moves) })
}

/// The replica moves that an action causes, or the reason that the data shards prevent it.
async fn predict_moves(
    server: &Server,
    action: &Action,
    facts: &ClusterFacts,
) -> Result<Vec<Move>, Refusal> {
    Ok(match *action {
        _ if facts.shards.is_empty() => Vec::new(),
        Action::Remove { id, force: false } => vacate::check(server, id).await?,
        Action::Replace { id, with, force: false } => {
            vacate::check_replacement(server, id, with).await?
        }
        Action::Promote { id, .. } => {
            let wanted = server.config.now().shards.voters as usize;
            let short = facts
                .shards
                .iter()
                .filter(|it| it.voters.len() < wanted && !it.voters.contains(&id));
            short.map(|it| Move { shard: it.first, from: None, to: Some(id) }).collect()
        }
        // In a larger cluster, learners keep their replicas.
        Action::Demote { id, .. } if facts.members.len() < raft::VOTERS_MAX => {
            vacate::moves_off(server, id)
        }
        _ => Vec::new(),
    })
}

/// What it costs that force does not wait for the replicas of shards to leave a node.
async fn lost_shard(server: &Server, action: &Action) -> Option<String> {
    let (Action::Remove { id, force: true } | Action::Replace { id, force: true, .. }) = *action
    else {
        return None;
    };
    let refusal = vacate::check_dispensable(server, id).await.err()?;
    let cost = "its keys may be lost, and restarting a removed node does not restore a quorum";
    (refusal.code == Code::Conflict).then(|| format!("{}: {cost}", refusal.message))
}

fn check_address(new: &NewMember, status: &Status) -> Result<(), MembershipError> {
    match status.members.iter().find(|(_, node)| node.rpc == new.rpc) {
        Some((id, _)) => Err(MembershipError::AddressTaken { address: new.rpc.clone(), node: *id }),
        None => Ok(()),
    }
}

/// What it costs to override a refusal; none if force does not.
fn loss(refusal: &MembershipError) -> Option<String> {
    use MembershipError as E;
    let cost = match refusal {
        E::NoQuorum { .. } => {
            "without a quorum the cluster cannot serve clients or undo the change"
        }
        E::Refused(_) => "stopping the node may make the cluster unavailable",
        E::Silent(_) | E::Behind { .. } | E::AwaitsSnapshot(_) => {
            "the node increases the quorum size but cannot acknowledge writes yet"
        }
        E::Replica(id) => {
            return Some(format!("node {id} was started as a non-voting read replica"));
        }
        _ => return None,
    };
    Some(format!("{refusal}: {cost}"))
}

/// Whom an action concerns, if a quorum confirms that nothing is left to do.
async fn already(replica: &Replica, action: &Action) -> Option<NodeId> {
    let consensus = &replica.consensus;
    concerned_if_done(action, &consensus.status())?;
    consensus.read_index().await.ok()?;
    concerned_if_applied(action, &consensus.status())
}

/// Whom an action concerns, if it is done and no leader can undo that.
fn concerned_if_applied(action: &Action, status: &Status) -> Option<NodeId> {
    concerned_if_done(action, status).filter(|_| status.are_members_applied())
}

/// Whom an action concerns, if the members are as it wants them.
fn concerned_if_done(action: &Action, status: &Status) -> Option<NodeId> {
    let is_full = |id: &NodeId| status.is_full_member(*id);
    // An id is an index of the log: one beyond it was mistyped, not removed.
    let is_gone = |id: &NodeId| !status.members.contains_key(id) && *id <= status.last_log;
    let is_at = |id: &&NodeId, new: &NewMember| {
        status.members.get(id).is_some_and(|node| node.rpc == new.rpc && node.resp == new.resp)
    };
    let id = match action {
        Action::AddLearner { member } => status.learners.iter().find(|id| is_at(id, member)),
        Action::Promote { id, .. } => status.voters.get(id),
        Action::Demote { id, .. } => {
            status.learners.get(id).filter(|_| !status.is_full_member(*id))
        }
        Action::Remove { id, .. } => is_gone(id).then_some(id),
        Action::Replace { id, with, .. } => (is_gone(id) && is_full(with)).then_some(with),
        Action::Transfer { to } => to.as_ref().filter(|_| status.leader == *to),
        Action::Drain { .. } | Action::Undrain { .. } | Action::Rebuild { .. } => None,
    };
    id.copied().filter(|_| !status.is_joint())
}

fn done(action: &Action, id: NodeId, replica: &Replica) -> Done {
    let index = Some(replica.consensus.status().membership_index);
    Done { message: format!("node {id} {}", outcome(action).0), id: Some(id), index }
}

/// What is said when nothing is left to do. Whether an id was ever a member's is not known.
fn as_it_is(action: &Action, id: NodeId) -> String {
    match action {
        Action::Remove { .. } => format!("no member has the id {id}: it is removed, or mistyped"),
        _ => format!("node {id} {}", outcome(action).0),
    }
}

/// What is said of the member afterwards, and behind "would".
fn outcome(action: &Action) -> (&'static str, &'static str) {
    match action {
        Action::AddLearner { .. } | Action::Demote { .. } => ("is a learner", "be a learner"),
        Action::Promote { .. } => ("is a voter", "be a voter"),
        Action::Remove { .. } => ("is removed", "be removed"),
        Action::Replace { .. } => ("has taken over", "take over"),
        Action::Transfer { .. } => ("leads", "lead"),
        Action::Drain { .. } => ("is drained and may be stopped", "be drained"),
        Action::Undrain { .. } => ("is in service", "be in service"),
        Action::Rebuild { .. } => {
            ("is removed, and has joined again under a new id", "be removed, and join again")
        }
    }
}

fn node_of(member: &NewMember) -> Node {
    let NewMember { resp, rpc, http } = member.clone();
    Node { resp, rpc, http, reserved: true, ..Node::default() }
}
