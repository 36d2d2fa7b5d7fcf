//! The state of a shard, as a new cluster begins with it.
//!
//! Its shards may be of different moments, and all their logs go on from there. So it keeps the data, and nothing that
//! names a node of the old cluster or an index in another shard's log.

use std::io;

use bytes::Bytes;
use raft::sync_dir;
use storage::Store;

use super::shard::{self, Common};
use super::{Home, fault, sessions};

/// Makes a copy of a store the first one of a home, with this record of what is applied. `common` is that of the
/// system shard.
///
/// # Errors
/// Those of the file system.
pub fn copy(store: &Store, home: &Home, common: &Common, record: Bytes) -> io::Result<()> {
    let dir = home.current_dir()?;
    store.checkpoint(&dir).map_err(fault)?;
    let copy = home.open()?;
    let (has_left_system, mut txn) = (copy.is_split() && !copy.slots().is_empty(), copy.begin());
    if has_left_system {
        sessions::forget_all(&mut txn)?;
        shard::replace_common(&mut txn, common)?;
    } else {
        shard::forget_notes(&mut txn).map_err(fault)?;
    }
    copy.commit(txn, record).map_err(fault)?;
    copy.close().map_err(fault)?;
    dir.parent().map_or(Ok(()), sync_dir)
}
