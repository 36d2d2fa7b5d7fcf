//! Changes, all of which are published at once or not at all.
//!
//! A transaction is an overlay over the published state. It carries what a command must not read
//! from its node: log index, log time, seed.
//!
//! Invariants
//! * What it leaves behind depends on the state before and on its calls, on nothing else.
//! * Counters and the expiry index change in step with headers, in [`Txn::put`] and
//!   [`Txn::remove`] and nowhere else. A [locked](crate::locks) key is not in the index.
//! * A key that has expired is removed before anything is written under it.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{MutexGuard, RwLockReadGuard};
use rand::SeedableRng;

use crate::Millis;
use crate::collections::{Pages, pages_of_short_stream, whole_page};
use crate::core::{Core, Published};
use crate::error::{Error, Result};
use crate::header::{Entry, Header};
use crate::layout::{Home, RowKey, key_in};
use crate::limits::{Limit, Limits};
use crate::locks::LockState;
use crate::mirror;
use crate::overlay::Overlay;
use crate::read_state::LazyReadState;
use crate::root::{Root, Space};
use crate::row::{Column, Row, hash};
use crate::share::is_foreign;
use crate::steps::{RowId, Steps};
use crate::touched::{EXPIRED, Mark, Message, Touched};
use crate::view::View;

/// Randomness that is the same on every replica.
pub type TxnRng = rand::rngs::ChaCha8Rng;

/// The memory of a published message, in addition to its channel and payload.
const MESSAGE_BYTES: usize = 216;
/// Scratch space above this is given back.
const SCRATCH_BYTES_MAX: usize = 1 << 20;

/// One transaction. Dropped without [`crate::Store::commit`], it has never been.
pub struct Txn<'s> {
    pub(crate) core: &'s Core,
    pub(crate) published: RwLockReadGuard<'s, Published>,
    pub(crate) overlay: MutexGuard<'s, Overlay>,
    pub(crate) state: State,
    pub(crate) reads: LazyReadState,
    pub(crate) locks: LockState,
    /// See [`Txn::is_temporary`].
    pub(crate) temporary: Vec<Bytes>,
    db: u32,
    /// Those of the entry that is being applied.
    pub restrictions: Restrictions,
    log_index: u64,
    /// The time of the entry.
    pub(crate) entry_time: Millis,
    holds_time: bool,
    seed: [u64; 2],
    pub(crate) rng: Option<TxnRng>,
    steps: Steps,
    pub(crate) caller: Option<Arc<dyn Any + Send + Sync>>,
    /// Room in which rows are put together.
    pub(crate) scratch: Vec<u8>,
    /// The room of the last savepoint.
    spare: Vec<(u32, Space)>,
}

/// Why the leader has some writes of an entry refused. The store only hands it on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// Too few members answer it.
    pub lacks_replicas: bool,
    /// The data is larger than it may be.
    pub is_full: bool,
    /// Too few members have room on their disks.
    pub lacks_room: bool,
    /// The data is a copy of another server's. This follows from the state, not from what the leader says.
    pub is_following: bool,
}

/// What a transaction changes besides rows.
#[derive(Default)]
pub(crate) struct State {
    pub root: Root,
    pub touched: Touched,
    /// Keys in spaces that died.
    pub dead_keys: u64,
    /// The expiry index holds nothing before this any more.
    pub swept_to: Option<Row>,
    /// See [`crate::Store::expirable_writes`].
    pub expirable: u64,
}

/// A point of a transaction to which it can be taken back.
pub struct Savepoint {
    root: Root,
    touched: Mark,
    dead_keys: u64,
    swept_to: Option<Row>,
    mark: usize,
    db: u32,
    before: u64,
}

/// What is under a key: nothing, or a header that has not expired.
pub(crate) struct Found {
    pub db: u32,
    pub space: u32,
    pub meta: RowKey,
    pub hash: u64,
    pub old: Option<(Row, Entry)>,
}

impl Found {
    /// The entry that is there.
    pub fn entry(&self) -> Option<&Entry> {
        self.old.as_ref().map(|(_, entry)| entry)
    }
}

impl<'s> Txn<'s> {
    pub(crate) fn new(core: &'s Core, mut overlay: MutexGuard<'s, Overlay>) -> Self {
        overlay.clear();
        // Nobody waits to write while `overlay` is locked, so this reader holds up nobody.
        let published = core.read();
        let root = published.root.clone();
        let steps = Steps::at_level(root.level);
        Self {
            core,
            locks: LockState::new(published.mirror.has_locks),
            temporary: Vec::new(),
            published,
            overlay,
            state: State { root, ..State::default() },
            reads: LazyReadState::new(),
            db: 0,
            log_index: 0,
            entry_time: 0,
            holds_time: false,
            seed: [0; 2],
            rng: None,
            steps,
            caller: None,
            restrictions: Restrictions::default(),
            scratch: Vec::new(),
            spare: Vec::new(),
        }
    }

