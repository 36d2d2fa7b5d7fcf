//! The largest keys of each type, by what their headers tell: bytes, or elements.
//!
//! This is only the list. Writes bring keys to its notice, and `server::big_keys` those that nobody touches.

use bytes::Bytes;
use parking_lot::Mutex;
use storage::{Kind, Touched};

/// So many of each type are listed.
const RANKS: usize = 5;
/// A longer name is not worth keeping in memory.
const KEY_BYTES_MAX: usize = 64 << 10;

/// A key that holds much.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Big {
    /// Its database.
    pub db: u32,
    /// Its name.
    pub key: Bytes,
    /// What it holds.
    pub kind: Kind,
    /// How much, in its [`unit`](Self::unit).
    pub size: u64,
}

impl Big {
    /// What its size counts.
    pub fn unit(&self) -> &'static str {
        if self.kind.is_bytes() { "bytes" } else { "elements" }
    }
}

/// From which size on a key is big.
fn size_min(kind: Kind) -> u64 {
    if kind.is_bytes() { 100_000 } else { 1000 }
}

/// By type, and the largest of each first.
#[derive(Debug, Default)]
pub struct BigKeys(Mutex<Vec<Big>>);

impl BigKeys {
    /// Each with its rank among those of its type, from 1.
    pub fn ranking(&self) -> Vec<(usize, Big)> {
        let list = self.0.lock().clone();
        list.chunk_by(|a, b| a.kind == b.kind).flat_map(|alike| (1..).zip(alike.to_vec())).collect()
    }

    /// Takes note of a key that may be big, and is not listed as anything else.
    pub fn offer(&self, db: u32, key: &[u8], kind: Kind, size: u64) {
        if size >= size_min(kind) {
            self.measured(db, key, Some((kind, size)));
        }
    }

    /// The same of the biggest key that entries have changed: one lock, however many they are.
    pub fn offer_changed(&self, touched: &Touched) {
        let sized =
            touched.changes().filter_map(|(key, it)| Some((it.db, key, it.after?, it.size)));
        let big = sized.filter(|(_, _, kind, size)| *size >= size_min(*kind));
        if let Some((db, key, kind, size)) = big.max_by_key(|it| it.3 / size_min(it.2)) {
            self.offer(db, key, kind, size);
        }
    }

    /// Takes note of what a key holds now, if anything.
    pub fn measured(&self, db: u32, key: &[u8], holds: Option<(Kind, u64)>) {
        let mut list = self.0.lock();
        let listed =
            list.iter().position(|it| it.db == db && it.key == key).map(|at| list.remove(at));
        let is_big =
            |&(kind, size): &(Kind, u64)| size >= size_min(kind) && key.len() <= KEY_BYTES_MAX;
        let Some((kind, size)) = holds.filter(is_big) else { return };
        let first = list.partition_point(|it| (it.kind as u8) < kind as u8);
        let rank = list[first..].partition_point(|it| it.kind == kind && it.size >= size);
        if rank < RANKS {
            let key = listed.map_or_else(|| Bytes::copy_from_slice(key), |it| it.key);
            list.insert(first + rank, Big { db, key, kind, size });
        }
        if list.get(first + RANKS).is_some_and(|it| it.kind == kind) {
            list.remove(first + RANKS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(big: &BigKeys) -> String {
        let line = |(rank, it): (usize, Big)| format!("{rank}{} ", it.key.escape_ascii());
        big.ranking().into_iter().map(line).collect()
    }

    #[test]
    fn the_largest_of_each_type_are_listed_while_they_are_large() {
        let big = BigKeys::default();
        big.offer(0, b"small", Kind::String, 5000);
        big.offer(0, b"h", Kind::Hash, 5000);
        big.offer(0, b"s", Kind::String, 500_000);
        for (key, size) in b"dfaebcg".iter().zip([4, 2, 7, 3, 6, 5, 1]) {
            big.offer(0, &[*key], Kind::List, size * 1000);
        }
        assert_eq!(listed(&big), "1s 1a 2b 3c 4d 5e 1h ");
        big.measured(0, b"a", None);
        big.measured(0, b"b", Some((Kind::List, 10)));
        big.measured(0, b"c", Some((Kind::Hash, 9000)));
        big.measured(0, b"e", Some((Kind::List, 9000)));
        big.measured(1, b"s", None);
        assert_eq!(listed(&big), "1s 1e 2d 1c 2h ");
    }
}
