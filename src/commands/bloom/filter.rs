//! A filter in its blob: the bits of all layers, then their description.
//!
//! Invariants
//! * Only bytes that an item has a bit in are read or written. A new layer is zeros, which take no room.

use bytes::Buf;
use resp::ReplyError;
use storage::{Blob, Kind, Txn, View};

use super::layers::{Layer, Layers, Settings};
use crate::Result;
use crate::errors::refuse;
use crate::murmur::murmur64;

/// The seed that RedisBloom hashes items with.
const SEED: u64 = 0xc6a4_a793_5bd1_e995;
/// Of the length with which a blob ends.
const LENGTH_BYTES: u64 = size_of::<u32>() as u64;

pub fn not_found() -> ReplyError {
    refuse("ERR not found")
}

pub fn bad_data() -> ReplyError {
    refuse("ERR received bad data")
}

/// Two hashes of an item, from which any number follow (Kirsch and Mitzenmacher, "Less hashing, same performance").
#[derive(Clone, Copy)]
struct Hashes(u64, u64);

impl Hashes {
    fn of(view: &View<'_>, item: &[u8]) -> Result<Self> {
        view.steps().spend(item.len() as u64)?;
        let first = murmur64(item, SEED);
        Ok(Self(first, murmur64(item, first)))
    }

    /// The item's bits in a layer that begins at `offset`: a byte and a mask for each.
    fn bits(self, offset: u64, layer: Layer) -> impl Iterator<Item = (u64, u8)> {
        (0..u64::from(layer.hashes)).map(move |number| {
            let bit = self.0.wrapping_add(number.wrapping_mul(self.1)) % layer.bits();
            (offset + bit / 8, 1 << (bit % 8))
        })
    }
}

pub struct Filter {
    pub layers: Layers,
    pub blob: Blob,
    /// Whether the blob has to get a new description.
    is_changed: bool,
}

impl Filter {
    pub fn create(settings: Settings) -> Result<Self, ReplyError> {
        Layers::new(settings).map(Self::empty).ok_or_else(|| refuse("ERR could not create filter"))
    }

    /// With no bit set.
    pub fn empty(layers: Layers) -> Self {
        Self { layers, blob: Blob::new(Kind::Bloom), is_changed: true }
    }

    pub fn open(view: &View<'_>, key: &[u8]) -> Result<Option<Self>> {
        let Some(blob) = view.blob(key, Kind::Bloom)? else { return Ok(None) };
        let end = blob.size().saturating_sub(LENGTH_BYTES);
        let length = blob.read(view, end..end + LENGTH_BYTES)?.as_slice().get_u32_le();
        let description = blob.read(view, end.saturating_sub(length.into())..end)?;
        let layers = Layers::decode(&description).ok_or_else(bad_data)?;
        Ok(Some(Self { layers, blob, is_changed: false }))
    }

    pub fn save(mut self, txn: &mut Txn<'_>, key: &[u8]) -> Result<()> {
        if self.is_changed {
            self.blob.write(&txn.view(), self.layers.bytes(), &self.layers.trailer())?;
        }
        Ok(txn.save_blob(key, self.blob)?)
    }

    /// Whether the item may have been added.
    pub fn contains(&self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        self.has(view, Hashes::of(view, item)?)
    }

    /// Whether the item is new. If it is refused, the filter is as it was.
    pub fn add(&mut self, view: &View<'_>, item: &[u8]) -> Result<bool> {
        let hashes = Hashes::of(view, item)?;
        if self.has(view, hashes)? {
            return Ok(false);
        }
        if self.newest().items == self.newest().capacity {
            self.grow(view)?;
        }
        let layer = *self.newest();
        for (at, mask) in hashes.bits(self.layers.bytes() - layer.bytes, layer) {
            let byte = self.byte(view, at)?;
            if byte & mask == 0 {
                self.blob.write(view, at, &[byte | mask])?;
            }
        }
        self.newest().items += 1;
        self.is_changed = true;
        Ok(true)
    }

    fn has(&self, view: &View<'_>, hashes: Hashes) -> Result<bool> {
        'layers: for (offset, layer) in self.layers.with_offsets() {
            for (at, mask) in hashes.bits(offset, *layer) {
                if self.byte(view, at)? & mask == 0 {
                    continue 'layers;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn grow(&mut self, view: &View<'_>) -> Result<()> {
        if !self.layers.scales() {
            return Err(refuse("ERR non scaling filter is full").into());
        }
        let grown =
            self.layers.grown().ok_or_else(|| refuse("ERR problem inserting into filter"))?;
        // The new layer begins where the description was.
        self.blob.write(view, self.layers.bytes(), &vec![0; self.layers.trailer().len()])?;
        self.layers = grown;
        Ok(())
    }

    fn newest(&mut self) -> &mut Layer {
        self.layers.all.last_mut().expect("a sound filter has a layer")
    }

    fn byte(&self, view: &View<'_>, at: u64) -> Result<u8> {
        Ok(self.blob.read(view, at..at + 1)?[0])
    }
}
