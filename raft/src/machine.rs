//! What the log is applied to.

use std::fmt;
use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::worker::OnFault;

/// One committed entry, in log order and without gaps.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Its position.
    pub index: u64,
    /// The term it was proposed in.
    pub term: u64,
    /// What it carries; nothing for the entries that consensus writes for itself.
    pub command: Option<Bytes>,
}

/// Makes the record of the first so many of the entries that are applied.
pub type Records<'a> = &'a dyn Fn(usize) -> Bytes;

/// Makes a checkpoint in the directory it is given, which does not exist yet. After
/// [`io::ErrorKind::StorageFull`] the node goes on without it, and so it does after [`io::ErrorKind::WouldBlock`]: the
/// state is one that no member may skip to. Any other error is a fault.
pub type Checkpointer = Box<dyn FnOnce(&Path) -> io::Result<()> + Send>;

/// The state that the log is applied to.
///
/// Every method but the checkpointer runs on a thread that may block, one at a time;
/// [`apply_at_once`](Self::apply_at_once) on the one of consensus, while no other is due.
/// An error is a fault: the node stops.
pub trait StateMachine: Send + 'static {
    /// The answer to one entry.
    type Reply: Send + Sync + fmt::Debug + 'static;

    /// The record that came with the last [`apply`](Self::apply) that survived.
    fn applied(&mut self) -> io::Result<Option<Bytes>>;

    /// Applies entries, of which there is at least one, and stores their record, atomically. Returns one reply
    /// for each. If they are more than can be held at once, only the first ones are applied.
    fn apply(
        &mut self,
        entries: &[Committed],
        records: Records<'_>,
    ) -> io::Result<Vec<Self::Reply>>;

    /// Applies all entries and stores `applied`, if that takes no longer than a moment; others wait
    /// meanwhile. If it would, nothing is changed and nothing returned.
    fn apply_at_once(
        &mut self,
        _entries: &[Committed],
        _applied: &Bytes,
    ) -> io::Result<Option<Vec<Self::Reply>>> {
        Ok(None)
    }

    /// The fault handler of this shard, given that of the node. A state machine can intercept the faults that concern only
    /// its own files; its owner must then shut the shard down.
    #[doc(hidden)]
    fn fault_handler(&self, of_node: OnFault) -> OnFault {
        of_node
    }

    /// What makes a checkpoint of the state as it is now or will be a little later; runs elsewhere
    /// while entries are applied.
    fn checkpointer(&mut self) -> io::Result<Checkpointer>;

    /// The record in a checkpoint, as [`applied`](Self::applied) would return it.
    fn applied_in(dir: &Path) -> io::Result<Option<Bytes>>;

    /// Replaces the state by the checkpoint in `dir`, which may be consumed. After a crash either
    /// the old or the new state is found, whole. [`io::ErrorKind::StorageFull`] leaves the state and
    /// `dir` as they were, and is no fault: it is tried again.
    fn install(&mut self, dir: &Path) -> io::Result<()>;
}
