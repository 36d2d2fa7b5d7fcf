//! Discovers the masters, replicas and slots of a source from one address.
//!
//! Every node of a Redis Cluster is asked for `CLUSTER NODES`, because gossip lags and a node reports its open slots
//! only in its own line. Gossip is used for nodes that do not answer. If two masters claim a slot, the higher
//! configuration epoch wins, as it does in Redis. A standalone server is one master with all slots.

mod nodes;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use std::{fmt, io};

use resp::Reply;
use serde::{Deserialize, Serialize};
use storage::{SLOTS, slot_of};

use crate::server::{self, Server};
use crate::{Connection, Endpoint, invalid};
use nodes::Line;

/// Timeout for replies that carry no data.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A set of hash slots, as sorted ranges that do not touch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slots(Vec<Range<u16>>);

impl Slots {
    /// All 16,384 slots.
    pub fn all() -> Self {
        Self(std::iter::once(0..SLOTS).collect())
    }

    /// The ranges in ascending order.
    pub fn ranges(&self) -> &[Range<u16>] {
        &self.0
    }

    /// Whether the set contains a slot.
    pub fn contains(&self, slot: u16) -> bool {
        let at = self.0.partition_point(|range| range.end <= slot);
        self.0.get(at).is_some_and(|range| range.contains(&slot))
    }

    /// Whether the set contains the slot of a key.
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.contains(slot_of(key))
    }

    /// Adds a slot above all present ones.
    fn push(&mut self, slot: u16) {
        match self.0.last_mut() {
            Some(last) if last.end == slot => last.end += 1,
            _ => self.0.push(slot..slot + 1),
        }
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_MAX: usize = 4;
        let shown = self.0.iter().take(SHOWN_MAX).map(|range| match range.len() {
            1 => range.start.to_string(),
            _ => format!("{}-{}", range.start, range.end - 1),
        });
        let more = (self.0.len() > SHOWN_MAX).then(|| "…".to_owned());
        f.write_str(&Vec::from_iter(shown.chain(more)).join(","))
    }
}

/// The ID and address of a cluster node, without credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    id: String,
    host: String,
    port: u16,
    has_failed: bool,
}

impl Contact {
    fn endpoint(&self, seed: &Endpoint) -> Endpoint {
        Endpoint { host: self.host.clone(), port: self.port, ..seed.clone() }
    }
}

/// A master that serves slots.
#[derive(Clone)]
pub struct Master {
    /// Its address, with the credentials of the seed.
    pub endpoint: Endpoint,
    /// Its slots. A failover keeps them, so they identify the shard.
    pub slots: Slots,
    /// Why it did not answer.
    error: Option<String>,
}

impl Master {
    /// Fails unless the master answered at its address.
    pub(crate) fn check_available(&self) -> io::Result<()> {
        let Some(why) = &self.error else { return Ok(()) };
        Err(io::Error::other(format!("the master of slots {} is unavailable: {why}", self.slots)))
    }
}

/// Any node of the source: a master, a replica, or a master without slots.
#[derive(Clone)]
pub struct Member {
    /// Its address, with the credentials of the seed.
    pub endpoint: Endpoint,
    /// Why it did not answer.
    pub error: Option<String>,
    /// Whether all nodes that answered consider it failed.
    pub has_failed: bool,
}

/// The nodes of a source at one moment.
#[derive(Clone)]
pub struct Topology {
    /// Ordered by first slot, so a failover keeps the positions.
    pub masters: Vec<Master>,
    /// All nodes, including the masters.
    pub members: Vec<Member>,
    seed: Endpoint,
    /// Empty for a standalone server.
    contacts: Vec<Contact>,
    uncovered: Slots,
    /// A slot that is being migrated or imported, and the node that reports it.
    open: Option<(u16, Endpoint)>,
}

impl Topology {
    /// Treats one server as the whole source, without contacting it.
    pub fn standalone(server: &Endpoint) -> Self {
        Self {
            masters: vec![Master { endpoint: server.clone(), slots: Slots::all(), error: None }],
            members: vec![Member { endpoint: server.clone(), error: None, has_failed: false }],
            seed: server.clone(),
            contacts: Vec::new(),
            uncovered: Slots::default(),
            open: None,
        }
    }

    /// Discovers the source that `seed` belongs to. Call [`Self::check_complete`] before relying on it.
    pub fn discover(seed: &Endpoint) -> io::Result<Self> {
        if is_cluster_node(seed)? {
            Self::of_cluster(seed, &[])
        } else {
            Ok(Self::standalone(seed))
        }
    }

    /// Discovers the same source again through any known node, and checks that it is complete.
    ///
    /// # Errors
    /// `InvalidData` if it was resharded. Other errors can pass, for example when a failover ends.
    pub fn rediscover(&self) -> io::Result<Self> {
        if !self.is_cluster() {
            return Ok(self.clone());
        }
        let next = Self::of_cluster(&self.seed, &self.contacts)?;
        next.check_layout(&self.layout())?;
        next.check_complete().map(|()| next)
    }

