//! One consistent state, to read from.
//!
//! A view of the committed state keeps it from changing while it lives, so it is to be
//! short-lived; a view of a transaction sees what the transaction has changed so far.
//!
//! Invariants
//! * A key whose deadline is not after log time does not exist, unless it is [locked](crate::locks).
//! * A key whose deadline is not after the reader's clock, but after log time, still exists here,
//!   and the view says so ([`View::needs_time`]): the reader pushes log time and asks again. Both hold for
//!   fields of hashes, too.

use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::RwLockReadGuard;

use crate::Millis;
use crate::ahead::Lookup;
use crate::calls::Calls;
use crate::collections::{Pages, whole_page};
use crate::core::{Core, Published};
use crate::error::Result;
use crate::fetch::Fetched;
use crate::header::{Entry, Header, Kind};
use crate::layout::{Home, RowKey, end_of};
use crate::limits::Limits;
use crate::ordered::{Ordered, check_status};
use crate::overlay::Overlay;
use crate::read_state::{LazyReadState, ReadState};
use crate::rocks::Rocks;
use crate::root::{Root, Space};
use crate::row::{Column, Row, hash};
use crate::share::is_foreign;
use crate::snapshot::Snapshot;
use crate::steps::{RowId, Steps};
use crate::stored_keys::{Origin, StoredKeys};
use crate::txn::Txn;

/// An odd number, so that no two counts give the same when it is multiplied by them.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// One consistent state of one database. While a view of the committed state lives, its thread
/// must not ask the store for another one, nor commit or drain.
pub struct View<'a> {
    pub(crate) core: &'a Core,
    pub(crate) source: Source<'a>,
    /// Kept open for the rows that are gone through.
    rocks: OnceCell<Arc<Rocks>>,
    reads: LazyReadState,
    fetched: Option<&'a Fetched>,
    db: Cell<u32>,
    space: Cell<Option<u32>>,
    clock: Millis,
    needs_time: Cell<bool>,
    counts_uses: Cell<bool>,
    pub(crate) checks_locks: Cell<bool>,
    lookups: Cell<Lookups>,
    /// Boxed, since views are made often and few have any.
    calls: RefCell<Option<Box<Calls>>>,
    /// None, unless they are asked for.
    misses: Option<RefCell<Misses>>,
    steps: Steps,
    author: u64,
    caller: Option<Arc<dyn Any + Send + Sync>>,
}

/// How often keys were looked up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lookups {
    /// Keys that were there.
    pub hits: u64,
    /// Keys that were not.
    pub misses: u64,
}

/// Keys that were looked up in vain, as many as fit into a limit.
#[derive(Debug, Default)]
pub struct Misses {
    /// Each with its database, in order.
    pub keys: Vec<(u32, Bytes)>,
    bytes: usize,
}

impl Misses {
    const BYTES_MAX: usize = 1 << 20;

    fn note(&mut self, db: u32, key: &[u8]) {
        if self.bytes < Self::BYTES_MAX {
            self.bytes += key.len() + size_of::<(u32, Bytes)>();
            self.keys.push((db, Bytes::copy_from_slice(key)));
        }
    }
}

pub(crate) enum Source<'a> {
    Published(RwLockReadGuard<'a, Published>),
    Snapshot(&'a Snapshot<'a>),
    Txn(&'a Txn<'a>),
}

impl<'a> View<'a> {
    /// The committed state.
    pub(crate) fn published(core: &'a Core, db: u32, clock: Millis) -> Self {
        Self::new(core, Source::Published(core.read()), db, clock)
    }

    /// The state a transaction has made.
    pub(crate) fn of_txn(txn: &'a Txn<'_>) -> Self {
        Self::new(txn.core, Source::Txn(txn), txn.db(), txn.now())
    }

    /// The state that a snapshot holds.
    pub(crate) fn of_snapshot(snapshot: &'a Snapshot<'a>, db: u32, clock: Millis) -> Self {
        Self::new(snapshot.core, Source::Snapshot(snapshot), db, clock)
    }

