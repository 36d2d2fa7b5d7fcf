//! What the bugs of [`raft::Mutant`] do to a keyspace.

use std::io;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use proto::log::v1::{Batch, Entry};
use raft::Mutant;
use resp::Reply;
use storage::{Header, Store, Txn, slot_of};

use super::{BatchOutcome, fault};

/// Whether a batch that was applied before is applied again.
pub fn applies_again(txn: &Txn<'_>) -> bool {
    let is_always = Mutant::ForwardWithoutDedup.is_on() || Mutant::ApplyTwiceAfterRestart.is_on();
    is_always || (Mutant::RetryAgainAfterSplit.is_on() && txn.is_split())
}

/// The time that an entry brings.
pub fn log_time(entry: &Entry) -> u64 {
    match Mutant::LocalClockExpiry.is_on() {
        true => talus_base::clock::wall_clock_ms(),
        false => entry.now_ms,
    }
}

/// Whether an entry is not applied: others in each process.
pub fn skips(index: u64) -> bool {
    Mutant::SkipOneApply.is_on() && index % 100 == u64::from(std::process::id()) % 100
}

/// The answer to a batch that was not applied.
pub fn skipped(batch: &Batch) -> BatchOutcome {
    BatchOutcome::Applied(vec![Reply::OK; batch.items.len()])
}

/// What is lost of a snapshot that was installed.
///
/// # Errors
/// When the store fails.
pub fn spoil(store: &Store) -> io::Result<()> {
    if Mutant::SnapshotWithoutLastEntry.is_on() {
        let newest = keys(store)?.into_iter().max_by_key(|(_, header)| header.version);
        change(store, newest, |txn, key| txn.delete(key))?;
    }
    if Mutant::SnapshotWithoutDeadlines.is_on() {
        let mortal = keys(store)?.into_iter().filter(|(_, header)| header.deadline.is_some());
        change(store, mortal, |txn, key| txn.set_deadline(key, None))?;
    }
    Ok(())
}

/// What a child lacks of its parent.
///
/// # Errors
/// When the store fails.
pub fn spoil_child(store: &Store, slots: &Range<u16>) -> io::Result<()> {
    if Mutant::ChildOfOlderState.is_on() {
        let own = keys(store)?.into_iter().filter(|(key, _)| slots.contains(&slot_of(key)));
        change(store, own.max_by_key(|(_, header)| header.version), |txn, key| txn.delete(key))?;
    }
    Ok(())
}

type Key = (Bytes, Header);

fn keys(store: &Store) -> io::Result<Vec<Key>> {
    let mut keys = Vec::new();
    let keep = |key: &[u8], header: &Header| {
        keys.push((Bytes::copy_from_slice(key), *header));
        ControlFlow::Continue(())
    };
    store.view(0, 0).for_each_key(keep).map_err(fault)?;
    Ok(keys)
}

fn change(
    store: &Store,
    keys: impl IntoIterator<Item = Key>,
    action: impl Fn(&mut Txn<'_>, &[u8]) -> Result<bool, storage::Error>,
) -> io::Result<()> {
    let mut txn = store.begin();
    for (key, _) in keys {
        action(&mut txn, &key).map_err(fault)?;
    }
    let applied = store.applied().unwrap_or_default();
    store.commit(txn, applied).map(drop).map_err(fault)
}
