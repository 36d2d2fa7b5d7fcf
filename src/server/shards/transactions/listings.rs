//! Saves rounds for a script that works through the results of `KEYS` or `SCAN`.
//!
//! Listed keys are locked in growing batches once the script uses one, and the pages of a continued scan grow.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use resp::Reply;

use talus_replication::transaction::Key;

const GROWTH: usize = 4;
const BATCH_MIN: usize = 16;
const BATCH_MAX: usize = 16 << 10;
/// Scripts pass whole pages to `unpack`, which takes about 8,000 values.
const PAGE_MAX: usize = 4096;
const DEFAULT_PAGE: usize = 10;
const REMEMBERED_MAX: usize = 1 << 20;

/// What one script has listed.
#[derive(Default)]
pub(super) struct Listings {
    /// The listed keys that were in no batch yet.
    waiting: BTreeSet<Key>,
    /// The same in listing order, along with some that have left `waiting`.
    order: VecDeque<Key>,
    batch: usize,
    /// The cursor that continues the last scan, and the `COUNT` of its last page.
    cursor: Option<Bytes>,
    page: usize,
}

impl Listings {
    /// Raises the `COUNT`, which is only a hint, of a `SCAN` that continues the last one. Invalid requests stay invalid.
    pub fn widen_scan(&mut self, request: &mut Vec<Bytes>) {
        let [_, cursor, options @ ..] = &request[..] else { return };
        let count = options.chunks_exact(2).rfind(|it| it[0].eq_ignore_ascii_case(b"count"));
        let asked = count.and_then(|it| std::str::from_utf8(&it[1]).ok()?.parse::<usize>().ok());
        let asked = asked.unwrap_or(DEFAULT_PAGE);
        let continues = self.cursor.as_ref() == Some(cursor) && options.len().is_multiple_of(2);
        let grown = if continues { self.page.saturating_mul(GROWTH).min(PAGE_MAX) } else { 0 };
        self.page = asked.max(grown);
        if grown > asked {
            request.extend([Bytes::from_static(b"COUNT"), Bytes::from(grown.to_string())]);
        }
    }

    /// Remembers the reply to `KEYS` or `SCAN`.
    pub fn record(&mut self, db: u32, reply: &Reply) {
        let Reply::Array(items) = reply else { return };
        let names = match &items[..] {
            [Reply::Bulk(cursor), Reply::Array(names)] => {
                self.cursor = (&cursor[..] != b"0").then(|| cursor.clone());
                names
            }
            _ => items,
        };
        for name in names {
            let Reply::Bulk(name) = name else { continue };
            // A slice would keep the whole vote in memory.
            let key = Key { db, name: Bytes::copy_from_slice(name) };
            if self.order.len() < REMEMBERED_MAX && self.waiting.insert(key.clone()) {
                self.order.push_back(key);
            }
        }
    }

    /// The keys to lock before a call that uses these keys. It is empty unless one of them is waiting.
    pub fn batch_for(&mut self, used: impl Iterator<Item = Key>) -> Vec<Key> {
        let mut keys = Vec::from_iter(used.filter(|key| self.waiting.remove(key)));
        if keys.is_empty() {
            return keys;
        }
        self.batch = (self.batch * GROWTH).clamp(BATCH_MIN, BATCH_MAX);
        let next = self.order.drain(..self.batch.min(self.order.len()));
        keys.extend(next.filter(|key| self.waiting.remove(key)));
        keys
    }
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use super::*;

    #[test]
    fn listed_keys_need_few_batches_in_any_order() {
        let key = |number: usize| Key { db: 0, name: number.to_string().into() };
        for stride in [1, 7919, 19_999] {
            let mut listings = Listings::default();
            let names = (0..20_000).map(|number| Reply::Bulk(key(number).name));
            listings.record(0, &Reply::Array(names.collect()));
            assert!(listings.batch_for(once(key(20_000))).is_empty());
            let sizes =
                (0..20_000).map(|it| listings.batch_for(once(key(it * stride % 20_000))).len());
            let sizes = Vec::from_iter(sizes.filter(|size| *size > 0));
            assert_eq!((sizes[0], sizes.len(), sizes.iter().sum::<usize>()), (16, 6, 20_000));
        }
    }

    #[test]
    fn only_a_continued_scan_gets_larger_pages() {
        let mut listings = Listings::default();
        listings.record(0, &Reply::Array(vec![Reply::bulk("7"), Reply::Array(vec![])]));
        for (line, added) in [
            ("SCAN 0", ""),
            ("SCAN 7 MATCH count", " COUNT 40"),
            ("SCAN 7 count 5000", ""),
            ("SCAN 7 COUNT 5", " COUNT 4096"),
            ("SCAN 7 MATCH", ""),
            ("SCAN 8", ""),
        ] {
            let mut request = Vec::from_iter(line.split(' ').map(Bytes::from));
            listings.widen_scan(&mut request);
            let words = Vec::from_iter(request.iter().map(|it| String::from_utf8_lossy(it)));
            assert_eq!(words.join(" "), format!("{line}{added}"));
        }
    }
}
