//! Backups of a keyspace without a node, in a directory.

mod shards;
mod transactions;

use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;
use proto::log::v1::{Batch, Entry, Item, Origin, Request};
use raft::{Committed, ShardId, StateMachine, detached_record};
use storage::{Options, Shared};

use super::archive::LOG;
use super::catalog::{BACKUPS, FILES};
use super::*;
use talus_base::identity::Seed;
use talus_replication::keyspace::{Home, Keyspace};

/// A keyspace, the log that was applied to it, and its backups.
struct World {
    keyspace: Keyspace,
    log: Vec<Committed>,
    repository: Repository,
    dir: tempfile::TempDir,
}

fn unlimited() -> Meter {
    Meter::new(|| 0)
}

async fn create(repository: &Repository, of: Checkpoint, meter: &Meter) -> Result<BackupId> {
    let draft = repository.draft(&of).await?;
    let part = repository.write_part(draft, of, meter).await;
    repository.finish(draft, part.map(|part| vec![part])).await
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { background: false, ..Options::default() };
        let home = Home::new(dir.path().join("live"), options, Shared::new(16 << 20));
        let location = Location::new(dir.path().join("backups").to_str().unwrap(), None).unwrap();
        let (keyspace, repository) = (Keyspace::open(home).unwrap(), location.of("c"));
        Self { keyspace, log: Vec::new(), repository, dir }
    }

    fn scratch(&self) -> PathBuf {
        self.dir.path().join(rand::random::<u64>().to_string())
    }

    /// Applies one entry with these requests, at a log time of its index in seconds.
    fn write(&mut self, lines: &[&str]) {
        self.write_from(None, lines);
    }

    fn write_from(&mut self, origin: Option<Origin>, lines: &[&str]) {
        let item = |line: &&str| {
            let args = line.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
            Item { requests: vec![Request { args }], ..Item::default() }
        };
        let index = self.log.len() as u64 + 1;
        let batches = vec![Batch { origin, items: lines.iter().map(item).collect() }];
        let entry = Entry { now_ms: index * 1000, batches, ..Entry::default() };
        let entry = [Committed { index, term: 1, command: Some(entry.encode_to_vec().into()) }];
        self.keyspace.apply(&entry, &|_| detached_record(index)).unwrap();
        self.log.extend(entry);
    }

    async fn checkpoint(&self) -> Checkpoint {
        let store = self.keyspace.current().load_full();
        let mut checkpoint = Checkpoint::take(store, 1, &self.scratch()).await.unwrap();
        checkpoint.id.time_ms = checkpoint.id.index * 1000;
        checkpoint
    }

    /// A verified backup, and how many bytes it has written.
    async fn backup(&self) -> (BackupId, u64) {
        let meter = unlimited();
        let id = create(&self.repository, self.checkpoint().await, &meter).await.unwrap();
        self.fetch(id).await.unwrap();
        self.repository.mark(id, true).await.unwrap();
        (id, meter.progress().0)
    }

    async fn fetch(&self, id: BackupId) -> Result<Vec<Restored>> {
        self.shards(Target { backup: Some(id), ..Target::default() }).await
    }

    async fn shards(&self, target: Target) -> Result<Vec<Restored>> {
        let (plan, seed) =
            (self.repository.plan(target).await?, Seed::begin(&self.scratch()).unwrap());
        self.repository.restore(&plan, &seed, true, &unlimited()).await?
    }

    fn archived(&self) -> Archive {
        self.repository.archive(ShardId::SYSTEM)
    }

    async fn archive(&self, first: u64, last: u64) {
        let entries = self.log[first as usize - 1..last as usize].to_vec();
        self.archived().append(Span::after(first - 1), entries).await.unwrap();
    }

    /// Log index and keys of what is restored.
    async fn restore(&self, target: Target) -> Result<(u64, u64)> {
        self.shards(target).await.map(|shards| (shards[0].index, shards[0].keys))
    }

    async fn ids(&self) -> Vec<BackupId> {
        self.repository.backups().await.unwrap().iter().map(|backup| backup.id).collect()
    }
}

fn at(index: u64) -> Target {
    Target { index: Some(index), ..Target::default() }
}