    fn new(core: &'a Core, source: Source<'a>, db: u32, clock: Millis) -> Self {
        let mut view = Self {
            core,
            counts_uses: Cell::new(matches!(source, Source::Txn(_))),
            checks_locks: Cell::new(matches!(source, Source::Txn(txn) if txn.locks.needs_checks)),
            source,
            rocks: OnceCell::new(),
            reads: OnceCell::new(),
            fetched: None,
            db: Cell::new(db),
            space: Cell::default(),
            clock,
            needs_time: Cell::new(false),
            lookups: Cell::default(),
            calls: RefCell::default(),
            misses: None,
            steps: Steps::default(),
            author: 0,
            caller: None,
        };
        view.steps.set_level(view.level());
        view.select(db);
        view
    }

    /// Lets a view of the committed state read the rows of [`crate::Store::fetch_into`], unless they are outdated.
    #[doc(hidden)]
    pub fn use_fetched(&mut self, fetched: &'a Fetched) {
        let applies =
            matches!(&self.source, Source::Published(it) if fetched.applies_to(self.core, it));
        self.fetched = applies.then_some(fetched);
    }

    /// The database this view looks into.
    pub fn db(&self) -> u32 {
        self.db.get()
    }

    /// Looks into another database of the same state.
    pub fn select(&mut self, db: u32) {
        self.switch_to(db);
    }

    /// Does so while something is read.
    pub fn in_database<T>(&self, db: u32, read: impl FnOnce() -> T) -> T {
        let before = self.switch_to(db);
        let found = read();
        self.switch_to(before);
        found
    }

    fn switch_to(&self, db: u32) -> u32 {
        self.space.set(self.root().space(db).map(|space| space.id));
        self.db.replace(db)
    }

    /// As [`Txn::note_call`], for a script outside of the log.
    pub fn note_call(&self, command: usize, db: u32, request: &[Bytes]) {
        self.calls.borrow_mut().get_or_insert_default().note(command, db, request);
    }

    /// As [`Txn::note_reads`].
    pub fn note_reads<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> Result<()> {
        self.calls.borrow_mut().get_or_insert_default().note_reads(self.author, keys, self.steps())
    }

    /// As [`Txn::set_author`].
    pub fn set_author(&mut self, author: u64) {
        self.author = author;
    }

    /// The calls that were noted since this was last asked.
    pub fn take_calls(&self) -> Option<Box<Calls>> {
        self.calls.take()
    }

    /// See [`Txn::level`].
    pub fn level(&self) -> u32 {
        self.root().level
    }

    /// Log time: what has expired by then does not exist.
    pub fn now(&self) -> Millis {
        self.root().log_time
    }

    /// What time it is for the reader: his clock goes on while log time stands still, since nobody writes.
    pub fn clock(&self) -> Millis {
        self.clock.max(self.now())
    }

    /// Up to which sizes values are small.
    pub fn limits(&self) -> Limits {
        self.root().limits
    }

    /// Whether a key was seen that has expired by the reader's clock but not yet by log time. The
    /// reader must push log time past its clock and read again.
    pub fn needs_time(&self) -> bool {
        self.needs_time.get()
    }

    /// How often keys were looked up in this view.
    pub fn lookups(&self) -> Lookups {
        self.lookups.get()
    }

    /// Says whether keys that are not found are kept for [`View::take_misses`].
    pub fn keep_misses(&mut self, keeps: bool) {
        self.misses = keeps.then(RefCell::default);
    }

    /// Those since this was last asked, if they are kept.
    pub fn take_misses(&self) -> Option<Misses> {
        self.misses.as_ref().map(RefCell::take)
    }

    /// Says whether to read a value is a use of its key ([`View::usage`]), and returns whether it was. At first
    /// it is so in a transaction only.
    pub fn count_uses(&self, counts: bool) -> bool {
        self.counts_uses.replace(counts)
    }

    /// What work in this view may cost: for one of a transaction, what that may.
    pub fn steps(&self) -> &Steps {
        match &self.source {
            Source::Txn(txn) => txn.steps(),
            _ => &self.steps,
        }
    }

