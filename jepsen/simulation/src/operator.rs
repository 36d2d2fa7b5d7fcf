//! Submits the splits and moves that a run requests to the plan in the system shard.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use talus_commands::feature_level;
use talus_node::shards::change_plan;
use talus_replication::keyspace::level;
use talus_server::Shards;
use talus_server::shards::map::{Map, Move, Plan};

use crate::journal::note;
use crate::power;

const PERIOD: Duration = Duration::from_millis(50);

/// What a run has requested.
#[derive(Default)]
pub struct Requests {
    /// The first slots of all shards that must exist at the end.
    pub firsts: BTreeSet<u16>,
    /// Requests that the cluster has not acknowledged. An acknowledged request is never repeated.
    pub pending: Plan,
}

/// Submits pending requests whenever this node leads the system shard.
pub async fn run(shards: Arc<Shards>, requests: Arc<Mutex<Requests>>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let (system, asked) = (&shards.system, requests.lock().pending.clone());
        if !system.leads() || asked == Plan::default() {
            continue;
        }
        if system.level() < feature_level() {
            // A simulated cluster starts at the first feature level, which has no shards.
            let (members, entry) = (system.consensus.status(), level::entry(feature_level()));
            let _ = system.consensus.write_among(&members, entry).await;
            continue;
        }
        let submitted = change_plan(&shards, |plan| {
            plan.splits.extend(&asked.splits);
            plan.is_balancing |= asked.is_balancing;
            plan.moving = plan.moving.or(asked.moving.filter(|it| is_valid(&shards.map(), it)));
            Ok(())
        });
        if submitted.await.is_ok() && power::is_on() {
            note!("submitted {asked:?}");
            let pending = &mut requests.lock().pending;
            pending.splits.retain(|slot| !asked.splits.contains(slot));
            pending.is_balancing &= !asked.is_balancing;
            pending.moving.take_if(|it| Some(*it) == asked.moving);
        }
    }
}

/// The planner may have changed the shard's members since the move was chosen.
fn is_valid(map: &Map, moving: &Move) -> bool {
    map.rows.get(&moving.shard).is_some_and(|row| match moving.to {
        Some(to) => row.member_at(to).is_none(),
        None => row.voters.len() > 2,
    })
}
