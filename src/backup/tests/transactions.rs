//! Restores of archives that end in the middle of cross-shard transactions. Each transaction adds one key to each half.

use std::ops::ControlFlow;

use super::shards::{LOWER, UPPER, keys};
use super::*;
use talus_replication::keyspace::{level, split, users};
use talus_replication::transaction::{
    Commit, Decide, Forget, Key, Message as TxnMessage, Position, Prepare, Step, TxnId, Verb, rows,
};

fn id(counter: u64) -> TxnId {
    TxnId { node: 1, incarnation: 1, counter }
}

fn entry(now_ms: u64, verb: Verb, after: Option<(ShardId, u64)>) -> Bytes {
    let after = Vec::from_iter(after.map(|(shard, index)| Position { shard: shard.0, index }));
    let batches = vec![Batch { origin: None, items: vec![TxnMessage::new(verb, after).item()] }];
    Entry { now_ms, batches, ..Entry::default() }.encode_to_vec().into()
}

/// The lower half is the primary.
fn round(counter: u64, tag: &str, end: u32) -> Prepare {
    let name = Bytes::from(format!("{{{tag}}}{counter}"));
    let (args, keys) = (vec!["INCR".into(), name.clone()], vec![Key { db: 0, name }]);
    let steps = vec![Step { args, keys, writes: true, ..Step::default() }];
    let (id, user) = (id(counter), users::SERVER);
    Prepare { id, primary: LOWER.0, end, user, steps, ..Prepare::default() }
}

fn prepare(counter: u64) -> Bytes {
    entry(2000, Verb::Prepare(round(counter, "a", 16384)), None)
}

fn decide(counter: u64, shard: ShardId, prepared: u64) -> Bytes {
    let (last, others) = (round(counter, "b", 8192), vec![shard.0]);
    let decide = Decide { last, others, parts: 1, ..Decide::default() };
    entry(3000, Verb::Decide(decide), Some((shard, prepared)))
}

fn commit(counter: u64, decided: u64) -> Bytes {
    entry(4000, Verb::Commit(Commit { id: id(counter), parts: 2 }), Some((LOWER, decided)))
}

fn forget(counter: u64, committed: u64) -> Bytes {
    entry(5000, Verb::Forget(Forget { ids: vec![id(counter)] }), Some((UPPER, committed)))
}

/// The given entries start at index 6, and each has its own segment.
async fn archived(lower: &[Bytes], upper: &[Bytes]) -> World {
    let world = World::in_halves().await;
    for (shard, entries) in [(LOWER, lower), (UPPER, upper)] {
        world.append(shard, 4, &[level::entry(5)]).await;
        for (after, entry) in (5..).zip(entries.chunks(1)) {
            world.append(shard, after, entry).await;
        }
    }
    world
}

fn part(number: usize) -> Sharding {
    Sharding { consistent: false, part: Some((number, 2)) }
}

fn shortened(plan: &Plan) -> Vec<(u16, u64)> {
    plan.shortened().iter().map(|it| (it.first_slot, it.entries)).collect()
}

#[tokio::test]
async fn a_transaction_is_whole_or_absent_wherever_the_archives_end() {
    let (lower, upper) = ([decide(1, UPPER, 6), forget(1, 7)], [prepare(1), commit(1, 6)]);
    for (lengths, count, omitted) in [
        ((0, 1), 1, None),
        ((0, 2), 1, Some((8192, 1))),
        ((1, 0), 1, Some((0, 1))),
        ((1, 1), 2, None),
        ((1, 2), 2, None),
        ((2, 0), 1, Some((0, 2))),
        ((2, 1), 2, Some((0, 1))),
        ((2, 2), 2, None),
    ] {
        let world = archived(&lower[..lengths.0], &upper[..lengths.1]).await;
        let (plan, shards) = world.run(Target::default(), Sharding::default()).await;
        assert_eq!(keys(&shards), [count; 2], "{lengths:?}");
        assert_eq!(shortened(&plan), Vec::from_iter(omitted), "{lengths:?}");
    }
}

#[tokio::test]
async fn parts_and_verifications_take_outcomes_from_the_state_of_the_primary() {
    // The primary refuses the first decision, which a resolver has overtaken.
    let lower = [entry(2500, Verb::Resolve(id(1)), None), decide(1, UPPER, 6), decide(2, UPPER, 7)];
    let world = archived(&lower, &[prepare(1), prepare(2)]).await;
    let (plan, whole) = world.run(Target::default(), Sharding::default()).await;
    assert_eq!(keys(&whole), [2, 2]);
    let seed = Seed::begin(&world.scratch()).unwrap();
    let verified = world.repository.restore(&plan, &seed, false, &unlimited()).await;
    assert_eq!(verified, Ok(Ok(whole.clone())));
    let (second, shards) = world.run(Target::default(), part(2)).await;
    assert_eq!(shards, whole[2..]);

    let restore_id = |plan: &Plan| plan.portion().unwrap().restore;
    let first = || world.repository.plan_with(Target::default(), part(1));
    assert_eq!(restore_id(&first().await.unwrap()), restore_id(&second));
    world.append(UPPER, 7, &[commit(2, 8)]).await;
    assert_ne!(restore_id(&first().await.unwrap()), restore_id(&second));
}