    /// Discovers a cluster through `seed` and the nodes that it was `known` to have.
    pub(crate) fn of_cluster(seed: &Endpoint, known: &[Contact]) -> io::Result<Self> {
        nodes::collect(seed, known).map(|lines| Self::from_lines(seed, &lines))
    }

    fn from_lines(seed: &Endpoint, lines: &[Line]) -> Self {
        let mut by_epoch = Vec::from_iter(lines.iter().enumerate());
        by_epoch.sort_by_key(|(_, line)| (line.epoch, line.is_own));
        let mut owners = vec![None; SLOTS.into()];
        for (index, line) in by_epoch {
            for range in &line.slots {
                owners[usize::from(range.start)..usize::from(range.end)].fill(Some(index));
            }
        }
        let mut owned = BTreeMap::<Option<usize>, Slots>::new();
        (0..SLOTS).zip(owners).for_each(|(slot, owner)| owned.entry(owner).or_default().push(slot));
        let uncovered = owned.remove(&None).unwrap_or_default();
        let mut masters = Vec::from_iter(owned.into_iter().filter_map(|(owner, slots)| {
            let line = &lines[owner?];
            Some(Master { endpoint: line.contact.endpoint(seed), slots, error: line.error.clone() })
        }));
        masters.sort_by_key(|master| master.slots.0[0].start);
        let member = |line: &Line| Member {
            endpoint: line.contact.endpoint(seed),
            error: line.error.clone(),
            has_failed: line.contact.has_failed,
        };
        Self {
            masters,
            members: lines.iter().map(member).collect(),
            seed: seed.clone(),
            contacts: lines.iter().map(|line| line.contact.clone()).collect(),
            uncovered,
            open: lines.iter().find_map(|line| Some((line.open?, line.contact.endpoint(seed)))),
        }
    }

    /// Whether the source runs in cluster mode.
    pub fn is_cluster(&self) -> bool {
        !self.contacts.is_empty()
    }

    pub(crate) fn contacts(&self) -> &[Contact] {
        &self.contacts
    }

    /// The slots of each master.
    pub fn layout(&self) -> Vec<Slots> {
        self.masters.iter().map(|master| master.slots.clone()).collect()
    }

    /// The position of the master that serves a key.
    pub fn master_of(&self, key: &[u8]) -> Option<usize> {
        let slot = slot_of(key);
        self.masters.iter().position(|master| master.slots.contains(slot))
    }

    /// Fails unless every slot has a master that answers and no slot is being moved.
    pub fn check_complete(&self) -> io::Result<()> {
        if let Some((slot, node)) = &self.open {
            return Err(io::Error::other(format!(
                "the source is being resharded: slot {slot} is open on {node}; finish the \
                 resharding, or run redis-cli --cluster fix"
            )));
        }
        if !self.uncovered.0.is_empty() {
            return Err(io::Error::other(format!(
                "no master of the source serves slots {}; run redis-cli --cluster check",
                self.uncovered
            )));
        }
        self.masters.iter().try_for_each(Master::check_available)
    }

    /// Fails with `InvalidData` if slots have moved between masters since `layout` was taken.
    pub fn check_layout(&self, layout: &[Slots]) -> io::Result<()> {
        match self.masters.iter().find(|master| !layout.contains(&master.slots)) {
            None => Ok(()),
            Some(Master { endpoint, slots, .. }) => {
                Err(resharded(format!("{endpoint} now serves slots {slots}")))
            }
        }
    }
}

/// The permanent error for a source whose slots have moved.
pub(crate) fn resharded(evidence: impl fmt::Display) -> io::Error {
    invalid(format!(
        "the source was resharded ({evidence}), so keys may be missing; start over when the \
         resharding has finished"
    ))
}

fn is_cluster_node(server: &Endpoint) -> io::Result<bool> {
    match Connection::open_within(server, REPLY_TIMEOUT)?.try_ask(request!["INFO", "cluster"])? {
        // Some Redis-compatible servers reject sections that they do not have.
        Reply::Error(error) if error.code().eq_ignore_ascii_case("ERR") => Ok(false),
        Reply::Error(error) => Err(io::Error::other(format!("{server}: INFO is refused: {error}"))),
        reply => {
            let text = server::bytes(&reply).unwrap_or_default();
            Ok(String::from_utf8_lossy(&text).lines().any(|line| line == "cluster_enabled:1"))
        }
    }
}

/// Runs `ask` for all items concurrently, so that timeouts do not add up. Results keep the order of the items.
pub(crate) fn ask_each<I: Sync, T: Send>(
    items: &[I],
    ask: impl Fn(&I) -> io::Result<T> + Sync,
) -> Vec<io::Result<T>> {
    const THREADS_MAX: usize = 64;
    let (ask, mut results) = (&ask, Vec::new());
    for chunk in items.chunks(THREADS_MAX) {
        std::thread::scope(|scope| {
            let spawn = |item| std::thread::Builder::new().spawn_scoped(scope, move || ask(item));
            let threads = Vec::from_iter(chunk.iter().map(spawn));
            results.extend(threads.into_iter().map(|thread| {
                thread?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }));
        });
    }
    results
}
