//! A live migration from Redis: the leader runs its follower, and any node begins, tells and ends it, by the log.
//!
//! Invariants
//! * Clients may write here only after the source has stopped taking writes and its last one is applied, unless the
//!   operator has said that it is gone.
//! * Only an abort that is known to be applied lets the source take writes again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use resp::Reply;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::api::backend::stay;
use talus_admin::migration::Order;
use talus_admin::{Code, Done, Refusal};
use talus_commands::MIGRATION_LEVEL;
use talus_commands::follow::{Follow, OUTDATED};
use talus_migrate::source::{self, State};
use talus_migrate::{Cutover, Endpoint, Phase, Progress, Source, Status, follow};
use talus_server::{Replica, Server};

/// Between two looks at whether this node is to follow, and between two tries.
const PERIOD: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(1);
/// How long a cut-over waits for the lag to go, before it stops the source and again after.
const CATCH_UP_MAX: Duration = Duration::from_secs(15);
/// Between the two looks from which the time that is left follows.
const SAMPLE: Duration = Duration::from_millis(500);

/// For when nobody knows whether a migration has ended, or how.
const BY_HAND: &str = "if the migration has ended and clients should keep using the source, reset its \
     min-replicas-to-write";

/// Follows the source whenever this node leads and there is one.
pub(super) async fn run(server: Arc<Server>) {
    loop {
        sleep(PERIOD).await;
        let replica = server.replica.load_full();
        // A new leader may not have applied yet how far the one before has come.
        if due(&replica).is_some()
            && replica.consensus.read_index().await.is_ok()
            && let Some((source, progress)) = due(&replica)
        {
            let address = source.server.to_string();
            if let Some(why) = follow_while_due(&server, replica, source, progress).await {
                tracing::warn!("the migration from {address} was interrupted: {why}");
                sleep(RETRY).await;
            }
        }
    }
}

fn load(replica: &Replica) -> Option<(Source, Progress)> {
    let loaded = Progress::load(&replica.current.load().view(0, 0));
    loaded.unwrap_or_else(|fault| talus_base::fault::fatal(&fault))
}

fn due(replica: &Replica) -> Option<(Source, Progress)> {
    let leads = replica.consensus.watch().borrow().is_leader();
    leads.then(|| load(replica))?.filter(|(_, progress)| !progress.has_stopped)
}

/// Returns why the follower has failed, unless it was told to end.
async fn follow_while_due(
    server: &Server,
    replica: Arc<Replica>,
    source: Source,
    progress: Progress,
) -> Option<io::Error> {
    let (id, is_wanted) = (progress.id, Arc::new(AtomicBool::new(true)));
    let (config, log_time) = (server.config.config(), replica.current.load().log_time());
    let (weak, wanted) = (Arc::downgrade(&replica), Arc::clone(&is_wanted));
    let mut ended = beside(move || {
        let propose = |request| match weak.upgrade() {
            Some(replica) => futures::executor::block_on(replica.carry_out(request)),
            None => talus_replication::router::uncertain().into(),
        };
        let node = follow::Node {
            propose: &propose,
            is_wanted: &|| wanted.load(Ordering::Relaxed),
            log_time,
            string_bytes_max: config.server.bulk_bytes_max.0,
            unit_bytes_max: config.raft.entry_bytes_max.as_usize(),
        };
        follow::follow(&node, &source, progress)
    });
    loop {
        if let Ok(why) = timeout(PERIOD, &mut ended).await {
            return Some(why.unwrap_or_else(|_| no_thread()));
        }
        if due(&replica).is_none_or(|(_, progress)| progress.id != id) {
            is_wanted.store(false, Ordering::Relaxed);
            return None;
        }
    }
}

/// Does something that blocks on a thread of its own, for which a node that stops does not wait.
fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (tell, told) = oneshot::channel();
    let thread = std::thread::Builder::new().name("migration".into()).stack_size(raft::STACK_BYTES);
    // Without a thread, the receiver hears that nothing will come.
    let _ = thread.spawn(move || drop(tell.send(work())));
    told
}

fn no_thread() -> io::Error {
    io::Error::other("the migration thread failed")
}

