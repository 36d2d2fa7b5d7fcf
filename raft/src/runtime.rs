//! The runtime of consensus.
//!
//! Consensus and the traffic between nodes have threads of their own, so that no amount of work
//! for clients delays a heartbeat.

use std::io;
use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// The stack of threads that apply entries or answer requests. The deepest script needs more than half of
/// the default, and an overflow would stop every replica. What is not used takes no memory.
pub const STACK_BYTES: usize = 8 << 20;

static SNAPSHOTS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| named("snapshots", 1));

/// A runtime with so many threads; one is enough for one shard.
pub fn runtime(threads: usize) -> io::Result<Runtime> {
    // Now, for it is tried only once.
    SNAPSHOTS.as_ref().map_err(io::Error::other)?;
    named("raft", threads)
}

/// Where the snapshots of a runtime of consensus are sent: [beside](crate::beside) it, or each chunk would hold it up.
pub(crate) fn for_snapshots(consensus: &Handle) -> &Handle {
    match consensus.runtime_flavor() {
        RuntimeFlavor::CurrentThread => consensus,
        _ => SNAPSHOTS.as_ref().map_or(consensus, Runtime::handle),
    }
}

fn named(name: &str, threads: usize) -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(threads.max(1))
        .thread_name(name)
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
}
