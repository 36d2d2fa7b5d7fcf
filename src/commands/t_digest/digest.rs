//! A t-digest in its blob: a header, the merged centroids, then the observations added since the last merge.
//!
//! Adding appends. Only when the capacity is exceeded are the centroids merged and rewritten. Reads merge in memory.

use bytes::{BufMut, Bytes};
use resp::ReplyError;
use storage::{Blob, Kind, Steps, Txn, View};

use super::distribution::{Centroid, Distribution, compress, sort};
use crate::Result;
use crate::errors::refuse;
use crate::modules::{Dumped, ModuleType};
use crate::sketches::{self, decode_words, encode_words};

pub const COMPRESSION_MAX: u64 = 1_000_000;
const HEADER_BYTES: u64 = 56;
const CENTROID_BYTES: u64 = 16;
/// The work and memory to sort and merge a centroid, and to encode it or estimate from it.
const MERGE_STEPS: u64 = 150;
const MERGE_BYTES: u64 = 4 * CENTROID_BYTES;
const COUNTER_MAX: u64 = i64::MAX.cast_unsigned();

pub const TYPE: ModuleType = ModuleType {
    kind: Kind::TDigest,
    version: 0,
    dump: |view, key| sketches::dump(view, key, Kind::TDigest),
    restore,
};

fn restore(parts: &[Dumped], steps: &Steps) -> Option<Bytes> {
    let blob = sketches::dumped_blob(parts)?;
    steps.spend(blob.len() as u64).ok()?;
    let (header, body) = (Header::decode(blob), blob.get(HEADER_BYTES as usize..)?);
    let size = header.merged.checked_add(header.unmerged)?.checked_mul(CENTROID_BYTES)?;
    let count = decode_centroids(body).try_fold(0_u64, |count, Centroid { mean, weight }| {
        count
            .checked_add(weight)
            .filter(|_| weight > 0 && (header.min..=header.max).contains(&mean))
    })?;
    let is_valid = (1..=COMPRESSION_MAX).contains(&header.compression)
        && (size, count) == (body.len() as u64, header.count)
        && count.max(header.merges) <= COUNTER_MAX
        && header.min.is_finite()
        && header.max.is_finite();
    is_valid.then(|| blob.clone())
}

#[derive(Clone, Copy, Default)]
pub struct Header {
    pub compression: u64,
    /// The numbers of merged centroids and of appended observations.
    pub merged: u64,
    pub unmerged: u64,
    /// The number of all observations. If it is 0, `min` and `max` have no meaning.
    pub count: u64,
    pub merges: u64,
    pub min: f64,
    pub max: f64,
}

impl Header {
    pub fn empty(compression: u64) -> Self {
        Self { compression, ..Self::default() }
    }

    /// The number of centroids above which they are merged.
    pub fn capacity(&self) -> u64 {
        6 * self.compression + 10
    }

    /// Accounts for more observations.
    pub fn include(&mut self, count: u64, min: f64, max: f64) -> Result<(), ReplyError> {
        if count > COUNTER_MAX - self.count {
            return Err(error("overflow detected"));
        }
        // `f64::min` and `f64::max` choose between 0 and -0 differently on different processors.
        if count > 0 && (self.count == 0 || min < self.min) {
            self.min = min;
        }
        if count > 0 && (self.count == 0 || max > self.max) {
            self.max = max;
        }
        self.count += count;
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Self {
        let [compression, merged, unmerged, count, merges, min, max] = decode_words(bytes);
        let (min, max) = (f64::from_bits(min), f64::from_bits(max));
        Self { compression, merged, unmerged, count, merges, min, max }
    }

    fn encode(self) -> Vec<u8> {
        let Self { compression, merged, unmerged, count, merges, min, max } = self;
        encode_words([compression, merged, unmerged, count, merges, min.to_bits(), max.to_bits()])
    }
}

pub struct Digest {
    pub header: Header,
    blob: Blob,
}

impl Digest {
    pub fn find(view: &View<'_>, key: &[u8]) -> Result<Option<Self>> {
        let Some(blob) = view.blob(key, Kind::TDigest)? else { return Ok(None) };
        Ok(Some(Self { header: Header::decode(&blob.read(view, 0..HEADER_BYTES)?), blob }))
    }

