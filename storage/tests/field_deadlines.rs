//! Hashes whose fields expire, against a model: small and large ones, while keys are copied, renamed and
//! swept; and the same log in other batches.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use storage::{Limit, Options, Shared, Store, Txn, View};
use tempfile::TempDir;

const KEYS: [&[u8]; 3] = [b"a", b"b", b"c"];

/// Values and deadlines by field.
type Fields = BTreeMap<Bytes, (Bytes, Option<u64>)>;

/// What there should be. What has expired is forgotten as soon as time has passed.
#[derive(Clone, Default)]
struct Model {
    now: u64,
    hashes: BTreeMap<&'static [u8], Fields>,
}

impl Model {
    fn pass(&mut self, time: u64) {
        self.now += time;
        let now = self.now;
        for fields in self.hashes.values_mut() {
            fields.retain(|_, (_, deadline)| deadline.is_none_or(|deadline| deadline > now));
        }
        self.hashes.retain(|_, fields| !fields.is_empty());
    }

    fn fields(&self, key: &[u8]) -> Fields {
        self.hashes.get(key).cloned().unwrap_or_default()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.hashes.values().flat_map(Fields::values).filter_map(|(_, deadline)| *deadline).min()
    }
}

/// Makes one change at random, and compares what it returns.
fn change(txn: &mut Txn<'_>, model: &mut Model, rng: &mut SmallRng, names: u32) {
    let (key, other) = (KEYS[rng.random_range(0..3)], KEYS[rng.random_range(0..3)]);
    let field = Bytes::from(format!("field{}", rng.random_range(0..names)));
    let value = Bytes::from(rng.random_range(0..1000).to_string());
    let deadline = model.now + rng.random_range(0..60);
    let kind = rng.random_range(0..20);
    let mut hash = txn.hash(key).unwrap();
    let fields = model.hashes.entry(key).or_default();
    let old = fields.get(&field).cloned();
    match kind {
        0..5 => {
            assert_eq!(hash.insert(&field, &value).unwrap(), old.is_none());
            fields.insert(field, (value, None));
        }
        5..8 => {
            assert_eq!(hash.insert_keep_deadline(&field, &value).unwrap(), old.is_none());
            fields.insert(field, (value, old.and_then(|(_, deadline)| deadline)));
        }
        8..10 => {
            assert_eq!(hash.remove(&field).unwrap(), old.is_some());
            fields.remove(&field);
        }
        10..16 if old.is_some() => {
            hash.set_deadline(&field, Some(deadline)).unwrap();
            fields.get_mut(&field).unwrap().1 = Some(deadline);
        }
        16 if old.is_some() => {
            hash.set_deadline(&field, None).unwrap();
            fields.get_mut(&field).unwrap().1 = None;
        }
        17 => {
            drop(hash);
            assert_eq!(txn.rename(key, other).unwrap(), !fields.is_empty());
            if !fields.is_empty() {
                let fields = model.hashes.remove(key).unwrap();
                model.hashes.insert(other, fields);
            }
        }
        18 => {
            drop(hash);
            assert_eq!(txn.copy(key, other, 0).unwrap(), !fields.is_empty());
            if !fields.is_empty() {
                let fields = fields.clone();
                model.hashes.insert(other, fields);
            }
        }
        _ => {
            drop(hash);
            let limit = rng.random_range(1..8);
            assert!(txn.sweep(limit).unwrap() <= limit);
        }
    }
    model.pass(0);
}

fn check(view: &View<'_>, model: &Model, rng: &mut SmallRng) {
    for key in KEYS {
        let (hash, expected) = (view.hash(key).unwrap(), model.fields(key));
        let len = expected.len() as u64;
        assert_eq!((hash.len(), view.exists(key).unwrap()), (len, len > 0));
        for (field, (value, deadline)) in &expected {
            assert_eq!(hash.get(field).unwrap().as_ref(), Some(value));
            assert_eq!(hash.deadline(field).unwrap(), *deadline);
        }
        let values: BTreeMap<_, _> =
            expected.iter().map(|(field, (value, _))| (field.clone(), value.clone())).collect();
        let mut all = Vec::new();
        hash.for_each(0..u64::MAX, |field, value| {
            all.push((field, value));
            ControlFlow::Continue(())
        })
        .unwrap();
        assert_eq!((all.len() as u64, all.iter().cloned().collect()), (len, values.clone()));
        let from = rng.random_range(0..=all.len());
        let mut part = Vec::new();
        hash.for_each(from as u64..from as u64 + 3, |field, value| {
            part.push((field, value));
            ControlFlow::Continue(())
        })
        .unwrap();
        assert_eq!(part, all[from..all.len().min(from + 3)]);
        let indexes: Vec<u64> = (0..len).rev().collect();
        all.reverse();
        assert_eq!(hash.at(&indexes).unwrap(), all);
        let (mut cursor, mut seen) = (0, BTreeMap::new());
        loop {
            cursor = hash.scan(cursor, 3, |field, value| drop(seen.insert(field, value))).unwrap();
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen, values);
    }
}

