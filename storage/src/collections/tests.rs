//! Trees against models: what is in them, and what they look like.

mod batches;

use std::collections::{BTreeMap, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;

use super::collection::Collection;
use super::page::{PAGE_BYTES, Page};
use super::tree::Pages;
use crate::header::Kind;
use crate::row::Column;
use crate::{Encoding, Options, Shared, Store, Txn, View};

pub(super) struct Here {
    store: Arc<Store>,
    index: u64,
    _dir: TempDir,
}

impl Here {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { background: false, ..Options::default() };
        let store = Store::open(dir.path(), &options, &Shared::new(16 << 20)).unwrap();
        Self { store, index: 0, _dir: dir }
    }

    pub fn write<T>(&mut self, change: impl FnOnce(&mut Txn<'_>) -> T) -> T {
        self.index += 1;
        let mut txn = self.store.begin();
        txn.set_entry(self.index, 1, 77);
        let done = change(&mut txn);
        self.store.commit(txn, Bytes::copy_from_slice(&self.index.to_be_bytes())).unwrap();
        done
    }

    pub fn read<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        read(&self.store.view(0, 0))
    }

    /// Checks the trees under a key, and returns how many pages they have, and how many bytes.
    pub fn check(&self, key: &[u8], kind: Kind) -> (usize, usize) {
        self.read(|view| {
            let collection = view.collection(key, kind).unwrap();
            let (mut pages, mut bytes) = (0, 0);
            collection
                .for_each_page(view, &mut |_, row| {
                    let page = Page::new(row.value());
                    assert!(page.len > 0, "no page is empty");
                    assert!(page.len < 4 || row.value().len() <= PAGE_BYTES * 2, "it is cut");
                    (pages, bytes) = (pages + 1, bytes + row.value().len());
                    Ok(())
                })
                .unwrap();
            check_order(view, &collection, kind);
            (pages, bytes)
        })
    }
}

/// Every key is found where it is, and the keys are in order.
fn check_order(view: &dyn Pages, collection: &Collection, kind: Kind) {
    let (mut last, mut index): (Option<Bytes>, u64) = (None, 0);
    collection
        .walk(view, 0..collection.len, |key, _| {
            if kind != Kind::List && collection.encoding != Encoding::Listpack {
                assert!(last.as_ref().is_none_or(|last| *last < key));
                let place = collection.find(view, &key).unwrap();
                assert!(place.is_there && place.index() == index, "{key:?} at {index}");
            }
            (last, index) = (Some(key), index + 1);
            ControlFlow::Continue(())
        })
        .unwrap();
    assert_eq!(index, collection.len);
}

fn some_bytes(rng: &mut SmallRng, max: usize) -> Vec<u8> {
    // Rarely one that fills several pages.
    let max = if rng.random_range(0..300) == 0 { max * 100 } else { max };
    let mut bytes = vec![0; rng.random_range(0..=max)];
    rng.fill_bytes(&mut bytes);
    bytes
}

fn some_range(rng: &mut SmallRng, len: usize) -> Range<u64> {
    let from = rng.random_range(0..=len);
    let most = if rng.random_range(0..20) == 0 { len } else { 5 };
    from as u64..rng.random_range(from..=len.min(from + most)) as u64
}

