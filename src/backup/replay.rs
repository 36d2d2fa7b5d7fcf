//! Replaying: entries of the archives, applied to the stores in a seed by the keyspace as they were at first.
//!
//! Invariants
//! * A split bears its child as it did then, and that goes on from its own archive. So a part keeps its slots, in one
//!   store or in several.
//! * One store is open at a time.

use std::io;
use std::path::{Path, PathBuf};

use futures::{StreamExt, TryStreamExt, stream};
use raft::{Committed, ShardId, StateMachine, detached_record};
use storage::{Options, Shared};

use super::plan::{Course, Goal, no_one_index};
use super::{Meter, Plan, REQUESTS_MAX, Repository, Restored, Result, on_disk};
use talus_base::identity::Seed;
use talus_replication::keyspace::{Home, Keyspace, split};

const MEMORY_BYTES: usize = 256 << 20;

/// The replay of one plan.
pub(super) struct Replay<'a> {
    pub repository: &'a Repository,
    pub plan: &'a Plan,
    pub seed: &'a Seed,
    /// If not, each store makes room for the next.
    pub keeps: bool,
    pub meter: &'a Meter,
}

/// A shard that entries are applied to.
struct Parent {
    keyspace: Keyspace,
    /// The first store of the seed, beside which the others lie.
    first_store: PathBuf,
    /// Those that it has borne, and at which log index.
    children: Vec<(ShardId, u64)>,
}

impl Replay<'_> {
    /// The shards that come of a part, which was fetched with this outcome.
    pub async fn part(&self, course: &Course, fetched: Restored) -> Result<Vec<Restored>> {
        let (mut left, mut restored) = (vec![(course.clone(), Some(fetched))], Vec::new());
        while let Some((course, known)) = left.pop() {
            let (state, children) = match known.filter(|_| course.segments.is_empty()) {
                Some(state) => (state, Vec::new()),
                None => self.shard(&course).await?,
            };
            restored.push(Restored { is_open: course.is_open, ..state });
            self.make_room(course.shard).await?;
            for (child, birth) in children {
                left.push((self.course_of(child, birth).await?, None));
            }
        }
        Ok(restored)
    }

    /// Removes the store of a shard, unless it is to be kept.
    pub async fn make_room(&self, shard: ShardId) -> Result<()> {
        let removes = !self.keeps;
        let remove = move |dir: &Path| match removes && dir.exists() {
            true => std::fs::remove_dir_all(dir),
            false => Ok(()),
        };
        on_disk(&self.store_dir(shard), remove).await
    }

    pub fn store_dir(&self, shard: ShardId) -> PathBuf {
        shard.first_slot().map_or_else(|| self.seed.store_dir(), |first| self.seed.shard_dir(first))
    }

    async fn course_of(&self, child: ShardId, birth: u64) -> Result<Course> {
        match self.plan.goal {
            Goal::Index(_) => Err(no_one_index()),
            goal => self.repository.archive(child).course(self.plan.backup, birth, goal).await,
        }
    }

    async fn shard(&self, course: &Course) -> Result<(Restored, Vec<(ShardId, u64)>)> {
        let dir = &home_of(self.store_dir(course.shard));
        let options = Options { waits_for_room: false, ..Options::default() };
        let home = Home::new(dir.clone(), options, Shared::new(MEMORY_BYTES));
        let keyspace = on_disk(dir, |_| Keyspace::open(home)).await?;
        let store = keyspace.current().load_full();
        let parent = Parent { keyspace, first_store: self.seed.store_dir(), children: Vec::new() };
        let replayed = async {
            let children = self.apply(course, parent, dir).await?.children;
            Ok((Restored::of(&store, dir).await?, children))
        };
        let replayed = replayed.await;
        let closed = on_disk(dir, move |_| store.close()).await;
        replayed.and_then(|replayed| closed.map(|()| replayed))
    }

    async fn apply(&self, course: &Course, mut parent: Parent, dir: &Path) -> Result<Parent> {
        let archive = self.repository.archive(course.shard);
        let read = stream::iter(course.segments.clone()).map(|segment| archive.entries(segment));
        let (mut read, mut applied) = (read.buffered(REQUESTS_MAX), course.after);
        while let Some(mut entries) = read.try_next().await? {
            let commands = entries.iter().flat_map(|entry| &entry.command);
            let bytes = commands.map(|command| command.len() as u64).sum();
            self.meter.extend(bytes);
            self.meter.pass(bytes).await;
            entries.retain(|entry| (applied + 1..=course.index).contains(&entry.index));
            applied += entries.len() as u64;
            if let Some(last) = entries.last_mut().filter(|_| applied == course.index) {
                last.command = course.last.clone().or(last.command.take());
            }
            parent = on_disk(dir, move |_| parent.apply_all(&entries).map(|()| parent)).await?;
        }
        assert_eq!(applied, course.index, "the segments of a course lead to its index");
        Ok(parent)
    }
}

impl Parent {
    fn apply_all(&mut self, mut entries: &[Committed]) -> io::Result<()> {
        while let Some(first) = entries.first() {
            let record = |count: usize| detached_record(entries[count - 1].index);
            let count = match split::slot_in(first) {
                Some(at) => self.split(at, first.index).map(|()| 1)?,
                None => self.keyspace.apply(entries, &record)?.len(),
            };
            entries = &entries[count..];
        }
        Ok(())
    }

    fn split(&mut self, at: u16, index: u64) -> io::Result<()> {
        let home = home_of(Seed::shard_beside(&self.first_store, at));
        if self.keyspace.split_into(at, detached_record(index), &home)? {
            self.children.push((ShardId::from_slot(at), index));
        }
        Ok(())
    }
}

/// The directory that a store of a seed lies in.
pub(super) fn home_of(mut store: PathBuf) -> PathBuf {
    store.pop();
    store
}