    pub fn open(view: &View<'_>, key: &[u8]) -> Result<Self> {
        Self::find(view, key)?.ok_or_else(|| error("key does not exist").into())
    }

    pub fn size(&self) -> u64 {
        self.blob.size()
    }

    /// Adds finite values and saves the digest.
    pub fn add(mut self, txn: &mut Txn<'_>, key: &[u8], values: &[f64]) -> Result<()> {
        charge(txn.steps(), values.len() as u64)?;
        values.iter().try_for_each(|value| self.header.include(1, *value, *value))?;
        let added = values.iter().map(|&mean| Centroid { mean, weight: 1 });
        let unmerged = self.header.unmerged + values.len() as u64;
        if self.header.merged + unmerged > self.header.capacity() {
            let mut centroids = self.centroids(&txn.view())?;
            centroids.extend(added);
            return store(txn, key, self.header, centroids);
        }
        let end = self.size();
        self.blob.write(&txn.view(), end, &append_centroids(Vec::new(), added))?;
        self.blob.write(&txn.view(), 0, &Header { unmerged, ..self.header }.encode())?;
        Ok(txn.save_blob(key, self.blob)?)
    }

    /// Reads all centroids, and charges for merging them.
    pub fn centroids(&self, view: &View<'_>) -> Result<Vec<Centroid>> {
        charge(view.steps(), self.header.merged + self.header.unmerged)?;
        let bytes = self.blob.read(view, 0..self.size())?;
        Ok(decode_centroids(&bytes[HEADER_BYTES as usize..]).collect())
    }

    /// `None` if the digest is empty.
    pub fn distribution(&self, view: &View<'_>) -> Result<Option<Distribution>> {
        let Header { compression, unmerged, count, min, max, .. } = self.header;
        let mut centroids = self.centroids(view)?;
        sort(&mut centroids);
        // Single observations are exact by themselves, but distort the interpolation between larger centroids.
        if unmerged > 0 && count > centroids.len() as u64 {
            compress(&mut centroids, compression);
        }
        Ok((count > 0).then(|| Distribution::new(centroids, min, max)))
    }
}

/// Merges centroids that `header` already accounts for, and replaces the value of a key with them.
pub fn store(
    txn: &mut Txn<'_>,
    key: &[u8],
    header: Header,
    mut centroids: Vec<Centroid>,
) -> Result<()> {
    sort(&mut centroids);
    compress(&mut centroids, header.compression);
    let merges = COUNTER_MAX.min(header.merges + u64::from(header.count > 0));
    let header = Header { merged: centroids.len() as u64, unmerged: 0, merges, ..header };
    Ok(txn.set_blob(key, Kind::TDigest, &append_centroids(header.encode(), centroids))?)
}

fn charge(steps: &Steps, centroids: u64) -> Result<()> {
    steps.spend(centroids * MERGE_STEPS)?;
    Ok(steps.reserve(centroids * MERGE_BYTES)?)
}

fn append_centroids(mut bytes: Vec<u8>, centroids: impl IntoIterator<Item = Centroid>) -> Vec<u8> {
    for Centroid { mean, weight } in centroids {
        bytes.put_f64_le(mean);
        bytes.put_u64_le(weight);
    }
    bytes
}

fn decode_centroids(bytes: &[u8]) -> impl Iterator<Item = Centroid> {
    let pairs = bytes.chunks(CENTROID_BYTES as usize).map(decode_words::<2>);
    pairs.map(|[mean, weight]| Centroid { mean: f64::from_bits(mean), weight })
}

pub fn error(text: &str) -> ReplyError {
    refuse(format!("ERR T-Digest: {text}"))
}
