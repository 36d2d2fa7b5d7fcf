//! A real Redis Cluster as the source of a migration. It fails over only when a test says so.

use std::path::Path;

use storage::{SLOTS, slot_of};

use super::sources::Source;
use crate::processes::{flat, free_port, until};

pub struct RedisCluster {
    /// The current master of each shard. The shards have equal slot ranges, in ascending order.
    pub masters: Vec<Source>,
    /// `replicas[i]` replicates `masters[i]`.
    pub replicas: Vec<Source>,
}

impl RedisCluster {
    /// Starts `masters` shards, of which the first `replicas` have one replica each.
    pub fn start(program: &Path, masters: usize, replicas: usize, options: &str) -> Self {
        let (mut nodes, mut meetings) = (Vec::new(), Vec::<String>::new());
        for index in 0..masters + replicas {
            let bus = free_port();
            let options = format!(
                "--bind 127.0.0.1 --cluster-enabled yes --cluster-port {bus} \
                 --cluster-replica-no-failover yes --cluster-require-full-coverage no \
                 --repl-backlog-size 16mb {options}"
            );
            let node = Source::start(program, &options);
            ok(&node, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1));
            if index < masters {
                let start = |shard: usize| (shard * usize::from(SLOTS)).div_ceil(masters);
                let (first, last) = (start(index), start(index + 1) - 1);
                ok(&node, &format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
            }
            meetings.iter().for_each(|meet| ok(&node, meet));
            meetings.push(format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port));
            nodes.push(node);
        }
        let ids = Vec::from_iter(nodes.iter().map(id));
        for node in &nodes {
            until("the Redis Cluster to form", || {
                let (listed, info) = (node.say("CLUSTER NODES"), node.say("CLUSTER INFO"));
                ids.iter().all(|id| listed.contains(id))
                    && info.contains("cluster_state:ok")
                    && info.contains("cluster_slots_assigned:16384")
            });
        }
        let cluster = Self { replicas: nodes.split_off(masters), masters: nodes };
        for (replica, master) in cluster.replicas.iter().zip(&ids) {
            ok(replica, &format!("CLUSTER REPLICATE {master}"));
        }
        (0..replicas).for_each(|shard| cluster.await_replica(shard));
        // Roles spread by gossip. Until then, a replica is listed as a master without slots.
        for node in &cluster.masters {
            until("the replicas to be listed", || {
                node.say("CLUSTER NODES").matches("slave").count() == replicas
            });
        }
        cluster
    }

    /// The URL of the first master.
    pub fn url(&self) -> String {
        self.masters[0].url()
    }

    /// The shard of a key, ignoring [`Self::move_slot`].
    pub fn shard_of(&self, key: &str) -> usize {
        usize::from(slot_of(key.as_bytes())) * self.masters.len() / usize::from(SLOTS)
    }

    /// A key that starts with `prefix` and belongs to a shard.
    pub fn key_in(&self, shard: usize, prefix: &str) -> String {
        let mut keys = (0..SLOTS).map(|number| format!("{prefix}{{{number}}}"));
        keys.find(|key| self.shard_of(key) == shard).unwrap()
    }

    /// Sets `key:0` to `key:{count - 1}` to their numbers.
    pub fn fill(&self, count: usize) {
        let mut clients = Vec::from_iter(self.masters.iter().map(Source::client));
        for number in 0..count {
            let (key, value) = (format!("key:{number}"), number.to_string());
            let reply = clients[self.shard_of(&key)].request(&["SET", &key, &value]).unwrap();
            assert_eq!(flat(&reply), "OK");
        }
    }

    /// The number of keys on all masters.
    pub fn key_count(&self) -> u64 {
        self.masters.iter().map(|master| master.say("DBSIZE").parse::<u64>().unwrap()).sum()
    }

    /// Waits until the replica of a shard has all that its master has now.
    pub fn await_replica(&self, shard: usize) {
        let offset = |node| replication(node, "master_repl_offset").parse::<u64>().unwrap();
        let (replica, wanted) = (&self.replicas[shard], offset(&self.masters[shard]));
        until("the Redis replica", || {
            replication(replica, "master_link_status") == "up" && offset(replica) >= wanted
        });
    }

    /// Swaps the master and the replica of a shard without losing a write.
    pub fn fail_over(&mut self, shard: usize) {
        self.await_replica(shard);
        // Redis abandons a manual failover after five seconds, and a new request restarts it.
        let mut polls = 0_u32;
        until("the failover", || {
            if polls.is_multiple_of(100) {
                self.replicas[shard].say("CLUSTER FAILOVER");
            }
            polls += 1;
            replication(&self.masters[shard], "role") == "slave"
        });
        std::mem::swap(&mut self.masters[shard], &mut self.replicas[shard]);
    }

    /// Kills the master of a shard and promotes the replica, whose place the dead process takes.
    pub fn kill_master(&mut self, shard: usize) {
        self.masters[shard].kill();
        ok(&self.replicas[shard], "CLUSTER FAILOVER TAKEOVER");
        std::mem::swap(&mut self.masters[shard], &mut self.replicas[shard]);
    }

    /// Marks the slot of a key as moving to another shard, and returns the slot.
    pub fn open_slot(&self, key: &str, to: usize) -> u16 {
        let (from, to) = (&self.masters[self.shard_of(key)], &self.masters[to]);
        let slot = slot_of(key.as_bytes());
        ok(to, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(from)));
        ok(from, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(to)));
        slot
    }

    /// Moves the slot of a key, with all its keys, to another shard.
    pub fn move_slot(&self, key: &str, to: usize) {
        let slot = self.open_slot(key, to);
        let (from, to) = (&self.masters[self.shard_of(key)], &self.masters[to]);
        for key in from.say(&format!("CLUSTER GETKEYSINSLOT {slot} 100000")).split_whitespace() {
            ok(from, &format!("MIGRATE 127.0.0.1 {} {key} 0 60000", to.port));
        }
        for node in [to, from] {
            ok(node, &format!("CLUSTER SETSLOT {slot} NODE {}", id(to)));
        }
    }
}

#[track_caller]
fn ok(node: &Source, line: &str) {
    assert_eq!(node.say(line), "OK", "{line}");
}

fn id(node: &Source) -> String {
    node.say("CLUSTER MYID")
}

fn replication(node: &Source, field: &str) -> String {
    let info = node.say("INFO replication");
    let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.unwrap_or_default().into()
}
