//! The entry by which a shard splits; `raft/SHARDS.md` has the whole protocol.
//!
//! The *parent* keeps the slots before the one that the entry names. The others go to a *child*, which every member makes
//! of hard links to its own files.
//!
//! Invariants
//! * The child has all that precedes the entry, and is durable and listed before the parent applies it. So after a loss
//!   of power the entry is applied again, or the child is there.
//! * A child that is listed is never made again.
//! * It does not run before the parent has applied the entry.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::log::v1::Entry;
use raft::{Committed, Mutant, ShardId, sync_dir};
use storage::{Store, View};

use super::{Home, Keyspace, broken, client_sessions, fault, sessions, shard, unless_full};
use crate::transaction::rows;
use talus_base::identity::Birth;
use talus_commands::{COMPATIBILITY_LEVEL, SHARDS_LEVEL};

/// No entry that splits is longer.
const ENTRY_BYTES_MAX: usize = 4;
/// Between two attempts that find no room on the disk.
const PAUSE: Duration = Duration::from_millis(250);
/// The note that allows the first split with a backlog. Its version is the log index at which that backlog was enabled.
const CONSENT: &str = "split-with-backlog";

/// The entry that makes the slots from one on a shard of their own. The system shard splits at 0.
pub fn entry(at: u16) -> Bytes {
    Entry { split_at: Some(at.into()), ..Entry::default() }.encode_to_vec().into()
}

/// Where an entry splits, if it does.
pub fn slot_in(entry: &Committed) -> Option<u16> {
    let command = entry.command.as_ref().filter(|command| command.len() <= ENTRY_BYTES_MAX)?;
    Entry::decode(&command[..]).ok()?.split_at?.try_into().ok()
}

/// The request that allows the first split with the current backlog; none if it is unnecessary or unsupported.
#[doc(hidden)]
pub fn consent(view: &View<'_>) -> storage::Result<Option<Vec<Bytes>>> {
    let applies = !view.is_split() && view.level() >= COMPATIBILITY_LEVEL;
    let backlog = view.backlog()?.filter(|_| applies);
    Ok(backlog.map(|backlog| shard::note(CONSENT, backlog.since, String::new())))
}

/// Whether the backlog allows a split. Its consumers rely on a single log, so the first split needs [`consent`].
#[doc(hidden)]
pub fn backlog_allows(view: &View<'_>) -> storage::Result<bool> {
    if view.level() < COMPATIBILITY_LEVEL {
        return Ok(!view.has_backlog()?);
    }
    let Some(backlog) = view.backlog()?.filter(|_| !view.is_split()) else { return Ok(true) };
    Ok(shard::note_in(view, CONSENT)?.is_some_and(|(since, _)| since == backlog.since))
}

impl Keyspace {
    /// Applies such an entry, whose record is `record`. It is void unless the shard can split there.
    pub(super) fn split(&mut self, at: u16, record: Bytes) -> io::Result<()> {
        self.split_by(at, &record, |store, slots| self.bear(store, slots, &record)).map(drop)
    }

    /// The same where there is no node, with `home` as that of the child. False if the entry is void.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn split_into(&mut self, at: u16, record: Bytes, home: &Path) -> io::Result<bool> {
        let bear = |store: &Store, slots| {
            std::fs::create_dir(home)?;
            fill(store, &self.home.beside(home), slots, &record)
        };
        Ok(self.split_by(at, &record, bear)?.is_some())
    }

    /// What `bear` has made of the store and the child's slots is given up only when the parent has applied the entry.
    fn split_by<T>(
        &self,
        at: u16,
        record: &Bytes,
        bear: impl FnOnce(&Store, Range<u16>) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let store = self.current.load_full();
        let (slots, splits) = (store.slots(), self.can_split(&store, at).map_err(fault)?);
        let birth = splits.then(|| bear(&store, at..slots.end)).transpose()?;
        let mut txn = store.begin();
        if splits && !(Mutant::TwoShardsServeOneSlot.is_on() && store.is_split()) {
            txn.narrow(slots.start..at);
        }
        if splits && self.has_backlog {
            txn.record_split(raft::applied_index(record)?, at..slots.end).map_err(fault)?;
        }
        store.commit(txn, record.clone()).map_err(fault)?;
        Ok(birth)
    }

    fn can_split(&self, store: &Store, at: u16) -> storage::Result<bool> {
        if rows::intent_count(&store.view(0, 0))? > 0 && !Mutant::SplitUnderLocks.is_on() {
            return Ok(false);
        }
        let slots = store.slots();
        let is_within = if store.is_split() { slots.start < at && at < slots.end } else { at == 0 };
        let needs_one_log =
            self.is_following || (self.has_backlog && !backlog_allows(&store.view(0, 0))?);
        Ok(is_within && store.is_settled() && store.level() >= SHARDS_LEVEL && !needs_one_log)
    }

    /// Makes this node's replica of the child, unless it has had one, or has come to the parent only later.
    fn bear(&self, store: &Store, slots: Range<u16>, record: &Bytes) -> io::Result<Option<Birth>> {
        let no_node = || io::Error::other("the cluster splits here, and only a node can follow it");
        let (roster, member) = self.roster.as_ref().ok_or_else(no_node)?;
        let Some(record) = raft::child_record(record, *member)? else { return Ok(None) };
        let fill = |dir: &Path| fill(store, &self.home.beside(dir), slots.clone(), &record);
        let (child, index) = (ShardId::from_slot(slots.start), raft::applied_index(&record)?);
        loop {
            match roster.bear(child, *member, index, fill) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    std::thread::sleep(PAUSE)
                }
                born => return born,
            }
        }
    }
}

/// Makes the first store of a child. It gets the keys that its parent has cached, unless those would hide a known bug.
fn fill(parent: &Store, home: &Home, slots: Range<u16>, record: &Bytes) -> io::Result<()> {
    let dir = home.current_dir()?;
    parent.checkpoint(&dir).map_err(unless_full)?;
    let child = home.open()?;
    broken::spoil_child(&child, &slots)?;
    let mut txn = child.begin();
    txn.narrow(slots.clone());
    // A node counts its batches from 1 in each shard.
    sessions::forget_all(&mut txn)?;
    super::uploads::discard_all(&mut txn)?;
    // The parent remains the primary of its transactions. Pauses apply to both shards.
    sessions::delete_rows(&mut txn, rows::RECORDS)?;
    if txn.view().has_backlog().map_err(fault)? {
        child.restart_backlog(&mut txn, raft::applied_index(record)?).map_err(unless_full)?;
    }
    if Mutant::RetryAgainInChild.is_on() {
        sessions::delete_rows(&mut txn, client_sessions::ANSWERS)?;
    }
    child.commit(txn, record.clone()).map_err(fault)?;
    child.close().map_err(unless_full)?;
    if !Mutant::ChildOfOlderState.is_on() {
        parent.leave_caches_to(&dir, slots, record.clone());
    }
    dir.parent().map_or(Ok(()), sync_dir)
}
