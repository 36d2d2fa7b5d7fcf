//! The state of a shard, as a new cluster begins with it.
//!
//! Its shards may be of different moments, and all their logs go on from there. So it keeps the data, and nothing that
//! names a node of the old cluster or an index in another shard's log.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use raft::sync_dir;
use storage::{Store, Txn};

use super::participant::settle_all;
use super::shard::{self, Common};
use super::{Home, fault, level, sessions};
use crate::transaction::rows;
use talus_commands::COMPATIBILITY_LEVEL;

/// Expired keys and fields that one transaction removes.
const SWEEP_BATCH: usize = 10_000;

/// Limits on the state with which a new cluster starts.
#[doc(hidden)]
#[derive(Clone, Copy, Default)]
pub struct Bounds {
    /// A lower feature level is raised to this one.
    pub level_min: u32,
    /// A later log time is reset to this one.
    pub time_ms_max: Option<u64>,
}

/// Makes a copy of some or all `slots` of a store the first one of a home, with this record of what is applied. `common` is
/// that of the system shard.
///
/// # Errors
/// Those of the file system.
pub fn copy(
    store: &Store,
    slots: Range<u16>,
    home: &Home,
    common: &Common,
    record: Bytes,
) -> io::Result<()> {
    copy_within(Bounds::default(), store, slots, home, common, record)
}

/// Like [`copy`], and brings the copy within `bounds`.
#[doc(hidden)]
pub fn copy_within(
    bounds: Bounds,
    store: &Store,
    slots: Range<u16>,
    home: &Home,
    common: &Common,
    record: Bytes,
) -> io::Result<()> {
    let dir = home.current_dir()?;
    store.checkpoint(&dir).map_err(fault)?;
    let copy = home.open()?;
    let is_system = !copy.is_split() || copy.slots().is_empty();
    if copy.level() >= COMPATIBILITY_LEVEL {
        // A restore has already ended the intents. Records, fences and pauses belong to the old cluster.
        settle_all(&copy, &BTreeSet::new())?;
    }
    if slots != store.slots() {
        narrow(&copy, slots, record.clone())?;
    }
    let mut txn = settle(&copy)?;
    if is_system {
        shard::forget_notes(&mut txn).map_err(fault)?;
    } else {
        sessions::forget_all(&mut txn)?;
        shard::replace_common(&mut txn, common)?;
    }
    super::uploads::discard_all(&mut txn)?;
    level::rise(&mut txn, bounds.level_min)?;
    copy.commit(txn, record.clone()).map_err(fault)?;
    if let Some(time_ms) = bounds.time_ms_max.filter(|it| *it < copy.log_time()) {
        reset_time(&copy, time_ms, &record)?;
    }
    copy.close().map_err(fault)?;
    dir.parent().map_or(Ok(()), sync_dir)
}

/// Restricts a store to some of its slots, and leaves it unsettled.
///
/// Its intents are discarded, because their keys may leave the range. Its records stay if it remains the same shard.
#[doc(hidden)]
pub fn narrow(store: &Store, slots: Range<u16>, record: Bytes) -> io::Result<()> {
    let mut records = rows::records(&store.view(0, 0)).map_err(fault)?;
    if slots.start != store.slots().start {
        records.clear();
    }
    if store.has_transactions() {
        settle_all(store, &BTreeSet::new())?;
    }
    let mut txn = settle(store)?;
    for it in records {
        rows::put(&mut txn, &rows::name(rows::RECORDS, it.id), &it);
    }
    txn.narrow(slots);
    store.commit(txn, record).map(drop).map_err(fault)
}

/// Deletes what has expired, which would otherwise reappear, and then lowers log time.
fn reset_time(store: &Store, time_ms: u64, record: &Bytes) -> io::Result<()> {
    let (index, ahead_ms) = (raft::applied_index(record)?, store.log_time() - time_ms);
    tracing::info!(ahead_ms, "resetting the log time of the restored data to this node's clock");
    let _unthrottled = store.hurry();
    while store.log_time() > time_ms {
        let mut txn = store.begin();
        txn.set_entry(index, 0, rand::random());
        txn.steps().grant(u64::MAX);
        if txn.sweep(SWEEP_BATCH).map_err(fault)? < SWEEP_BATCH {
            txn.rewind_time(time_ms);
        }
        store.commit(txn, record.clone()).map_err(fault)?;
    }
    Ok(())
}

/// Begins a transaction that finalizes the last split. Consensus starts from a snapshot, which an unsettled store cannot take.
pub(super) fn settle(store: &Store) -> io::Result<Txn<'_>> {
    let _nobody_is_served = store.hurry();
    let foreign = store.count_foreign().map_err(fault)?;
    let mut txn = store.begin();
    txn.settle(&foreign).map_err(fault)?;
    Ok(txn)
}

#[cfg(test)]
mod tests {
    use storage::{Options, Shared};

    use super::*;

    #[test]
    fn resetting_log_time_revives_nothing() {
        let (dir, record) = (tempfile::tempdir().unwrap(), raft::detached_record(2));
        let options = Options { background: false, ..Options::default() };
        let home = |name| Home::new(dir.path().join(name), options.clone(), Shared::new(8 << 20));
        let run = |txn: &mut Txn<'_>, line: &str| {
            let request = Vec::from_iter(line.split(' ').map(|it| Bytes::from(it.to_owned())));
            talus_commands::run(txn, &request).unwrap()
        };
        let old = home("old").open().unwrap();
        let mut txn = old.begin();
        txn.set_entry(1, 1000, 1);
        for key in 0..=SWEEP_BATCH {
            run(&mut txn, &format!("SET {key} v PXAT 5000"));
        }
        for line in ["SET kept v PXAT 9001", "HSET h a 1 b 2", "HPEXPIREAT h 9000 FIELDS 1 a"] {
            run(&mut txn, line);
        }
        txn.set_entry(2, 9000, 1);
        old.commit(txn, record.clone()).unwrap();

        std::fs::create_dir(dir.path().join("new")).unwrap();
        let bounds = Bounds { level_min: 3, time_ms_max: Some(2000) };
        copy_within(bounds, &old, old.slots(), &home("new"), &Common::default(), record).unwrap();
        let new = home("new").open().unwrap();
        assert_eq!((new.log_time(), new.level(), new.stats().keys()), (2000, 3, 2));
        assert_eq!(new.next_deadline().unwrap(), Some(9001));
        assert_eq!(run(&mut new.begin(), "HDEL h a b"), resp::Reply::Integer(1));
    }

    #[test]
    fn a_parent_that_was_copied_just_after_its_split_is_settled() {
        let (dir, record) = (tempfile::tempdir().unwrap(), raft::detached_record(1));
        let options = Options { background: false, ..Options::default() };
        let home = |name| Home::new(dir.path().join(name), options.clone(), Shared::new(8 << 20));
        let parent = home("old").open().unwrap();
        let mut txn = parent.begin();
        talus_commands::run(&mut txn, &["MSET", "a", "1", "b", "2"].map(Bytes::from)).unwrap();
        txn.narrow(0..0);
        parent.commit(txn, record.clone()).unwrap();
        assert!(parent.is_new_parent() && parent.stats().keys() == 2);

        std::fs::create_dir(dir.path().join("new")).unwrap();
        copy(&parent, 0..0, &home("new"), &Common::default(), record).unwrap();
        let founded = home("new").open().unwrap();
        assert!(founded.is_settled() && founded.stats().keys() == 0);
    }
}
