//! Keeps consensus to `node.priority`, or to 0 while the node is [unfit](Consensus::is_unfit), and hands leadership over at 0. Lets shards rest,
//! moves their leaders into `node.leader_zone`, and spreads them over the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft::{Consensus, NodeId, Room, ShardId, node_of};

use talus_replication::keyspace::Keyspace;
use talus_server::shards::Jobs;
use talus_server::{Server, Shards};

/// Between two looks at it.
const PERIOD: Duration = Duration::from_millis(100);
/// After a transfer that has failed.
const PAUSE: Duration = Duration::from_secs(1);
/// Leaders are spread once in so many rounds: by then all nodes have heard of the last time.
const SPREAD_ROUNDS: usize = 20;

/// Looks after it for as long as the node runs.
pub(crate) async fn run(server: Arc<Server>) {
    let (mut standing, mut handing) = (Jobs::default(), Jobs::default());
    let mut seen = None;
    for round in 0.. {
        let shards = server.shards.load_full();
        let is_unfit = shards.system.consensus.is_unfit();
        let config = server.config.config();
        let priority = if is_unfit { 0 } else { config.node.priority };
        shards.system.consensus.set_zones(&config.node.zone, &config.node.leader_zone);
        // Who rests is woken by a use, or by these.
        let news = Some((priority, shards.system.consensus.news_of_nodes()));
        for replica in shards.due(round, std::mem::replace(&mut seen, news) != news) {
            let (consensus, shard) = (&replica.consensus, replica.consensus.shard());
            if shard == ShardId::SYSTEM || !consensus.rest() || (priority == 0 && replica.leads()) {
                standing.start(shard, stand_by(consensus.clone(), priority));
            }
        }
        if round % SPREAD_ROUNDS == 0 {
            for (consensus, to) in surplus(&shards) {
                handing.start(consensus.shard(), hand_over(consensus, to));
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}

async fn stand_by(consensus: Consensus<Keyspace>, priority: u32) {
    consensus.stand_by(priority).await;
    if priority == 0
        && consensus.status().is_leader()
        && let Some(successor) = consensus.successor()
        && let Err(error) = consensus.transfer_leader(Some(successor)).await
        && consensus.status().is_leader()
    {
        tracing::warn!(%error, "leadership transfer failed; retrying while this node leads with an effective priority of 0");
        tokio::time::sleep(PAUSE).await;
    }
}

/// Nothing is urgent about it, so a voter that is not fit now is passed over until the next time.
async fn hand_over(consensus: Consensus<Keyspace>, to: NodeId) {
    if !consensus.applies_late(to).await {
        _ = consensus.transfer_leader(Some(to)).await;
    }
}

/// Shards that this node leads, each with a voter whose node leads at least two less and has no later priority. Others count as
/// well, so it gives away only half of the difference. A node outside the leader zone gives away every shard that has a voter
/// inside, and leadership never moves the other way.
fn surplus(shards: &Shards) -> Vec<(Consensus<Keyspace>, NodeId)> {
    let (system, map) = (&shards.system.consensus, shards.map());
    let (mut counts, mut surplus) = (BTreeMap::new(), Vec::new());
    let mut own = system.leaderships_of(system.node());
    let is_outside = system.is_outside_leader_zone(system.node());
    if !is_outside && system.status().members.keys().all(|id| system.leaderships_of(*id) + 2 > own)
    {
        return surplus;
    }
    let is_led = |slot: &u16| system.claimant_of(shards.route_of(*slot).shard).is_some();
    let is_splitting = map.plan.splits.iter().any(|slot| is_led(slot) && !map.moves(*slot));
    let is_busy = |first| is_splitting || map.moves(first);
    let replicas = shards
        .routes()
        .iter()
        .filter(|it| !is_busy(it.first()))
        .filter_map(|it| it.replica())
        .filter(|it| it.consensus.shard() != ShardId::SYSTEM)
        .chain([Arc::clone(&shards.system)])
        .collect::<Vec<_>>();
    for consensus in replicas.iter().filter(|it| it.leads()).map(|it| &it.consensus) {
        let is_willing = |id: &NodeId| {
            consensus.is_present(*id)
                && (1..=system.priority_of(system.node())).contains(&system.priority_of(*id))
                && (is_outside || !system.is_outside_leader_zone(*id))
                && !map.plan.leaving.contains(&node_of(*id))
        };
        let count =
            |id: NodeId| system.leaderships_of(id) + 2 * counts.get(&node_of(id)).unwrap_or(&0);
        let willing =
            consensus.voters_with(|room| room == Room::Enough).into_iter().filter(is_willing);
        let others = willing.filter(|id| *id != consensus.node());
        let best = others.min_by_key(|id| (system.is_outside_leader_zone(*id), count(*id)));
        let Some(to) = best else { continue };
        let enters_zone = is_outside && !system.is_outside_leader_zone(to);
        if enters_zone || (consensus.shard() != ShardId::SYSTEM && count(to) + 2 <= own) {
            *counts.entry(node_of(to)).or_insert(0) += 1;
            own = own.saturating_sub(1);
            surplus.push((consensus.clone(), to));
        }
    }
    surplus
}