#[test]
fn lists_agree_with_a_model() {
    for seed in 0..6 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (mut here, mut model) = (Here::new(), Vec::<Vec<u8>>::new());
        for step in 0..1500 {
            let grows = step < 1100;
            let at = [0, model.len(), rng.random_range(0..=model.len())][rng.random_range(0..3)];
            let new: Vec<_> =
                (0..rng.random_range(0..8)).map(|_| some_bytes(&mut rng, 60)).collect();
            let gone = some_range(&mut rng, model.len());
            let is_removal = rng.random_range(0..10) < if grows { 2 } else { 7 };
            here.write(|txn| {
                let mut list = txn.list(b"l").unwrap();
                if is_removal {
                    list.remove(gone.clone()).unwrap();
                } else {
                    list.insert(at as u64, &new).unwrap();
                }
            });
            if is_removal {
                model.drain(gone.start as usize..gone.end as usize);
            } else {
                model.splice(at..at, new);
            }
            if step % 50 == 0 || model.is_empty() {
                let mut found = Vec::new();
                here.read(|view| {
                    let list = view.list(b"l").unwrap();
                    assert_eq!(list.len(), model.len() as u64);
                    assert_eq!(view.exists(b"l").unwrap(), !model.is_empty());
                    list.for_each(0..u64::MAX, |element| {
                        found.push(element.to_vec());
                        ControlFlow::Continue(())
                    })
                    .unwrap();
                    if let Some(at) = model.len().checked_sub(1) {
                        let at = rng.random_range(0..=at);
                        assert_eq!(list.get(at as u64).unwrap().unwrap(), model[at]);
                        let mut back = Vec::new();
                        list.for_each_back(at as u64 / 2..at as u64, |element| {
                            back.push(element.to_vec());
                            ControlFlow::Continue(())
                        })
                        .unwrap();
                        back.reverse();
                        assert_eq!(back, model[at / 2..at]);
                    }
                });
                assert_eq!(found, model);
                here.check(b"l", Kind::List);
            }
        }
    }
}

#[test]
fn hashes_and_sets_agree_with_a_model() {
    for seed in 0..4 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (mut here, mut model) = (Here::new(), HashMap::<Vec<u8>, Vec<u8>>::new());
        for step in 0..1000 {
            let names = if step < 30 { 20 } else { 4000 };
            let is_removal = rng.random_range(0..10) < if step < 700 { 2 } else { 8 };
            here.write(|txn| {
                for _ in 0..10 {
                    let name = format!("name{}", rng.random_range(0..names)).into_bytes();
                    let value = some_bytes(&mut rng, 50);
                    if is_removal {
                        let was = model.remove(&name).is_some();
                        assert_eq!(txn.hash(b"h").unwrap().remove(&name).unwrap(), was);
                        assert_eq!(txn.set(b"s").unwrap().remove(&name).unwrap(), was);
                    } else {
                        let is_new = txn.hash(b"h").unwrap().insert(&name, &value).unwrap();
                        assert_eq!(txn.set(b"s").unwrap().insert(&name).unwrap(), is_new);
                        assert_eq!(model.insert(name, value).is_none(), is_new);
                    }
                }
            });
            if step % 50 == 0 {
                here.read(|view| {
                    let (hash, set) = (view.hash(b"h").unwrap(), view.set(b"s").unwrap());
                    assert_eq!((hash.len(), set.len()), (model.len() as u64, model.len() as u64));
                    for (name, value) in &model {
                        assert_eq!(hash.get(name).unwrap().unwrap(), value);
                        assert!(set.contains(name).unwrap());
                    }
                    assert_eq!(hash.get(b"nobody").unwrap(), None);
                    let (mut cursor, mut seen) = (0, HashMap::new());
                    loop {
                        let take = |name: Bytes, value: Bytes| {
                            assert!(seen.insert(name.to_vec(), value.to_vec()).is_none());
                        };
                        cursor = hash.scan(cursor, 10, take).unwrap();
                        if cursor == 0 {
                            break;
                        }
                    }
                    assert_eq!(seen, model);
                });
                here.check(b"h", Kind::Hash);
                here.check(b"s", Kind::Set);
            }
        }
    }
}