    /// Begins a log entry: its index becomes the version of what it changes, its time becomes log
    /// time unless that is later already.
    pub fn set_entry(&mut self, log_index: u64, now: Millis, seed: u64) {
        self.log_index = log_index;
        self.entry_time = now;
        self.hold_time(self.holds_time);
        let root = &mut self.state.root;
        if root.hash_seed == 0 {
            root.hash_seed = seed | 1;
        }
        self.seed = [seed, 0];
        self.rng = None;
    }

    /// Keeps log time where it is, so that nothing more expires; or lets it go on, from the time of the entry.
    pub fn hold_time(&mut self, holds: bool) {
        self.holds_time = holds;
        if !holds {
            self.state.root.log_time = self.clock();
        }
    }

    /// Begins an item of the entry, with randomness of its own.
    pub fn item(&mut self, number: u64) {
        self.seed[1] = number;
        self.rng = None;
    }

    /// See [`View::caller`].
    pub fn set_caller(&mut self, caller: Option<Arc<impl Any + Send + Sync>>) {
        self.caller = caller.map(|caller| caller as _);
    }

    /// Randomness that follows from the entry's seed and the item's number.
    pub fn rng(&mut self) -> &mut TxnRng {
        let [seed, item] = self.seed;
        let index = self.log_index;
        self.rng.get_or_insert_with(|| {
            let mut bytes = [0; 32];
            bytes[..8].copy_from_slice(&seed.to_le_bytes());
            bytes[8..16].copy_from_slice(&item.to_le_bytes());
            bytes[16..24].copy_from_slice(&index.to_le_bytes());
            TxnRng::from_seed(bytes)
        })
    }

    /// What its work may cost.
    pub fn steps(&self) -> &Steps {
        &self.steps
    }

    /// Index of the entry.
    pub fn log_index(&self) -> u64 {
        self.log_index
    }

    /// Log time.
    pub fn now(&self) -> Millis {
        self.state.root.log_time
    }

    /// From when lifetimes count: log time, as it would be if it were not [held](Self::hold_time).
    pub fn clock(&self) -> Millis {
        self.entry_time.max(self.now())
    }

    /// Feature level: by which rules entries are applied.
    pub fn level(&self) -> u32 {
        self.state.root.level
    }

    /// Goes on by the rules of another level.
    pub fn set_level(&mut self, level: u32) {
        self.state.root.level = level;
        self.steps.set_level(level);
    }

    /// Up to which sizes values are small.
    pub fn limits(&self) -> Limits {
        self.state.root.limits
    }

    /// Changes one of these limits. Values that there are follow when they are changed.
    pub fn set_limit(&mut self, limit: Limit, value: i64) {
        self.state.root.limits.set(limit, value);
    }

    /// The database the transaction works in.
    pub fn db(&self) -> u32 {
        self.db
    }

    /// Works in another database from now on.
    pub fn select(&mut self, db: u32) {
        self.db = db;
    }

