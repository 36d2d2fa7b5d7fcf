//! The doors by which clients come in, and which requests pass each.
//!
//! Invariants
//! * A request is redirected before anything is done for it: `-MOVED` and `-CROSSSLOT` are definite refusals.
//! * Nothing depends on a redirect being right. What passes is served as by any node, whoever leads by then.

use bytes::Bytes;
use resp::ReplyError;

use super::{Gatekeeper, Session};
use talus_commands::{Command, KeyFlags};

/// What a node is to a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Door {
    /// One Redis that has all keys.
    Standalone,
    /// A node of Redis Cluster.
    Cluster,
    /// A Sentinel, which has no data.
    Sentinel,
}

impl Door {
    /// What HELLO and INFO call it.
    pub fn mode(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Cluster => "cluster",
            Self::Sentinel => "sentinel",
        }
    }
}

/// The commands that a Sentinel knows, each with all its subcommands.
const OF_SENTINELS: &[&str] = &[
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "role",
    "sentinel",
    "subscribe",
    "unsubscribe",
];

impl Session {
    /// Whether a request is served at the door of this connection.
    pub(super) fn pass_door(
        &self,
        command: &Command,
        request: &[Bytes],
        gate: &dyn Gatekeeper,
    ) -> Result<(), ReplyError> {
        match (self.door, &self.transaction) {
            (Door::Standalone, _) => Ok(()),
            (Door::Cluster, Some(queued)) if command.name == "exec" => {
                self.route(queued.keys(), gate)
            }
            (Door::Cluster, _) => self.route(command.keys_of(request), gate),
            (Door::Sentinel, _) => {
                let name = command.name.split_once('|').map_or(command.name, |(name, _)| name);
                let is_known = OF_SENTINELS.contains(&name);
                if is_known { Ok(()) } else { Err(ReplyError::unknown_command(request)) }
            }
        }
    }

    /// Keys must share a slot, and are the leader's. Replicas serve shard channels, and reads after READONLY.
    fn route<'r>(
        &self,
        keys: impl Iterator<Item = (&'r Bytes, KeyFlags)>,
        gate: &dyn Gatekeeper,
    ) -> Result<(), ReplyError> {
        let (mut shared, mut needs_leader) = (None, false);
        for (key, flags) in keys {
            let slot = storage::slot_of(key);
            if *shared.get_or_insert(slot) != slot {
                return Err(ReplyError::CrossSlot);
            }
            needs_leader |= flags.is_key() && !(self.reads_at_replicas && flags.is_read());
        }
        let Some(slot) = shared.filter(|_| needs_leader) else { return Ok(()) };
        gate.leader_elsewhere(slot).map_or(Ok(()), |addr| Err(ReplyError::Moved { slot, addr }))
    }
}
