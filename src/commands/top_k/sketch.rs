//! A HeavyKeeper sketch in its blob: a header, rows of buckets, then the [`Ranking`].
//!
//! A bucket counts one fingerprint. Any other item that hashes to it lowers the count with probability `decay ^ count`, and
//! takes the bucket over at zero. Logarithms and powers come from the `libm` crate, which gives the same bits everywhere.

use bytes::{Buf, Bytes};
use storage::{Blob, Kind, STRING_BYTES_MAX, Steps, Txn, View};

use super::ranking::{Layout, RECORD_BYTES, Ranking};
use crate::Result;
use crate::errors::refuse;
use crate::modules::{Dumped, ModuleType};
use crate::murmur::{murmur32, murmur64};
use crate::sketches::{self, decode_words, encode_words};

/// Bounds the work per item.
pub const DEPTH_MAX: u64 = 1024;
const HEADER_BYTES: u64 = 40;
const BUCKET_BYTES: u64 = 8;
const DRAW_STEPS: u64 = 150;
const VALIDATE_RECORD_STEPS: u64 = 200;

pub const TYPE: ModuleType = ModuleType {
    kind: Kind::TopK,
    version: 0,
    dump: |view, key| sketches::dump(view, key, Kind::TopK),
    restore,
};

fn restore(parts: &[Dumped], steps: &Steps) -> Option<Bytes> {
    let blob = sketches::dumped_blob(parts)?;
    let header = Some(Header::decode(blob))
        .filter(|it| it.is_valid() && it.layout().end() <= blob.len() as u64)?;
    steps.spend(header.k * VALIDATE_RECORD_STEPS).ok()?;
    header.layout().is_valid(blob).then(|| blob.clone())
}

#[derive(Clone, Copy)]
pub struct Header {
    pub k: u64,
    pub width: u64,
    pub depth: u64,
    pub decay: f64,
    /// The number of random numbers drawn, from which the next one is derived.
    pub draws: u64,
}

impl Header {
    pub fn is_valid(&self) -> bool {
        (1..=STRING_BYTES_MAX / RECORD_BYTES).contains(&self.k)
            && (1..=STRING_BYTES_MAX).contains(&self.width)
            && (1..=DEPTH_MAX).contains(&self.depth)
            && is_decay(self.decay)
            && self.layout().end() <= STRING_BYTES_MAX
    }

    fn decode(bytes: &[u8]) -> Self {
        let [k, width, depth, decay, draws] = decode_words(bytes);
        Self { k, width, depth, decay: f64::from_bits(decay), draws }
    }

    fn encode(&self) -> Vec<u8> {
        encode_words([self.k, self.width, self.depth, self.decay.to_bits(), self.draws])
    }

    fn layout(&self) -> Layout {
        Layout { start: HEADER_BYTES + self.width * self.depth * BUCKET_BYTES, k: self.k as u32 }
    }

    /// Draws how many collisions a count survives before it decays: a geometric distribution.
    fn survived_collisions(&mut self, count: u32) -> u32 {
        self.draws = self.draws.wrapping_add(1);
        let bits = murmur64(&self.draws.to_le_bytes(), 0) >> 12;
        // Strictly between 0 and 1, so the quotient is never NaN. The cast saturates.
        let uniform = (bits as f64 + 0.5) / (1_u64 << 52) as f64;
        (libm::log(uniform) / libm::log1p(-libm::pow(self.decay, f64::from(count)))) as u32
    }
}

pub fn is_decay(decay: f64) -> bool {
    0.0 < decay && decay <= 1.0
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Bucket {
    fingerprint: u32,
    count: u32,
}

pub struct Sketch {
    pub header: Header,
    blob: Blob,
}

impl Sketch {
    pub fn create(view: &View<'_>, header: Header) -> Result<Self> {
        let mut blob = Blob::new(Kind::TopK);
        blob.write(view, header.layout().end() - 1, &[0])?;
        Ok(Self { header, blob })
    }

    pub fn open(view: &View<'_>, key: &[u8]) -> Result<Self> {
        let blob = view.blob(key, Kind::TopK)?.ok_or_else(|| refuse("TopK: key does not exist"))?;
        Ok(Self { header: Header::decode(&blob.read(view, 0..HEADER_BYTES)?), blob })
    }

    pub fn save(mut self, txn: &mut Txn<'_>, key: &[u8]) -> Result<()> {
        self.blob.write(&txn.view(), 0, &self.header.encode())?;
        Ok(txn.save_blob(key, self.blob)?)
    }

    /// Counts an item, and returns the item that it expels from the ranking.
    pub fn increase(&mut self, view: &View<'_>, item: &[u8], by: u32) -> Result<Option<Bytes>> {
        let (fingerprint, mut estimate) = (fingerprint(view, item)?, 0_u32);
        for row in 0..self.header.depth {
            let (offset, old) = self.bucket(view, item, row)?;
            let new = self.combine(view.steps(), old, Bucket { fingerprint, count: by })?;
            if new != old {
                let bytes = [new.fingerprint, new.count].map(u32::to_le_bytes);
                self.blob.write(view, offset, bytes.as_flattened())?;
            }
            if new.fingerprint == fingerprint {
                estimate = estimate.max(new.count);
            }
        }
        self.ranking(view).offer(item, fingerprint, estimate)
    }

    /// The highest count among the buckets that an item holds.
    pub fn estimate(&self, view: &View<'_>, item: &[u8]) -> Result<u32> {
        let fingerprint = fingerprint(view, item)?;
        (0..self.header.depth).try_fold(0_u32, |highest, row| {
            let (_, bucket) = self.bucket(view, item, row)?;
            Ok(if bucket.fingerprint == fingerprint { highest.max(bucket.count) } else { highest })
        })
    }

    pub fn is_ranked(&mut self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        Ok(self.ranking(view).find(item, fingerprint(view, item)?)?.is_some())
    }

    pub fn ranking<'a, 'v>(&'a mut self, view: &'a View<'v>) -> Ranking<'a, 'v> {
        Ranking { view, layout: self.header.layout(), blob: &mut self.blob }
    }

    /// What a bucket holds after `added` occurrences.
    fn combine(&mut self, steps: &Steps, mut held: Bucket, mut added: Bucket) -> Result<Bucket> {
        if held.fingerprint == added.fingerprint {
            return Ok(Bucket { count: held.count.saturating_add(added.count), ..held });
        }
        while held.count > 0 {
            steps.spend(DRAW_STEPS)?;
            let survived = self.header.survived_collisions(held.count);
            if survived >= added.count {
                return Ok(held);
            }
            held.count -= 1;
            // The occurrence that empties the bucket is the first one of its new holder.
            added.count -= survived + u32::from(held.count > 0);
        }
        Ok(added)
    }

    /// The offset and content of an item's bucket in a row.
    fn bucket(&self, view: &View<'_>, item: &[u8], row: u64) -> Result<(u64, Bucket)> {
        view.steps().spend(item.len() as u64)?;
        let column = u64::from(murmur32(item, row as u32)) % self.header.width;
        let offset = HEADER_BYTES + (row * self.header.width + column) * BUCKET_BYTES;
        let mut bytes = &self.blob.read(view, offset..offset + BUCKET_BYTES)?[..];
        Ok((offset, Bucket { fingerprint: bytes.get_u32_le(), count: bytes.get_u32_le() }))
    }
}

fn fingerprint(view: &View<'_>, item: &[u8]) -> Result<u32> {
    view.steps().spend(item.len() as u64)?;
    Ok(murmur64(item, 0) as u32)
}
