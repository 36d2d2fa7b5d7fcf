//! A position in the change feed: one log index for each shard.
//!
//! ```text
//! unsharded   index
//! sharded     first slot . index [. epoch]   for each shard, joined by _
//! ```
//! A shard's range ends where the next one starts, so a cursor always covers every slot once.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use resp::number;
use storage::SLOTS;

/// How far a consumer has read in one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// The last log index that it has received.
    pub index: u64,
    /// The history to which the index refers; see [`storage::Txn::set_feed_epoch`].
    pub epoch: u32,
}

/// Positions by the first slot of their shard. The only key of an unsharded cursor is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor(pub BTreeMap<Option<u16>, Position>);

impl Cursor {
    /// The cursor of an unsharded cluster.
    pub fn at(index: u64) -> Self {
        Self([(None, Position { index, epoch: 0 })].into())
    }

    /// Parses the text that follows the cluster ID.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if let Some(index) = number::parse_u64(text) {
            return Some(Self::at(index));
        }
        let mut positions = BTreeMap::new();
        for part in text.split(|byte| *byte == b'_') {
            let numbers = part.splitn(3, |byte| *byte == b'.').map(number::parse_u64);
            let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
            let first = u16::try_from(numbers[0]).ok().filter(|first| *first < SLOTS)?;
            let epoch = u32::try_from(*numbers.get(2).unwrap_or(&0)).ok()?;
            let position = Position { index: *numbers.get(1)?, epoch };
            if positions.insert(Some(first), position).is_some() {
                return None;
            }
        }
        positions.contains_key(&Some(0)).then_some(Self(positions))
    }

    /// The log index, if the cursor is unsharded.
    pub fn index(&self) -> Option<u64> {
        self.0.get(&None).map(|position| position.index)
    }

    /// The slots that a shard had at its position.
    pub fn slots(&self, shard: Option<u16>) -> Range<u16> {
        let next = self.0.range((Excluded(shard), Unbounded)).find_map(|(first, _)| *first);
        shard.unwrap_or(0)..next.unwrap_or(SLOTS)
    }

    /// Moves the position of a shard.
    pub fn advance(&mut self, shard: Option<u16>, index: u64) {
        self.0.entry(shard).or_default().index = index;
    }

    /// Adds a child at the position of its parent. The system shard keeps no slots, so it leaves the cursor.
    pub fn split(&mut self, parent: Option<u16>, child: u16) {
        let position = self.0[&parent];
        self.0.insert(Some(child), position);
        self.0.remove(&None);
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (shard, Position { index, epoch }) in &self.0 {
            match shard {
                None => write!(f, "{index}")?,
                Some(0) => write!(f, "0.{index}")?,
                Some(first) => write!(f, "_{first}.{index}")?,
            }
            if *epoch != 0 {
                write!(f, ".{epoch}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_cursors_parse() {
        for text in ["0", "17", "0.5", "0.5.9_100.7_16383.2.4294967295"] {
            let printed = Cursor::parse(text.as_bytes()).map(|cursor| cursor.to_string());
            assert_eq!(printed.as_deref(), Some(text));
        }
        let bad = ["", "x", "1.5", "0.5_", "0.5_9", "0.5_0.6", "0.5_16384.1", "0.1.2.3", "0..1"];
        for text in bad {
            assert_eq!(Cursor::parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn a_child_starts_at_the_position_of_its_parent() {
        let mut cursor = Cursor::at(7);
        assert_eq!((cursor.index(), cursor.slots(None)), (Some(7), 0..SLOTS));
        cursor.split(None, 0);
        cursor.advance(Some(0), 9);
        cursor.split(Some(0), 100);
        cursor.advance(Some(0), 12);
        assert_eq!((cursor.index(), &*cursor.to_string()), (None, "0.12_100.9"));
        assert_eq!([0, 100].map(|first| cursor.slots(Some(first))), [0..100, 100..SLOTS]);
    }
}
