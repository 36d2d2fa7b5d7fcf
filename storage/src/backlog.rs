//! The backlog: what the latest entries have done to the data, for replicas of Redis and the change feed.
//!
//! It is a part of the state, so every replica has the same, also after a snapshot. Each entry that has had effects has
//! a *record*, in a row of its own. The rows are numbered without gaps, so one is found by a binary search and nothing
//! has to be read in order. What a record says is for the commands to know.
//!
//! Each shard has its own backlog. A split leaves a record in the parent, and the child's backlog starts empty.
//!
//! Invariants
//! * A record never changes, and its number is never used again.
//! * Records are removed oldest first, in the transaction that says so in the description.
//! * Records are neither cached nor part of the digest; the description has their checksum.

use std::num::NonZeroU32;
use std::ops::Range;

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::error::{Result, damaged};
use crate::layout::{BACKLOG_TAG, RowKey};
use crate::row::{Column, Row, hash};
use crate::steps::Steps;
use crate::store::Store;
use crate::txn::Txn;
use crate::view::View;

/// The name of the description, among the keyspace's own rows.
const DESCRIPTION: &[u8] = b"backlog";
/// The name of the feed epoch, which is 0 if the row is absent.
const EPOCH: &[u8] = b"feed-epoch";
/// Log index, offset, and the length of the stream.
const RECORD_HEAD_BYTES: usize = 24;
/// A backlog that is too large shrinks by about so much with each entry: no entry waits for all of it.
const SHRINK_BYTES: u64 = 16 << 10;

/// The description of a backlog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backlog {
    /// What its records may take; 0 once it is switched off. The latest one is kept whatever it takes.
    pub bytes_max: u64,
    /// The log index at which it was switched on.
    pub since: u64,
    /// It has the records of all entries after this one.
    pub kept_after: u64,
    /// The log index of its latest record.
    pub last_index: u64,
    /// Which bytes it has of the stream that all records make together.
    pub offsets: Range<u64>,
    rows: Range<u64>,
    bytes: u64,
    checksum: u64,
}

/// What one entry has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The log index of the entry.
    pub index: u64,
    /// How many bytes of the stream are before it.
    pub offset: u64,
    /// Its part of the stream.
    pub stream: Bytes,
    /// What else is known of that.
    pub notes: Bytes,
}

/// Up to where a reader has come.
#[derive(Debug, Clone, Copy)]
pub enum After {
    /// It has all entries up to this one.
    Index(u64),
    /// It has so many bytes of the stream.
    Offset(u64),
}

impl Backlog {
    /// Whether it has all that follows.
    pub fn keeps(&self, after: After) -> bool {
        match after {
            After::Index(index) => index >= self.kept_after,
            After::Offset(offset) => (self.offsets.start..=self.offsets.end).contains(&offset),
        }
    }

    fn has_more(&self, after: After) -> bool {
        after.lacks(self.last_index, self.offsets.end)
    }

    fn is_on(&self) -> bool {
        self.bytes_max > 0
    }

    fn encode(&self) -> Vec<u8> {
        let Self { bytes_max, since, kept_after, last_index, offsets, rows, bytes, checksum } =
            self.clone();
        let ends = [offsets.start, offsets.end, rows.start, rows.end];
        let numbers = [bytes_max, since, kept_after, last_index, bytes, checksum];
        numbers.into_iter().chain(ends).flat_map(u64::to_be_bytes).collect()
    }

    fn decode(row: &[u8]) -> Result<Self> {
        let numbers = <[[u8; 8]; 10]>::try_from(row.as_chunks().0);
        let numbers = numbers.map_err(|_| damaged("backlog", "a description of another length"))?;
        let [bytes_max, since, kept_after, last_index, bytes, checksum, ends @ ..] =
            numbers.map(u64::from_be_bytes);
        let (offsets, rows) = (ends[0]..ends[1], ends[2]..ends[3]);
        Ok(Self { bytes_max, since, kept_after, last_index, offsets, rows, bytes, checksum })
    }
}

impl After {
    /// Whether the reader lacks something of the record with an index, which ends at an offset.
    fn lacks(self, last_index: u64, end: u64) -> bool {
        match self {
            Self::Index(index) => index < last_index,
            Self::Offset(offset) => offset < end,
        }
    }
}

impl Record {
    /// How many bytes of the stream there are with it.
    pub fn end(&self) -> u64 {
        self.offset + self.stream.len() as u64
    }

    /// The slots that moved to a child shard, if the entry was a split. Only such a record has an empty stream.
    #[doc(hidden)]
    pub fn child_slots(&self) -> Option<Range<u16>> {
        let mut notes = self.stream.is_empty().then_some(&self.notes[..])?;
        let (start, end) = (notes.try_get_u16().ok()?, notes.try_get_u16().ok()?);
        Some(start..end)
    }