#[tokio::test]
async fn a_part_replays_a_primary_outside_its_range() {
    let of_upper = |it: Prepare| Prepare { primary: UPPER.0, ..it };
    let lower = [1, 2].map(|it| entry(2000, Verb::Prepare(of_upper(round(it, "b", 8192))), None));
    let (last, others) = (of_upper(round(1, "a", 16384)), vec![LOWER.0]);
    let decision = Verb::Decide(Decide { last, others, parts: 1, ..Decide::default() });
    let world = archived(&lower, &[entry(3000, decision, Some((LOWER, 6)))]).await;
    let (_, shards) = world.run(Target::default(), part(1)).await;
    assert_eq!(keys(&shards), [2]);
}

#[tokio::test]
async fn a_damaged_archive_fails_the_replay_but_not_the_backup() {
    let world = archived(&[decide(1, UPPER, 6)], &[prepare(1)]).await;
    let log = world.dir.path().join("backups/c/shards/8192").join(LOG);
    for segment in std::fs::read_dir(log).unwrap() {
        std::fs::write(segment.unwrap().path(), "garbage").unwrap();
    }
    for (sharding, keeps) in [(Sharding::default(), false), (part(1), true)] {
        let plan = world.repository.plan_with(Target::default(), sharding).await.unwrap();
        let (seed, meter) = (Seed::begin(&world.scratch()).unwrap(), unlimited());
        let restored = world.repository.restore(&plan, &seed, keeps, &meter).await;
        assert!(matches!(restored, Ok(Err(Error::Damaged { .. }))), "{restored:?}");
        assert_eq!(meter.progress().0 == 0, keeps, "only a verification fetches the backup");
    }
}

#[tokio::test]
async fn a_backward_search_visits_each_entry_once_until_a_gap() {
    let world = World::new();
    for (after, count) in [(0, 2), (3, 4), (4, 1), (5, 4)] {
        world.append(UPPER, after, &vec![level::entry(5); count]).await;
    }
    for last in [9, 8, 5] {
        let mut visited = Vec::new();
        let visit = |entry: Committed| {
            visited.push(entry.index);
            ControlFlow::Continue(())
        };
        world.repository.archive(UPPER).read_backwards(last, visit).await.unwrap();
        assert_eq!(visited, Vec::from_iter((4..=last).rev()));
    }
}

#[tokio::test]
async fn the_recovery_of_one_shard_keeps_its_intents() {
    let world = archived(&[], &[prepare(1)]).await;
    let seed = Seed::begin(&world.scratch()).unwrap();
    world.repository.restore_range(8192..16384, &seed, &unlimited()).await.unwrap();
    let store = crate::restore::open(&seed.shard_dir(8192)).await.unwrap();
    assert!(rows::intent(&store.view(0, 0), id(1)).unwrap().is_some());
}

#[tokio::test]
async fn a_missing_dependency_spreads_to_other_shards_and_to_children() {
    let (child, blank) = (ShardId::from_slot(12288), level::entry(5));
    let mut lower = vec![blank; 6];
    lower.extend([decide(2, child, 10), decide(1, UPPER, 99)]);
    // The first split was void, because the child's archive starts after the second.
    let upper = [split::entry(12288), prepare(1), commit(1, 13), split::entry(12288)];
    let world = archived(&lower, &upper).await;
    world.append(child, 9, &[prepare(2)]).await;
    let plan = world.repository.plan(Target::default()).await.unwrap();
    assert_eq!(shortened(&plan), [(0, 2), (8192, 2)]);
    assert!(plan.course_of(child).is_none());

    world.append(UPPER, 9, &vec![level::entry(5); 90]).await;
    let plan = world.repository.plan(Target::default()).await.unwrap();
    assert!(plan.shortened().is_empty());
    assert_eq!(plan.course_of(child).map(|it| (it.after, it.index)), Some((9, 10)));
}

#[tokio::test]
async fn a_checkpoint_without_its_pause_makes_no_part() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    let (store, repository) = (world.keyspace.current().load_full(), &world.repository);
    let gate =
        rows::Gate { pauses: vec![rows::Lease { id: 7, until_ms: 1 }], ..Default::default() };
    let mut txn = store.begin();
    txn.set_level(5);
    txn.put_system(rows::GATE, &gate.encode_to_vec());
    store.commit(txn, detached_record(2)).unwrap();
    for (pause, expected) in [(7, None), (8, Some(Error::pause_ended()))] {
        let (checkpoint, meter) = (world.checkpoint().await, unlimited());
        let draft = repository.draft(&checkpoint).await.unwrap();
        let part = repository.write_paused_part(draft, checkpoint, Some(pause), None, &meter).await;
        assert_eq!(part.err(), expected);
    }
}
