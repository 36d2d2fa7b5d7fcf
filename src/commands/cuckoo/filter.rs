//! A cuckoo filter in its blob: a header, then the buckets of each sub-filter. A slot holds a one-byte fingerprint, or 0.
//!
//! Bucket counts are powers of two and never shrink from one sub-filter to the next. Items that collide in a sub-filter
//! therefore collide in all older ones, so deleting the newest match never causes a false negative.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use resp::ReplyError;
use storage::{Blob, Kind, STRING_BYTES_MAX, Txn, View};

use crate::Result;
use crate::errors::refuse;
use crate::murmur::murmur64;
use crate::sketches::{decode_words, encode_words};

pub const HEADER_BYTES: u64 = 64;
pub const BUCKET_SIZES: RangeInclusive<u64> = 1..=255;
pub const ITERATIONS: RangeInclusive<u64> = 1..=65_535;
pub const EXPANSIONS: RangeInclusive<u64> = 0..=32_768;
const SUB_FILTERS_MAX: u64 = 32;
/// Distinguishes the first chunk of `CF.SCANDUMP` from RedisBloom's.
const MAGIC: u64 = u64::from_le_bytes(*b"TalusCF1");
const EMPTY: u8 = 0;

#[derive(Clone, Copy)]
pub struct Header {
    /// The number of buckets in the first sub-filter.
    pub buckets: u64,
    pub bucket_size: u64,
    pub iterations: u64,
    /// A power of two, or 0 if the filter does not grow.
    pub expansion: u64,
    pub sub_filters: u64,
    pub items: u64,
    pub deleted: u64,
}

impl Header {
    /// The filter that `CF.ADD` creates.
    pub const DEFAULT: Self = Self {
        buckets: 512,
        bucket_size: 2,
        iterations: 20,
        expansion: 1,
        sub_filters: 1,
        items: 0,
        deleted: 0,
    };

    pub fn with_capacity(self, capacity: u64) -> Result<Self, ReplyError> {
        if capacity < 2 * self.bucket_size {
            return Err(refuse("Capacity must be at least (BucketSize * 2)"));
        }
        let header = Self { buckets: (capacity / self.bucket_size).next_power_of_two(), ..self };
        let too_large = || refuse("ERR the filter would exceed 512 MiB; lower its capacity");
        Some(header).filter(Self::is_valid).ok_or_else(too_large)
    }

    pub fn encode(self) -> Vec<u8> {
        let Self { buckets, bucket_size, iterations, expansion, sub_filters, items, deleted } =
            self;
        encode_words([
            MAGIC,
            buckets,
            bucket_size,
            iterations,
            expansion,
            sub_filters,
            items,
            deleted,
        ])
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let [magic, buckets, bucket_size, iterations, expansion, sub_filters, items, deleted] =
            decode_words(bytes);
        let header =
            Self { buckets, bucket_size, iterations, expansion, sub_filters, items, deleted };
        (bytes.len() as u64 == HEADER_BYTES && magic == MAGIC && header.is_valid())
            .then_some(header)
    }

    /// The size of the blob.
    pub fn size(&self) -> u64 {
        self.tables().last().map_or(HEADER_BYTES, Table::end)
    }

    fn is_valid(&self) -> bool {
        self.buckets >= 2
            && self.buckets.is_power_of_two()
            && BUCKET_SIZES.contains(&self.bucket_size)
            && ITERATIONS.contains(&self.iterations)
            && EXPANSIONS.contains(&self.expansion)
            && (self.expansion.is_power_of_two() || (self.expansion, self.sub_filters) == (0, 1))
            && (1..=SUB_FILTERS_MAX).contains(&self.sub_filters)
            && i64::try_from(self.items.max(self.deleted)).is_ok()
            && self.size() <= STRING_BYTES_MAX
    }

    /// The sub-filters, oldest first.
    fn tables(self) -> impl Iterator<Item = Table> {
        let first =
            Table { start: HEADER_BYTES, buckets: self.buckets, bucket_size: self.bucket_size };
        let next = move |table: &Table| {
            let buckets = table.buckets.saturating_mul(self.expansion);
            Some(Table { start: table.end(), buckets, ..*table })
        };
        std::iter::successors(Some(first), next).take(self.sub_filters as usize)
    }
}

/// The location of a sub-filter.
#[derive(Clone, Copy)]
struct Table {
    start: u64,
    buckets: u64,
    bucket_size: u64,
}

impl Table {
    fn end(self) -> u64 {
        self.start.saturating_add(self.buckets.saturating_mul(self.bucket_size))
    }

    fn bucket_offset(self, probe: Probe) -> u64 {
        self.start + (probe.index % self.buckets) * self.bucket_size
    }
}

/// A fingerprint and one of its two buckets.
#[derive(Clone, Copy)]
struct Probe {
    fingerprint: u8,
    index: u64,
}

impl Probe {
    fn of(view: &View<'_>, item: &[u8]) -> Result<Self> {
        view.steps().spend(item.len() as u64)?;
        let index = murmur64(item, 0);
        Ok(Self { fingerprint: ((index >> 32) % 255 + 1) as u8, index })
    }

    /// The other bucket. The mask is odd, so the two always differ.
    fn alternate(self) -> Self {
        Self { index: self.index ^ (murmur64(&[self.fingerprint], 0) | 1), ..self }
    }
}

