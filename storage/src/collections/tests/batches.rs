//! Batches against models, at feature levels 4 and 5.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{Here, check_sorted, in_order};
use crate::collections::{Collection, PAGE_BYTES, Pages};
use crate::header::Kind;
use crate::{Encoding, Txn};

const KEY: &[u8] = b"z";

fn at_level(level: u32) -> Here {
    let mut here = Here::new();
    here.write(|txn| txn.set_level(level));
    here
}

/// A long common prefix makes separators long, and therefore trees tall.
fn name(width: usize, number: usize) -> Bytes {
    format!("{number:0width$}").into()
}

fn names(numbers: Range<usize>) -> Vec<Bytes> {
    numbers.map(|number| name(12, number)).collect()
}

/// Ascending numbers below `len`: a sparse, dense or complete selection from a random range.
fn selection(rng: &mut SmallRng, len: usize) -> Vec<usize> {
    let range = some_part(rng, len);
    let share = [0.02, 0.1, 0.5, 0.95, 1.0][rng.random_range(0..5)];
    range.filter(|_| rng.random_bool(share)).collect()
}

fn some_part(rng: &mut SmallRng, len: usize) -> Range<usize> {
    let from = rng.random_range(0..=len);
    match rng.random_range(0..4) {
        0 => 0..len,
        1 => from..len.min(from + len / 9),
        _ => from..rng.random_range(from..=len),
    }
}

/// The pages of the collection. Checks that no unreachable page is left.
fn pages(here: &Here) -> BTreeMap<u64, Vec<u8>> {
    here.read(|view| {
        let mut pages = BTreeMap::new();
        let Some((row, entry)) = view.entry(KEY).unwrap() else { return pages };
        let collection = Collection::decode(&row, &entry).unwrap();
        let listed = collection.for_each_page(view, &mut |id, row| {
            assert!(pages.insert(id, row.value().to_vec()).is_none());
            Ok(())
        });
        listed.unwrap();
        for id in 0..collection.next_page {
            let exists = view.page(&entry.body.home().unwrap(), id).is_ok();
            assert_eq!(exists, pages.contains_key(&id), "page {id}");
        }
        pages
    })
}

#[test]
fn sorted_sets_match_a_model() {
    for (seed, level, width, len) in
        [(0, 4, 8, 1000), (1, 5, 8, 8000), (2, 5, 150, 2000), (3, 5, 400, 800), (4, 5, 2500, 300)]
    {
        let (mut rng, mut here) = (SmallRng::seed_from_u64(seed), at_level(level));
        let mut model = BTreeMap::<Vec<u8>, i32>::new();
        for _ in 0..40 {
            let numbers = [selection(&mut rng, len), selection(&mut rng, len)].concat();
            let members: Vec<_> = numbers.into_iter().map(|it| name(width, it)).collect();
            here.write(|txn| change_sorted_set(txn, &mut model, &members, &mut rng));
            check_sorted(&here, &model, &mut rng);
            pages(&here);
        }
    }
}

fn change_sorted_set(
    txn: &mut Txn<'_>,
    model: &mut BTreeMap<Vec<u8>, i32>,
    members: &[Bytes],
    rng: &mut SmallRng,
) {
    let mut set = txn.sorted_set(KEY).unwrap();
    match rng.random_range(0..4) {
        0 => {
            let existed = members.iter().filter_map(|member| model.remove(&member[..])).count();
            assert_eq!(set.remove_all(members).unwrap(), existed as u64);
        }
        1 => {
            let range = some_part(rng, model.len());
            set.remove_range(range.start as u64..range.end as u64).unwrap();
            in_order(model).drain(range).for_each(|(_, member)| _ = model.remove(&member));
        }
        _ => {
            let scores: Vec<i32> = members.iter().map(|_| rng.random_range(-1..2)).collect();
            let put = |at: usize| model.insert(members[at].to_vec(), scores[at]).map(f64::from);
            let olds: Vec<_> = (0..members.len()).map(put).collect();
            set.expect(members.len()).unwrap();
            if set.is_batch(members.len()) && rng.random_bool(0.8) {
                let updated = set.update_all(members.iter().map(|it| &it[..]), |at, old| {
                    assert_eq!(old, olds[at]);
                    Some(scores[at].into())
                });
                return updated.unwrap();
            }
            for (at, member) in members.iter().enumerate() {
                assert_eq!(set.insert(member, scores[at].into()).unwrap(), olds[at]);
            }
        }
    }
}

