//! Clean rows: a bounded copy, in memory, of rows that RocksDB holds.
//!
//! One cache serves all stores of a node, so that memory goes where the load is. Eviction is by
//! clock: a hand sweeps over each part, a row that was used since its last visit stays.
//!
//! Invariants
//! * A cached row equals the one in RocksDB, unless a dirty row hides it. Whoever ends the hiding
//!   (a drain) has replaced or removed the cached row before.
//! * The bytes of all rows never exceed the budget.

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::core::Core;
use crate::layout::{RowKey, key_in, space_in};
use crate::row::{Column, Row, hash};
use crate::slots::{Slot, Slots};
use crate::store::Store;

const PARTS: usize = 64;
/// A row was used this often, or more, since the hand last came by.
const USES_MAX: u32 = 3;
/// No row takes more than this part of a part's budget.
const ROW_SHARE: usize = 4;
/// Whoever forgets rows keeps a part locked for so many places.
const PLACES_AT_ONCE: usize = 256;

/// Whose row: a store or a [lineage](crate::lineage), and a column of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner(u32);

impl Owner {
    /// The rows of one column of a store.
    pub fn new(store: u32, column: Column) -> Self {
        Self(store << 2 | column as u32)
    }

    fn store(self) -> u32 {
        self.0 >> 2
    }

    fn column(self) -> Column {
        Column::ALL[self.0 as usize % 4]
    }
}

/// Two words, so that four lie in a line of the processor's cache.
#[derive(Clone)]
struct Cached {
    row: Row,
    hash: u32,
    /// The uses are the two lowest bits.
    owner_and_uses: u32,
}

impl Cached {
    fn owner(&self) -> Owner {
        Owner(self.owner_and_uses >> 2)
    }

    fn uses(&self) -> u32 {
        self.owner_and_uses & USES_MAX
    }

    fn is(&self, owner: Owner, row_key: &[u8]) -> bool {
        self.owner() == owner && self.row.is_wanted(owner.column(), row_key)
    }
}

impl Slot for Cached {
    fn hash(&self) -> u64 {
        self.hash.into()
    }

    fn row(&self) -> &Row {
        &self.row
    }
}

#[derive(Default)]
struct Part {
    rows: Slots<Cached>,
    bytes: usize,
    hand: usize,
    hits: u64,
    misses: u64,
    evicted: u64,
}

/// The cache.
pub(crate) struct Cache {
    parts: Vec<Mutex<Part>>,
    part_bytes_max: usize,
    /// Random and odd, so that no client can choose keys of one part.
    spread: u64,
}

/// What the cache has done so far.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct CacheStats {
    /// Rows found.
    pub hits: u64,
    /// Rows not found.
    pub misses: u64,
    /// Rows removed to make room.
    pub evicted: u64,
    /// Rows held.
    pub rows: u64,
    /// Bytes held.
    pub bytes: u64,
}

