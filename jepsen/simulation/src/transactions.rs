//! The invariants of cross-shard transactions that concern more than one replica.

use std::sync::Arc;

use raft::ShardId;
use storage::slot_of;
use talus_server::Replica;

use crate::clients::{self, INBOX, QUEUE, READY};
use crate::history::History;
use crate::world::World;

impl World {
    /// Whether any replica still has an intent, a commit record or a lock.
    pub fn has_transactions(&self) -> bool {
        let mut replicas = self.parts().into_iter().flat_map(|parts| parts.shards.replicas());
        replicas.any(|replica| {
            let store = replica.current.load_full();
            store.has_transactions() || store.view(0, 0).has_locks()
        })
    }

    /// The number of cross-shard commits that coordinators have counted.
    pub fn cross_shard_commits(&self) -> u64 {
        self.served.values().map(|it| it.counters.cross_shard_commits.get()).sum()
    }

    /// Checks the final states of all shards as one state, so that half a transaction fails the run.
    pub fn check_transactions(&self, history: &mut History, begun: u64) {
        for ((node, _), metrics) in &self.served {
            let mismatches = metrics.counters.cross_shard_mismatches.get();
            assert_eq!(mismatches, 0, "node {node} committed other replies than it had prepared");
        }
        let text = |key: &str, words: &[&str]| {
            let store = self.leader_with(key).current.load_full();
            clients::text(clients::answer(&store.view(0, 0), words))
        };
        let lists = clients::LISTS.map(|key| (key.to_owned(), text(key, &["GET", key])));
        let queue = [READY, INBOX].map(|key| text(key, &["LRANGE", key, "0", "-1"])).concat();
        let all = Vec::from_iter(lists.into_iter().chain([(QUEUE.to_owned(), queue)]));
        history.saw_lists(begun, &all);
    }

    fn leader_with(&self, key: &str) -> Arc<Replica> {
        let first = self.requests().firsts.range(..=slot_of(key.as_bytes())).next_back().copied();
        self.leader_of(first.map_or(ShardId::SYSTEM, ShardId::from_slot)).expect("a steady shard")
    }
}