#[test]
fn sets_match_a_model() {
    for (seed, level, width) in [(0, 4, 70), (1, 5, 70), (2, 5, 600)] {
        let (mut rng, mut here) = (SmallRng::seed_from_u64(seed), at_level(level));
        let mut model = BTreeSet::new();
        for _ in 0..40 {
            let numbers = [selection(&mut rng, 1500), selection(&mut rng, 1500), vec![0]].concat();
            let members: Vec<_> = numbers.into_iter().map(|it| name(width, it)).collect();
            here.write(|txn| {
                let mut set = txn.set(KEY).unwrap();
                if rng.random_bool(0.6) {
                    let new = members.iter().filter(|it| model.insert((*it).clone())).count();
                    assert_eq!(set.insert_all(&members).unwrap(), new as u64);
                } else if rng.random_bool(0.5) {
                    let old = members.iter().filter(|it| model.remove(*it)).count();
                    assert_eq!(set.remove_all(&members).unwrap(), old as u64);
                } else {
                    let indexes = selection(&mut rng, model.len());
                    let indexes: Vec<_> = indexes.into_iter().map(|it| it as u64).collect();
                    let at = |index: &u64| set.read().at(*index).unwrap().unwrap();
                    let expected: Vec<_> = indexes.iter().rev().map(at).collect();
                    assert_eq!(set.remove_indexes(&indexes).unwrap(), expected);
                    assert!(expected.iter().all(|member| model.remove(member)));
                }
                assert_eq!(set.read().len(), model.len() as u64);
                assert!(model.iter().all(|member| set.read().contains(member).unwrap()));
            });
            here.check(KEY, Kind::Set);
            pages(&here);
        }
    }
}

#[test]
fn lists_match_a_model() {
    for (seed, level, width) in [(0, 4, 8), (1, 5, 8), (2, 5, 500)] {
        let (mut rng, mut here) = (SmallRng::seed_from_u64(seed), at_level(level));
        let mut model = Vec::new();
        for round in 0..30 {
            let mut new: Vec<_> = (0..1500).map(|it| name(width, 1500 * round + it)).collect();
            new.extend((round % 7 == 0).then(|| Bytes::from(vec![round as u8; 300_000])));
            here.write(|txn| {
                let (mut list, at) = (txn.list(KEY).unwrap(), rng.random_range(0..=model.len()));
                list.insert(at as u64, &new).unwrap();
                model.splice(at..at, new);
                if rng.random_bool(0.25) {
                    let kept = some_part(&mut rng, model.len());
                    list.keep(kept.start as u64..kept.end as u64).unwrap();
                    model = model[kept].to_vec();
                }
                let gone = selection(&mut rng, model.len());
                list.remove_indexes(&Vec::from_iter(gone.iter().map(|it| *it as u64))).unwrap();
                gone.into_iter().rev().for_each(|index| drop(model.remove(index)));
                let mut expected = model.iter();
                let visited = list.read().visit(0..u64::MAX, |element| {
                    assert!(expected.next().unwrap() == element);
                    ControlFlow::Continue(())
                });
                assert!(visited.is_ok() && expected.next().is_none());
            });
            here.check(KEY, Kind::List);
            pages(&here);
        }
    }
}

#[test]
fn batches_leave_pages_well_filled() {
    let (mut here, members) = (at_level(5), names(0..20_000));
    let fill = |here: &Here| {
        let (pages, bytes) = here.check(KEY, Kind::Set);
        100 * bytes / (pages * PAGE_BYTES)
    };
    here.write(|txn| txn.set(KEY).unwrap().insert_all(&members).unwrap());
    assert!(fill(&here) >= 90);
    here.write(|txn| txn.set(KEY).unwrap().remove_all(&members[1000..]).unwrap());
    assert!(fill(&here) >= 50);
}

#[test]
fn level_4_keeps_the_pages_and_charges_of_single_edits() {
    const BUDGET: u64 = 1 << 40;
    let [together, apart] = [usize::MAX, 1].map(|at_once| {
        let mut here = at_level(4);
        let spent = here.write(|txn| {
            txn.set(KEY).unwrap().replace(Encoding::Hashtable, &names(0..3000)).unwrap();
            txn.steps().grant(BUDGET);
            let mut set = txn.set(KEY).unwrap();
            names(0..500).chunks(at_once).for_each(|it| _ = set.remove_all(it).unwrap());
            names(3000..5000).chunks(at_once).for_each(|it| _ = set.insert_all(it).unwrap());
            drop(set);
            BUDGET - txn.steps().budget()
        });
        (spent, pages(&here))
    });
    assert!(together == apart);
    // The key; 302 to find and 2560 to change each member; the bytes of the new ones.
    assert_eq!(together.0, 500 + 2500 * (302 + 2560) + 2000 * 16);
}
