//! A sketch in its blob: width, depth and the sum of all increments, then rows of counters. Hashes are RedisBloom's.

use bytes::{Buf, Bytes};
use storage::{Blob, Kind, STRING_BYTES_MAX, Steps, Txn, View};

use crate::Result;
use crate::errors::refuse;
use crate::modules::Dumped::{self, Buffer, Unsigned};
use crate::modules::ModuleType;
use crate::murmur::murmur32;

const HEAD_BYTES: u64 = 3 * size_of::<u64>() as u64;
const COUNTER_BYTES: u64 = size_of::<u32>() as u64;
/// An item is hashed for each row, and each halves the chance of an error: no double is smaller than that.
const DEPTH_MAX: u64 = 1075;

pub const TYPE: ModuleType = ModuleType { kind: Kind::CountMin, version: 0, dump, restore };

/// Counters in a row, and rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    pub width: u64,
    pub depth: u64,
}

impl Shape {
    /// `None` if that is empty or too large.
    pub fn new(width: u64, depth: u64) -> Option<Self> {
        let counters = 1..=(STRING_BYTES_MAX - HEAD_BYTES) / COUNTER_BYTES;
        let fits = depth <= DEPTH_MAX && counters.contains(&width.saturating_mul(depth));
        fits.then_some(Self { width, depth })
    }

    pub fn counters(self) -> u64 {
        self.width * self.depth
    }

    fn head(self, count: i64) -> Vec<u8> {
        [self.width, self.depth, count.cast_unsigned()].map(u64::to_le_bytes).concat()
    }
}

pub struct Sketch {
    pub shape: Shape,
    /// The sum of all increments.
    pub count: i64,
    blob: Blob,
}

impl Sketch {
    pub fn create(view: &View<'_>, shape: Shape) -> Result<Self> {
        let mut sketch = Self { shape, count: 0, blob: Blob::new(Kind::CountMin) };
        // With the last counter the blob has its length.
        sketch.set(view, shape.counters() - 1, 0)?;
        Ok(sketch)
    }

    pub fn open(view: &View<'_>, key: &[u8]) -> Result<Self> {
        let blob =
            view.blob(key, Kind::CountMin)?.ok_or_else(|| refuse("CMS: key does not exist"))?;
        let mut head = &blob.read(view, 0..HEAD_BYTES)?[..];
        let shape = Shape { width: head.get_u64_le(), depth: head.get_u64_le() };
        Ok(Self { shape, count: head.get_i64_le(), blob })
    }

    pub fn save(mut self, txn: &mut Txn<'_>, key: &[u8]) -> Result<()> {
        self.blob.write(&txn.view(), 0, &self.shape.head(self.count))?;
        Ok(txn.save_blob(key, self.blob)?)
    }

    /// The least of the item's counters.
    pub fn estimate(&self, view: &View<'_>, item: &[u8]) -> Result<u32> {
        let mut counters = self.counters_of(view, item)?.into_iter();
        counters.try_fold(u32::MAX, |least, counter| Ok(least.min(self.get(view, counter)?)))
    }

    /// Returns the new estimate. A counter stays at its greatest value.
    pub fn increase(&mut self, view: &View<'_>, item: &[u8], by: i64) -> Result<u32> {
        self.count = self.count.saturating_add(by);
        self.counters_of(view, item)?.into_iter().try_fold(u32::MAX, |least, counter| {
            let value = self.get(view, counter)?.saturating_add(by.try_into().unwrap_or(u32::MAX));
            self.set(view, counter, value)?;
            Ok(least.min(value))
        })
    }

    /// The bytes of all counters.
    pub fn rows(&self, view: &View<'_>) -> Result<Vec<u8>> {
        Ok(self.blob.read(view, offset(0)..offset(self.shape.counters()))?)
    }

    pub fn set_rows(&mut self, view: &View<'_>, rows: &[u8]) -> Result<()> {
        Ok(self.blob.write(view, offset(0), rows)?)
    }

    /// One in each row.
    fn counters_of(&self, view: &View<'_>, item: &[u8]) -> Result<Vec<u64>> {
        let Shape { width, depth } = self.shape;
        view.steps().spend(depth * item.len() as u64)?;
        let counter = |row| row * width + u64::from(murmur32(item, row as u32)) % width;
        Ok((0..depth).map(counter).collect())
    }

    fn get(&self, view: &View<'_>, counter: u64) -> Result<u32> {
        Ok(self.blob.read(view, offset(counter)..offset(counter + 1))?.as_slice().get_u32_le())
    }

    fn set(&mut self, view: &View<'_>, counter: u64, value: u32) -> Result<()> {
        Ok(self.blob.write(view, offset(counter), &value.to_le_bytes())?)
    }
}

fn offset(counter: u64) -> u64 {
    HEAD_BYTES + counter * COUNTER_BYTES
}

fn dump(view: &View<'_>, key: &[u8]) -> Result<Vec<Dumped>> {
    let sketch = Sketch::open(view, key)?;
    let (Shape { width, depth }, count) = (sketch.shape, sketch.count.cast_unsigned());
    Ok(vec![Unsigned(width), Unsigned(depth), Unsigned(count), Buffer(sketch.rows(view)?.into())])
}

fn restore(parts: &[Dumped], steps: &Steps) -> Option<Bytes> {
    let [Unsigned(width), Unsigned(depth), Unsigned(count), Buffer(ref rows)] = *parts else {
        return None;
    };
    let bytes = rows.len() as u64;
    let shape = Shape::new(width, depth).filter(|it| it.counters() * COUNTER_BYTES == bytes)?;
    steps.hold(bytes).ok()?;
    Some([&shape.head(count.try_into().ok()?)[..], rows].concat().into())
}
