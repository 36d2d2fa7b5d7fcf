//! The k leading items of a sketch: a min-heap with a hash index, updated in place in O(log k).
//!
//! The blob has k records of 32-bit [`Field`]s, followed by the items' bytes. Record `i` describes slot `i`, heap position
//! `i` and hash chain `i`. All zeros is an empty ranking, so creating one writes nothing.

use std::cmp::Reverse;

use bytes::{Buf, Bytes};
use resp::ReplyError;
use storage::{Blob, STRING_BYTES_MAX, View};

use crate::Result;
use crate::errors::refuse;
use Field::{Capacity, Chain, Count, Fingerprint, Heap, Length, Next, Offset, Position};

pub const RECORD_BYTES: u64 = 4 * (Capacity as u64 + 1);
const CAPACITY_MIN: usize = 16;

#[derive(Clone, Copy)]
enum Field {
    /// The slot at this heap position, XOR the position.
    Heap,
    /// The heap position of this slot, XOR the slot.
    Position,
    /// The first slot of this chain plus one, or 0.
    Chain,
    /// The next slot of the same chain plus one, or 0.
    Next,
    /// 0 in an unused slot. It never decreases, so slots only sift down.
    Count,
    Fingerprint,
    /// The item's location in the blob.
    Offset,
    Length,
    Capacity,
}

/// The location of the records.
#[derive(Clone, Copy)]
pub struct Layout {
    pub start: u64,
    pub k: u32,
}

impl Layout {
    pub fn end(self) -> u64 {
        self.offset(self.k, Heap)
    }

    fn offset(self, record: u32, field: Field) -> u64 {
        self.start + u64::from(record) * RECORD_BYTES + 4 * field as u64
    }

    /// Whether the heap is an ordered permutation, items lie behind the records, and the chains hold each used slot once.
    pub fn is_valid(self, blob: &[u8]) -> bool {
        let size = blob.len() as u64;
        let get =
            |record: u32, field: Field| (&blob[self.offset(record, field) as usize..]).get_u32_le();
        let slot_at = |position: u32| get(position, Heap) ^ position;
        let is_placed = |slot: u32| {
            let (position, capacity) = (get(slot, Position) ^ slot, get(slot, Capacity));
            let offset = u64::from(get(slot, Offset));
            position < self.k
                && slot_at(position) == slot
                && get(slot, Length) <= capacity
                && (capacity == 0 || offset >= self.end())
                && offset + u64::from(capacity) <= size
        };
        let is_ordered = |at: u32| get(slot_at((at - 1) / 2), Count) <= get(slot_at(at), Count);
        if size < self.end() || !(0..self.k).all(is_placed) || !(1..self.k).all(is_ordered) {
            return false;
        }
        let mut unvisited = (0..self.k).filter(|slot| get(*slot, Count) > 0).count();
        for chain in 0..self.k {
            let mut link = get(chain, Chain);
            while let Some(slot) = link.checked_sub(1) {
                let is_used = slot < self.k && get(slot, Count) > 0;
                if unvisited == 0 || !is_used || get(slot, Fingerprint) % self.k != chain {
                    return false;
                }
                (unvisited, link) = (unvisited - 1, get(slot, Next));
            }
        }
        unvisited == 0
    }
}

pub struct Ranking<'a, 'v> {
    pub view: &'a View<'v>,
    pub blob: &'a mut Blob,
    pub layout: Layout,
}

impl Ranking<'_, '_> {
    /// The slot of an item.
    pub fn find(&self, item: &[u8], fingerprint: u32) -> Result<Option<u32>> {
        let mut link = self.get(fingerprint % self.layout.k, Chain)?;
        while let Some(slot) = link.checked_sub(1) {
            if self.get(slot, Fingerprint)? == fingerprint && self.item(slot)? == item {
                return Ok(Some(slot));
            }
            link = self.get(slot, Next)?;
        }
        Ok(None)
    }

    /// Records a new estimate, and returns the item that it expels.
    pub fn offer(&mut self, item: &[u8], fingerprint: u32, count: u32) -> Result<Option<Bytes>> {
        let root = self.slot_at(0)?;
        let lowest = self.get(root, Count)?;
        if count < lowest.max(1) {
            return Ok(None);
        }
        if let Some(slot) = self.find(item, fingerprint)? {
            if count > self.get(slot, Count)? {
                self.raise(slot, count)?;
            }
            return Ok(None);
        }
        let expelled = if lowest > 0 { Some(self.expel(root)?) } else { None };
        self.admit(root, item, fingerprint)?;
        self.raise(root, count)?;
        Ok(expelled)
    }

