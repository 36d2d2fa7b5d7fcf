//! The cost and the results of scans, samples and sweeps among many other rows.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use storage::{Options, SLOTS, Shared, Store, Txn, View, slot_of};
use tempfile::TempDir;

const AMPLE: u64 = 1 << 50;

fn open(dir: &TempDir) -> Arc<Store> {
    let options = Options { background: false, ..Options::default() };
    Store::open(dir.path(), &options, &Shared::new(64 << 20)).unwrap()
}

fn commit<T>(store: &Store, change: impl FnOnce(&mut Txn<'_>) -> T) -> T {
    let mut txn = store.begin();
    let result = change(&mut txn);
    store.commit(txn, Bytes::new()).unwrap();
    result
}

/// A store whose keys are all dirty. They expire at log time 1000.
fn filled(level: u32, prefix: &str, keys: usize) -> (TempDir, Arc<Store>) {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    commit(&store, |txn| {
        txn.set_level(level);
        for number in 0..keys {
            txn.set_string(format!("{prefix}{number}").as_bytes(), b"", Some(1000)).unwrap();
        }
    });
    (dir, store)
}

fn page(view: &View<'_>, cursor: u64, count: usize) -> (u64, Vec<Vec<u8>>) {
    let mut keys = Vec::new();
    (view.scan(cursor, count, |key, _| keys.push(key.to_vec())).unwrap(), keys)
}

/// Scans ten keys and deletes the one that the cursor refers to.
fn delete_last_of_page(txn: &mut Txn<'_>, cursor: u64) -> u64 {
    let (next, keys) = page(&txn.view(), cursor, 10);
    keys.last().into_iter().for_each(|key| assert!(txn.delete(key).unwrap()));
    next
}

/// The work of a read on this replica, in steps.
fn work<T>(view: &View<'_>, read: impl FnOnce(&View<'_>) -> T) -> u64 {
    view.steps().allow(AMPLE);
    read(view);
    AMPLE - view.steps().allowance()
}

#[test]
fn a_deleting_scan_is_linear_and_independent_of_batching_and_restarts() {
    let [(_dir, together), (dir, mut apart)] = [(); 2].map(|()| filled(5, "{tag}", 1000));
    let charged = |txn: &mut Txn<'_>, cursor| {
        txn.steps().grant(AMPLE);
        (delete_last_of_page(txn, cursor), AMPLE - txn.steps().budget())
    };
    let (mut txn, mut cursor) = (together.begin(), 0);
    for number in 0..100 {
        let (next, charge) = charged(&mut txn, cursor);
        assert_eq!(commit(&apart, |txn| charged(txn, cursor)), (next, charge));
        assert!(number == 0 || charge < 30_000, "page {number} costs {charge}");
        assert_eq!(txn.view().key_count(), 999 - number);
        cursor = next;
        if number == 50 {
            apart.close().unwrap();
            drop(apart);
            apart = open(&dir);
        }
    }
    together.commit(txn, Bytes::new()).unwrap();
    assert_eq!(together.digest(), apart.digest());
    assert_eq!(page(&apart.begin().view(), cursor, 10), (0, vec![]));
}

#[test]
fn a_fast_scan_does_not_evict_the_cursor_of_a_slow_one() {
    let (_dir, store) = filled(5, "{tag}", 2000);
    let expected = page(&store.view(0, 0), 0, 11).1.split_off(10);
    let slow = commit(&store, |txn| delete_last_of_page(txn, 0));
    commit(&store, |txn| (0..1900).fold(0, |cursor, _| page(&txn.view(), cursor, 1).0));
    assert_eq!(page(&store.view(0, 0), slow, 1).1, expected);
    assert_eq!(page(&store.begin().view(), slot_start(slow), 1).1, [b"{tag}0"]);
    assert_eq!(page(&store.begin().view(), slow, 1).1, expected);
}

fn slot_start(cursor: u64) -> u64 {
    storage::cursor_of_slot(storage::slot_of_cursor(cursor))
}

#[test]
fn level_4_keeps_its_results_charges_and_rows() {
    let (_dir, store) = filled(4, "{tag}", 100);
    let (digest, first_keys) = (store.digest(), page(&store.view(0, 0), 0, 16).1);
    commit(&store, |txn| {
        txn.steps().grant(AMPLE);
        let (cursor, _) = page(&txn.view(), 0, 1);
        page(&txn.view(), cursor, 1);
        // Three walks pass four rows of 12 bytes.
        let expected = 3 * 200_000 + 2000 * u64::from(slot_of(b"tag")) + 4 * (200 + 12);
        assert_eq!(AMPLE - txn.steps().budget(), expected);
        for (choice, key) in (0..).zip(&first_keys) {
            assert_eq!(txn.view().random_key(choice * u64::from(SLOTS)).unwrap().unwrap(), *key);
        }
    });
    assert_eq!(store.digest(), digest);
    let mut txn = store.begin();
    let cursor = delete_last_of_page(&mut txn, 0);
    assert_eq!(page(&txn.view(), cursor, 9).1, first_keys[..9]);
}