#[test]
fn sorted_sets_agree_with_a_model() {
    for seed in 0..4 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (mut here, mut model) = (Here::new(), BTreeMap::<Vec<u8>, i32>::new());
        for step in 0..1000 {
            let names = if step < 30 { 100 } else { 4000 };
            let is_removal = rng.random_range(0..10) < if step < 700 { 2 } else { 8 };
            here.write(|txn| {
                let mut sorted = txn.sorted_set(b"z").unwrap();
                for _ in 0..10 {
                    let name = format!("name{}", rng.random_range(0..names)).into_bytes();
                    let score = rng.random_range(-50..50);
                    if is_removal {
                        assert_eq!(
                            sorted.remove(&name).unwrap(),
                            model.remove(&name).map(f64::from)
                        );
                    } else {
                        let old = sorted.insert(&name, score.into()).unwrap();
                        assert_eq!(old, model.insert(name, score).map(f64::from));
                    }
                }
                if step % 100 == 99 {
                    let gone = some_range(&mut rng, model.len());
                    sorted.remove_range(gone.clone()).unwrap();
                    for (_, name) in in_order(&model).drain(gone.start as usize..gone.end as usize)
                    {
                        model.remove(&name);
                    }
                }
            });
            if step % 50 == 0 {
                check_sorted(&here, &model, &mut rng);
            }
        }
    }
}

fn in_order(model: &BTreeMap<Vec<u8>, i32>) -> Vec<(i32, Vec<u8>)> {
    let mut all: Vec<_> = model.iter().map(|(name, score)| (*score, name.clone())).collect();
    all.sort();
    all
}

fn check_sorted(here: &Here, model: &BTreeMap<Vec<u8>, i32>, rng: &mut SmallRng) {
    let expected = in_order(model);
    here.read(|view| {
        let sorted = view.sorted_set(b"z").unwrap();
        let mut found = Vec::new();
        sorted
            .for_each(0..u64::MAX, |member, score| {
                found.push((score as i32, member.to_vec()));
                ControlFlow::Continue(())
            })
            .unwrap();
        assert_eq!(found, expected);
        let score = rng.random_range(-60..60);
        let below = |limit: i32| expected.iter().filter(|(score, _)| *score < limit).count() as u64;
        assert_eq!(sorted.below(score.into(), false).unwrap(), below(score));
        assert_eq!(sorted.below(score.into(), true).unwrap(), below(score + 1));
        for (index, (score, member)) in expected.iter().enumerate().step_by(37) {
            let rank = Some((index as u64, f64::from(*score)));
            assert_eq!(sorted.rank(member).unwrap(), rank);
        }
        let (mut cursor, mut seen) = (0, 0);
        loop {
            cursor = sorted.scan(cursor, 10, |_, _| seen += 1).unwrap();
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen, expected.len());
    });
    here.check(b"z", Kind::SortedSet);
}

#[test]
fn members_that_begin_alike_make_no_tower() {
    for at_end in [true, false] {
        let mut here = Here::new();
        let member = |number: u32| {
            let number = if at_end { number } else { number.reverse_bits() };
            [&[b'x'; 3000][..], &number.to_be_bytes()].concat()
        };
        here.write(|txn| {
            let mut sorted = txn.sorted_set(b"z").unwrap();
            (0..500).for_each(|number| _ = sorted.insert(&member(number), 0.0).unwrap());
        });
        let (pages, _) = here.check(b"z", Kind::SortedSet);
        assert!((1000..3000).contains(&pages), "{pages} pages");
        here.write(|txn| {
            let mut sorted = txn.sorted_set(b"z").unwrap();
            (0..499).for_each(|number| _ = sorted.remove(&member(number)).unwrap().unwrap());
        });
        here.check(b"z", Kind::SortedSet);
    }
}

#[test]
fn members_are_found_after_pages_were_put_together() {
    let mut here = Here::new();
    let member = |number: u32| (Bytes::from(format!("{number:08}")), f64::from(number));
    let all: Vec<_> = (0..60_000).map(member).collect();
    here.write(|txn| txn.sorted_set(b"z").unwrap().fill(&all).unwrap());
    for gone in [20_000..40_000, 20_000..32_000] {
        here.write(|txn| txn.sorted_set(b"z").unwrap().remove_range(gone).unwrap());
    }
    here.write(|txn| {
        let mut sorted = txn.sorted_set(b"z").unwrap();
        for (member, score) in (40_000..40_010).map(member) {
            assert_eq!(sorted.insert(&member, score).unwrap(), None);
        }
    });
    here.write(|txn| txn.sorted_set(b"z").unwrap().remove_range(19_400..19_800).unwrap());
    here.check(b"z", Kind::SortedSet);
}