    fn decode(row: &Row) -> Result<Self> {
        let mut notes = row.value_from(0);
        let mut number =
            || notes.try_get_u64().map_err(|_| damaged("backlog", "a record without its head"));
        let (index, offset, len) = (number()?, number()?, number()?);
        if len > notes.len() as u64 {
            return Err(damaged("backlog", "a record is cut short"));
        }
        Ok(Self { index, offset, stream: notes.split_to(len as usize), notes })
    }

    fn bytes(&self) -> u64 {
        (RECORD_HEAD_BYTES + self.stream.len() + self.notes.len()) as u64
    }
}

fn decode_epoch(row: &[u8]) -> Result<u32> {
    let bytes = <[u8; 4]>::try_from(row);
    Ok(u32::from_be_bytes(bytes.map_err(|_| damaged("backlog", "an epoch of another length"))?))
}

impl View<'_> {
    /// See [`Txn::set_feed_epoch`].
    #[doc(hidden)]
    pub fn feed_epoch(&self) -> Result<u32> {
        self.system(EPOCH)?.map_or(Ok(0), |row| decode_epoch(&row))
    }

    /// The backlog, unless it is switched off.
    pub fn backlog(&self) -> Result<Option<Backlog>> {
        Ok(self.backlog_on_or_off()?.filter(Backlog::is_on))
    }

    /// Whether entries are to end with [`Txn::append_to_backlog`]: there is one, or what is left of one.
    pub fn has_backlog(&self) -> Result<bool> {
        Ok(self.backlog_on_or_off()?.is_some())
    }

    fn backlog_on_or_off(&self) -> Result<Option<Backlog>> {
        self.system(DESCRIPTION)?.map(|row| Backlog::decode(&row)).transpose()
    }
}

impl Txn<'_> {
    /// Says how large the backlog may be; 0 switches it off. One that is switched on begins with the next entry.
    pub fn limit_backlog(&mut self, bytes_max: u64) -> Result<()> {
        let index = self.log_index();
        // No entry has had more than one row, so these numbers are new.
        let new = || Backlog { rows: index..index, ..Backlog::default() };
        let mut backlog = self.view().backlog_on_or_off()?.unwrap_or_else(new);
        if !backlog.is_on() {
            (backlog.since, backlog.kept_after) = (index, index);
            backlog.offsets.start = backlog.offsets.end;
        }
        backlog.bytes_max = bytes_max;
        self.put_system(DESCRIPTION, &backlog.encode());
        self.record_effects(true);
        Ok(())
    }

    /// Ends an entry: keeps its record, unless the stream is empty, and removes the oldest ones that are too many.
    pub fn append_to_backlog(&mut self, stream: &[u8], notes: &[u8]) -> Result<()> {
        let before = self.view().backlog_on_or_off()?.unwrap_or_default();
        let mut backlog = before.clone();
        let is_kept = !stream.is_empty() && backlog.is_on() && backlog.since < self.log_index();
        let bytes =
            if is_kept { (RECORD_HEAD_BYTES + stream.len() + notes.len()) as u64 } else { 0 };
        self.make_room(&mut backlog, bytes)?;
        if is_kept {
            self.put_record(&mut backlog, self.log_index(), stream, notes);
        }
        if !backlog.is_on() && backlog.rows.is_empty() {
            self.delete_system(DESCRIPTION);
            self.record_effects(false);
        } else if backlog != before {
            self.put_system(DESCRIPTION, &backlog.encode());
        }
        Ok(())
    }

    /// Invalidates all change feed cursors of this shard, because its log indexes may be used again. The epoch must differ
    /// from the earlier ones. Child shards inherit it.
    #[doc(hidden)]
    pub fn set_feed_epoch(&mut self, epoch: NonZeroU32) {
        self.put_system(EPOCH, &epoch.get().to_be_bytes());
    }

    /// Records that the entry at `index` gives slots to a child, if the backlog is enabled.
    #[doc(hidden)]
    pub fn record_split(&mut self, index: u64, child: Range<u16>) -> Result<()> {
        let Some(mut backlog) = self.view().backlog()? else { return Ok(()) };
        let notes = [child.start, child.end].map(u16::to_be_bytes);
        self.put_record(&mut backlog, index, &[], notes.as_flattened());
        self.put_system(DESCRIPTION, &backlog.encode());
        Ok(())
    }

    /// Removes records until so many bytes more fit, or that has been enough work for one entry.
    fn make_room(&mut self, backlog: &mut Backlog, bytes: u64) -> Result<()> {
        let is_latest_kept = bytes == 0 && backlog.is_on();
        let end = backlog.rows.end - u64::from(is_latest_kept && !backlog.rows.is_empty());
        let goal = backlog
            .bytes_max
            .saturating_sub(bytes)
            .max(backlog.bytes.saturating_sub(bytes + SHRINK_BYTES));
        while backlog.bytes > goal && backlog.rows.start < end {
            let key = RowKey::backlog(backlog.rows.start);
            let row = self.view().row_once(Column::System, key.bytes())?;
            let oldest =
                Record::decode(&row.ok_or_else(|| damaged("backlog", "a record is missing"))?)?;
            self.put_row(Column::System, Row::absent(key.bytes()));
            backlog.rows.start += 1;
            backlog.bytes -= oldest.bytes();
            backlog.kept_after = backlog.kept_after.max(oldest.index);
            backlog.offsets.start = backlog.offsets.start.max(oldest.end());
        }
        Ok(())
    }

    fn put_record(&mut self, backlog: &mut Backlog, index: u64, stream: &[u8], notes: &[u8]) {
        let key = RowKey::backlog(backlog.rows.end);
        let head = [index, backlog.offsets.end, stream.len() as u64].map(u64::to_be_bytes);
        let row = [key.bytes(), head.as_flattened(), stream, notes].concat();
        backlog.checksum = xxh3_64_with_seed(&row, backlog.checksum);
        self.put_row(Column::System, Row::new(&row, key.bytes().len()));
        backlog.rows.end += 1;
        backlog.last_index = index;
        backlog.bytes += (RECORD_HEAD_BYTES + stream.len() + notes.len()) as u64;
        backlog.offsets.end += stream.len() as u64;
    }
}

