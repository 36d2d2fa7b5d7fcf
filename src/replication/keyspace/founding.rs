//! The state of a shard, as a new cluster begins with it.
//!
//! Its shards may be of different moments, and all their logs go on from there. So it keeps the data, and nothing that
//! names a node of the old cluster or an index in another shard's log.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use raft::sync_dir;
use storage::{Store, Txn};

use super::shard::{self, Common};
use super::{Home, fault, sessions};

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
    let dir = home.current_dir()?;
    store.checkpoint(&dir).map_err(fault)?;
    let copy = home.open()?;
    let is_system = !copy.is_split() || copy.slots().is_empty();
    let mut txn = settle(&copy)?;
    if slots != store.slots() {
        txn.narrow(slots);
        copy.commit(txn, record.clone()).map_err(fault)?;
        txn = settle(&copy)?;
    }
    if is_system {
        shard::forget_notes(&mut txn).map_err(fault)?;
    } else {
        sessions::forget_all(&mut txn)?;
        shard::replace_common(&mut txn, common)?;
    }
    copy.commit(txn, record).map_err(fault)?;
    copy.close().map_err(fault)?;
    dir.parent().map_or(Ok(()), sync_dir)
}

/// Consensus begins with a snapshot, and a parent takes none before it is settled. Its child is founded with it.
fn settle(store: &Store) -> io::Result<Txn<'_>> {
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