#[tokio::test]
async fn segments_may_overlap_and_a_gap_is_never_passed_over() {
    let mut world = World::new();
    (1..=2).for_each(|key| world.write(&[&format!("SET {key} x")]));
    world.backup().await;
    (3..=9).for_each(|key| world.write(&[&format!("SET {key} x")]));
    for (first, last) in [(1, 4), (3, 3), (4, 6), (8, 9)] {
        world.archive(first, last).await;
    }
    assert_eq!(world.restore(at(2)).await, Ok((2, 2)));
    assert_eq!(world.restore(at(5)).await, Ok((5, 5)));
    let moment = |ms| Target { time_ms: Some(ms), ..Target::default() };
    assert_eq!(world.restore(moment(4000)).await, Ok((4, 4)));
    for target in [at(1), at(7), at(8), moment(1999), moment(8500), Target::default()] {
        assert!(matches!(world.restore(target).await, Err(Error::OutOfReach(_))), "{target:?}");
    }
    world.backup().await;
    assert_eq!(world.restore(Target::default()).await, Ok((9, 9)));
    assert_eq!(world.repository.restorable().await, Ok(vec![2..=6, 9..=9]));
}

#[tokio::test]
async fn before_a_flush_is_after_what_came_before_it_in_its_entry() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    world.write(&["SET b x", "SET c x", "flushall", "SET d x", "FLUSHDB"]);
    world.backup().await;
    world.write(&["SET e x"]);
    world.write(&["FLUSHDB ASYNC"]);
    world.archive(2, 4).await;
    assert_eq!(world.restore(Target { before_flush: true, ..Target::default() }).await, Ok((4, 1)));
    assert_eq!(world.restore(Target { before_flush: true, ..at(3) }).await, Ok((2, 3)));
}

#[tokio::test]
async fn a_flush_that_was_sent_twice_is_undone_where_it_had_its_effect() {
    let mut world = World::new();
    // So that an entry without a time seems long ago.
    (1..=600).for_each(|_| world.write(&["SET a x"]));
    world.backup().await;
    let batch = |sequence| Some(Origin { node: 1, incarnation: 1, sequence, ..Origin::default() });
    world.write_from(batch(1), &["FLUSHALL"]);
    world.write(&["SET b x", "SET c x"]);
    world.write_from(batch(2), &["FLUSHALL"]);
    world.log.push(Committed { index: 604, term: 2, command: None });
    world.write_from(batch(2), &["FLUSHALL"]);
    world.archive(601, 603).await;
    world.archive(604, 605).await;
    let restored = world.restore(Target { before_flush: true, ..Target::default() }).await;
    assert_eq!(restored, Ok((603, 2)));
}

#[tokio::test]
async fn no_earlier_state_is_taken_for_one_whose_segment_is_missing() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    for (index, line) in (2..).zip(["FLUSHALL", "SET b x", "FLUSHALL", "SET c x"]) {
        world.write(&[line]);
        world.archive(index, index).await;
    }
    let (repository, segments) = (&world.repository, world.archived().segments().await.unwrap());
    let is_refused = async |it| matches!(repository.plan(it).await, Err(Error::OutOfReach(_)));
    repository.delete(LOG, vec![segments[2].name()]).await.unwrap();
    assert!(is_refused(Target { before_flush: true, ..Target::default() }).await);
    assert_eq!(world.restore(Target { before_flush: true, ..at(3) }).await, Ok((2, 1)));
    repository.delete(LOG, vec![segments[3].name()]).await.unwrap();
    assert!(is_refused(Target::default()).await);
}

#[tokio::test]
async fn the_archive_goes_on_without_the_note_of_its_end() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    world.write(&["SET b x"]);
    world.archive(2, 2).await;
    let note = world.dir.path().join("backups/c/archived");
    for lose in [|note| std::fs::write(note, "noise"), std::fs::remove_file] {
        lose(note.clone()).unwrap();
        assert_eq!(world.archived().span().await, Ok(Some(Span::after(2))));
    }
}

#[tokio::test]
async fn a_split_that_was_void_bears_no_child_in_a_replay() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    world.log.push(Committed {
        index: 2,
        term: 1,
        command: Some(talus_replication::keyspace::split::entry(7)),
    });
    world.write(&["SET b x"]);
    world.archive(2, 3).await;
    assert_eq!(world.restore(Target::default()).await, Ok((3, 2)));
}

#[tokio::test]
async fn a_gap_counts_until_a_backup_has_its_shard_beyond_it() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    let early = world.backup().await.0;
    world.write(&["SET b x"]);
    world.archived().skip_to(2).await.unwrap();
    let (late, repository) = (world.backup().await.0, &world.repository);
    assert_eq!(
        repository.gap_after(early).await,
        Ok(Some(Gap { shard: ShardId::SYSTEM, last: 2 }))
    );
    assert_eq!(repository.gap_after(late).await, Ok(None));
    let unborn = Gap { shard: ShardId::from_slot(7), last: 1 };
    repository.archive(unborn.shard).skip_to(unborn.last).await.unwrap();
    assert_eq!(repository.gap_after(late).await, Ok(Some(unborn)));
    repository.prune(1).await.unwrap();
    assert_eq!(repository.gaps().await, Ok(vec![unborn]));
}

