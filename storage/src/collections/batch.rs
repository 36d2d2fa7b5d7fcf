//! Batches: many edits to one tree, applied in one pass from feature level 5.
//!
//! A batch names its [`Targets`] in tree order, and a callback returns an [`Edit`] for each. Targets with the same
//! key are visited in the order in which they were added, and each sees the result of the previous one. The elements
//! therefore end up as they would after single edits; only the page layout differs.

use std::ops::Range;

use super::cost;
use super::page::{Page, head};
use super::tree::child_for;
use crate::error::{Error, Result};
use crate::steps::{self, Steps};

/// Fewer edits are applied one at a time, which avoids sorting and rebuilding inner pages.
pub(super) const BATCH_MIN: usize = 32;

/// What happens to a target.
pub(super) enum Edit<V> {
    Keep,
    /// Removes the element if it exists.
    Remove,
    /// Inserts the element or replaces its value.
    Put(V),
}

/// An edit that never writes a value.
pub(super) type Removal = Edit<&'static [u8]>;

/// A target, as the batch has left it so far.
pub(super) struct Target<'t> {
    /// See [`Targets::tag`].
    pub tag: usize,
    pub key: &'t [u8],
    /// `None` if the element does not exist.
    pub value: Option<&'t [u8]>,
    /// Whether the previous target had the same key.
    pub is_repeat: bool,
    pub steps: &'t Steps,
}

/// Returns the edit for a target.
pub(super) type Decide<'d, V> = dyn FnMut(Target<'_>) -> Result<Edit<V>> + 'd;

/// Non-empty element keys, each with a tag of the caller's choice.
#[derive(Default)]
pub(super) struct Keys {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
}

/// The location of a key in [`Keys::bytes`].
struct Slot {
    /// The first eight bytes, which decide most comparisons without a cache miss.
    head: u64,
    start: usize,
    len: u32,
    tag: u32,
}

impl Slot {
    const BYTES: usize = 24;

    fn key<'k>(&self, bytes: &'k [u8]) -> &'k [u8] {
        &bytes[self.start..][..self.len as usize]
    }
}

impl Keys {
    /// Adds the key that consists of `prefix` and `rest`, and reserves its memory.
    pub fn push(&mut self, steps: &Steps, prefix: &[u8], rest: &[u8], tag: usize) -> Result<()> {
        let (start, len) = (self.bytes.len(), prefix.len() + rest.len());
        steps.reserve((Slot::BYTES + len) as u64)?;
        steps.spend(cost::BATCH_KEY + steps::written(len as u64))?;
        let narrow = |number: usize| u32::try_from(number).map_err(|_| Error::TooMuch);
        let (len, tag) = (narrow(len)?, narrow(tag)?);
        self.bytes.extend_from_slice(prefix);
        self.bytes.extend_from_slice(rest);
        self.slots.push(Slot { head: head(&self.bytes[start..]), start, len, tag });
        Ok(())
    }

    /// Sorts the keys. [`Keys::push`] has charged for that.
    pub fn sorted(&mut self) -> Targets<'_> {
        let rest = |slot: &Slot| (slot.key(&self.bytes), slot.start);
        self.slots.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| rest(a).cmp(&rest(b))));
        Targets::Keys(self)
    }

    /// Frees the keys and their reservation.
    pub fn release(self, steps: &Steps) {
        steps.release((self.bytes.len() + Slot::BYTES * self.slots.len()) as u64);
    }

    fn key(&self, target: usize) -> &[u8] {
        self.slots[target].key(&self.bytes)
    }
}

/// The elements that a batch visits.
#[derive(Clone, Copy)]
pub(super) enum Targets<'t> {
    /// Elements that may or may not exist; see [`Keys::sorted`].
    Keys(&'t Keys),
    /// Existing elements, by strictly ascending indexes from before the batch.
    Indexes(&'t [u64]),
    /// Every element of a tree of this length.
    All(u64),
}

/// The part of a batch that belongs to one subtree.
pub(super) struct Span {
    pub targets: Range<usize>,
    /// The index of the subtree's first element. Unused for keys.
    pub base: u64,
}

impl<'t> Targets<'t> {
    pub fn whole(self) -> Span {
        let len = match self {
            Self::Keys(keys) => keys.slots.len(),
            Self::Indexes(indexes) => indexes.len(),
            Self::All(len) => len as usize,
        };
        Span { targets: 0..len, base: 0 }
    }

    /// The child of an inner page to which the first target of `span` belongs, and that child's part of the span.
    pub fn route(self, inner: &Page<'_>, span: &Span) -> (usize, Span) {
        let Range { start, end } = span.targets;
        let (at, base, count) = match self {
            Self::Keys(keys) => {
                let at = child_for(inner, keys.key(start));
                let next = (at + 1 < inner.len).then(|| inner.key(at + 1));
                let is_below = |slot: &Slot| next.is_none_or(|next| slot.key(&keys.bytes) < next);
                (at, 0, keys.slots[start..end].partition_point(is_below))
            }
            Self::Indexes(indexes) => {
                let (at, below) = child_with(inner, span.base, indexes[start]);
                (at, below.start, indexes[start..end].partition_point(|index| *index < below.end))
            }
            Self::All(_) => {
                let (at, below) = child_with(inner, span.base, start as u64);
                (at, below.start, below.end as usize - start)
            }
        };
        (at, Span { targets: start..start + count, base })
    }

    /// The key of a target, and its place in its leaf, which is empty if the element does not exist.
    pub fn locate(self, leaf: &Page<'t>, base: u64, target: usize) -> (&'t [u8], Range<usize>) {
        let index = match self {
            Self::Keys(keys) => {
                let key = keys.key(target);
                return (key, leaf.search(key).map_or_else(|at| at..at, |at| at..at + 1));
            }
            Self::Indexes(indexes) => indexes[target],
            Self::All(_) => target as u64,
        };
        let at = (index - base) as usize;
        (leaf.key(at), at..at + 1)
    }

    /// Whether a target names the same element as the one before it.
    pub fn repeats(self, target: usize) -> bool {
        let Self::Keys(keys) = self else { return false };
        keys.slots[target - 1].head == keys.slots[target].head
            && keys.key(target - 1) == keys.key(target)
    }

    /// The tag of a key, or else the number of the target.
    pub fn tag(self, target: usize) -> usize {
        if let Self::Keys(keys) = self { keys.slots[target].tag as usize } else { target }
    }
}

/// The child that contains an index, and all indexes below that child.
fn child_with(inner: &Page<'_>, mut base: u64, index: u64) -> (usize, Range<u64>) {
    let mut at = 0;
    while index >= base + inner.last_number(at) {
        base += inner.last_number(at);
        at += 1;
    }
    (at, base..base + inner.last_number(at))
}