    /// The state as it is within the transaction.
    pub fn view(&self) -> View<'_> {
        View::of_txn(self)
    }

    /// See [`View::header`].
    pub fn header(&self, key: &[u8]) -> Result<Option<Header>> {
        self.view().header(key)
    }

    /// See [`View::exists`].
    pub fn exists(&self, key: &[u8]) -> Result<bool> {
        self.view().exists(key)
    }

    /// See [`View::version`].
    pub fn version(&self, key: &[u8]) -> Result<u64> {
        self.view().version(key)
    }

    /// See [`View::string`].
    pub fn string(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view().string(key)
    }

    /// See [`View::string_len`].
    pub fn string_len(&self, key: &[u8]) -> Result<u64> {
        self.view().string_len(key)
    }

    /// See [`View::string_range`].
    pub fn string_range(&self, key: &[u8], range: Range<u64>) -> Result<Bytes> {
        self.view().string_range(key, range)
    }

    /// What the transaction has changed so far.
    pub fn touched(&self) -> &Touched {
        &self.state.touched
    }

    /// Marks the changes from now on, for whoever is told of them. No state depends on it.
    pub fn set_author(&mut self, author: u64) {
        self.state.touched.author = author;
    }

    /// Names the changes that follow: see [`crate::Change::event`]. A collection changes when its handle is dropped.
    pub fn begin_event(&mut self, event: &'static str) {
        self.state.touched.begin(event);
    }

    /// Names one thing more that has happened to a key which is there.
    pub fn add_event(&mut self, event: &'static str, key: &[u8]) -> Result<()> {
        let header = self.header(key)?;
        self.steps.retain(crate::retained::EVENT_BYTES + key.len() as u64);
        self.as_event(event, |txn| {
            txn.state.touched.note(txn.db, key, header.as_ref(), header.as_ref());
            txn.state.touched.inherit_fields();
        });
        Ok(())
    }

    /// A script calls the command with a number: see [`Touched::calls`].
    pub fn note_call(&mut self, command: usize, db: u32, request: &[Bytes]) {
        self.state.touched.calls.note(command, db, request);
    }

    /// Counts a script in [`crate::Stats::evicted_scripts`].
    #[doc(hidden)]
    pub fn note_evicted_script(&mut self) {
        self.state.touched.removed.evicted_scripts += 1;
    }

    /// A script reads keys, which matters if it has an author.
    pub fn note_reads<'k>(&mut self, keys: impl Iterator<Item = &'k Bytes>) -> Result<()> {
        let touched = &mut self.state.touched;
        touched.calls.note_reads(touched.author, keys, &self.steps)
    }

    /// Publishes a message along with the changes.
    pub fn add_message(&mut self, message: Message) {
        self.steps.retain((MESSAGE_BYTES + message.channel.len() + message.payload.len()) as u64);
        self.state.touched.messages.push(message);
    }

    /// Makes changes that have a name of their own.
    pub(crate) fn as_event<T>(
        &mut self,
        event: &'static str,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let before = self.state.touched.begin(event);
        let changed = change(self);
        self.state.touched.begin(before);
        changed
    }

    /// A point to come back to. Savepoints nest; the changes since then take memory until the
    /// savepoint is released, or the transaction ends.
    pub fn savepoint(&mut self) -> Savepoint {
        let (mark, before) = self.overlay.begin_savepoint();
        let mut spaces = std::mem::take(&mut self.spare);
        spaces.clone_from(&self.state.root.spaces);
        let State { root, touched, dead_keys, swept_to, .. } = &mut self.state;
        Savepoint {
            root: Root { spaces, ..*root },
            touched: touched.mark(),
            dead_keys: *dead_keys,
            swept_to: swept_to.clone(),
            mark,
            db: self.db,
            before,
        }
    }

    /// Takes back everything since a savepoint.
    pub fn rollback(&mut self, mut to: Savepoint) {
        if self.overlay.has_changed_since(to.mark) {
            self.steps.forget_rows();
        }
        self.overlay.undo_to(to.mark);
        std::mem::swap(&mut self.state.root, &mut to.root);
        self.steps.set_level(self.level());
        self.state.touched.undo_to(to.touched);
        (self.state.dead_keys, self.state.swept_to, self.db) =
            (to.dead_keys, to.swept_to.take(), to.db);
        self.release(to);
    }

    /// Keeps everything since a savepoint. Its own savepoints must have ended before.
    pub fn release(&mut self, savepoint: Savepoint) {
        self.spare = savepoint.root.spaces;
        self.overlay.merge_savepoint(savepoint.mark, savepoint.before);
    }

    /// A row the keyspace keeps for itself.
    pub fn get_system(&self, name: &[u8]) -> Result<Option<Bytes>> {
        self.view().system(name)
    }

    /// Writes a row of the keyspace's own.
    pub fn put_system(&mut self, name: &[u8], value: &[u8]) {
        self.locks.has_changes |= name.starts_with(mirror::ROWS);
        self.charge_row(hash(name), name.len() + value.len());
        self.put_row(Column::System, Row::of(RowKey::keyspace(name).bytes(), value));
    }

    /// Removes a row of the keyspace's own.
    pub fn delete_system(&mut self, name: &[u8]) {
        self.locks.has_changes |= name.starts_with(mirror::ROWS);
        self.put_row(Column::System, Row::absent(RowKey::keyspace(name).bytes()));
    }

    /// Looks a key up to change it. If it has expired, it is removed first.
    pub(crate) fn find(&mut self, db: u32, key: &[u8]) -> Result<Found> {
        self.steps.spend_on_key(key)?;
        let space = self.state.root.space_or_new(db)?.id;
        let meta = RowKey::meta(space, key);
        if is_foreign(&self.state.root, meta.bytes()) {
            self.steps.note_foreign();
            // The one error that no script can catch.
            return Err(Error::TooMuch);
        }
        if self.locks.needs_checks {
            self.require_key(db, key)?;
        }
        let hash = hash(meta.bytes());
        self.core.usage.prefetch(hash);
        self.steps.pay_for(|| RowId::Key(hash))?;
        let old = match self.row(Column::Meta, hash, meta.bytes())? {
            Some(row) => Some(Entry::decode(row.value()).map(|entry| (row, entry))?),
            None => None,
        };
        let mut found = Found { db, space, meta, hash, old };
        if let Some(entry) = found.entry().filter(|entry| entry.header.has_expired(self.now())) {
            // Without an expired TTL of its own, it is a hash whose fields have all expired.
            if entry.header.deadline.is_none_or(|deadline| deadline > self.now()) {
                self.state.touched.removed.expired_fields += entry.header.size;
            }
            self.as_event(EXPIRED, |txn| txn.remove(&mut found));
        }
        Ok(found)
    }

    fn row(&self, column: Column, hash: u64, key: &[u8]) -> Result<Option<Row>> {
        if let Some(row) = self.overlay.get(column, hash, key) {
            return Ok(row.clone().present());
        }
        if self.published.lacks(column, hash) {
            return Ok(None);
        }
        match self.published.dirty(column, hash, key) {
            Some(row) => Ok(row.clone().present()),
            None if self.reads.get().is_some() => self.view().clean(column, hash, key),
            None => self.core.clean(column, hash, key, &self.steps),
        }
    }

    /// Writes header and value of a key; `value` adds what stands behind the header.
    pub(crate) fn put(&mut self, found: &Found, entry: Entry, value: impl FnOnce(&mut Vec<u8>)) {
        self.core.usage.note(found.hash, self.now());
        self.account(found, Some(&entry));
        let old = found.entry().and_then(|old| old.body.home());
        if let Some(old) = old.filter(|old| entry.body.home() != Some(*old)) {
            self.bury(old);
        }
        let meta = found.meta.bytes();
        let scratch = &mut self.scratch;
        scratch.clear();
        scratch.extend_from_slice(meta);
        entry.encode(scratch);
        let start = scratch.len();
        value(scratch);
        let stored = scratch.len() - start;
        let row = Row::new(scratch, meta.len());
        scratch.shrink_to(SCRATCH_BYTES_MAX);
        self.charge_key(found, Some(&entry.header), stored);
        self.overlay.put(Column::Meta, found.hash, row);
    }

    /// Removes a key, if it is there. The work does not grow with the value.
    pub(crate) fn remove(&mut self, found: &mut Found) -> bool {
        if let Some(home) = found.entry().and_then(|entry| entry.body.home()) {
            match found.old.as_ref().and_then(|(row, entry)| pages_of_short_stream(row, entry)) {
                Some(ids) => {
                    ids.for_each(|id| self.put_row(Column::Pages, Row::absent(&home.row(id))))
                }
                None => self.bury(home),
            }
        }
        self.detach(found)
    }

    /// Removes a key whose value goes on elsewhere.
    pub(crate) fn detach(&mut self, found: &mut Found) -> bool {
        let is_there = found.old.is_some();
        if is_there {
            self.account(found, None);
            self.charge_key(found, None, 0);
            self.overlay.put(Column::Meta, found.hash, Row::absent(found.meta.bytes()));
            found.old = None;
        }
        is_there
    }

    /// Notes that nothing refers to the rows of a large value any more; see [`crate::dead`].
    pub(crate) fn bury(&mut self, home: Home) {
        let death = home.death();
        // A collection that loses its last element is given up, and then its key is removed.
        if self.overlay.get(Column::System, hash(&death), &death).is_none() {
            self.state.touched.buried += 1;
            self.put_row(Column::System, Row::of(&death, b""));
        }
    }

    /// Keeps counters, expiry index and touched keys in step with a header.
    fn account(&mut self, found: &Found, new: Option<&Entry>) {
        let old = found.entry();
        let [was, is] = [old, new].map(|entry| entry.map(|entry| &entry.header));
        self.state.touched.note(found.db, key_in(found.meta.bytes()), was, is);
        let space = self.space_mut(found.space);
        old.into_iter().for_each(|old| space.subtract(&old.header));
        new.into_iter().for_each(|new| space.add(&new.header));
        self.update_expiry(found.meta.bytes(), was, is);
    }

    fn space_mut(&mut self, id: u32) -> &mut Space {
        let mut spaces = self.state.root.spaces.iter_mut().map(|(_, space)| space);
        spaces.find(|space| space.id == id).expect("found in a living space")
    }

    /// Writes a row that no header depends on.
    pub(crate) fn put_row(&mut self, column: Column, row: Row) {
        let hash = hash(row.key());
        if column == Column::Pages {
            self.charge_row(hash, row.value().len());
        }
        self.overlay.put(column, hash, row);
    }
}

impl Pages for Txn<'_> {
    fn page(&self, home: &Home, id: u64) -> Result<Row> {
        let key = home.row(id);
        whole_page(self.row(Column::Pages, hash(&key), &key)?, &self.steps, home, id)
    }

    fn hash_seed(&self) -> u64 {
        self.state.root.hash_seed
    }

    fn now(&self) -> Millis {
        self.state.root.log_time
    }

    fn steps(&self) -> &Steps {
        &self.steps
    }
}
