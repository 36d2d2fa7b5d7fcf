//! Restores of a cluster that split into two shards after its backup. Keys `b` and `c` are in the lower half.

use std::ops::Range;

use super::*;
use talus_replication::keyspace::{level, split};

const SYSTEM: ShardId = ShardId::SYSTEM;
pub(super) const LOWER: ShardId = ShardId(1);
pub(super) const UPPER: ShardId = ShardId(8193);
const CONSISTENT: Sharding = Sharding { consistent: true, part: None };

fn write(now_ms: u64, lines: &[&str]) -> Bytes {
    let item = |line: &&str| {
        let args = line.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
        Item { requests: vec![Request { args }], is_part: *line == "FLUSHALL", ..Item::default() }
    };
    let batches = vec![Batch { origin: None, items: lines.iter().map(item).collect() }];
    Entry { now_ms, batches, ..Entry::default() }.encode_to_vec().into()
}

impl World {
    /// Each half has one key and ends at index 4. The system shard ends at index 3.
    pub(super) async fn in_halves() -> Self {
        let mut world = Self::new();
        world.write(&["SET a x", "SET b x"]);
        world.backup().await;
        world.append(SYSTEM, 1, &[level::entry(4), split::entry(0)]).await;
        world.append(LOWER, 3, &[split::entry(8192)]).await;
        world
    }

    pub(super) async fn append(&self, shard: ShardId, after: u64, commands: &[Bytes]) {
        let entry = |(index, command)| Committed { index, term: 1, command: Some(command) };
        let entries = (after + 1..).zip(commands.iter().cloned()).map(entry).collect();
        self.repository.archive(shard).append(Span::after(after), entries).await.unwrap();
    }

    async fn watermark(&self, all: [(Range<u16>, u64, u64); 3]) {
        let all = all.map(|(slots, index, time_ms)| Watermark { slots, index, time_ms });
        self.repository.write_watermarks(1, &all).await.unwrap();
    }

    pub(super) async fn run(&self, target: Target, sharding: Sharding) -> (Plan, Vec<Restored>) {
        let plan = self.repository.plan_with(target, sharding).await.unwrap();
        let seed = Seed::begin(&self.scratch()).unwrap();
        let restored = self.repository.restore(&plan, &seed, true, &unlimited()).await;
        (plan, restored.unwrap().unwrap())
    }

    async fn range(&self, slots: Range<u16>) -> Vec<(Range<u16>, u64)> {
        let seed = Seed::begin(&self.scratch()).unwrap();
        let restored = self.repository.restore_range(slots, &seed, &unlimited()).await.unwrap();
        assert!(restored.iter().all(|it| seed.shard_dir(it.slots.start).join("CURRENT").exists()));
        restored.into_iter().map(|it| (it.slots, it.keys)).collect()
    }
}

pub(super) fn keys(shards: &[Restored]) -> Vec<u64> {
    shards.iter().filter(|it| !it.slots.is_empty()).map(|it| it.keys).collect()
}

#[tokio::test]
async fn a_consistent_restore_stops_at_the_lowest_watermark() {
    let world = World::in_halves().await;
    let later = write(7000, &["SET {b}1 x", "SET {b}2 x"]);
    world.append(LOWER, 4, &[write(5000, &["SET c x"]), later]).await;
    world.append(UPPER, 4, &[write(2000, &["SET d x"])]).await;
    let without_watermarks = world.repository.plan_with(Target::default(), CONSISTENT).await;
    assert_eq!(without_watermarks.unwrap().time_ms(), Some(1000));

    world.watermark([(0..0, 3, 9000), (0..8192, 6, 8000), (8192..16384, 5, 6000)]).await;
    let (plan, shards) = world.run(Target::default(), CONSISTENT).await;
    assert_eq!((plan.time_ms(), keys(&shards)), (Some(6000), vec![2, 2]));
    assert!(shards.iter().all(|it| !it.is_open));
    let omitted = world.repository.omitted(&plan, &shards).await.unwrap();
    assert_eq!(omitted, [Omitted { slots: 0..8192, writes: 2, last_ms: 7000 }]);
    assert_eq!(keys(&world.shards(Target::default()).await.unwrap()), [4, 2]);
}