#[test]
fn dirty_rows_are_sorted_once() {
    let (_dir, store) = filled(5, "{tag}", 5000);
    let cost = || work(&store.view(0, 0), |view| page(view, 0, 10));
    assert!(cost() > 500_000);
    commit(&store, |txn| txn.rename(b"{tag}0", b"{tag}!").unwrap());
    assert!(cost() < 10_000);
    assert_eq!(page(&store.view(0, 0), 0, 2).1, [b"{tag}!", b"{tag}1"]);
}

#[test]
fn a_small_database_is_scanned_without_passing_a_large_one() {
    let (_dir, store) = filled(5, "key:", 5000);
    let replace = |old: u8, new: u8| {
        commit(&store, |txn| {
            txn.select(1);
            txn.delete(&[old]).and_then(|_| txn.set_string(&[new], b"", None)).unwrap();
        });
    };
    let cost = |view: View<'_>, key: u8| {
        work(&view, |view| assert_eq!(page(view, 0, 10), (0, vec![vec![key]])))
    };
    replace(0, 0);
    store.drain().unwrap();
    assert!(cost(store.view(1, 0), 0) > 1_000_000, "the first scan finds the vacant slots");
    for key in 1..100 {
        let before = store.snapshot().unwrap();
        replace(key - 1, key);
        assert!(cost(store.view(1, 0), key) < 30_000);
        store.drain().unwrap();
        assert!(cost(store.view(1, 0), key) < 30_000);
        assert!(cost(before.view(1, 0), key - 1) < 30_000);
    }
}

#[test]
fn every_key_of_a_crowded_slot_is_sampled_alike_in_any_tier() {
    let (_dir, store) = filled(5, "{tag}:with:a:long:prefix:", 200);
    let sample = |view: View<'_>, count| {
        Vec::from_iter((0..count).map(|seed| view.random_key(seed).unwrap().unwrap()))
    };
    let dirty = sample(store.begin().view(), 3000);
    assert!(BTreeSet::from_iter(&dirty).len() > 170);
    store.drain().unwrap();
    assert_eq!(sample(store.snapshot().unwrap().view(0, 0), 100), dirty[..100]);
}

#[test]
fn samples_and_descending_pages_do_not_read_a_whole_slot() {
    let [small, large] = [1000, 10_000].map(|keys| {
        let (_dir, store) = filled(5, "{tag}", keys);
        store.drain().unwrap();
        work(&store.view(0, 0), |view| {
            view.random_key(7).unwrap();
            view.for_each_key_descending(slot_of(b"tag"), Some(b"{tag}8"), |key, _| {
                assert_eq!(key, b"{tag}8");
                ControlFlow::Break(())
            })
            .unwrap();
        })
    });
    assert!(large < 2 * small, "{small} and {large} steps");
}

#[test]
fn a_descending_walk_handles_any_bytes() {
    let (_dir, store) = filled(5, "\0{tag}", 30);
    commit(&store, |txn| {
        for number in 0..1024_usize {
            let digit = |at: usize| [&b""[..], b"\0", b"aa", b"\xff"][(number >> (2 * at)) % 4];
            let key = [b"\xff{tag}", &[0, 1, 2, 3, 4].map(digit).concat()[..]].concat();
            txn.set_string(&key, b"", None).unwrap();
        }
    });
    store.drain().unwrap();
    let view = store.view(0, 0);
    let all = page(&view, 0, 2000).1;
    for last in (0..all.len()).rev().step_by(37) {
        let mut expected = all[..=last].to_vec();
        view.for_each_key_descending(slot_of(b"tag"), Some(&all[last]), |key, _| {
            assert_eq!(Some(key), expected.pop().as_deref());
            ControlFlow::Continue(())
        })
        .unwrap();
        assert!(expected.is_empty());
    }
}

#[test]
fn sweeps_do_not_revisit_keys_with_the_same_expiry_time() {
    let (_dir, store) = filled(5, "key:", 2000);
    assert_eq!(store.expirable_writes(), 2000);
    let sweep = |txn: &mut Txn<'_>| {
        txn.set_entry(2, 1000, 0);
        txn.steps().allow(AMPLE);
        assert_eq!([txn.sweep(10), txn.sweep(10)], [Ok(10), Ok(10)]);
        AMPLE - txn.steps().allowance()
    };
    let costs = Vec::from_iter((0..100).map(|_| commit(&store, sweep)));
    assert!(costs[99] < 2 * costs[0], "{costs:?}");
    assert_eq!(store.next_deadline(), Ok(None));
}

#[test]
fn a_sweep_finds_expired_fields_that_were_renamed_behind_it() {
    let (_dir, store) = filled(5, "{tag}", 10);
    commit(&store, |txn| {
        let mut hash = txn.hash(b"{tag}z").unwrap();
        hash.insert(b"stays", b"").unwrap();
        hash.insert(b"expires", b"").unwrap();
        hash.set_deadline(b"expires", Some(1000)).unwrap();
    });
    assert!(store.expirable_writes() >= 12);
    commit(&store, |txn| {
        txn.set_entry(2, 1000, 0);
        assert_eq!(txn.sweep(5), Ok(5));
    });
    commit(&store, |txn| txn.rename(b"{tag}z", b"{tag}").unwrap());
    assert_eq!(commit(&store, |txn| txn.sweep(100)), Ok(6));
}