fn open(dir: &TempDir) -> Arc<Store> {
    let options = Options { background: false, ..Options::default() };
    Store::open(dir.path(), &options, &Shared::new(16 << 20)).unwrap()
}

/// Plays the log of a seed, so many entries a transaction, and returns the digest. Hashes of more than
/// `small` fields are large.
fn play(seed: u64, small: i64, names: u32, batch: u64) -> [u8; 16] {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(&dir);
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut others = SmallRng::seed_from_u64(batch);
    let mut model = Model { now: 1000, ..Model::default() };
    let mut index = 0;
    while index < 600 {
        let mut txn = store.begin();
        for _ in 0..batch {
            index += 1;
            model.pass(rng.random_range(0..8));
            txn.set_entry(index, model.now, 7);
            txn.set_limit(Limit::HashFields, small);
            let before = model.clone();
            let savepoint = txn.savepoint();
            for _ in 0..rng.random_range(1..6) {
                change(&mut txn, &mut model, &mut rng, names);
            }
            if rng.random_range(0..8) == 0 {
                txn.rollback(savepoint);
                model = before;
            } else {
                txn.release(savepoint);
            }
        }
        store.commit(txn, Bytes::from(index.to_string())).unwrap();
        check(&store.view(0, 0), &model, &mut others);
        match others.random_range(0..60) {
            0..6 => store.drain().unwrap(),
            6 => {
                store.flush().unwrap();
                drop(store);
                store = open(&dir);
            }
            _ => {}
        }
        let next = store.next_deadline().unwrap();
        assert!(model.next_deadline().is_none_or(|first| next.is_some_and(|next| next <= first)));
    }
    let digest = store.digest().unwrap();
    sweep_all(&store, index + 1, &mut model);
    digest
}

/// After sweeps of any size nothing is left but what lives.
fn sweep_all(store: &Store, index: u64, model: &mut Model) {
    model.pass(20);
    let mut txn = store.begin();
    txn.set_entry(index, model.now, 7);
    while txn.sweep(3).unwrap() == 3 {}
    store.commit(txn, Bytes::new()).unwrap();
    assert_eq!(store.next_deadline().unwrap(), model.next_deadline());
    let view = store.view(0, 0);
    assert_eq!(view.key_count(), model.hashes.len() as u64);
    for (key, fields) in &model.hashes {
        assert_eq!(view.header(key).unwrap().unwrap().size, fields.len() as u64);
    }
}

#[test]
fn fields_expire_as_in_a_model() {
    for seed in 0..2 {
        for (small, names) in [(512, 6), (512, 30), (4, 30), (0, 300)] {
            let one_by_one = play(seed, small, names, 1);
            assert_eq!(play(seed, small, names, 12), one_by_one, "seed {seed}, {small}, {names}");
        }
    }
}

/// Commits an entry.
fn commit(store: &Store, index: u64, now: u64, change: impl FnOnce(&mut Txn<'_>)) {
    let mut txn = store.begin();
    txn.set_entry(index, now, 7);
    change(&mut txn);
    store.commit(txn, Bytes::new()).unwrap();
}

/// A hash at log time 1000, two of whose three fields expire.
fn expiring() -> (TempDir, Arc<Store>) {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    commit(&store, 1, 1000, |txn| {
        let mut hash = txn.hash(b"h").unwrap();
        for (field, deadline) in [(b"a", Some(1010)), (b"b", Some(1020)), (b"c", None)] {
            hash.insert(field, b"").unwrap();
            hash.set_deadline(field, deadline).unwrap();
        }
    });
    (dir, store)
}

#[test]
fn who_watches_a_hash_hears_of_fields_that_expire() {
    let (_dir, store) = expiring();
    let versions = [1009, 1010, 1015, 1020].map(|now| {
        commit(&store, 2, now, |_| ());
        store.view(0, 0).version(b"h").unwrap()
    });
    let [begun, one, same, both] = versions;
    assert!(begun == 1 && one != 1 && same == one && both != 1 && both != one);
    commit(&store, 3, 1021, |txn| assert_eq!(txn.sweep(9).unwrap(), 2));
    assert_eq!(store.view(0, 0).version(b"h").unwrap(), 3);
}

#[test]
fn a_reader_asks_for_log_time_if_a_field_has_expired_by_its_clock() {
    let (_dir, store) = expiring();
    let needs_time = |clock| {
        let view = store.view(0, clock);
        assert!(view.exists(b"h").unwrap() && !view.hash(b"h").unwrap().is_empty());
        view.needs_time()
    };
    assert!(!needs_time(1009) && needs_time(1010));
    commit(&store, 2, 1010, |_| ());
    assert!(!needs_time(1019) && needs_time(1020));
}
