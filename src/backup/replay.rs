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
use super::plan::{Goal, Scope, no_one_index};
use super::portion::unsharded;
use super::restore::open;
use super::settle::Transactions;
use super::{Error, Meter, Part, Plan, REQUESTS_MAX, Repository, Restored, Result, on_disk};
use talus_base::identity::Seed;
use talus_replication::keyspace::{Home, Keyspace, founding, split};

const MEMORY_BYTES: usize = 256 << 20;

/// The replay of one plan.
pub(super) struct Replay<'a> {
    pub repository: &'a Repository,
    pub plan: &'a Plan,
    pub scope: Scope,
    /// The store of the system shard, beside which the others lie.
    pub first_store: PathBuf,
    /// If not, each store makes room for the next.
    pub keeps: bool,
    pub meter: &'a Meter,
}

/// A shard after its last entry.
pub(super) struct Replayed {
    pub shard: ShardId,
    pub state: Restored,
    pub transactions: Transactions,
}

/// The slots of a shard's children, and the log index of each split.
type Children = Vec<(Range<u16>, u64)>;

/// A shard that entries are applied to.
struct Parent {
    keyspace: Keyspace,
    /// The first store of the seed, beside which the others lie.
    first_store: PathBuf,
    children: Children,
}

impl Replay<'_> {
    /// The size of the parts that the scope needs.
    pub fn bytes(&self, parts: &[Part]) -> u64 {
        Part::bytes(&Vec::from_iter(self.needed(parts).into_iter().map(|(part, _)| part)))
    }

    fn needed(&self, parts: &[Part]) -> Vec<(Part, Course)> {
        Part::by_shard(parts)
            .filter(|(shard, part)| self.scope.needs(*shard, &part.slots))
            .filter_map(|(shard, part)| Some((part.clone(), self.plan.course_of(shard)?.clone())))
            .collect()
    }

    /// Fetches and replays the parts that the scope needs. The errors are those of [`Repository::restore`].
    pub async fn run(&self, parts: &[Part]) -> Result<Result<Vec<Replayed>>> {
        let (backup, mut shards) = (self.plan.backup, Vec::new());
        let mut outcome: Result<()> = self.plan.damage.clone().map_or(Ok(()), Err);
        for (part, course) in self.needed(parts) {
            if self.keeps && outcome.is_err() {
                break;
            }
            let dir = self.store_dir(course.shard);
            let home = home_of(dir.clone());
            on_disk(&home, |home| std::fs::create_dir_all(home)).await?;
            let mut fetched =
                self.repository.fetch_part(backup, &part, &dir, 0, self.meter).await?;
            on_disk(&home, sync_dir).await?;
            if course.shard != ShardId::SYSTEM && part.time_ms > 0 {
                fetched.time_ms = part.time_ms;
            }
            if outcome.is_ok() {
                outcome = self.part(&course, fetched).await.map(|more| shards.extend(more));
            }
            if !self.keeps {
                self.remove(course.shard).await?;
            }
        }
        Ok(outcome.map(|()| shards))
    }

    /// Ends the prepared transactions, and only then narrows the stores, which could cut off their keys.
    pub async fn finish(&self, parts: &[Part], mut shards: Vec<Replayed>) -> Result<Vec<Restored>> {
        if self.plan.goal != Goal::Reachable {
            self.settle(parts, &mut shards).await?;
        }
        shards.retain(|it| self.includes(it));
        let mut restored = Vec::new();
        for Replayed { shard, state, .. } in shards {
            let is_open = state.is_open;
            restored.push(Restored { is_open, ..self.fit_to_scope(shard, state).await? });
        }
        Ok(restored)
    }

    /// False for a shard that was needed only as an ancestor.
    pub fn includes(&self, replayed: &Replayed) -> bool {
        self.scope.needs(replayed.shard, &replayed.state.slots)
    }

    /// The shards that come of a part, which was fetched with this outcome.
    async fn part(&self, course: &Course, fetched: Restored) -> Result<Vec<Replayed>> {
        let (mut left, mut all) = (vec![(course.clone(), Some(fetched))], Vec::new());
        while let Some((course, known)) = left.pop() {
            let (state, transactions, children) = match known.filter(|_| course.segments.is_empty())
            {
                // No shard of a backup has a prepared transaction, so its records do not matter either.
                Some(state) => (state, Transactions::default(), Vec::new()),
                None => self.shard(&course).await?,
            };
            let state = Restored { is_open: course.is_open, ..state };
            let replayed = Replayed { shard: course.shard, state, transactions };
            if !self.keeps || !self.includes(&replayed) {
                self.remove(course.shard).await?;
            }
            all.push(replayed);
            for (slots, birth) in children {
                let child = ShardId::from_slot(slots.start);
                match self.scope.needs(child, &slots) {
                    true => left.push((self.course_of(child, birth).await?, None)),
                    false => self.remove(child).await?,
                }
            }
        }
        Ok(all)
    }

    /// Narrows a replayed store to the scope.
    async fn fit_to_scope(&self, shard: ShardId, state: Restored) -> Result<Restored> {
        let (scope, is_system) = (&self.scope, shard == ShardId::SYSTEM);
        let slots = scope.clip(&state.slots);
        if is_system && !state.slots.is_empty() && self.plan.portion.is_some() {
            return Err(unsharded());
        }
        let fits = if is_system { scope.has_system } else { slots == state.slots };
        if fits {
            return Ok(state);
        }
        let (from, to) = (self.store_dir(shard), self.store_dir(ShardId::from_slot(slots.start)));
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
        state
    }

    async fn remove(&self, shard: ShardId) -> Result<()> {
        let remove = |dir: &Path| if dir.exists() { std::fs::remove_dir_all(dir) } else { Ok(()) };
        on_disk(&self.store_dir(shard), remove).await
    }

    pub fn store_dir(&self, shard: ShardId) -> PathBuf {
        match shard.first_slot() {
            Some(first) => Seed::shard_beside(&self.first_store, first),
            None => self.first_store.clone(),
        }
    }

    async fn course_of(&self, child: ShardId, birth: u64) -> Result<Course> {
        if let Some(course) = self.plan.course_of(child).filter(|course| course.after == birth) {
            return Ok(course.clone());
        }
        let course = match self.plan.goal {
            Goal::Index(_) => return Err(no_one_index()),
            goal => self.repository.course(&self.plan.base, child, birth, goal).await?,
        };
        // Entries that were archived after the planning have not been checked for their dependencies.
        Ok(match course.index > birth && self.plan.goal != Goal::Reachable {
            true => Course { is_open: true, ..course.up_to(birth) },
            false => course,
        })
    }

    async fn shard(&self, course: &Course) -> Result<(Restored, Transactions, Children)> {
        let dir = &home_of(self.store_dir(course.shard));
        let options = Options { waits_for_room: false, ..Options::default() };
        let home = Home::new(dir.clone(), options, Shared::new(MEMORY_BYTES));
        let keyspace = on_disk(dir, |_| Keyspace::open(home)).await?;
        let store = keyspace.current().load_full();
        let parent =
            Parent { keyspace, first_store: self.first_store.clone(), children: Vec::new() };
        let replayed = async {
            let children = self.apply(course, parent, dir).await?.children;
            let transactions = Transactions::of(&store).map_err(|why| Error::local(dir, why))?;
            Ok((Restored::of(&store, dir).await?, transactions, children))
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
fn home_of(mut store: PathBuf) -> PathBuf {
    store.pop();
    store
}
