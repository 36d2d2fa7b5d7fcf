//! One node with 16 shards, and the parts of the golden scripts that do not apply to it.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use resp::Reply;
use talus::commands::find;

use super::script::{Action, Flavor, Script, Step};
use super::target::{Link, Omission, Target, connect_to};
use crate::processes::Cluster;

/// Scripts that do not run, and why.
const EXCLUDED: &[(&str, &str)] = &[
    ("acl/delete_matching", "PKPATTERNMATCHDEL is unavailable"),
    ("cluster/nodes", "describes an unsharded cluster"),
    ("keys/migrate", "MIGRATE of keys in several shards"),
    ("server/replicaof", "REPLICAOF is unavailable"),
];

/// Scripts that end before a line which starts with this text.
const ENDS: &[(&str, &str)] = &[
    // Each shard sends its own notifications and invalidations, so their order and grouping differ.
    ("connection/client_caching", "b> MSET user:2"),
    ("pubsub/events_collections", "> RPOPLPUSH l m"),
    ("pubsub/events_keys", "> MSET a 1 b 2"),
    ("pubsub/events_overwrite", "> RENAME t k"),
];

/// Commands that a sharded cluster refuses.
const UNAVAILABLE: [&str; 5] =
    ["swapdb", "pkpatternmatchdel", "pkscanrange", "pkrscanrange", "scanx"];
/// Reads whose replies depend on the shards: a page ends with its shard, and EVAL caches a script in only one.
const SHARD_DEPENDENT: [&str; 3] = ["scan", "clusterscan", "script|exists"];

pub struct Sharded(Cluster);

impl Sharded {
    pub fn start() -> Self {
        Self(Cluster::start_sharded(1, 16))
    }

    /// Whether a request is unavailable with shards, or has a SORT pattern that may reach another shard.
    pub fn lacks(request: &[Bytes]) -> bool {
        let name = name_of(request);
        let has_pattern = || request.iter().skip(2).any(|word| word.contains(&b'*'));
        UNAVAILABLE.contains(&name) || name.starts_with("sort") && has_pattern()
    }

    /// Whether a transaction or script may contain a request.
    pub fn allows_in_transaction(request: &[Bytes]) -> bool {
        let is_listing = ["keys", "scan", "dbsize", "randomkey"].contains(&name_of(request));
        is_listing || find(request).ok().is_none_or(|row| row.stays_with_keys())
    }
}

impl Target for Sharded {
    fn flavor(&self) -> Flavor {
        Flavor::Talus
    }

    fn name(&self) -> String {
        "Talus with 16 shards".to_owned()
    }

    fn refuses(&self, script: &Script) -> Option<String> {
        EXCLUDED.iter().find(|(name, _)| *name == script.name).map(|(_, why)| (*why).to_owned())
    }

    fn omits(&self, script: &Script, step: &Step) -> Option<Omission> {
        if ENDS.iter().any(|(name, line)| *name == script.name && step.text.starts_with(*line)) {
            return Some(Omission::Rest);
        }
        let Action::Request { args, .. } = &step.action else { return None };
        let request = request_of(args);
        let name = name_of(&request);
        let only_sorts = name.starts_with("sort") && !request.iter().any(|word| word == "STORE");
        if Self::lacks(&request) {
            return Some(if only_sorts { Omission::Line } else { Omission::Rest });
        }
        SHARD_DEPENDENT.contains(&name).then_some(Omission::Line)
    }

    fn can_wrap(&self, args: &[Vec<u8>]) -> bool {
        Self::allows_in_transaction(&request_of(args))
    }

    /// The previous script may have ended before it restored this setting.
    fn begin(&mut self, _script: &Script) {
        let reset = ["CONFIG", "SET", "notify-keyspace-events", ""];
        assert_eq!(self.0.nodes[0].ask(&reset), Reply::OK);
    }

    fn connect(&self, _client: usize) -> io::Result<Box<dyn Link>> {
        connect_to(SocketAddr::from(([127, 0, 0, 1], self.0.nodes[0].port)))
    }
}

fn request_of(args: &[Vec<u8>]) -> Vec<Bytes> {
    args.iter().cloned().map(Bytes::from).collect()
}

fn name_of(request: &[Bytes]) -> &'static str {
    find(request).map_or("", |row| row.name)
}