pub struct Filter {
    pub header: Header,
    pub blob: Blob,
}

impl Filter {
    pub fn create(view: &View<'_>, header: Header) -> Result<Self> {
        let mut filter = Self { header, blob: Blob::new(Kind::Cuckoo) };
        filter.resize(view, header)?;
        Ok(filter)
    }

    pub fn open(view: &View<'_>, key: &[u8]) -> Result<Option<Self>> {
        let Some(blob) = view.blob(key, Kind::Cuckoo)? else { return Ok(None) };
        let header =
            Header::decode(&blob.read(view, 0..HEADER_BYTES)?).ok_or_else(invalid_header)?;
        Ok(Some(Self { header, blob }))
    }

    pub fn save(self, txn: &mut Txn<'_>, key: &[u8]) -> Result<()> {
        Ok(txn.save_blob(key, self.blob)?)
    }

    pub fn contains(&self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        let probe = Probe::of(view, item)?;
        Ok(self.find(view, probe, probe.fingerprint)?.is_some())
    }

    pub fn count(&self, view: &View<'_>, item: &[u8]) -> Result<usize> {
        let (probe, mut count) = (Probe::of(view, item)?, 0);
        for offset in self.candidates(probe) {
            count +=
                self.bucket(view, offset)?.iter().filter(|it| **it == probe.fingerprint).count();
        }
        Ok(count)
    }

    /// Returns false, and changes nothing, if the filter is full and cannot grow.
    pub fn insert(&mut self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        let probe = Probe::of(view, item)?;
        if let Some(slot) = self.find(view, probe, EMPTY)? {
            self.blob.write(view, slot, &[probe.fingerprint])?;
        } else if !self.displace(view, probe)? {
            let grown = Header { sub_filters: self.header.sub_filters + 1, ..self.header };
            if !grown.is_valid() {
                return Ok(false);
            }
            self.resize(view, grown)?;
            return self.insert(view, item);
        }
        self.set_header(view, Header { items: increment(self.header.items), ..self.header })?;
        Ok(true)
    }

    /// Removes one occurrence, and returns whether there was one.
    pub fn delete(&mut self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        let probe = Probe::of(view, item)?;
        let Some(slot) = self.find(view, probe, probe.fingerprint)? else { return Ok(false) };
        self.blob.write(view, slot, &[EMPTY])?;
        let (items, deleted) =
            (self.header.items.saturating_sub(1), increment(self.header.deleted));
        self.set_header(view, Header { items, deleted, ..self.header })?;
        Ok(true)
    }

    /// Inserts into the newest sub-filter by moving fingerprints to their other buckets. Only a successful walk is written.
    fn displace(&mut self, view: &View<'_>, mut probe: Probe) -> Result<bool> {
        let Some(table) = self.header.tables().last() else { return Ok(false) };
        let (mut changed, held) = (BTreeMap::<u64, Vec<u8>>::new(), view.steps().held());
        for iteration in 0..=self.header.iterations {
            let offset = table.bucket_offset(probe);
            let stored = self.bucket(view, offset)?;
            let bucket = changed.entry(offset).or_insert(stored);
            let victim = murmur64(&probe.index.to_le_bytes(), iteration) % table.bucket_size;
            let slot = bucket.iter().position(|it| *it == EMPTY).unwrap_or(victim as usize);
            std::mem::swap(&mut bucket[slot], &mut probe.fingerprint);
            if probe.fingerprint == EMPTY {
                for (offset, bucket) in &changed {
                    self.blob.write(view, *offset, bucket)?;
                }
                return Ok(true);
            }
            probe = probe.alternate();
        }
        view.steps().release_to(held);
        Ok(false)
    }

    /// The offset of the newest slot that holds `content`, among the buckets of a probe.
    fn find(&self, view: &View<'_>, probe: Probe, content: u8) -> Result<Option<u64>> {
        for offset in self.candidates(probe).into_iter().rev() {
            if let Some(slot) = self.bucket(view, offset)?.iter().position(|it| *it == content) {
                return Ok(Some(offset + slot as u64));
            }
        }
        Ok(None)
    }

    /// The offsets of both buckets in each sub-filter, oldest first.
    fn candidates(&self, probe: Probe) -> Vec<u64> {
        let probes = [probe, probe.alternate()];
        self.header.tables().flat_map(|table| probes.map(|it| table.bucket_offset(it))).collect()
    }

    fn bucket(&self, view: &View<'_>, offset: u64) -> Result<Vec<u8>> {
        Ok(self.blob.read(view, offset..offset + self.header.bucket_size)?)
    }

    /// Extends the blob by writing its last byte. The chunks in between are not stored.
    fn resize(&mut self, view: &View<'_>, header: Header) -> Result<()> {
        self.blob.write(view, header.size() - 1, &[EMPTY])?;
        self.set_header(view, header)
    }

    fn set_header(&mut self, view: &View<'_>, header: Header) -> Result<()> {
        self.header = header;
        Ok(self.blob.write(view, 0, &header.encode())?)
    }
}

/// Counters stop at the largest integer reply.
fn increment(counter: u64) -> u64 {
    counter.cast_signed().saturating_add(1).cast_unsigned()
}

pub fn not_found() -> ReplyError {
    refuse("ERR not found")
}

pub fn invalid_header() -> ReplyError {
    refuse("ERR invalid header; load only chunks that CF.SCANDUMP of Talus returned")
}