/// These may wait for the disk, and hold up no commit meanwhile.
impl Store {
    /// The backlog of the committed state, unless it is switched off.
    pub fn backlog(&self) -> Result<Option<Backlog>> {
        let row = self.system_row(&RowKey::keyspace(DESCRIPTION))?;
        Ok(row.map(|row| Backlog::decode(row.value())).transpose()?.filter(Backlog::is_on))
    }

    /// See [`Txn::set_feed_epoch`].
    #[doc(hidden)]
    pub fn feed_epoch(&self) -> Result<u32> {
        self.system_row(&RowKey::keyspace(EPOCH))?.map_or(Ok(0), |row| decode_epoch(row.value()))
    }

    /// Empties the backlog of a child that was split off at `index`. The records are deleted at once, outside of `txn`, so
    /// the store must be a newly opened checkpoint that is discarded after a failure.
    #[doc(hidden)]
    pub fn restart_backlog(&self, txn: &mut Txn<'_>, index: u64) -> Result<()> {
        let Some(inherited) = txn.view().backlog_on_or_off()? else { return Ok(()) };
        let prefix = |tag: u8| u16::from_be_bytes([tag, 0]);
        let records = prefix(BACKLOG_TAG)..prefix(BACKLOG_TAG + 1);
        self.core.rocks.writable()?.clear(Column::System, &records)?;
        let backlog = Backlog {
            bytes_max: inherited.bytes_max,
            since: index,
            kept_after: index,
            rows: inherited.rows.end..inherited.rows.end,
            ..Backlog::default()
        };
        txn.put_system(DESCRIPTION, &backlog.encode());
        Ok(())
    }