    /// On whose behalf it is used, if somebody has said so. The store only hands it on.
    pub fn caller<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        let caller = if let Source::Txn(txn) = &self.source { &txn.caller } else { &self.caller };
        caller.clone()?.downcast().ok()
    }

    /// See [`View::caller`].
    pub fn set_caller(&mut self, caller: Option<Arc<impl Any + Send + Sync>>) {
        self.caller = caller.map(|caller| caller as _);
    }

    /// What is known of a key without its value.
    pub fn header(&self, key: &[u8]) -> Result<Option<Header>> {
        Ok(self.entry(key)?.map(|(_, entry)| entry.header))
    }

    /// Whether there is such a key.
    pub fn exists(&self, key: &[u8]) -> Result<bool> {
        Ok(self.entry(key)?.is_some())
    }

    /// A number that changes whenever what a key holds does; 0 if there is no such key. It is the log index
    /// of the last change, unless fields of a hash have expired since.
    pub fn version(&self, key: &[u8]) -> Result<u64> {
        let Some((row, entry)) = self.find(key, false)? else { return Ok(0) };
        let expired = match entry.header.fields {
            Some(fields) if fields.have_passed(self.now()) => self.expired_fields(&row, &entry)?,
            _ => 0,
        };
        Ok(entry.header.version ^ expired.wrapping_mul(SPREAD))
    }

    /// Keys in the database, including those that have expired but are not yet removed.
    pub fn key_count(&self) -> u64 {
        self.root().space(self.db()).map_or(0, Space::keys)
    }

    /// The databases that have keys, counted in the same way, in order.
    pub fn databases(&self) -> Vec<u32> {
        let used = self.root().spaces.iter().filter(|(_, space)| space.keys() > 0);
        used.map(|(db, _)| *db).collect()
    }

    /// Keys with a deadline in the database, counted in the same way.
    pub fn deadline_count(&self) -> u64 {
        self.root().space(self.db()).map_or(0, |space| space.deadlines)
    }

    /// Keys of one kind in the database, counted in the same way.
    pub fn count_of(&self, kind: Kind) -> u64 {
        self.root().space(self.db()).map_or(0, |space| space.kinds[kind as usize])
    }

    /// Hashes in the database whose fields have deadlines, counted in the same way.
    pub fn field_deadline_count(&self) -> u64 {
        self.root().space(self.db()).map_or(0, |space| space.field_deadlines)
    }

    /// The record that was committed last in this state.
    pub fn applied(&self) -> Option<Bytes> {
        self.layers().1.applied.clone()
    }

    /// Fetches what is going to be looked up: see [`Txn::read_ahead`]. Other views fetch only the rows of keys.
    pub fn read_ahead<'r>(&self, count: usize, lookups: impl Iterator<Item = Lookup<'r>>) {
        match &self.source {
            Source::Txn(txn) => txn.read_ahead(count, lookups),
            _ => self.expect_keys(lookups.map(|it| (it.db, it.key))),
        }
    }

    /// A row the keyspace keeps for itself.
    pub fn system(&self, name: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.system_row(&RowKey::keyspace(name))?.map(|row| row.value_from(0)))
    }

    /// The keyspace's own rows whose names start with `prefix`, in order of their names.
    pub fn for_each_system(
        &self,
        prefix: &[u8],
        mut f: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        let from = RowKey::keyspace(prefix);
        if self.uses_mirror(from.bytes()) {
            self.for_each_mirrored(from.bytes(), f);
            return Ok(());
        }
        let until = end_of(from.bytes());
        let mut rows = self.ordered(Column::System, from.bytes(), until.as_deref())?;
        while let Some((key, value)) = rows.row() {
            if f(&key[1..], value).is_break() {
                break;
            }
            rows.advance()?;
        }
        Ok(())
    }

    /// The row and decoded header of a key that exists.
    pub(crate) fn entry(&self, key: &[u8]) -> Result<Option<(Row, Entry)>> {
        self.look_up(key, false)
    }

    /// The same for whoever reads its value.
    pub(crate) fn entry_to_read(&self, key: &[u8]) -> Result<Option<(Row, Entry)>> {
        self.look_up(key, self.counts_uses.get())
    }

    /// The same, as a use of the key or not.
    pub(crate) fn look_up(&self, key: &[u8], is_use: bool) -> Result<Option<(Row, Entry)>> {
        let found = self.find(key, is_use)?;
        let Lookups { hits, misses } = self.lookups.get();
        let hit = u64::from(found.is_some());
        self.lookups.set(Lookups { hits: hits + hit, misses: misses + 1 - hit });
        if let (None, Some(misses)) = (&found, &self.misses) {
            misses.borrow_mut().note(self.db(), key);
        }
        Ok(found)
    }

    // Inlined to avoid copying the large result.
    #[inline(always)]
    fn find(&self, key: &[u8], is_use: bool) -> Result<Option<(Row, Entry)>> {
        self.steps().spend_on_key(key)?;
        let meta = RowKey::meta(self.space().unwrap_or_default(), key);
        if is_foreign(self.root(), meta.bytes()) {
            self.steps().note_foreign();
            return Ok(None);
        }
        if self.checks_locks.get() {
            self.note_if_locked(key)?;
        }
        if self.space().is_none() {
            return Ok(None);
        }
        let hash = hash(meta.bytes());
        self.core.usage.prefetch(hash);
        self.steps().pay_for(|| RowId::Key(hash))?;
        let Some(row) = self.row_by_hash(Column::Meta, hash, meta.bytes())? else {
            return Ok(None);
        };
        if is_use {
            self.core.usage.note(hash, self.clock());
        }
        let entry = Entry::decode(row.value())?;
        Ok(self.is_live(key, &entry.header).then_some((row, entry)))
    }

    /// Whether a key exists by log time; takes note if that, or what it holds, is only just so.
    pub(crate) fn is_live(&self, key: &[u8], header: &Header) -> bool {
        let is_live = !header.has_expired(self.now());
        if is_live {
            header.deadlines().for_each(|deadline| self.note_deadline(deadline));
        }
        is_live || self.is_expiry_suspended(key)
    }

    /// Takes note of a deadline that has passed by the reader's clock, but not by log time.
    pub(crate) fn note_deadline(&self, deadline: Millis) {
        if self.now() < deadline && deadline <= self.clock {
            self.needs_time.set(true);
        }
    }

    /// The row under a key.
    pub(crate) fn row(&self, column: Column, key: &[u8]) -> Result<Option<Row>> {
        self.row_by_hash(column, hash(key), key)
    }

    fn row_by_hash(&self, column: Column, hash: u64, key: &[u8]) -> Result<Option<Row>> {
        match self.dirty(column, hash, key) {
            Some(row) => Ok(row.present()),
            None if self.layers().1.lacks(column, hash) => Ok(None),
            None => self.clean(column, hash, key),
        }
    }

    /// A row that is not dirty.
    #[inline]
    pub(crate) fn clean(&self, column: Column, hash: u64, key: &[u8]) -> Result<Option<Row>> {
        if let Some(row) =
            self.fetched.filter(|_| column == Column::Meta).and_then(|it| it.get(key))
        {
            return Ok(row.clone().present());
        }
        if let Some(reads) = self.reads().get().filter(|_| column == Column::Meta)
            && let Some(row) = reads.batches.borrow_mut().get(hash, key, |it| self.read_batch(it))
        {
            return Ok(row.present());
        }
        match &self.source {
            Source::Snapshot(snapshot) => snapshot.row(column, key),
            _ => self.core.clean(column, hash, key, self.steps()),
        }
    }

    #[cold]
    fn read_batch(&self, keys: &[&[u8]]) -> Vec<OnceLock<Row>> {
        let (core, published, column) = (self.core, self.layers().1, Column::Meta);
        if let Source::Snapshot(snapshot) = &self.source {
            return core.read_batch(keys, true, |key| snapshot.row(column, key));
        }
        core.read_batch(keys, false, |key| match hash(key) {
            // Lookups of these keys never reach the batch, and their stored rows must stay out of the cache.
            hash if published.lacks(column, hash)
                || published.dirty(column, hash, key).is_some() =>
            {
                Ok(None)
            }
            hash => core.clean(column, hash, key, &Steps::default()),
        })
    }

    fn reads(&self) -> &LazyReadState {
        if let Source::Txn(txn) = &self.source { &txn.reads } else { &self.reads }
    }

    /// The state that all views of a transaction share, or this view's own.
    pub(crate) fn read_state(&self) -> &ReadState {
        self.reads().get_or_init(Box::default)
    }

    /// A new iterator over the stored keys of a space, in the slots before `end`.
    pub(crate) fn stored_keys(&self, space: u32, end: u16) -> Result<StoredKeys> {
        let open = || match self.core.rocks.if_open() {
            _ if !self.steps().spares_files() => self.core.rocks.readable().map(Origin::Latest),
            Some(rocks) => Ok(Origin::Memory(rocks)),
            None => self.steps().leave(Column::Meta, RowKey::slot(0, space).bytes()),
        };
        let (rows, epoch) = match &self.source {
            Source::Snapshot(it) => {
                (Origin::Snapshot(Arc::clone(&it.rocks)).open(end), Arc::clone(&it.epoch))
            }
            _ => self.core.vacancies.observe(|| Ok(open()?.open(end)))?,
        };
        Ok(StoredKeys::new(rows, &epoch, space, end))
    }

    /// The row under a key that is not worth a place in the cache.
    pub(crate) fn row_once(&self, column: Column, key: &[u8]) -> Result<Option<Row>> {
        match self.dirty(column, hash(key), key) {
            Some(row) => Ok(row.present()),
            None => match &self.source {
                Source::Snapshot(snapshot) => snapshot.row(column, key),
                _ => self.core.stored(column, key, self.steps()),
            },
        }
    }

    fn dirty(&self, column: Column, hash: u64, key: &[u8]) -> Option<Row> {
        let (overlay, published) = self.layers();
        let changed = overlay.and_then(|overlay| overlay.get(column, hash, key));
        changed.or_else(|| published.dirty(column, hash, key)).cloned()
    }

    /// The rows of a column other than `meta`, in order.
    pub(crate) fn ordered(
        &self,
        column: Column,
        from: &[u8],
        until: Option<&[u8]>,
    ) -> Result<Ordered<'_>> {
        let keep = |rocks| self.rocks.get_or_init(|| rocks);
        let stored = match &self.source {
            Source::Snapshot(snapshot) => snapshot.rows(column, from, until),
            _ if self.steps().spares_files() => match self.core.rocks.if_open() {
                Some(rocks) => keep(rocks).rows_in_memory(column, from, until),
                None => return self.steps().leave(column, from),
            },
            _ => keep(self.core.rocks.readable()?).rows(column, from, until),
        };
        check_status(&stored, self.steps())?;
        Ordered::new(self.layers(), stored, self.steps(), column, (from, until))
    }

    /// Where the database's rows are; `None` if it has none.
    pub(crate) fn space(&self) -> Option<u32> {
        self.space.get()
    }

    /// Whether this is what everybody sees, not the state within a transaction.
    pub(crate) fn is_committed(&self) -> bool {
        !matches!(self.source, Source::Txn(_))
    }

    pub(crate) fn layers(&self) -> (Option<&Overlay>, &Published) {
        match &self.source {
            Source::Published(published) => (None, published),
            Source::Snapshot(snapshot) => (None, &snapshot.published),
            Source::Txn(txn) => (Some(&txn.overlay), &txn.published),
        }
    }

    pub(crate) fn root(&self) -> &Root {
        match &self.source {
            Source::Published(published) => &published.root,
            Source::Snapshot(snapshot) => &snapshot.published.root,
            Source::Txn(txn) => &txn.state.root,
        }
    }
}

impl Pages for View<'_> {
    fn page(&self, home: &Home, id: u64) -> Result<Row> {
        let read = || self.row(Column::Pages, &home.row(id));
        let row = match &self.source {
            Source::Snapshot(_) => self.read_state().pages.borrow_mut().get(home, id, read)?,
            _ => read()?,
        };
        whole_page(row, self.steps(), home, id)
    }

    fn hash_seed(&self) -> u64 {
        self.root().hash_seed
    }

    fn now(&self) -> Millis {
        self.root().log_time
    }

    fn steps(&self) -> &Steps {
        self.steps()
    }
}