    /// All items with their counts, highest first.
    pub fn list(&self) -> Result<Vec<(Bytes, u32)>> {
        let mut items = Vec::new();
        for position in 0..self.layout.k {
            let slot = self.slot_at(position)?;
            if let count @ 1.. = self.get(slot, Count)? {
                self.view.steps().reserve(2 * RECORD_BYTES)?;
                items.push((self.item(slot)?, count));
            }
        }
        items.sort_by_key(|(_, count)| Reverse(*count));
        Ok(items)
    }

    /// Removes a slot from its chain, and erases and returns its item.
    fn expel(&mut self, slot: u32) -> Result<Bytes> {
        let (mut record, mut field) = (self.get(slot, Fingerprint)? % self.layout.k, Chain);
        while let Some(other) = self.get(record, field)?.checked_sub(1).filter(|it| *it != slot) {
            (record, field) = (other, Next);
        }
        self.set(record, field, self.get(slot, Next)?)?;
        let item = self.item(slot)?;
        self.write_item(slot, &vec![0; item.len()])?;
        Ok(item)
    }

    /// Stores an item in a free slot. Capacities double, so a slot abandons less space than it has.
    fn admit(&mut self, slot: u32, item: &[u8], fingerprint: u32) -> Result<()> {
        if item.len() > self.get(slot, Capacity)? as usize {
            let offset = self.blob.size();
            let capacity = item.len().max(CAPACITY_MIN).next_power_of_two() as u64;
            if offset + capacity > STRING_BYTES_MAX {
                return Err(too_large().into());
            }
            self.blob.write(self.view, offset + capacity - 1, &[0])?;
            self.set(slot, Offset, offset as u32)?;
            self.set(slot, Capacity, capacity as u32)?;
        }
        self.write_item(slot, item)?;
        self.set(slot, Length, item.len() as u32)?;
        self.set(slot, Fingerprint, fingerprint)?;
        let chain = fingerprint % self.layout.k;
        self.set(slot, Next, self.get(chain, Chain)?)?;
        self.set(chain, Chain, slot + 1)
    }

    /// Sets a count and sifts the slot down, also past equal counts, so that older items are expelled first.
    fn raise(&mut self, slot: u32, count: u32) -> Result<()> {
        self.set(slot, Count, count)?;
        let mut position = self.get(slot, Position)? ^ slot;
        while let Some((lowest, child)) = self.lower_child(position)? {
            if lowest > count {
                break;
            }
            self.place(self.slot_at(child)?, position)?;
            position = child;
        }
        self.place(slot, position)
    }

    /// The count and position of the lower child of a heap position.
    fn lower_child(&self, position: u32) -> Result<Option<(u32, u32)>> {
        let mut lower: Option<(u32, u32)> = None;
        for child in 2 * position + 1..self.layout.k.min(2 * position + 3) {
            let count = self.get(self.slot_at(child)?, Count)?;
            if lower.is_none_or(|(lowest, _)| count < lowest) {
                lower = Some((count, child));
            }
        }
        Ok(lower)
    }

    fn slot_at(&self, position: u32) -> Result<u32> {
        Ok(self.get(position, Heap)? ^ position)
    }

    fn place(&mut self, slot: u32, position: u32) -> Result<()> {
        self.set(position, Heap, slot ^ position)?;
        self.set(slot, Position, slot ^ position)
    }

    fn item(&self, slot: u32) -> Result<Bytes> {
        let (offset, length) = (u64::from(self.get(slot, Offset)?), self.get(slot, Length)?);
        if length == 0 {
            return Ok(Bytes::new());
        }
        Ok(self.blob.read(self.view, offset..offset + u64::from(length))?.into())
    }

    fn write_item(&mut self, slot: u32, item: &[u8]) -> Result<()> {
        let offset = self.get(slot, Offset)?;
        Ok(self.blob.write(self.view, offset.into(), item)?)
    }

    fn get(&self, record: u32, field: Field) -> Result<u32> {
        let offset = self.layout.offset(record, field);
        Ok(self.blob.read(self.view, offset..offset + 4)?.as_slice().get_u32_le())
    }

    fn set(&mut self, record: u32, field: Field, value: u32) -> Result<()> {
        Ok(self.blob.write(self.view, self.layout.offset(record, field), &value.to_le_bytes())?)
    }
}

pub fn too_large() -> ReplyError {
    refuse("TopK: the sketch would exceed 512 MiB; use smaller dimensions or shorter items")
}