impl Cache {
    /// A cache that never holds more than `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        let parts = (0..PARTS).map(|_| Mutex::default()).collect();
        Self { parts, part_bytes_max: bytes_max / PARTS, spread: rand::random::<u64>() | 1 }
    }

    /// How many bytes it may hold.
    pub fn bytes_max(&self) -> usize {
        self.part_bytes_max * PARTS
    }

    /// The row under a key, if it is here.
    pub fn get(&self, owner: Owner, hash: u64, row_key: &[u8]) -> Option<Row> {
        let (mut part, hash) = self.part(owner, hash);
        let at = part.rows.place(hash.into(), |cached| cached.is(owner, row_key));
        let found = part.rows.at(at).map(|cached| {
            cached.owner_and_uses += u32::from(cached.uses() < USES_MAX);
            cached.row.clone()
        });
        match found {
            Some(_) => part.hits += 1,
            None => part.misses += 1,
        }
        found
    }

    /// As [`Cache::get`], without counting as a use.
    pub fn peek(&self, owner: Owner, hash: u64, row_key: &[u8]) -> Option<Row> {
        let (part, hash) = self.part(owner, hash);
        part.rows.get(hash.into(), |cached| cached.is(owner, row_key)).map(|it| it.row.clone())
    }

    /// Has the processor fetch the place where a row is looked for.
    pub fn prefetch(&self, owner: Owner, hash: u64) {
        let (part, hash) = self.part(owner, hash);
        part.rows.prefetch(hash.into());
    }

    /// The same of so many bytes of the row that this place names.
    pub fn prefetch_row(&self, owner: Owner, hash: u64, bytes: usize) {
        let (part, hash) = self.part(owner, hash);
        part.rows.get(hash.into(), |_| true).inspect(|cached| cached.row.prefetch(bytes));
    }

    /// Makes the cache agree with RocksDB, which now holds `row`, or nothing under its key.
    pub fn put(&self, owner: Owner, hash: u64, row: &Row) {
        let fits = row.is_present() && row.charge() <= self.part_bytes_max / ROW_SHARE;
        let old = {
            let (mut part, hash) = self.part(owner, hash);
            let old = if fits { part.put(owner, hash, row) } else { part.remove(owner, hash, row) };
            part.make_room(self.part_bytes_max);
            old
        };
        drop(old);
    }

    /// Forgets the row that has the same key as this one.
    pub fn remove(&self, owner: Owner, hash: u64, row: &Row) {
        let (mut part, hash) = self.part(owner, hash);
        part.remove(owner, hash, row);
    }

    /// Forgets some rows, a few at a time: gigabytes take half a second, and clients need the same locks. One that moves
    /// meanwhile may stay until it is evicted.
    fn forget(&self, goes: impl Fn(&Cached) -> bool) {
        for part in &self.parts {
            let places = part.lock().rows.places();
            for first in (0..places).step_by(PLACES_AT_ONCE) {
                let mut locked = part.lock();
                let gone = locked.remove_from(first, &goes);
                // A plain unlock lets this loop take the lock again before a waiting client is scheduled.
                MutexGuard::unlock_fair(locked);
                drop(gone);
            }
        }
    }

    /// What the cache holds and has done.
    pub fn stats(&self) -> CacheStats {
        let mut stats = CacheStats::default();
        for part in &self.parts {
            let part = part.lock();
            stats.hits += part.hits;
            stats.misses += part.misses;
            stats.evicted += part.evicted;
            stats.rows += part.rows.len() as u64;
            stats.bytes += part.bytes as u64;
        }
        stats
    }

    /// The part for a row, and its hash there.
    #[inline]
    fn part(&self, owner: Owner, hash: u64) -> (MutexGuard<'_, Part>, u32) {
        let mixed = (hash ^ u64::from(owner.0)).wrapping_mul(self.spread);
        (self.parts[(mixed >> 58) as usize % PARTS].lock(), (mixed >> 26) as u32)
    }
}

impl Core {
    /// Drops its rows from the cache, but for those that change their place meanwhile.
    pub fn clear_cache(&self) {
        self.cache.forget(|it| it.owner().store() == self.id || self.is_own_key(it));
    }

    fn is_own_key(&self, cached: &Cached) -> bool {
        cached.owner() == self.usual_owner(Column::Meta) && self.lineage.serves(cached.row.key())
    }
}

/// What an operator can do to the cache. No answer to a command depends on it.
impl Store {
    /// Drops its rows from the cache. Clients go on, so a few rows may stay.
    pub fn clear_cache(&self) {
        self.core.clear_cache();
    }

    /// Counts hits and misses from zero.
    pub fn reset_cache_counts(&self) {
        for mut part in self.core.cache.parts.iter().map(Mutex::lock) {
            (part.hits, part.misses) = (0, 0);
        }
    }

    /// Drops the row of a key from the cache. Pages and chunks of a large value stay.
    pub fn uncache(&self, db: u32, key: &[u8]) {
        let Some(space) = self.view(db, 0).space() else { return };
        let row = Row::absent(RowKey::meta(space, key).bytes());
        self.core.settle(Column::Meta, hash(row.key()), &row);
    }

    /// Some key of a database whose row is in the cache.
    pub fn cached_key(&self, db: u32, seed: usize) -> Option<Bytes> {
        let space = self.view(db, 0).space()?;
        let is_key = |it: &&Cached| self.core.is_own_key(it) && space_in(it.row.key()) == space;
        self.core.cache.parts.iter().cycle().skip(seed % PARTS).take(PARTS).find_map(|part| {
            let part = part.lock();
            let first = seed / PARTS % part.rows.len().max(1);
            let found = part.rows.iter().skip(first).chain(part.rows.iter()).find(is_key)?;
            Some(Bytes::copy_from_slice(key_in(found.row.key())))
        })
    }
}

