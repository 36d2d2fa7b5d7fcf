//! Ends a live migration with a cutover or an abort.
//!
//! A cutover blocks writes on the source, drains every stream and then proposes the final step. Blocking a Redis
//! Cluster can fail halfway, so that cutover is undone on failure; [`Stage`] makes this safe.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Migration, latest, none, shards};
use talus_admin::{Code, Refusal};
use talus_base::clock::unix_seconds;
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::follow::Follow;
use talus_migrate::source::{self, Survey};
use talus_migrate::{Cutover, Progress, Stage, Transition, follow};
use talus_server::{Replica, Server};

/// How long a cutover waits for replication to catch up, each time that it does.
const CATCH_UP_MAX: Duration = Duration::from_secs(15);
/// After this time, a node that began to unblock the source is presumed dead. It exceeds the timeouts involved.
const UNBLOCK_SECONDS_MAX: u64 = 120;
/// The leader's updates of the plan can conflict with a change of stage.
const STAGE_ATTEMPTS: usize = 3;

const STOP_MANUALLY: &str =
    "stop all writes to the source yourself, then retry with --source-stopped";
/// Advice for when it is unknown whether the migration has ended, or how.
const RESET_MANUALLY: &str = "if the migration has ended and clients should keep using the source, \
     reset its min-replicas-to-write";

pub(super) async fn cut_over(migration: &Migration<'_>, how: Cutover) -> Result<String, Refusal> {
    let committed =
        migration.current().await?.filter(|it| it.transition == Some(Transition::Cutover));
    let (last, notes) = match committed {
        Some(last) => (last, String::new()),
        None => commit_cutover(migration, how).await?,
    };
    if how == Cutover::Stop {
        // It refuses writes either way.
        let _ = migration.at_source(source::retire).await;
    }
    let finished = shards::finish_transition(migration).await;
    finished.map_err(|why| why.help(Transition::Cutover.description()))?;
    let reached = match last.streams().count() {
        1 => format!("offset {} of", last.offset().unwrap_or_default()),
        masters => format!("replicated the {masters} masters of the Redis Cluster at"),
    };
    Ok(format!(
        "clients may turn to this cluster: it has {reached} {}{notes}{}",
        migration.plan.server,
        last.left_out().lines("\nleft out").trim_end()
    ))
}

/// Makes the cutover final. Returns the last progress, and notes for the operator.
async fn commit_cutover(
    migration: &Migration<'_>,
    how: Cutover,
) -> Result<(Progress, String), Refusal> {
    let (mut last, mut notes) = (migration.load()?.1, String::new());
    if last.offset().is_none() {
        let why = last.problem().map(|problem| format!(": {problem}")).unwrap_or_default();
        return Err(Refusal::new(
            Code::Conflict,
            format!("the copy of the source is not complete yet{why}"),
        )
        .help("see talus migrate status"));
    }
    match how {
        Cutover::Gone => {
            let stop = last.problem().filter(|_| last.has_stopped());
            notes.extend(stop.map(|why| format!("\nwarning: the migration had stopped: {why}")));
        }
        Cutover::Stopped => last = drain(migration).await?.0,
        Cutover::Stop => (last, notes) = stop_source(migration).await?,
    }
    let step = match migration.plan.shards.is_empty() {
        true => Follow { expected: last.of_epoch(), ..Follow::default() },
        false => last.enter(Some(Transition::Cutover)),
    };
    match migration.propose(step).await {
        Ok(()) => Ok((last, notes)),
        Err(why) if how == Cutover::Stop => Err(left_blocked(why)),
        Err(why) => Err(why),
    }
}

/// Blocks and drains the source. Returns the final progress, and notes for the operator.
async fn stop_source(migration: &Migration<'_>) -> Result<(Progress, String), Refusal> {
    drain(migration).await?;
    migration.at_source(source::check_stoppable).await.map_err(|it| it.help(STOP_MANUALLY))?;
    let own = Stage::Blocking(rand::random());
    let begin = |stage| match stage {
        Stage::Unblocking(since) if unix_seconds() < since + UNBLOCK_SECONDS_MAX => None,
        Stage::Completing => Some(stage),
        _ => Some(own),
    };
    advance(migration, begin).await?;
    match block_and_drain(migration).await {
        Ok(done) => {
            let complete = |it| [own, Stage::Completing].contains(&it).then_some(Stage::Completing);
            advance(migration, complete).await.map(|()| done).map_err(left_blocked)
        }
        Err(refusal) if migration.plan.cluster.is_some() => {
            Err(undo(migration, own, refusal).await)
        }
        Err(refusal) => Err(refusal),
    }
}

async fn block_and_drain(migration: &Migration<'_>) -> Result<(Progress, String), Refusal> {
    let blocked = migration.at_source(source::stop_writes).await;
    let failed = blocked.map_err(|refusal| refusal.help(STOP_MANUALLY))?;
    let (progress, survey) = drain(migration).await.map_err(left_blocked)?;
    if !survey.is_all_stopped() {
        let why = "a master of the source accepts writes again; it may have restarted";
        return Err(Refusal::new(Code::Conflict, why).help("cut over again"));
    }
    let warnings = String::from_iter(failed.iter().map(|node| {
        format!(
            "\nwarning: the failed node {node} was not blocked; do not let it rejoin the source"
        )
    }));
    Ok((progress, format!(", which refuses writes from now on{warnings}")))
}

