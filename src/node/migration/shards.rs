//! Brings the data shards into and out of a migration.
//!
//! The system shard first commits the decision as a [`Transition`]. Carrying it out is idempotent, so both the node that
//! received the request and the leader do so, and it completes even if either of them fails.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::join_all;
use resp::Reply;
use storage::SLOTS;

use super::{Migration, latest, refusal};
use talus_admin::{Code, Refusal};
use talus_commands::follow::{Follow, ShardState, ShardStep};
use talus_migrate::{Progress, Transition, follow};
use talus_server::{Server, Shards};

/// Sends steps to the shards that start at these slots, concurrently. Fails if any of them does.
async fn send(shards: &Shards, steps: Vec<(u16, ShardStep)>) -> Result<Vec<Reply>, Refusal> {
    let mut sent = Vec::new();
    for (first, step) in steps {
        shards.learn(first);
        sent.push(async move {
            match shards.carry_out_at(first, step.into_request()).await {
                Reply::Error(error) => {
                    let refusal = refusal(&error);
                    Err(Refusal {
                        message: format!("shard {first}: {}", refusal.message),
                        ..refusal
                    })
                }
                reply => Ok(reply),
            }
        });
    }
    join_all(sent).await.into_iter().collect()
}

/// The state of every data shard, by its first slot.
async fn survey(shards: &Shards) -> Result<BTreeMap<u16, ShardState>, Refusal> {
    shards.learn(0);
    let mut states = BTreeMap::<u16, ShardState>::new();
    let mut pending = Vec::from_iter(shards.routes().iter().map(|route| route.first()));
    while !pending.is_empty() {
        let steps = Vec::from_iter(pending.iter().map(|first| (*first, ShardStep::Inspect)));
        let replies = send(shards, steps).await?;
        for (first, reply) in pending.into_iter().zip(replies) {
            let state = ShardState::from_reply(&reply).ok_or_else(|| {
                Refusal::new(Code::Conflict, format!("shard {first} did not report its state"))
            })?;
            states.insert(first, state);
        }
        let ends = states.values().map(|state| state.end);
        pending = ends.filter(|end| *end < SLOTS && !states.contains_key(end)).collect();
    }
    Ok(states)
}

/// Gives every shard the current feature level and functions.
async fn spread(shards: &Shards) -> Result<(), Refusal> {
    shards.learn(0);
    shards.spread_common().await.map_err(|_| {
        Refusal::new(Code::NoLeader, "a shard is unavailable").help("run talus cluster health")
    })
}

/// The slots of each data shard. Fails unless all of them can join a migration.
pub(super) async fn empty_layout(server: &Server) -> Result<Vec<Range<u16>>, Refusal> {
    let shards = server.shards.load_full();
    release_orphans(server).await?;
    let states = survey(&shards).await?;
    if shards.map().plan.splits.iter().any(|slot| !states.contains_key(slot)) {
        return Err(Refusal::new(Code::Conflict, "a split is in progress")
            .help("start again when talus cluster shards reports steady"));
    }
    if let Some((first, _)) = states.iter().find(|(_, state)| !state.databases.is_empty()) {
        let why = format!("the cluster has keys in shard {first}, which would be lost");
        return Err(Refusal::new(Code::Conflict, why).help("migrate into an empty cluster"));
    }
    Ok(states.iter().map(|(first, state)| *first..state.end).collect())
}

/// Unblocks shards that a restore or recovery has put back into a migration that is over. Returns their number.
pub(super) async fn release_orphans(server: &Server) -> Result<usize, Refusal> {
    let shards = server.shards.load_full();
    spread(&shards).await?;
    let states = survey(&shards).await?;
    // Read last: a shard joins a migration only after the system shard has recorded it.
    let running = latest(&shards.system).await?.map(|(_, progress)| progress.id);
    let steps = Vec::from_iter(states.iter().filter_map(|(first, state)| {
        let id = state.migration.filter(|id| Some(*id) != running)?;
        Some((*first, ShardStep::Close { id, requests: Vec::new() }))
    }));
    Ok(send(&shards, steps).await?.len())
}

/// Fails unless every data shard is available and has all that `progress` counts as applied.
pub(super) async fn confirm(migration: &Migration<'_>, progress: &Progress) -> Result<(), Refusal> {
    if migration.plan.shards.is_empty() {
        return Ok(());
    }
    let shards = migration.server.shards.load_full();
    let states = survey(&shards).await?;
    // A shard must have the source's functions before it accepts writes.
    spread(&shards).await?;
    // A concurrent cutover or abort may have closed the shards.
    latest(migration.replica).await?;
    migration.load()?;
    let checked = states.iter().try_for_each(|(at, it)| follow::check_shard(progress, *at, it));
    checked.map_err(|why| Refusal::new(Code::Conflict, why.to_string()))
}

/// Carries out the pending transition, if there is one. A start that a shard rejects is undone, and returns the reason.
pub(super) async fn finish_transition(migration: &Migration<'_>) -> Result<(), Refusal> {
    if migration.plan.shards.is_empty() {
        return Ok(());
    }
    let (shards, mut outcome) = (migration.server.shards.load_full(), Ok(()));
    while let Some(progress) = migration.current().await? {
        let Some(transition) = progress.transition else { break };
        let step = match (transition, send(&shards, steps(migration, transition)).await) {
            (Transition::Start, Ok(_)) => progress.enter(None),
            (Transition::Start, Err(why)) if why.code == Code::Conflict => {
                outcome = Err(why);
                progress.enter(Some(Transition::Abort))
            }
            (_, Err(why)) => return Err(why),
            (_, Ok(_)) => {
                spread(&shards).await?;
                Follow { expected: progress.of_epoch(), ..Follow::default() }
            }
        };
        migration.propose_in_epoch(&progress, step).await?;
    }
    outcome
}

fn steps(migration: &Migration<'_>, transition: Transition) -> Vec<(u16, ShardStep)> {
    let id = migration.id;
    let step = |end| match transition {
        Transition::Start => ShardStep::Open { id, end },
        Transition::Cutover => ShardStep::Close { id, requests: Vec::new() },
        Transition::Abort => ShardStep::Close { id, requests: vec![(0, vec!["FLUSHALL".into()])] },
    };
    migration.plan.shards.iter().map(|slots| (slots.start, step(slots.end))).collect()
}