#[tokio::test]
async fn no_chunk_is_pruned_without_the_newest_manifest() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    let (second, third) = (world.backup().await.0, world.backup().await.0);
    // What a slow node finds that has listed the backups before the third was taken.
    let (repository, parts) = (&world.repository, world.repository.parts(third).await);
    repository.delete(BACKUPS, vec![third.to_string()]).await.unwrap();
    repository.location.put(&repository.name(BACKUPS, second), Vec::new()).await.unwrap();
    assert!(repository.prune(1).await.is_err());
    let name = repository.name(BACKUPS, third);
    repository.location.put_json(&name, &parts.unwrap()[0]).await.unwrap();
    world.fetch(third).await.unwrap();
}

#[tokio::test]
async fn backups_share_files_and_pruning_leaves_those_that_are_used() {
    let mut world = World::new();
    let noise: String = (0..50_000).map(|_| format!("{:08x}", rand::random::<u32>())).collect();
    world.write(&[&format!("SET large {noise}")]);
    let (_, whole) = world.backup().await;
    for index in 2..=3 {
        world.write(&["INCR small"]);
        world.archive(index, index).await;
        assert!(world.backup().await.1 < whole / 2);
    }
    let (ids, chunks) = (world.ids().await, world.repository.list(FILES).await.unwrap());
    world.repository.prune(2).await.unwrap();
    assert_eq!(world.ids().await, ids[1..]);
    assert!(world.repository.list(FILES).await.unwrap().len() < chunks.len());
    assert_eq!(world.archived().segments().await.unwrap().len(), 1);
    assert_eq!(world.restore(Target { backup: Some(ids[1]), ..at(3) }).await, Ok((3, 2)));
}

#[tokio::test]
async fn a_file_is_not_taken_for_another_of_its_name() {
    let (mut one, mut other) = (World::new(), World::new());
    other.repository = one.repository.clone();
    one.write(&["SET key 1"]);
    other.write(&["SET key 2"]);
    let (first, second) = (one.backup().await.0, other.backup().await.0);
    assert_ne!(one.fetch(first).await.unwrap(), one.fetch(second).await.unwrap());
}

#[tokio::test]
async fn a_backup_beside_which_another_is_finished_withdraws() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    world.backup().await;
    let (checkpoint, rate) = (world.checkpoint().await, unlimited());
    let repository = world.repository.clone();
    let mut slow = Box::pin(create(&repository, checkpoint, &rate));
    // It stands still once it has chosen what it shares.
    while rate.progress().1 == 0 {
        assert!(futures::poll!(&mut slow).is_pending());
        tokio::task::yield_now().await;
    }
    world.write(&["SET b x"]);
    let (quick, _) = world.backup().await;
    world.repository.prune(1).await.unwrap();
    assert_eq!(slow.await, Err(Error::Overtaken));
    assert_eq!(world.ids().await, [quick]);
    world.fetch(quick).await.unwrap();
}

#[tokio::test]
async fn parts_that_miss_a_slot_or_have_one_twice_make_no_backup() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    let (checkpoint, repository) = (world.checkpoint().await, &world.repository);
    let draft = repository.draft(&checkpoint).await.unwrap();
    let part = repository.write_part(draft, checkpoint, &unlimited()).await.unwrap();
    for bounds in [[0, 7, 8, 16384], [0, 8, 7, 16384], [1, 8, 8, 16384], [0, 8, 8, 16383]] {
        let slots = [0..0, bounds[0]..bounds[1], bounds[2]..bounds[3]];
        let parts = slots.map(|slots| Part { slots, ..part.clone() }).into();
        assert!(matches!(repository.finish(draft, Ok(parts)).await, Err(Error::Damaged { .. })));
    }
    assert!(world.ids().await.is_empty() && repository.list(FILES).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_manifest_from_before_shards_is_of_all_slots() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    let (id, repository) = (world.backup().await.0, &world.repository);
    let Part { digest, files, .. } = repository.parts(id).await.unwrap().remove(0);
    let old = serde_json::json!({ "digest": digest, "files": files });
    repository.location.put_json(&repository.name(BACKUPS, id), &old).await.unwrap();
    assert_eq!(world.restore(Target::default()).await, Ok((1, 1)));
}

