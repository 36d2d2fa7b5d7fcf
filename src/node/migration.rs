//! A live migration from Redis: the leader runs its follower, and any node begins, tells and ends it, by the log.
//!
//! Invariants
//! * Clients may write here only after the source has stopped taking writes and its last one is applied, unless the
//!   operator has said that it is gone.
//! * The source takes writes again only if no cutover can complete: after an abort that is known to be applied, or
//!   while a failed cutover excludes all others.

mod cutover;
mod leader;
mod shards;
mod start;

use std::io;
use std::time::Duration;

use resp::{Reply, ReplyError};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::api::backend::stay;
use talus_admin::migration::Order;
use talus_admin::{Code, Done, Refusal};
use talus_commands::follow::{Follow, OUTDATED};
use talus_migrate::source::Survey;
use talus_migrate::{Endpoint, Keyring, Phase, Plan, Progress, Status, Transition};
use talus_server::{Replica, Server};

pub(super) use leader::run;

/// Between the two looks from which the time that is left follows.
const SAMPLE: Duration = Duration::from_millis(500);

/// The migration that was running when a request arrived.
struct Migration<'m> {
    server: &'m Server,
    replica: &'m Replica,
    id: u64,
    plan: Plan,
}

impl Migration<'_> {
    /// Its state on this node. Fails if it is ending or has ended, even if another migration has started since.
    fn load(&self) -> Result<(Plan, Progress), Refusal> {
        let (plan, progress) =
            load(self.replica).filter(|(_, it)| it.id == self.id).ok_or_else(none)?;
        match progress.transition {
            None | Some(Transition::Start) => Ok((plan, progress)),
            Some(ending) => Err(Refusal::new(Code::Conflict, ending.description())),
        }
    }

    /// Its progress after a read barrier; none if it has ended.
    async fn current(&self) -> Result<Option<Progress>, Refusal> {
        Ok(latest(self.replica).await?.map(|(_, it)| it).filter(|it| it.id == self.id))
    }

    async fn propose(&self, step: Follow) -> Result<(), Refusal> {
        propose(self.replica, &self.plan, step).await
    }

    /// Proposes a step that ends the epoch of `progress`. Returns false if the epoch has ended, but perhaps otherwise.
    async fn propose_in_epoch(&self, progress: &Progress, step: Follow) -> Result<bool, Refusal> {
        let Err(why) = self.propose(step).await else { return Ok(true) };
        let is_unchanged = self.current().await?.is_some_and(|it| it.epoch == progress.epoch);
        if is_unchanged { Err(why) } else { Ok(false) }
    }

    async fn at_source<T: Send + 'static>(
        &self,
        ask: fn(&Plan, &Endpoint) -> io::Result<T>,
    ) -> Result<T, Refusal> {
        let (plan, keyring) = (self.plan.clone(), keyring(self.server));
        blocking(move || ask(&plan, &keyring.open(&plan)?)).await
    }
}

fn load(replica: &Replica) -> Option<(Plan, Progress)> {
    let loaded = Progress::load(&replica.current.load().view(0, 0));
    loaded.unwrap_or_else(|fault| talus_server::damage::stop_node(replica, &fault))
}

fn keyring(server: &Server) -> Keyring {
    let level = server.replica.load().level();
    Keyring::new(&server.tls, &server.config.config().node.source_password_file, level)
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

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    let answer = beside(work).await.unwrap_or_else(|_| Err(no_thread()));
    answer.map_err(|why| Refusal::new(Code::Conflict, why.to_string()))
}

/// The migration as it is now, for all that anybody knows.
async fn latest(replica: &Replica) -> Result<Option<(Plan, Progress)>, Refusal> {
    stay(replica)?;
    let barrier = replica.consensus.read_index().await;
    barrier.map_err(|why| Refusal::new(Code::NoLeader, why.to_string()))?;
    Ok(load(replica))
}