/// Unblocks a Redis Cluster after a failed cutover, unless another cutover relies on the block.
async fn undo(migration: &Migration<'_>, own: Stage, refusal: Refusal) -> Refusal {
    let unblocking = Stage::Unblocking(unix_seconds());
    if advance(migration, |stage| (stage == own).then_some(unblocking)).await.is_err() {
        return left_blocked(refusal);
    }
    let resumed = migration.at_source(source::resume_writes).await;
    // If this fails, the stage times out.
    let _ = advance(migration, |stage| (stage == unblocking).then_some(Stage::Idle)).await;
    refusal.help(match resumed {
        Ok(_) => format!(
            "the cutover was undone, and the source accepts writes; remove the cause and cut over \
             again, or {STOP_MANUALLY}"
        ),
        Err(why) => format!(
            "the cutover was undone except on these nodes, whose min-replicas-to-write may need a \
             reset: {}",
            why.message
        ),
    })
}

fn left_blocked(refusal: Refusal) -> Refusal {
    refusal
        .help(format!("the source refuses writes now: cut over again, or abort; {RESET_MANUALLY}"))
}

/// Changes the stage of a Redis Cluster's cutover atomically. Fails if `next` rejects the current stage.
async fn advance(
    migration: &Migration<'_>,
    next: impl Fn(Stage) -> Option<Stage>,
) -> Result<(), Refusal> {
    let mut outcome = Ok(());
    for _ in 0..STAGE_ATTEMPTS {
        latest(migration.replica).await?;
        let mut plan = migration.load()?.0;
        let Some(cluster) = &mut plan.cluster else { break };
        cluster.cutover = next(cluster.cutover).ok_or_else(|| {
            Refusal::new(Code::Conflict, "another cutover is running")
                .help(format!("retry when it has ended, or after {UNBLOCK_SECONDS_MAX} seconds"))
        })?;
        outcome = migration.propose(plan.update()).await;
        if !outcome.as_ref().is_err_and(|refusal| refusal.code == Code::Conflict) {
            break;
        }
    }
    outcome
}

/// Catches up with the source. A second round notices a failover, restart or resharding during the first.
async fn drain(migration: &Migration<'_>) -> Result<(Progress, Survey), Refusal> {
    let deadline = Instant::now() + CATCH_UP_MAX;
    catch_up(migration, deadline).await?;
    migration.at_source(source::check_functions).await?;
    let (progress, survey) = catch_up(migration, deadline).await?;
    shards::confirm(migration, &progress).await?;
    Ok((progress, survey))
}

/// Waits until everything is applied that the source's masters have now.
async fn catch_up(
    migration: &Migration<'_>,
    deadline: Instant,
) -> Result<(Progress, Survey), Refusal> {
    let help = "if the source is permanently lost, use --source-gone to cut over with the data received \
         so far";
    let survey = migration.at_source(|plan, server| Ok(Survey::of_masters(plan, server))).await?;
    let survey = survey.map_err(|why| {
        let is_permanent = why.kind() == ErrorKind::InvalidData;
        Refusal::new(Code::Conflict, why.to_string()).help(if is_permanent {
            "run talus migrate abort"
        } else {
            help
        })
    })?;
    loop {
        let progress = migration.load()?.1;
        if !progress.has_stopped() && survey.lag(&progress) == Some(0) {
            return Ok((progress, survey));
        }
        if progress.has_stopped() || Instant::now() > deadline {
            let why = progress.problem().unwrap_or("the lag is too large");
            return Err(Refusal::new(
                Code::Conflict,
                format!("the cluster has not caught up with the source: {why}"),
            ));
        }
        sleep(Duration::from_millis(5)).await;
    }
}

pub(super) async fn abort(migration: &Migration<'_>) -> Result<String, Refusal> {
    commit_abort(migration).await?;
    let of_source = match migration.at_source(source::resume_writes).await {
        Ok(true) => "; the source accepts writes again".into(),
        Ok(false) => String::new(),
        Err(why) => {
            format!("; if a cut-over had begun, reset min-replicas-to-write at the source ({why})")
        }
    };
    let finished = shards::finish_transition(migration).await;
    finished.map_err(|why| why.help(format!("{}{of_source}", Transition::Abort.description())))?;
    Ok(format!("the migration has ended, and the cluster is empty again{of_source}"))
}

/// Succeeds only if no cutover can complete any more.
async fn commit_abort(migration: &Migration<'_>) -> Result<(), Refusal> {
    let unknown = |why: Refusal| why.help(format!("abort again; {RESET_MANUALLY}"));
    let deleting = |step: Follow| Follow { requests: follow::delete_all(), ..step };
    if migration.plan.shards.is_empty() {
        return migration.propose(deleting(Follow::default())).await.map_err(unknown);
    }
    loop {
        let progress =
            migration.current().await.and_then(|it| it.ok_or_else(none)).map_err(unknown)?;
        let step = match progress.transition {
            None | Some(Transition::Start) => deleting(progress.enter(Some(Transition::Abort))),
            Some(Transition::Abort) => return Ok(()),
            Some(Transition::Cutover) => {
                return Err(Refusal::new(Code::Conflict, "it is too late to abort")
                    .help(Transition::Cutover.description()));
            }
        };
        if migration.propose_in_epoch(&progress, step).await.map_err(unknown)? {
            return Ok(());
        }
    }
}

/// Handles an abort while the system shard records no migration. A restored data shard may still be part of one.
pub(super) async fn abort_leftovers(server: &Server, replica: &Replica) -> Result<String, Refusal> {
    if !replica.current.load().is_split() || replica.level() < COMPATIBILITY_LEVEL {
        return Err(none());
    }
    match shards::release_orphans(server).await? {
        0 => Err(none()),
        count => Ok(format!(
            "shards that an earlier migration still blocked: {count}; they keep their keys and \
             accept writes again"
        )),
    }
}
