//! Which clients have read which keys since those last changed.
//!
//! Every tracked read comes here, and pays for each place in memory that it touches. So most touch one entry and
//! nothing behind it: a key is known by a hash of 128 bits under a random secret, and a reader is a bit.

use std::hint::black_box;

use bytes::Bytes;
use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_128_with_secret;

/// What a key takes in memory beside its name and its far readers.
const KEY_BYTES: usize = 144;
/// More keys are freed by a thread for which nobody waits.
const FREED_IN_PLACE_MAX: usize = 10_000;
/// So many keys are hashed before the first is looked up, so that the processor waits for their entries together.
const HASHED_AT_ONCE: usize = 16;
/// With more buckets than this for each key, to find a random one would take long.
const BUCKETS_PER_KEY_MAX: usize = 16;
/// So many ids around that of its first reader are near to a key: a pool opens its connections together.
const NEAR_IDS: u64 = u128::BITS as u64;

/// Keys with the ids of their readers.
pub struct Readers {
    by_key: HashTable<Entry>,
    secret: [u8; 192],
    items: usize,
    bytes: usize,
}

struct Entry {
    hash: u128,
    /// A bit for each id from `first_id` on.
    near: u128,
    first_id: u64,
    rest: Box<Rest>,
}

/// What few reads need.
struct Rest {
    key: Box<[u8]>,
    /// All other readers, ascending.
    far: Vec<u64>,
}

impl Entry {
    fn new(hash: u128, key: &[u8], reader: u64) -> Self {
        let rest = Box::new(Rest { key: key.into(), far: Vec::new() });
        Self { hash, near: 0, first_id: reader.saturating_sub(NEAR_IDS / 2), rest }
    }

    fn table_hash(&self) -> u64 {
        self.hash as u64
    }

    fn near_ids(&self) -> impl Iterator<Item = u64> {
        let without_lowest = |bits: &u128| Some(bits & bits.checked_sub(1)?);
        let left = std::iter::successors(Some(self.near), without_lowest).filter(|bits| *bits != 0);
        left.map(|bits| self.first_id + u64::from(bits.trailing_zeros()))
    }
}

impl Default for Readers {
    fn default() -> Self {
        Self { by_key: HashTable::new(), secret: rand::random(), items: 0, bytes: 0 }
    }
}

impl Readers {
    /// A client reads a key.
    pub fn add(&mut self, key: &[u8], id: u64) {
        self.add_hashed(self.hash(key), key, id);
    }

    /// A client reads keys.
    pub fn add_all(&mut self, keys: &[&Bytes], id: u64) {
        let mut hashes = [0; HASHED_AT_ONCE];
        for some in keys.chunks(HASHED_AT_ONCE) {
            some.iter().zip(&mut hashes).for_each(|(key, hash)| *hash = self.hash(key));
            // No branch depends on what these loads bring, so they overlap.
            let firsts =
                hashes[..some.len()].iter().map(|hash| self.by_key.iter_hash(*hash as u64));
            black_box(firsts.filter_map(|mut it| it.next()).fold(0, |sum, it| sum ^ it.hash));
            some.iter().zip(&hashes).for_each(|(key, hash)| self.add_hashed(*hash, key, id));
        }
    }

    #[inline]
    fn add_hashed(&mut self, hash: u128, key: &[u8], id: u64) {
        let new = || {
            self.bytes += KEY_BYTES + key.len();
            Entry::new(hash, key, id)
        };
        let place = self.by_key.entry(hash as u64, |it| it.hash == hash, Entry::table_hash);
        let entry = place.or_insert_with(new).into_mut();
        if let bit @ ..NEAR_IDS = id.wrapping_sub(entry.first_id) {
            self.items += usize::from(entry.near & (1 << bit) == 0);
            entry.near |= 1 << bit;
        } else if let Err(at) = entry.rest.far.binary_search(&id) {
            entry.rest.far.insert(at, id);
            self.items += 1;
            self.bytes += size_of_val(&id);
        }
    }

    fn hash(&self, key: &[u8]) -> u128 {
        xxh3_128_with_secret(key, &self.secret)
    }

    /// Forgets a key, and returns its readers.
    pub fn take(&mut self, key: &[u8]) -> Option<Vec<u64>> {
        self.take_hashed(self.hash(key)).map(|(_, ids)| ids)
    }

    /// Forgets a random key, if there is more than there may be. As in Redis, 0 keys are any number.
    pub fn evict(&mut self, keys_max: usize, bytes_max: usize) -> Option<(Box<[u8]>, Vec<u64>)> {
        let is_over = (keys_max > 0 && self.by_key.len() > keys_max) || self.bytes > bytes_max;
        let hash = is_over.then(|| self.random_hash())??;
        self.take_hashed(hash)
    }

    fn random_hash(&mut self) -> Option<u128> {
        if self.by_key.num_buckets() > self.by_key.len() * BUCKETS_PER_KEY_MAX {
            self.by_key.shrink_to_fit(Entry::table_hash);
        }
        let buckets = self.by_key.num_buckets();
        let from = rand::random_range(0..buckets);
        (from..buckets).chain(0..from).find_map(|at| self.by_key.get_bucket(at)).map(|it| it.hash)
    }

    fn take_hashed(&mut self, hash: u128) -> Option<(Box<[u8]>, Vec<u64>)> {
        let (mut entry, _) =
            self.by_key.find_entry(hash as u64, |it| it.hash == hash).ok()?.remove();
        let mut ids = std::mem::take(&mut entry.rest.far);
        self.bytes -= KEY_BYTES + entry.rest.key.len() + size_of_val(&ids[..]);
        ids.extend(entry.near_ids());
        self.items -= ids.len();
        Some((entry.rest.key, ids))
    }

    /// How many keys there are, and how many readers of all of them.
    pub fn counts(&self) -> (usize, usize) {
        (self.by_key.len(), self.items)
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        if self.by_key.len() > FREED_IN_PLACE_MAX {
            let keys = std::mem::take(&mut self.by_key);
            // If there is no thread to be had, they are freed here.
            let _ = std::thread::Builder::new().spawn(move || drop(keys));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_are_kept_once_however_far_apart_their_ids_are() {
        let mut readers = Readers::default();
        (200..400).chain(0..400).for_each(|id| readers.add(b"k", id));
        assert_eq!(readers.counts(), (1, 400));
        let mut ids = readers.take(b"k").unwrap_or_default();
        ids.sort_unstable();
        assert_eq!((ids, readers.counts(), readers.bytes), (Vec::from_iter(0..400), (0, 0), 0));
    }

    #[test]
    fn keys_are_evicted_by_their_number_and_by_their_size() {
        let mut readers = Readers::default();
        for (key, id) in [(b"a", 2), (b"a", 1), (b"a", 2), (b"b", 1), (b"c", 1)] {
            readers.add(key, id);
        }
        assert_eq!(readers.counts(), (3, 4));
        assert_eq!((readers.take(b"a"), readers.take(b"a")), (Some(vec![1, 2]), None));
        assert!(readers.evict(0, usize::MAX).is_none() && readers.evict(2, usize::MAX).is_none());
        assert!(readers.evict(1, usize::MAX).is_some() && readers.evict(1, KEY_BYTES).is_some());
        assert!(readers.evict(1, 0).is_none(), "nothing is left of them");
    }
}