async fn at_source<T: Send + 'static>(
    source: &Source,
    ask: fn(&Endpoint) -> io::Result<T>,
) -> Result<T, Refusal> {
    let endpoint = source.server.clone();
    let answer = beside(move || ask(&endpoint)).await.unwrap_or_else(|_| Err(no_thread()));
    answer.map_err(|why| Refusal::new(Code::Conflict, why.to_string()))
}

/// The migration as it is now, for all that anybody knows.
async fn latest(replica: &Replica) -> Result<Option<(Source, Progress)>, Refusal> {
    stay(replica)?;
    let barrier = replica.consensus.read_index().await;
    barrier.map_err(|why| Refusal::new(Code::NoLeader, why.to_string()))?;
    Ok(load(replica))
}

fn none() -> Refusal {
    Refusal::new(Code::Conflict, "no migration is running")
}

/// How the migration is doing.
pub(super) async fn status(replica: Arc<Replica>) -> Result<Status, Refusal> {
    let left = |status: &Status| match status.phase {
        Phase::Copying => Some(status.keys_at_source?.saturating_sub(status.keys_copied)),
        Phase::Following => status.lag_bytes,
        Phase::None | Phase::Stopped => None,
    };
    let (first, begun) = (look(&replica).await?, Instant::now());
    let Some(before @ 1..) = left(&first) else {
        return Ok(Status { seconds_left: left(&first), ..first });
    };
    sleep(SAMPLE).await;
    let second = look(&replica).await?;
    let after = left(&second).filter(|after| *after < before && second.phase == first.phase);
    let seconds =
        |after: u64| begun.elapsed().as_secs_f64() * after as f64 / (before - after) as f64;
    Ok(Status { seconds_left: after.map(|after| seconds(after).ceil() as u64), ..second })
}

async fn look(replica: &Replica) -> Result<Status, Refusal> {
    let Some((source, progress)) = latest(replica).await? else { return Ok(Status::default()) };
    let state = at_source(&source, State::of).await;
    Ok(Status {
        phase: progress.phase(),
        source: Some(source.server.to_string()),
        copies: progress.copies,
        keys_copied: progress.keys,
        keys_at_source: state.as_ref().ok().map(|state| state.keys),
        offset: progress.replication_id.is_some().then_some(progress.offset),
        lag_bytes: state.as_ref().ok().and_then(|state| state.lag(&progress)),
        seconds_left: None,
        is_source_stopped: state.as_ref().is_ok_and(|state| state.is_stopped),
        left_out: progress.left_out,
        problem: progress.problem.or(state.err().map(|refusal| refusal.message)),
    })
}

/// Begins or ends it.
pub(super) async fn carry_out(replica: Arc<Replica>, order: Order) -> Result<Done, Refusal> {
    let message = match (order, latest(&replica).await?) {
        (Order::Start(source), None) => start(&replica, &source).await?,
        (Order::Start(source), Some((running, progress)))
            if *source == running && !progress.has_stopped =>
        {
            format!("the cluster follows {} already", running.server)
        }
        (Order::Start(_), Some((running, _))) => {
            let refusal = Refusal::new(
                Code::Conflict,
                format!("a migration from {} already exists", running.server),
            );
            return Err(refusal.help("run talus migrate abort to cancel it"));
        }
        (Order::Cutover(how), Some((source, _))) => cut_over(&replica, &source, how).await?,
        (Order::Abort, Some((source, _))) => abort(&replica, &source).await?,
        (Order::Cutover(_) | Order::Abort, None) => return Err(none()),
    };
    tracing::info!("{message}");
    Ok(Done { message, id: None, index: None })
}

async fn propose(replica: &Replica, step: Follow) -> Result<(), Refusal> {
    let Reply::Error(error) = replica.carry_out(step.into_request()).await else { return Ok(()) };
    let (code, text) = (error.code(), error.to_string());
    let refusal = match code.as_str() {
        "UNCERTAIN" => Refusal::new(Code::Timeout, text),
        "CLUSTERDOWN" => Refusal::new(Code::NoLeader, text),
        OUTDATED => Refusal::new(Code::Conflict, "the migration state changed during this request"),
        _ => return Err(Refusal::new(Code::Conflict, text.trim_start_matches("ERR "))),
    };
    Err(refusal.help("run talus migrate status to see the current state"))
}

