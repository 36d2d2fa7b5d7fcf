//! On which threads clients are served.
//!
//! Consensus has a thread of its own, so that no slow command delays a heartbeat. A node that votes
//! alone owes nobody a heartbeat, and there to hand each write over and back costs about an eighth
//! of its CPU time (`benches/RESULTS.md`). So if its clients have one thread, they are served on
//! that of consensus, until the node has others to agree with, or both shards and [many clients](MANY_CLIENTS).

use raft::Consensus;
use tokio::runtime::Handle;

use crate::keyspace::Keyspace;

/// Beside so many clients, the consensus of several shards is too much for the same thread. For ten, the hand-overs still cost more
/// than a second thread gives.
pub const MANY_CLIENTS: usize = 32;

/// So many threads as are set, or if that is 0 one for so many cores, and for those that are left.
pub fn count(set: u32, cores_each: usize) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    if set == 0 { cores.div_ceil(cores_each) } else { set as usize }
}

/// Some of the threads of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// Those of the clients.
    Clients,
    /// Those of consensus.
    Consensus,
}

/// The threads of a node. A cheap handle.
#[derive(Debug, Clone)]
pub struct Threads {
    clients: Handle,
    consensus: Handle,
    /// Whether clients have a single thread.
    is_lone: bool,
}

impl Threads {
    /// Threads for clients and for consensus, which may be the same.
    pub fn new(clients: Handle, consensus: Handle) -> Self {
        // Not for every read: to look it up means to count references of the runtime.
        let is_lone = clients.metrics().num_workers() == 1;
        Self { clients, consensus, is_lone }
    }

    /// Where clients that use this shard are best served now.
    pub fn place(&self, shard: &Consensus<Keyspace>) -> Place {
        if self.is_lone && shard.reads_are_local() { Place::Consensus } else { Place::Clients }
    }

    /// The threads where clients that use this shard are best served now.
    pub fn home(&self, shard: &Consensus<Keyspace>) -> &Handle {
        self.at(self.place(shard))
    }

    /// The threads of a place.
    pub fn at(&self, place: Place) -> &Handle {
        match place {
            Place::Clients => &self.clients,
            Place::Consensus => &self.consensus,
        }
    }
}
