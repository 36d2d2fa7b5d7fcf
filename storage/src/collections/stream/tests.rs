//! Streams and their groups against a model.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{Fields, Group, Pending, Stream, StreamFacts, StreamId, StreamMut};
use crate::collections::tests::Here;
use crate::error::{Error, Result};
use crate::header::Kind;

const CONSUMERS: [&str; 3] = ["alice", "bob", ""];

/// Entries, and who has which of them, since when and how often.
#[derive(Default)]
struct Model {
    entries: BTreeMap<StreamId, Vec<Bytes>>,
    pending: BTreeMap<StreamId, (&'static str, u64, u64)>,
    last_id: StreamId,
    added: u64,
}

fn id(number: u64) -> StreamId {
    StreamId { ms: number / 3, seq: number % 3 }
}

fn fields(rng: &mut SmallRng) -> Vec<Bytes> {
    let len = if rng.random_range(0..300) == 0 { 5000 } else { rng.random_range(0..40) };
    [vec![b'f'; len % 7], vec![b'v'; len]].map(Bytes::from).to_vec()
}

impl Model {
    fn add(&mut self, stream: &mut StreamMut<'_, '_>, rng: &mut SmallRng) {
        self.added += 1;
        let (next, fields) = (id(2 * self.added), fields(rng));
        stream.add(next, &fields).unwrap();
        self.entries.insert(next, fields);
        self.last_id = next;
    }

    /// Removes an entry that may be there, or some from the beginning.
    fn remove(&mut self, stream: &mut StreamMut<'_, '_>, rng: &mut SmallRng) {
        if rng.random_range(0..4) == 0 {
            let count = rng.random_range(0..=self.entries.len().min(30));
            stream.trim(count as u64).unwrap();
            self.entries = self
                .entries
                .split_off(&self.entries.keys().nth(count).copied().unwrap_or(StreamId::MAX));
            return;
        }
        let one = id(rng.random_range(0..=2 * self.added + 1));
        assert_eq!(stream.remove(one).unwrap(), self.entries.remove(&one).is_some());
    }

    /// Delivers some entries from anywhere on, whoever has them.
    fn deliver(&mut self, stream: &mut StreamMut<'_, '_>, rng: &mut SmallRng, now: u64) {
        let from = id(rng.random_range(0..=2 * self.added));
        let ids: Vec<_> =
            self.entries.range(from..).map(|(id, _)| *id).take(rng.random_range(0..60)).collect();
        let name = CONSUMERS[rng.random_range(0..3)];
        let group = stream.read().group(b"g").unwrap().unwrap();
        let consumer = match stream.read().consumer(&group, name.as_bytes()).unwrap() {
            Some(consumer) => consumer,
            None => stream.create_consumer(&group, name.as_bytes()).unwrap(),
        };
        stream.deliver(&group, &consumer, &ids, now).unwrap();
        self.pending.extend(ids.iter().map(|id| (*id, (name, now, 1))));
        let again = id(rng.random_range(0..=2 * self.added));
        stream.put_pending(&group, &consumer, again, (now, 7)).unwrap();
        self.pending.insert(again, (name, now, 7));
    }

    fn acknowledge(&mut self, stream: &mut StreamMut<'_, '_>, rng: &mut SmallRng) {
        let group = stream.read().group(b"g").unwrap().unwrap();
        for _ in 0..30 {
            let one = id(rng.random_range(0..=2 * self.added));
            let was = self.pending.remove(&one).is_some();
            assert_eq!(stream.remove_pending(&group, one).unwrap(), was);
        }
        if rng.random_range(0..30) == 0 {
            let name = CONSUMERS[rng.random_range(0..3)];
            if let Some(gone) = stream.read().consumer(&group, name.as_bytes()).unwrap() {
                stream.delete_consumer(&group, &gone).unwrap();
            }
            self.pending.retain(|_, (owner, ..)| *owner != name);
        }
    }