async fn start(replica: &Replica, source: &Source) -> Result<String, Refusal> {
    if replica.current.load().is_split() {
        let refusal =
            Refusal::new(Code::Conflict, "live migration into a sharded cluster is not supported");
        return Err(refusal.help("migrate into a new, unsharded cluster and split it afterwards"));
    }
    if replica.level() < MIGRATION_LEVEL {
        let refusal = Refusal::new(
            Code::Conflict,
            format!("live migration needs feature level {MIGRATION_LEVEL}"),
        );
        return Err(refusal.help("run talus cluster status to see which nodes need an upgrade"));
    }
    at_source(source, State::of).await?;
    let progress =
        Progress { id: rand::random(), epoch: rand::random(), ..Progress::default() }.row();
    let row = serde_json::to_vec(source).expect("it is plain data").into();
    propose(replica, Follow { progress, source: row, ..Follow::default() }).await?;
    Ok(format!("the cluster follows {}, and refuses writes until the cut-over", source.server))
}

async fn cut_over(replica: &Replica, source: &Source, how: Cutover) -> Result<String, Refusal> {
    let progress = load(replica).ok_or_else(none)?.1;
    if progress.replication_id.is_none() {
        return Err(Refusal::new(Code::Conflict, "the initial copy is not complete yet")
            .help("see talus migrate status"));
    }
    let mut last = if how == Cutover::Gone { progress } else { catch_up(replica, source).await? };
    let stopped = |refusal: Refusal| match how {
        Cutover::Stop => refusal
            .help(format!("the source refuses writes now: cut over again, or abort; {BY_HAND}")),
        _ => refusal,
    };
    if how == Cutover::Stop {
        let help = "stop all writes to the source yourself, then retry with --source-stopped";
        at_source(source, source::stop_writes).await.map_err(|refusal| refusal.help(help))?;
        last = catch_up(replica, source).await.map_err(stopped)?;
    }
    propose(replica, Follow { expected: last.of_epoch(), ..Follow::default() })
        .await
        .map_err(stopped)?;
    if how == Cutover::Stop {
        // It refuses writes either way.
        let _ = at_source(source, source::retire).await;
    }
    let (address, offset) = (&source.server, last.offset);
    let refuses = if how == Cutover::Stop { ", which refuses writes from now on" } else { "" };
    let left_out = last.left_out.lines("\nleft out");
    Ok(format!(
        "clients may turn to this cluster: it has offset {offset} of {address}{refuses}{}",
        left_out.trim_end()
    ))
}

/// Waits until all is applied that the source has now, or its master.
async fn catch_up(replica: &Replica, source: &Source) -> Result<Progress, Refusal> {
    let help = "if the source is permanently lost, use --source-gone to cut over with the data received \
         so far";
    let state = at_source(source, State::of_master).await.map_err(|refusal| refusal.help(help))?;
    let deadline = Instant::now() + CATCH_UP_MAX;
    loop {
        let progress = load(replica).ok_or_else(none)?.1;
        if state.lag(&progress) == Some(0) {
            return Ok(progress);
        }
        if progress.has_stopped || Instant::now() > deadline {
            let why = progress.problem.unwrap_or_else(|| "the lag is too large".into());
            return Err(Refusal::new(
                Code::Conflict,
                format!("the cluster has not caught up with the source: {why}"),
            ));
        }
        sleep(Duration::from_millis(5)).await;
    }
}

async fn abort(replica: &Replica, source: &Source) -> Result<String, Refusal> {
    let ended = propose(replica, Follow { requests: follow::delete_all(), ..Follow::default() });
    ended.await.map_err(|refusal| refusal.help(format!("abort again; {BY_HAND}")))?;
    let of_source = match at_source(source, source::resume_writes).await {
        Ok(true) => "; the source accepts writes again".into(),
        Ok(false) => String::new(),
        Err(why) => {
            format!("; if a cut-over had begun, reset min-replicas-to-write at the source ({why})")
        }
    };
    Ok(format!("the migration has ended, and the cluster is empty again{of_source}"))
}