fn none() -> Refusal {
    Refusal::new(Code::Conflict, "no migration is running")
}

/// How the migration is doing.
pub(super) async fn status(server: &Server) -> Result<Status, Refusal> {
    let left = |status: &Status| match status.phase {
        Phase::Copying => Some(status.keys_at_source?.saturating_sub(status.keys_copied)),
        Phase::Following => status.lag_bytes,
        Phase::None | Phase::Stopped => None,
    };
    let (first, begun) = (look(server).await?, Instant::now());
    let Some(before @ 1..) = left(&first) else {
        return Ok(Status { seconds_left: left(&first), ..first });
    };
    sleep(SAMPLE).await;
    let second = look(server).await?;
    let after = left(&second).filter(|after| *after < before && second.phase == first.phase);
    let seconds =
        |after: u64| begun.elapsed().as_secs_f64() * after as f64 / (before - after) as f64;
    Ok(Status { seconds_left: after.map(|after| seconds(after).ceil() as u64), ..second })
}

async fn look(server: &Server) -> Result<Status, Refusal> {
    let replica = &server.replica.load_full();
    let Some((plan, progress)) = latest(replica).await? else { return Ok(Status::default()) };
    let migration = Migration { server, replica, id: progress.id, plan };
    let survey = migration.at_source(Survey::of).await;
    Ok(Status {
        phase: progress.phase(),
        source: Some(migration.plan.server.to_string()),
        copies: progress.streams().map(|stream| stream.copies).max().unwrap_or_default(),
        keys_copied: progress.streams().map(|stream| stream.keys).sum(),
        keys_at_source: survey.as_ref().ok().map(Survey::keys),
        offset: progress.offset(),
        lag_bytes: survey.as_ref().ok().and_then(|survey| survey.lag(&progress)),
        seconds_left: None,
        is_source_stopped: survey.as_ref().is_ok_and(Survey::is_any_stopped),
        left_out: progress.left_out(),
        problem: progress.problem().map(String::from).or(survey.err().map(|it| it.message)),
    })
}

/// Begins or ends it.
pub(super) async fn carry_out(server: &Server, order: Order) -> Result<Done, Refusal> {
    let replica = &server.replica.load_full();
    let running = latest(replica).await?;
    let running = running.map(|(plan, it)| Migration { server, replica, id: it.id, plan });
    let message = match (order, &running) {
        (Order::Start(source), None) => start::start(server, replica, *source).await?,
        (Order::Start(source), Some(migration)) => start::repeat(migration, *source).await?,
        (Order::Cutover(how), Some(migration)) => cutover::cut_over(migration, how).await?,
        (Order::Abort, Some(migration)) => cutover::abort(migration).await?,
        (Order::Abort, None) => cutover::abort_leftovers(server, replica).await?,
        (Order::Cutover(_), None) => return Err(none()),
    };
    for line in message.lines() {
        match line.strip_prefix("warning: ") {
            Some(warning) => tracing::warn!("{warning}"),
            None => tracing::info!("{line}"),
        }
    }
    Ok(Done { message, id: None, index: None })
}

async fn propose(replica: &Replica, plan: &Plan, step: Follow) -> Result<(), Refusal> {
    match replica.carry_out(plan.request(step)).await {
        Reply::Error(error) => Err(refusal(&error)),
        _ => Ok(()),
    }
}

fn refusal(error: &ReplyError) -> Refusal {
    let (code, text) = (error.code(), error.to_string());
    let refusal = match code.as_str() {
        "UNCERTAIN" => Refusal::new(Code::Timeout, text),
        "CLUSTERDOWN" => Refusal::new(Code::NoLeader, text),
        OUTDATED => Refusal::new(Code::Conflict, "the migration state changed during this request"),
        _ => return Refusal::new(Code::Conflict, text.trim_start_matches("ERR ")),
    };
    refusal.help("run talus migrate status to see the current state")
}