    /// The next records that a backlog had, until they take so many bytes. None if they are no longer kept.
    pub fn records(
        &self,
        backlog: &Backlog,
        after: After,
        bytes_max: u64,
    ) -> Result<Option<Vec<Record>>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for number in self.first_lacked(backlog, after)?..backlog.rows.end {
            let Some(record) = self.record(number)? else { return Ok(None) };
            bytes += record.bytes();
            records.push(record);
            if bytes >= bytes_max {
                break;
            }
        }
        // Asked last: the search takes a record that has just been removed for one that the reader has.
        let is_kept = |now: Backlog| now.since == backlog.since && now.keeps(after);
        Ok(self.backlog()?.is_some_and(is_kept).then_some(records))
    }

    /// The number of the first record that a reader lacks. Most are near the end, so the search begins there, in
    /// steps that double.
    fn first_lacked(&self, backlog: &Backlog, after: After) -> Result<u64> {
        let (Range { start: mut low, end: mut high }, mut step) = (backlog.rows.clone(), 1_u64);
        while low < high && backlog.has_more(after) {
            let number = high.saturating_sub(step).max(low.midpoint(high));
            match self.record(number)? {
                Some(record) if after.lacks(record.index, record.end()) => high = number,
                _ => low = number + 1,
            }
            step = step.saturating_mul(2);
        }
        Ok(high)
    }

    fn record(&self, number: u64) -> Result<Option<Record>> {
        self.system_row(&RowKey::backlog(number))?.as_ref().map(Record::decode).transpose()
    }

    /// A row as it is now, or a little later.
    fn system_row(&self, key: &RowKey) -> Result<Option<Row>> {
        let key = key.bytes();
        let dirty = self.core.read().dirty(Column::System, hash(key), key).cloned();
        match dirty {
            Some(row) => Ok(row.present()),
            None => self.core.stored(Column::System, key, &Steps::default()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
mod tests {
    use super::*;
    use crate::{Options, Shared};

    /// What a record of ten bytes takes.
    const RECORD: u64 = 34;

    fn entry(store: &Store, index: u64, limit: Option<u64>, stream: &[u8]) {
        let mut txn = store.begin();
        txn.set_entry(index, 0, 0);
        limit.into_iter().for_each(|limit| txn.limit_backlog(limit).unwrap());
        txn.append_to_backlog(stream, b"").unwrap();
        store.commit(txn, Bytes::new()).unwrap();
    }

    fn indexes(store: &Store, after: After) -> Option<Vec<u64>> {
        let records = store.records(&store.backlog().unwrap()?, after, u64::MAX).unwrap()?;
        Some(records.iter().map(|record| record.index).collect())
    }

    #[test]
    fn a_split_leaves_a_record_in_the_parent_and_none_in_the_child() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name: &str| {
            Store::open(&dir.path().join(name), &Options::default(), &Shared::new(8 << 20)).unwrap()
        };
        let parent = open("parent");
        entry(&parent, 2, Some(20 * RECORD), b"");
        entry(&parent, 3, None, b"0123456789");
        parent.checkpoint(&dir.path().join("child")).unwrap();
        let mut txn = parent.begin();
        txn.record_split(4, 100..200).unwrap();
        parent.commit(txn, Bytes::new()).unwrap();
        let backlog = parent.backlog().unwrap().unwrap();
        let records = parent.records(&backlog, After::Index(2), u64::MAX).unwrap().unwrap();
        assert_eq!(Vec::from_iter(records.iter().map(Record::child_slots)), [None, Some(100..200)]);
        entry(&parent, 5, Some(0), b"");
        assert!(!parent.view(0, 0).has_backlog().unwrap(), "the size includes the split record");

        let child = open("child");
        assert!(child.record(backlog.rows.start).unwrap().is_some());
        let mut txn = child.begin();
        child.restart_backlog(&mut txn, 4).unwrap();
        txn.set_feed_epoch(NonZeroU32::MAX);
        child.commit(txn, Bytes::new()).unwrap();
        entry(&child, 5, None, b"0123456789");
        child.drain().unwrap();
        assert_eq!(child.record(backlog.rows.start), Ok(None));
        assert_eq!([3, 4].map(|it| indexes(&child, After::Index(it))), [None, Some(vec![5])]);
        assert_eq!([parent.feed_epoch(), child.feed_epoch()], [Ok(0), Ok(u32::MAX)]);
    }

    #[test]
    fn readers_get_all_that_follows_or_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &Options::default(), &Shared::new(8 << 20)).unwrap();
        entry(&store, 2, Some(20 * RECORD), b"too early");
        for index in (4..=100).step_by(2) {
            entry(&store, index, None, b"0123456789");
            entry(&store, index + 1, None, b"");
            store.drain().unwrap();
        }
        for index in 0..=101 {
            let rest = (index >= 60).then(|| (index + 1..=100).filter(|it| it % 2 == 0).collect());
            assert_eq!(indexes(&store, After::Index(index)), rest, "{index}");
        }
        assert_eq!(indexes(&store, After::Offset(479)), Some(vec![98, 100]));
        assert_eq!(indexes(&store, After::Offset(490)), Some(Vec::new()));
        assert_eq!([289, 491].map(|it| indexes(&store, After::Offset(it))), [None, None]);

        let earlier = store.backlog().unwrap().unwrap();
        entry(&store, 102, None, &[0; 1000]);
        entry(&store, 103, None, b"");
        assert_eq!(store.records(&earlier, After::Index(98), u64::MAX), Ok(None));
        assert_eq!(indexes(&store, After::Index(100)), Some(vec![102]), "the latest one stays");
        entry(&store, 104, Some(0), b"too late");
        assert!(!store.view(0, 0).has_backlog().unwrap());
        entry(&store, 105, Some(RECORD), b"");
        assert_eq!(
            [104, 105].map(|it| indexes(&store, After::Index(it))),
            [None, Some(Vec::new())]
        );
    }
}
