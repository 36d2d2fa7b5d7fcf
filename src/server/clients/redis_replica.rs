//! A connection that is a replica of Redis or Valkey: no member of the cluster, but a client that is sent all changes.

use std::time::Instant;

use talus_commands::export::Target;
use talus_commands::verbs::ReplicaOption;

/// What is known of one.
#[derive(Debug, Clone, Copy, Default)]
pub struct RedisReplica {
    /// Where it serves clients.
    pub port: u16,
    /// See [`ReplicaOption::TakesEndMark`].
    pub takes_end_mark: bool,
    /// See [`ReplicaOption::WantsRdbOnly`].
    pub wants_rdb_only: bool,
    /// Which form of RDB it reads.
    pub target: Target,
    /// When it was last heard of; none before it has asked for data.
    pub heard: Option<Instant>,
    /// Whether it has got all data, and follows the changes.
    pub is_online: bool,
    /// Up to which offset it has said to have them.
    pub offset: u64,
}

impl RedisReplica {
    /// Takes note of what it tells of itself.
    pub fn note(&mut self, option: ReplicaOption) {
        match option {
            ReplicaOption::Port(port) => self.port = port,
            ReplicaOption::TakesEndMark => self.takes_end_mark = true,
            ReplicaOption::WantsRdbOnly => self.wants_rdb_only = true,
            ReplicaOption::IsValkey => self.target = Target::Valkey,
        }
    }
}
