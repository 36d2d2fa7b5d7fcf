//! Replaying: entries of the archives, applied to the stores in a seed by the keyspace as they were at first.
//!
//! Invariants
//! * A split bears its child as it did then, and that goes on from its own archive. So a part keeps its slots, in one
//!   store or in several.
//! * One store is open at a time.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use raft::{Committed, ShardId, StateMachine, detached_record, sync_dir};
use storage::{Options, Shared};

use super::course::Course;
use super::plan::{Goal, no_one_index};
use super::portion::unsharded;
use super::restore::open;
use super::{Meter, Plan, REQUESTS_MAX, Repository, Restored, Result, on_disk};
use talus_base::identity::Seed;
use talus_replication::keyspace::{Home, Keyspace, founding, split};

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
    /// The slots of its children, and the log index of each split.
    children: Vec<(Range<u16>, u64)>,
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
            let state = self.fit_to_scope(course.shard, state).await?;
            restored.extend(state.map(|state| Restored { is_open: course.is_open, ..state }));
            self.make_room(course.shard).await?;
            for (slots, birth) in children {
                let child = ShardId::from_slot(slots.start);
                match self.plan.scope.needs(child, &slots) {
                    true => left.push((self.course_of(child, birth).await?, None)),
                    false => self.remove(child).await?,
                }
            }
        }
        Ok(restored)
    }

    /// Narrows a replayed store to the scope, or deletes it if it was needed only as an ancestor.
    async fn fit_to_scope(&self, shard: ShardId, state: Restored) -> Result<Option<Restored>> {
        let (scope, is_system) = (&self.plan.scope, shard == ShardId::SYSTEM);
        let slots = scope.clip(&state.slots);
        if is_system && !state.slots.is_empty() && self.plan.portion.is_some() {
            return Err(unsharded());
        }
        if !scope.needs(shard, &state.slots) {
            return self.remove(shard).await.map(|()| None);
        }
        let fits = if is_system { scope.has_system } else { slots == state.slots };
        if fits {
            return Ok(Some(state));
        }
        let (from, to) = (self.store_dir(shard), self.seed.shard_dir(slots.start));
        let rename = move |to: &Path| {
            let home = home_of(to.to_owned());
            std::fs::create_dir_all(&home)?;
            std::fs::rename(from, to)?;
            sync_dir(&home)
        };
        on_disk(&to, rename).await?;
        let store = open(&to).await?;
        let (narrowed, record) = (Arc::clone(&store), detached_record(state.index));
        on_disk(&to, move |_| founding::narrow(&narrowed, slots, record)).await?;
        let state = Restored::of(&store, &to).await;
        on_disk(&to, move |_| store.close()).await?;
        state.map(Some)
    }

    /// Removes the store of a shard, unless it is to be kept.
    pub async fn make_room(&self, shard: ShardId) -> Result<()> {
        if self.keeps { Ok(()) } else { self.remove(shard).await }
    }

    async fn remove(&self, shard: ShardId) -> Result<()> {
        let remove = |dir: &Path| if dir.exists() { std::fs::remove_dir_all(dir) } else { Ok(()) };
        on_disk(&self.store_dir(shard), remove).await
    }

    pub fn store_dir(&self, shard: ShardId) -> PathBuf {
        shard.first_slot().map_or_else(|| self.seed.store_dir(), |first| self.seed.shard_dir(first))
    }

    async fn course_of(&self, child: ShardId, birth: u64) -> Result<Course> {
        match self.plan.goal {
            Goal::Index(_) => Err(no_one_index()),
            goal => self.repository.course(&self.plan.base, child, birth, goal).await,
        }
    }

    async fn shard(&self, course: &Course) -> Result<(Restored, Vec<(Range<u16>, u64)>)> {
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
            let bytes = entries.iter().flat_map(|it| &it.command).map(|it| it.len() as u64).sum();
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
        let end = self.keyspace.current().load().slots().end;
        if self.keyspace.split_into(at, detached_record(index), &home)? {
            self.children.push((at..end, index));
        }
        Ok(())
    }
}

/// The directory that a store of a seed lies in.
pub(super) fn home_of(mut store: PathBuf) -> PathBuf {
    store.pop();
    store
}