#[test]
fn what_grows_at_an_end_leaves_full_pages_behind() {
    let mut here = Here::new();
    for (key, at_end) in [(&b"r"[..], true), (b"l", false)] {
        for _ in 0..200 {
            here.write(|txn| {
                for _ in 0..50 {
                    let mut list = txn.list(key).unwrap();
                    let at = if at_end { list.read().len() } else { 0 };
                    list.insert(at, &[[7; 20]]).unwrap();
                }
            });
        }
        let (pages, bytes) = here.check(key, Kind::List);
        assert!(bytes > pages * PAGE_BYTES * 9 / 10, "{bytes} bytes in {pages} pages");
    }
}

#[test]
fn copies_are_whole_and_live_on_their_own() {
    let mut here = Here::new();
    let many: Vec<_> = (0..5000_u32).map(u32::to_be_bytes).collect();
    here.write(|txn| txn.list(b"list").unwrap().insert(0, &many).unwrap());
    here.write(|txn| {
        assert!(txn.copy(b"list", b"copy", 0).unwrap());
        assert!(txn.copy(b"list", b"copy", 1).unwrap());
        txn.list(b"copy").unwrap().remove(0..1).unwrap();
        assert!(txn.delete(b"list").unwrap());
    });
    here.store.compact().unwrap();
    here.check(b"copy", Kind::List);
    let first = |db| here.store.view(db, 0).list(b"copy").unwrap().get(0).unwrap().unwrap();
    assert_eq!((first(0), first(1)), (many[1].to_vec().into(), many[0].to_vec().into()));
}

#[test]
fn nothing_is_left_of_what_is_deleted() {
    let mut here = Here::new();
    let many: Vec<_> = (0..5000_u32).map(u32::to_be_bytes).collect();
    let rows = |here: &Here| {
        here.store.compact().unwrap();
        let mut count = 0;
        for column in [Column::Chunks, Column::Pages] {
            let rocks = here.store.core.rocks.readable().unwrap();
            let mut rows = rocks.rows(column, b"", None);
            while rows.valid() {
                count += 1;
                rows.next();
            }
        }
        count
    };
    here.write(|txn| txn.list(b"kept").unwrap().insert(0, &many).unwrap());
    let kept = rows(&here);
    here.write(|txn| txn.list(b"deleted").unwrap().insert(0, &many).unwrap());
    here.write(|txn| txn.list(b"emptied").unwrap().insert(0, &many).unwrap());
    here.write(|txn| txn.list(b"shrunk").unwrap().insert(0, &many).unwrap());
    here.write(|txn| txn.set_string(b"string", &[1; 300_000], None).unwrap());
    here.write(|txn| {
        let mut list = txn.list(b"at once").unwrap();
        list.insert(0, &many).unwrap();
        list.remove(0..4999).unwrap();
    });
    assert!(rows(&here) > 4 * kept);
    here.write(|txn| {
        assert!(txn.delete(b"deleted").unwrap());
        txn.list(b"emptied").unwrap().remove(0..5000).unwrap();
        txn.list(b"shrunk").unwrap().remove(3..5000).unwrap();
        txn.set_string(b"string", b"short", None).unwrap();
        txn.rename(b"kept", b"renamed").unwrap();
    });
    assert_eq!(rows(&here), kept);
    assert_eq!(
        here.read(|view| view.list(b"renamed").unwrap().get(4999).unwrap()).unwrap(),
        many[4999][..]
    );
}
