//! How shards come to be, and how their replicas get from node to node; `raft/SHARDS.md` has the design.
//!
//! Nobody gives orders. Operators change the *plan*, and everybody does what the state of the system shard leaves to be done:
//!
//! | who | does what | where |
//! |---|---|---|
//! | each node | runs the replicas that the map gives it, and deletes the others | `host`, by the `rules` |
//! | the leader of a shard | tells the map how it is, splits it, changes its members | `lead`, by the `rules` |
//! | the leader of the system shard | chooses the next moves | `planner`, by the rules in `balance` |
//!
//! So whatever is cut short is finished by whoever leads next.

mod backlog;
mod balance;
mod context;
mod host;
mod idle;
pub mod lead;
pub(super) mod operator;
pub mod planner;
pub(crate) mod report;
pub mod rules;
pub(crate) mod vacate;

use std::sync::Arc;
use std::time::Duration;

use resp::Reply;

pub use context::{Context, ReplicaFactory};
pub use host::Host;
use talus_admin::{Code, Refusal};
use talus_replication::keyspace::shard;
use talus_server::shards::map::{PLAN, Plan};
use talus_server::shards::transactions::resolve_regularly;
use talus_server::{Server, Shards};

/// Between two looks at what is to be done.
const PERIOD: Duration = Duration::from_millis(100);
/// So often a change of the plan is tried while others come first with theirs.
const ATTEMPTS_MAX: usize = 16;

/// Starts what a node does for as long as it runs.
pub(super) fn start(server: &Arc<Server>) {
    tokio::spawn(idle::run(Arc::clone(server)));
    tokio::spawn(lead::run(Arc::clone(server)));
    tokio::spawn(planner::run(Arc::clone(server)));
    tokio::spawn(planner::load::run(Arc::clone(server)));
    tokio::spawn(talus_server::shards::listen_regularly(Arc::clone(server)));
    let server = Arc::clone(server);
    tokio::spawn(resolve_regularly(move || server.shards.load_full()));
}

/// Reads the latest state of the system shard.
async fn catch_up(shards: &Shards) -> Result<(), Refusal> {
    let no_leader = |why: raft::ReadError| Refusal::new(Code::NoLeader, why.to_string());
    shards.system.consensus.read_index().await.map_err(no_leader)?;
    shards.refresh();
    Ok(())
}

/// Changes the latest plan.
///
/// # Errors
/// `change` refuses, the system shard has no leader, or concurrent changes keep conflicting.
pub async fn change_plan(
    shards: &Shards,
    change: impl Fn(&mut Plan) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    for _ in 0..ATTEMPTS_MAX {
        catch_up(shards).await?;
        let map = shards.map();
        let mut plan = map.plan.clone();
        change(&mut plan)?;
        if plan == map.plan {
            return Ok(());
        }
        let request = shard::note(PLAN, map.plan_version + 1, serde_json::json!(plan).to_string());
        match shards.system.carry_out(request).await {
            Reply::Integer(0) => {}
            Reply::Error(error) => return Err(Refusal::new(Code::NoLeader, error.to_string())),
            _ => return catch_up(shards).await,
        }
    }
    Err(Refusal::new(Code::Conflict, "concurrent requests keep changing the shard plan")
        .help("retry the command"))
}