#[tokio::test]
async fn a_restore_does_not_begin_without_room() {
    let mut world = World::new();
    world.write(&["SET a x"]);
    let (id, _) = world.backup().await;
    let part = world.repository.parts(id).await.unwrap().remove(0);
    let fetched =
        world.repository.fetch_part(id, &part, &world.scratch(), u64::MAX, &unlimited()).await;
    assert!(matches!(fetched, Err(Error::Local { why, .. }) if why.ends_with("are free")));
}

#[tokio::test]
async fn a_meter_holds_its_rate() {
    let (meter, begun) = (Meter::new(|| 10_000), talus_base::clock::now());
    tokio::join!(meter.pass(300), meter.pass(300));
    assert!(begun.elapsed() >= Duration::from_millis(60));
}

#[tokio::test]
async fn a_meter_heeds_a_new_rate_while_it_waits() {
    let rates = parking_lot::Mutex::new(vec![1]);
    let meter = Meter::new(move || rates.lock().pop().unwrap_or(0));
    tokio::time::timeout(Duration::from_secs(60), meter.pass(1 << 20)).await.unwrap();
}

#[tokio::test]
async fn a_restored_cluster_inherits_the_schedule_and_changes_it_for_itself_alone() {
    let world = World::new();
    let (original, restored) = (&world.repository, world.repository.location.of("r"));
    let every = |every_s| Some(Schedule { every_s, since_ms: 0 });
    original.set_schedule(every(10)).await.unwrap();
    assert_eq!(restored.schedule().await, Ok(every(10)));
    for own in [every(20), None] {
        restored.set_schedule(own).await.unwrap();
        assert_eq!(
            (original.schedule().await, restored.schedule().await),
            (Ok(every(10)), Ok(own))
        );
    }
}

#[test]
fn what_is_due_follows_from_the_newest_backup() {
    let schedule = Schedule { every_s: 10, since_ms: 0 };
    let id = BackupId { time_ms: 1000, index: 5, node: 1 };
    let due = |check, goes_on, now_ms| schedule.due(Some(Backup { id, check }), goes_on, now_ms);
    assert_eq!(schedule.due(None, false, 0), Some(Task::Create));
    assert_eq!(due(Check::Verified, true, 10_999), None);
    assert_eq!(due(Check::Verified, true, 11_000), Some(Task::Create));
    assert_eq!(due(Check::Verified, false, 2000), Some(Task::Create), "there is a gap after it");
    assert_eq!(due(Check::Damaged, true, 2000), Some(Task::Create));
    assert_eq!(due(Check::Unverified, true, 2000), Some(Task::Verify(id)));
    assert!(!schedule.is_overdue(None, 320_000) && schedule.is_overdue(None, 321_000));
}

#[tokio::test]
async fn a_directory_that_hangs_is_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut location = Location::new(dir.path().to_str().unwrap(), None).unwrap();
    location.answer_max = Duration::from_millis(100);
    // Who opens a pipe waits for its other end.
    let pipe = dir.path().join("object");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).unwrap();
    let found = location.find("object").await;
    std::fs::File::options().write(true).open(pipe).unwrap();
    assert!(found.unwrap_err().to_string().ends_with("object: no answer within 100ms"));
}

#[tokio::test]
async fn a_folder_is_listed_and_emptied_beyond_one_request() {
    let dir = tempfile::tempdir().unwrap();
    let location = Location::new(dir.path().to_str().unwrap(), None).unwrap();
    std::fs::create_dir(dir.path().join(LOG)).unwrap();
    (0..2000).for_each(|it| std::fs::write(dir.path().join(format!("{LOG}/{it}")), "").unwrap());
    let names = location.list(LOG).await.unwrap();
    assert_eq!(names.len(), 2000);
    location.delete(LOG, names).await.unwrap();
    assert_eq!(location.list(LOG).await, Ok(Vec::new()));
}

#[tokio::test]
async fn segments_after_the_note_identify_the_history() {
    let (mut world, mut other) = (World::new(), World::new());
    for line in ["SET a 1", "SET b 1", "SET c 1"] {
        world.write(&[line]);
        other.write(&["SET other 1"]);
    }
    world.archive(1, 1).await;
    world.archived().write_segment(Span::after(1), world.log[1..].to_vec()).await.unwrap();
    assert_eq!(world.archived().span().await.unwrap().unwrap().last, 1);
    let span = world.archived().latest_span().await.unwrap().unwrap();
    assert_eq!(span.last, 3);
    assert!(!span.contradicts(&world.log[2]) && span.contradicts(&other.log[2]));
}