#[tokio::test]
async fn the_incarnations_of_a_recovered_shard_are_never_mixed() {
    const JUMP: u64 = 1_000_000_000;
    let world = World::in_halves().await;
    world.append(UPPER, 4, &[write(2000, &["SET d x"]), write(3000, &["SET {a}old x"])]).await;
    world.repository.archive(UPPER).skip_to(JUMP).await.unwrap();
    world.append(UPPER, JUMP, &[write(5000, &["SET {a}new x"])]).await;
    world.watermark([(0..0, 3, 9000), (0..8192, 4, 9000), (8192..16384, JUMP + 1, 9000)]).await;
    for time_ms in [None, Some(6000)] {
        let refused = world.shards(Target { time_ms, ..Target::default() }).await.unwrap_err();
        assert!(refused.to_string().contains("slot 8192 reaches log index 6"), "{refused}");
    }
    let (plan, shards) = world.run(Target::default(), CONSISTENT).await;
    assert_eq!((plan.time_ms(), keys(&shards)), (Some(2999), vec![1, 2]));
    let upper = world.repository.range_extent(8192..16384).await.unwrap();
    assert_eq!((upper.index, upper.complete_ms, upper.has_gap), (6, 2999, true));
    assert!(!world.repository.range_extent(0..8192).await.unwrap().has_gap);
    assert_eq!(world.range(8192..16384).await, [(8192..16384, 3)]);
}

#[tokio::test]
async fn a_range_is_cut_from_the_shards_that_have_it() {
    let world = World::in_halves().await;
    world.append(LOWER, 4, &[write(2000, &["SET c x"])]).await;
    assert_eq!(world.range(4096..12288).await, [(4096..8192, 1), (8192..12288, 0)]);
}

#[tokio::test]
async fn each_shard_stops_before_its_own_copy_of_a_flush_despite_clock_skew() {
    let world = World::in_halves().await;
    let flush = |now_ms| write(now_ms, &["FLUSHALL"]);
    world.append(SYSTEM, 3, &[flush(2000), flush(8000)]).await;
    let behind = write(7900, &["SET b x", "SET c x", "FLUSHALL", "SET {b}late x"]);
    world.append(LOWER, 4, &[flush(1900), behind]).await;
    let ahead = [flush(2100), write(8050, &["SET a x", "SET d x", "SET {a}1 x"]), flush(8100)];
    world.append(UPPER, 4, &ahead).await;
    let last = Target { before_flush: true, ..Target::default() };
    let (plan, shards) = world.run(last, Sharding::default()).await;
    assert_eq!((plan.flush_ms(), keys(&shards)), (Some((8000, Some(2000))), vec![2, 3]));
    assert_eq!(keys(&world.shards(Target { time_ms: Some(2000), ..last }).await.unwrap()), [1, 1]);
    world.watermark([(0..0, 5, 9000), (0..8192, 6, 9000), (8192..16384, 7, 9000)]).await;
    assert_eq!(keys(&world.run(last, CONSISTENT).await.1), [2, 0]);
}

#[tokio::test]
async fn a_backup_that_ran_during_the_flush_is_skipped_despite_clock_skew() {
    let world = World::in_halves().await;
    world.append(SYSTEM, 3, &[write(8000, &["FLUSHALL"])]).await;
    world.append(LOWER, 4, &[write(7500, &["SET c x"]), write(7900, &["FLUSHALL"])]).await;
    let (repository, first) = (&world.repository, world.ids().await[0]);
    let second = BackupId { time_ms: 7000, index: 3, node: 1 };
    let part = repository.parts(first).await.unwrap().remove(0);
    for (index, time_ms, expected) in [(5, 7500, second), (6, 7900, first)] {
        let parts = [(0..0, 3, 1000), (0..8192, index, time_ms), (8192..16384, 4, 1000)]
            .map(|(slots, index, time_ms)| Part { slots, index, time_ms, ..part.clone() });
        let manifest = crate::catalog::Manifest::of(parts.into());
        repository.location.put_json(&repository.name(BACKUPS, second), &manifest).await.unwrap();
        let plan = repository.plan(Target { before_flush: true, ..Target::default() }).await;
        assert_eq!(plan.unwrap().backup, expected);
    }
}