    fn check(&self, stream: &Stream<'_>) {
        assert_eq!((stream.len(), stream.exists()), (self.entries.len() as u64, true));
        assert_eq!((stream.facts().last_id, stream.facts().added), (self.last_id, self.added));
        let (mut found, mut back) = (Vec::new(), Vec::new());
        let all = stream.between(StreamId::MIN, StreamId::MAX).unwrap();
        let take = |into: &mut Vec<_>, id, fields: super::Fields| {
            into.push((id, fields.collect::<Vec<_>>()));
            ControlFlow::Continue(())
        };
        stream.for_each(all.clone(), |id, fields| take(&mut found, id, fields)).unwrap();
        stream.for_each_back(all, |id, fields| take(&mut back, id, fields)).unwrap();
        back.reverse();
        assert!(found.iter().map(|(id, fields)| (id, fields)).eq(&self.entries) && found == back);
        assert_eq!(stream.first_id().unwrap(), self.entries.keys().next().copied());
        assert_eq!(stream.last_id().unwrap(), self.entries.keys().next_back().copied());
        self.check_pending(stream, &stream.group(b"g").unwrap().unwrap());
        assert_eq!(stream.group(b"none").unwrap(), None);
    }

    fn check_pending(&self, stream: &Stream<'_>, group: &Group) {
        let pending =
            |(id, (name, delivered, deliveries)): (&StreamId, &(&'static str, u64, u64))| {
                let consumer = Bytes::from_static(name.as_bytes());
                Pending {
                    id: *id,
                    consumer,
                    delivered: *delivered,
                    deliveries: *deliveries,
                    is_released: false,
                }
            };
        let expected: Vec<_> = self.pending.iter().map(pending).collect();
        assert_eq!(stream.pending(group, None, StreamId::MIN, u64::MAX).unwrap(), expected);
        assert_eq!(stream.pending_count(group, None).unwrap(), expected.len() as u64);
        let ends = expected.first().zip(expected.last()).map(|(first, last)| (first.id, last.id));
        assert_eq!(stream.pending_ends(group).unwrap(), ends);
        let consumers = stream.consumers(group).unwrap();
        assert_eq!(stream.consumer_count(group).unwrap(), consumers.len() as u64);
        for consumer in consumers {
            let own: Vec<_> =
                expected.iter().filter(|it| it.consumer == consumer.name).cloned().collect();
            let count = stream.pending_count(group, Some(&consumer)).unwrap();
            assert_eq!(count, own.len() as u64);
            let middle = id(self.added);
            let after =
                own.iter().filter(|it| it.id >= middle).take(5).cloned().collect::<Vec<_>>();
            assert_eq!(stream.pending(group, Some(&consumer), middle, 5).unwrap(), after);
        }
    }
}

#[test]
fn streams_agree_with_a_model() {
    for seed in 0..4 {
        let (mut rng, mut here) = (SmallRng::seed_from_u64(seed), Here::new());
        let mut model = Model::default();
        here.write(|txn| {
            let mut stream = txn.stream(b"s").unwrap();
            stream.create().unwrap();
            stream.create_group(b"other", StreamId::MAX, Some(3)).unwrap();
            stream.create_group(b"g", StreamId::MIN, None).unwrap();
        });
        for step in 0..800 {
            let grows = step < 500;
            here.write(|txn| {
                let mut stream = txn.stream(b"s").unwrap();
                for _ in 0..10 {
                    match rng.random_range(0..10) {
                        0..7 if grows => model.add(&mut stream, &mut rng),
                        _ => model.remove(&mut stream, &mut rng),
                    }
                }
                match rng.random_range(0..3) {
                    0 => model.deliver(&mut stream, &mut rng, step),
                    _ => model.acknowledge(&mut stream, &mut rng),
                }
            });
            if step % 50 == 49 {
                here.read(|view| model.check(&view.stream(b"s").unwrap()));
                if !model.entries.is_empty() {
                    here.check(b"s", Kind::Stream);
                }
            }
        }
        here.write(|txn| {
            let mut stream = txn.stream(b"s").unwrap();
            let group = stream.read().group(b"g").unwrap().unwrap();
            stream.destroy_group(&group).unwrap();
            let names: Vec<_> =
                stream.read().groups().unwrap().into_iter().map(|it| it.name).collect();
            assert_eq!((names, stream.read().group_rows()), (vec![Bytes::from("other")], 1));
        });
    }
}

#[test]
fn who_watches_is_told_of_entries_alone() {
    let mut here = Here::new();
    let version = |here: &Here| here.read(|view| view.version(b"s").unwrap());
    here.write(|txn| txn.stream(b"s").unwrap().create().unwrap());
    assert_eq!(version(&here), 1);
    here.write(|txn| {
        let mut stream = txn.stream(b"s").unwrap();
        let group = stream.create_group(b"g", StreamId::MIN, None).unwrap();
        stream.create_consumer(&group, b"c").unwrap();
    });
    assert_eq!(version(&here), 1);
    here.write(|txn| txn.stream(b"s").unwrap().add(id(1), &[]).unwrap());
    assert_eq!(version(&here), 3);
    here.write(|txn| txn.stream(b"s").unwrap().trim(1).unwrap());
    assert_eq!(version(&here), 4);
    assert!(here.read(|view| view.exists(b"s").unwrap()));
}

/// Entries may share their strings until they are in the store. Without a charge this asks for more memory than can
/// be addressed.
#[test]
fn what_a_stream_is_filled_with_is_charged_before_it_is_held() {
    let name = Bytes::from(vec![0; 1 << 28]);
    let entries = [(id(1), vec![name; 1 << 20])];
    Here::new().write(|txn| {
        txn.steps().grant(1_000_000);
        let filled = txn.stream(b"s").unwrap().fill(&entries, StreamFacts::default());
        assert_eq!(filled, Err(Error::TooMuch));
    });
}

/// An empty string takes a byte here, and much more in a reply.
#[test]
fn fields_are_charged_before_they_are_handed_out() {
    let mut here = Here::new();
    let fields = vec![Bytes::new(); 2000];
    here.write(|txn| txn.stream(b"s").unwrap().add(id(1), &fields).unwrap());
    here.read(|view| {
        let stream = view.stream(b"s").unwrap();
        let refuses = |read: &dyn Fn() -> Result<()>| {
            view.steps().grant(20_000);
            assert_eq!(read(), Err(Error::TooMuch));
        };
        let nothing = |_: StreamId, _: Fields| -> ControlFlow<()> { panic!("it is too much") };
        refuses(&|| stream.get(id(1)).map(drop));
        refuses(&|| stream.for_each(0..1, nothing));
        refuses(&|| stream.for_each_back(0..1, nothing));
    });
}

#[test]
fn many_entries_are_removed_at_little_cost() {
    let mut here = Here::new();
    let entries: Vec<_> = (1..=50_000).map(|number| (id(number), Vec::new())).collect();
    here.write(|txn| {
        txn.stream(b"s").unwrap().fill(&entries, StreamFacts::default()).unwrap();
    });
    here.write(|txn| {
        txn.steps().grant(500_000);
        txn.stream(b"s").unwrap().trim(49_990).unwrap();
    });
    let first = here.read(|view| view.stream(b"s").unwrap().first_id().unwrap());
    assert_eq!(first, Some(id(49_991)));
    here.check(b"s", Kind::Stream);
}

#[test]
fn a_new_group_gets_what_is_pending_at_little_cost() {
    let mut here = Here::new();
    // Not in order, as a payload may have them.
    let some = |rest| (0..10_000).rev().map(move |number| (id(2 * number + rest), (number, 3)));
    let [even, odd] = [0, 1].map(|rest| some(rest).collect::<Vec<_>>());
    here.write(|txn| {
        txn.steps().grant(10_000_000);
        let mut stream = txn.stream(b"s").unwrap();
        stream.create().unwrap();
        let group = stream.create_group(b"g", StreamId::MIN, None).unwrap();
        let [one, other] = [b"1", b"2"].map(|name| stream.create_consumer(&group, name).unwrap());
        stream.fill_pending(&group, &[(one, &even), (other, &odd)]).unwrap();
    });
    here.read(|view| {
        let stream = view.stream(b"s").unwrap();
        let group = stream.group(b"g").unwrap().unwrap();
        let all = stream.pending(&group, None, StreamId::MIN, u64::MAX).unwrap();
        assert!(all.iter().map(|it| it.id).eq((0..20_000).map(id)));
        assert!(all.iter().zip(0..).all(|(it, at)| (it.delivered, it.deliveries) == (at / 2, 3)));
        let one = stream.consumer(&group, b"1").unwrap();
        assert_eq!(stream.pending_count(&group, one.as_ref()).unwrap(), 10_000);
    });
}
