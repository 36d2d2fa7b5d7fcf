//! The leader's part of a live migration: it replicates the source and keeps the credentials encrypted.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::{Migration, beside, keyring, load, no_thread, propose, shards};
use talus_base::config::Live;
use talus_migrate::follow::{self, unwanted};
use talus_migrate::{Plan, Progress};
use talus_server::{Replica, Server, Shards};

/// How often a node checks whether it leads a migration.
const PERIOD: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(1);

/// Runs the migration whenever this node leads and there is one.
pub(crate) async fn run(server: Arc<Server>) {
    futures::future::join(replicate(&server), refresh_credentials(&server)).await;
}

async fn replicate(server: &Arc<Server>) {
    loop {
        sleep(PERIOD).await;
        let replica = server.replica.load_full();
        // A new leader may not have applied the last steps of its predecessor yet.
        if due(&replica).is_some()
            && replica.consensus.read_index().await.is_ok()
            && let Some((plan, progress)) = due(&replica)
        {
            let address = plan.server.to_string();
            let failure = if progress.transition.is_some() {
                let migration = Migration { server, replica: &replica, id: progress.id, plan };
                shards::finish_transition(&migration).await.err().map(|why| why.message)
            } else {
                follow_while_due(server, replica, plan, progress).await.map(|why| why.to_string())
            };
            if let Some(why) = failure {
                tracing::warn!("the migration from {address} was interrupted: {why}");
                sleep(RETRY).await;
            }
        }
    }
}

/// Also covers a stopped migration, because an abort needs the credentials.
async fn refresh_credentials(server: &Server) {
    loop {
        sleep(PERIOD).await;
        let replica = server.replica.load_full();
        if let Some((mut plan, _)) = led(&replica)
            && keyring(server).refresh(&mut plan)
            && propose(&replica, &plan, plan.update()).await.is_ok()
        {
            tracing::info!("encrypted the migration credentials with the current cluster secrets");
        }
    }
}

fn led(replica: &Replica) -> Option<(Plan, Progress)> {
    let leads = replica.consensus.watch().borrow().is_leader();
    leads.then(|| load(replica))?
}

fn due(replica: &Replica) -> Option<(Plan, Progress)> {
    led(replica).filter(|(_, progress)| progress.transition.is_some() || !progress.has_stopped())
}

fn has_fragments(replica: &Replica) -> bool {
    replica.level() >= talus_commands::COMPATIBILITY_LEVEL
}

fn limits(live: &Live, replica: &Replica) -> follow::Limits {
    let config = live.now();
    follow::Limits {
        level: replica.level(),
        steps: config.limits.request_steps_max,
        memory: config.limits.request_memory_max.0,
        disk_reads: config.limits.request_disk_reads_max,
        string_bytes: config.server.bulk_bytes_max.0,
        unit_bytes: live.write_bytes_max(has_fragments(replica)),
    }
}

async fn send_to(shards: &Shards, live: &Live, first: u16, request: resp::Request) -> resp::Reply {
    match live.check_write_size(true, request.iter().map(|it| it.len()).sum()) {
        Ok(()) => shards.carry_out_at(first, request).await,
        Err(error) => error.into(),
    }
}

/// Returns why replication has failed, unless leadership or the migration has ended.
async fn follow_while_due(
    server: &Arc<Server>,
    replica: Arc<Replica>,
    plan: Plan,
    progress: Progress,
) -> Option<io::Error> {
    // The threads stop when this function drops `running`.
    let (id, running) = (progress.id, Arc::new(()));
    let log_time = replica.current.load().log_time();
    let (weak, wanted) = (Arc::downgrade(&replica), Arc::downgrade(&running));
    let (live, shards) = (server.config.clone(), Arc::downgrade(&server.shards.load_full()));
    plan.shards.iter().for_each(|slots| _ = server.shards.load().learn(slots.start));
    let (server, runtime) = (Arc::downgrade(server), Handle::current());
    let mut ended = beside(move || {
        let propose = |request: resp::Request| match weak.upgrade() {
            Some(replica) => match live
                .check_write_size(has_fragments(&replica), request.iter().map(|it| it.len()).sum())
            {
                Ok(()) => {
                    // A large write may wait for admission, which needs the runtime's timers.
                    let _runtime = runtime.enter();
                    block_on(replica.carry_out(request))
                }
                Err(error) => error.into(),
            },
            None => talus_replication::router::uncertain().into(),
        };
        let send = |requests: follow::Addressed| match shards.upgrade() {
            Some(shards) => {
                let _runtime = runtime.enter();
                let sent =
                    requests.into_iter().map(|(first, it)| send_to(&shards, &live, first, it));
                block_on(futures::future::join_all(sent))
            }
            None => vec![talus_replication::router::uncertain().into(); requests.len()],
        };
        let source = || {
            let (server, replica) = server.upgrade().zip(weak.upgrade()).ok_or_else(unwanted)?;
            let (plan, _) = load(&replica).filter(|(_, it)| it.id == id).ok_or_else(unwanted)?;
            keyring(&server).open(&plan).map(|endpoint| (plan, endpoint))
        };
        let store = || {
            let replica = weak.upgrade().ok_or_else(unwanted)?;
            let barrier = runtime.spawn(async move {
                replica.consensus.read_index().await.map(|_| replica.current.load_full())
            });
            block_on(barrier)?.map_err(|why| io::Error::other(why.to_string()))
        };
        let node = follow::Node {
            propose: &propose,
            send: &send,
            is_wanted: &|| wanted.strong_count() > 0,
            source: &source,
            store: &store,
            log_time,
            limits: &|| weak.upgrade().map(|it| limits(&live, &it)).unwrap_or_default(),
        };
        follow::follow(&node, &plan, progress)
    });
    loop {
        let outcome = timeout(PERIOD, &mut ended).await;
        led(&replica).filter(|(_, it)| it.id == id && it.transition.is_none())?;
        if let Ok(why) = outcome {
            return Some(why.unwrap_or_else(|_| no_thread()));
        }
    }
}