impl Part {
    fn put(&mut self, owner: Owner, hash: u32, row: &Row) -> Option<Row> {
        self.bytes += row.charge();
        let is_same = |cached: &Cached| cached.owner() == owner && cached.row == *row;
        if let Some(cached) = self.rows.at(self.rows.place(hash.into(), is_same)) {
            self.bytes -= cached.row.charge();
            return Some(std::mem::replace(&mut cached.row, row.clone()));
        }
        // Used once, or the hand might take it next: a drain compares a page with what was read.
        let new = Cached { row: row.clone(), hash, owner_and_uses: owner.0 << 2 | 1 };
        self.rows.put(new, |_, _| false).map(|old| old.row)
    }

    fn remove(&mut self, owner: Owner, hash: u32, row: &Row) -> Option<Row> {
        let at = self.rows.place(hash.into(), |cached| cached.is(owner, row.key()));
        self.remove_at(at)
    }

    fn remove_at(&mut self, at: usize) -> Option<Row> {
        let removed = self.rows.remove(at)?;
        self.bytes -= removed.row.charge();
        Some(removed.row)
    }

    fn remove_from(&mut self, first: usize, goes: impl Fn(&Cached) -> bool) -> Vec<Cached> {
        let gone = self.rows.remove_among(first, PLACES_AT_ONCE, goes);
        self.bytes -= gone.iter().map(|it| it.row.charge()).sum::<usize>();
        gone
    }

    /// Moves the hand on until the rows fit.
    fn make_room(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            match self.rows.at(self.hand) {
                Some(cached) if cached.uses() == 0 => {
                    self.remove_at(self.hand);
                    self.evicted += 1;
                    // Another one may have moved up.
                    continue;
                }
                Some(cached) => cached.owner_and_uses -= 1,
                None => {}
            }
            self.hand = self.rows.after(self.hand);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(cache: &Cache, owner: Owner, key: &[u8], value: &[u8]) {
        cache.put(owner, hash(key), &Row::of(key, value));
    }

    fn get(cache: &Cache, owner: Owner, key: &[u8]) -> Option<Vec<u8>> {
        cache.get(owner, hash(key), key).map(|row| row.value().to_vec())
    }

    #[test]
    fn owners_do_not_see_each_other() {
        let cache = Cache::new(1 << 20);
        let (one, two) = (Owner::new(1, Column::Meta), Owner::new(2, Column::Meta));
        put(&cache, one, b"k", b"1");
        put(&cache, two, b"k", b"2");
        assert_eq!(get(&cache, one, b"k").as_deref(), Some(&b"1"[..]));
        assert_eq!(get(&cache, Owner::new(1, Column::Chunks), b"k"), None);
        cache.forget(|it| it.owner().store() == 1);
        assert_eq!(get(&cache, one, b"k"), None);
        assert_eq!(get(&cache, two, b"k").as_deref(), Some(&b"2"[..]));
        cache.put(two, hash(b"k"), &Row::absent(b"k"));
        assert_eq!(cache.stats().bytes, 0);
    }

    #[test]
    fn a_part_can_be_used_while_its_rows_are_forgotten() {
        let (cache, owner) = (Cache::new(1 << 30), Owner::new(1, Column::Meta));
        (0..100_000_u32).for_each(|number| put(&cache, owner, &number.to_be_bytes(), b""));
        let rows = || cache.parts[0].lock().rows.len();
        let all = rows();
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| std::iter::repeat_with(rows).find(|left| *left < all));
            cache.forget(|_| {
                if !watcher.is_finished() {
                    std::thread::sleep(std::time::Duration::from_millis(2));
                }
                true
            });
            assert!(watcher.join().expect("ends") > Some(0));
        });
        assert_eq!(cache.stats().rows, 0);
    }

    #[test]
    fn the_budget_holds_and_used_rows_stay() {
        let cache = Cache::new(1 << 20);
        let owner = Owner::new(1, Column::Meta);
        put(&cache, owner, b"used", b"");
        for number in 0..100_000_u32 {
            put(&cache, owner, &number.to_be_bytes(), &[0; 100]);
            assert!(number % 10 != 0 || get(&cache, owner, b"used").is_some());
            assert!(number % 1000 != 0 || cache.stats().bytes <= 1 << 20);
        }
        let stats = cache.stats();
        assert!(stats.rows > 4000 && stats.evicted > 90_000, "{stats:?}");
    }

    #[test]
    fn rows_that_would_push_out_the_rest_are_not_kept() {
        let cache = Cache::new(1 << 20);
        let owner = Owner::new(1, Column::Meta);
        put(&cache, owner, b"k", b"small");
        put(&cache, owner, b"k", &[0; 10_000]);
        assert_eq!(get(&cache, owner, b"k"), None);
        assert_eq!(cache.stats().bytes, 0);
    }
}
