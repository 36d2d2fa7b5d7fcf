//! The state with which a shard continues after it has lost its quorum.
//!
//! Unlike a [new cluster](super::founding), it keeps the shard map and the sessions of the nodes, which are still running.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use storage::Store;

use super::founding::{narrow, settle};
use super::shard::{self, Common};
use super::{fault, sessions, uploads};
use crate::transaction::TxnId;
use crate::transaction::rows::{self, Gate};

/// Turns a private copy of a store into the data shard for `slots`. Later replicas get generations above `generation`.
///
/// A store with exactly these slots keeps its transactions for the resolvers. `fences` replace those that were lost.
///
/// # Errors
/// The store lacks some of the slots, or an I/O operation fails.
pub fn prepare_data(
    copy: &Store,
    slots: Range<u16>,
    common: &Common,
    generation: u16,
    fences: &[TxnId],
    record: Bytes,
) -> io::Result<()> {
    let held = copy.slots();
    if held.start > slots.start || held.end < slots.end {
        return Err(io::Error::other("the source replica split during the recovery"));
    }
    // Its pauses are dropped, because lost entries may have ended them.
    let kept = rows::gate(&copy.view(0, 0)).map_err(fault)?.fences;
    let mut gate = Gate { fences: kept, ..Gate::default() };
    fences.iter().for_each(|id| gate.fence(*id));
    let is_same_shard = copy.is_split() && held.start == slots.start;
    if !copy.is_split() || held != slots {
        narrow(copy, slots, record.clone())?;
    }
    let mut txn = settle(copy)?;
    if !is_same_shard {
        // Nodes number their batches separately for each shard.
        sessions::forget_all(&mut txn)?;
        uploads::discard_all(&mut txn)?;
    }
    shard::replace_common(&mut txn, common)?;
    shard::skip_generations(&mut txn, generation).map_err(fault)?;
    rows::put(&mut txn, rows::GATE, &gate);
    txn.set_feed_epoch(rand::random());
    copy.commit(txn, record).map(drop).map_err(fault)
}

/// Prepares a private copy of the system shard. `common` is a [`Common::request`] that is newer than the copy.
///
/// # Errors
/// An I/O operation fails, or `common` is malformed.
pub fn prepare_system(copy: &Store, common: Option<&[Bytes]>, record: Bytes) -> io::Result<()> {
    let mut txn = settle(copy)?;
    if let Some(request) = common {
        shard::restore_common(&mut txn, request)?;
    }
    copy.commit(txn, record).map(drop).map_err(fault)
}

#[cfg(test)]
mod tests {
    use resp::Reply;
    use storage::{Limit, Options, Shared};

    use super::*;

    fn open(dir: &tempfile::TempDir) -> std::sync::Arc<Store> {
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(8 << 20)).unwrap();
        let mut txn = store.begin();
        txn.set_level(talus_commands::COMPATIBILITY_LEVEL);
        talus_commands::run(&mut txn, &["MSET", "a", "1", "b", "2"].map(Bytes::from)).unwrap();
        store.commit(txn, raft::detached_record(1)).unwrap();
        store
    }

    #[test]
    fn a_wider_store_is_narrowed_and_reuses_no_generation() {
        let (dir, record) = (tempfile::tempdir().unwrap(), raft::detached_record(9));
        let store = open(&dir);
        let common = Common::of(&store.view(0, 0), 1).unwrap();
        prepare_data(&store, 0..8192, &common, 7, &[], record.clone()).unwrap();
        assert_eq!((store.slots(), store.is_settled(), store.stats().keys()), (0..8192, true, 1));
        let next = shard::apply(&mut store.begin(), &shard::generation()[1..]).unwrap();
        assert_eq!(next, Reply::Integer(8));
        assert!(prepare_data(&store, 0..8193, &common, 7, &[], record).is_err());
    }

    #[test]
    fn intents_need_the_same_slots_and_records_the_same_shard() {
        let (dir, record) = (tempfile::tempdir().unwrap(), raft::detached_record(9));
        let (store, id) = (open(&dir), TxnId { node: 1, incarnation: 1, counter: 5 });
        let common = Common::of(&store.view(0, 0), 1).unwrap();
        let recover = |slots, fences: &[TxnId]| {
            prepare_data(&store, slots, &common, 7, fences, record.clone()).unwrap();
            let view = store.view(0, 0);
            (rows::intents(&view).unwrap().len(), rows::records(&view).unwrap().len())
        };
        assert_eq!(recover(0..8192, &[]), (0, 0));
        let intent = rows::Intent { id, ..Default::default() };
        let decided = rows::Record { id: TxnId { counter: 4, ..id }, ..Default::default() };
        let gate = Gate { pauses: vec![rows::Lease { id: 1, until_ms: 1 }], ..Gate::default() };
        let mut txn = store.begin();
        rows::put(&mut txn, &rows::name(rows::INTENTS, id), &intent);
        rows::put(&mut txn, &rows::name(rows::RECORDS, decided.id), &decided);
        rows::put(&mut txn, rows::GATE, &gate);
        store.commit(txn, record.clone()).unwrap();
        assert_eq!(recover(0..8192, &[id]), (1, 1));
        assert_eq!(recover(0..4096, &[]), (0, 1));
        let gate = rows::gate(&store.view(0, 0)).unwrap();
        assert!(gate.is_fenced(id) && !gate.has_pause(1));
        assert_eq!(recover(100..4096, &[]), (0, 0));
    }

    #[test]
    fn the_system_shard_takes_back_what_only_a_data_shard_still_has() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let ([system, data], limit) = (dirs.each_ref().map(open), Limit::ALL[0]);
        let mut txn = data.begin();
        txn.set_limit(limit, 77);
        let newer = Common::of(&txn.view(), 5).unwrap();
        prepare_system(&system, Some(&newer.request[..]), raft::detached_record(9)).unwrap();
        assert_eq!(system.view(0, 0).limits().get(limit), 77);
    }
}
