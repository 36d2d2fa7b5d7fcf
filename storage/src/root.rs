//! The root row: everything about a store that is not about one key.
//!
//! It is written with every drain, so that RocksDB holds it together with the rows it describes.

use bytes::Bytes;

use crate::Millis;
use crate::error::{Error, Result, damaged};
use crate::header::{Header, Kind};
use crate::limits::Limits;
use crate::share::Share;

const FORMAT_5: u8 = 5;
/// The same with a share before all else. Versions that know no splits refuse it.
const FORMAT_6: u8 = 6;
/// Set in a key count if the count of a further type follows. Without keys of those types, the encoding is that of level 4.
const MORE_KINDS: u64 = 1 << 63;

/// Feature level of a store to which nothing has been applied.
pub const FIRST_LEVEL: u32 = 1;

/// A logical database: where its rows are, and how many.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Space {
    /// The number its rows carry. Never used again once the database is flushed.
    pub id: u32,
    /// Keys of each kind, including those that have ended but are not yet removed.
    pub kinds: [u64; Kind::SUPPORTED.len()],
    /// Keys with a deadline, counted in the same way.
    pub deadlines: u64,
    /// Hashes with fields that have a deadline, counted in the same way.
    pub field_deadlines: u64,
    /// The sum of the deadlines of keys.
    pub deadline_sum: u128,
}

impl Space {
    /// Keys of all kinds.
    pub fn keys(&self) -> u64 {
        self.kinds.iter().sum()
    }

    /// Counts a key.
    pub fn add(&mut self, key: &Header) {
        self.count(key, |number| *number += 1);
        self.deadline_sum += key.deadline.map_or(0, u128::from);
    }

    /// Counts it no more.
    pub fn subtract(&mut self, key: &Header) {
        self.count(key, |number| *number -= 1);
        self.deadline_sum -= key.deadline.map_or(0, u128::from);
    }

    /// Counts all keys of another one no more.
    pub fn subtract_all(&mut self, other: &Self) {
        self.kinds.iter_mut().zip(other.kinds).for_each(|(keys, fewer)| *keys -= fewer);
        self.deadlines -= other.deadlines;
        self.field_deadlines -= other.field_deadlines;
        self.deadline_sum -= other.deadline_sum;
    }

    /// Appends it as the root row has it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_be_bytes());
        let used = self.kinds.iter().rposition(|keys| *keys > 0).map_or(0, |last| last + 1);
        for (number, keys) in (1..=used.max(Kind::ALL.len())).zip(self.kinds) {
            let flag = if (Kind::ALL.len()..used).contains(&number) { MORE_KINDS } else { 0 };
            out.extend_from_slice(&(keys | flag).to_be_bytes());
        }
        out.extend_from_slice(&self.deadlines.to_be_bytes());
        out.extend_from_slice(&self.field_deadlines.to_be_bytes());
        out.extend_from_slice(&self.deadline_sum.to_be_bytes());
    }

    /// Reads that.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self> {
        let (id, mut kinds) = (reader.u32()?, [0; Kind::SUPPORTED.len()]);
        for (number, keys) in (1_usize..).zip(&mut kinds) {
            let word = reader.u64()?;
            *keys = word & !MORE_KINDS;
            if number >= Kind::ALL.len() && word & MORE_KINDS == 0 {
                break;
            }
        }
        let (deadlines, field_deadlines) = (reader.u64()?, reader.u64()?);
        let deadline_sum = u128::from_be_bytes(reader.take()?);
        Ok(Self { id, kinds, deadlines, field_deadlines, deadline_sum })
    }

    /// The mean of the deadlines of keys, if any has one.
    pub fn mean_deadline(&self) -> Option<Millis> {
        self.deadline_sum.checked_div(self.deadlines.into()).map(|mean| mean as Millis)
    }

    fn count(&mut self, key: &Header, change: impl Fn(&mut u64)) {
        change(&mut self.kinds[key.kind as usize]);
        key.deadline.iter().for_each(|_| change(&mut self.deadlines));
        let first = key.fields.and_then(|fields| fields.first);
        first.iter().for_each(|_| change(&mut self.field_deadlines));
    }
}

/// Feature level, log time, spaces and counters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Root {
    /// By which rules entries are applied.
    pub level: u32,
    /// Greatest time an applied entry carried.
    pub log_time: Millis,
    /// The next database that gets its first key gets this space.
    pub next_space: u32,
    /// The next large value gets this generation.
    pub next_generation: u64,
    /// What the hashes of elements begin with: from the first entry's seed, so that nobody knows
    /// beforehand which elements will lie side by side.
    pub hash_seed: u64,
    /// Up to which sizes values are small.
    pub limits: Limits,
    /// Logical databases that have a space, in order.
    pub spaces: Vec<(u32, Space)>,
    /// Its slots, once it has been through a split.
    pub share: Option<Share>,
}

impl Default for Root {
    fn default() -> Self {
        Self {
            level: FIRST_LEVEL,
            log_time: 0,
            next_space: 0,
            next_generation: 0,
            hash_seed: 0,
            limits: Limits::default(),
            spaces: Vec::new(),
            share: None,
        }
    }
}

impl Root {
    /// The space of a database.
    pub fn space(&self, db: u32) -> Option<&Space> {
        self.spaces.iter().find(|(other, _)| *other == db).map(|(_, space)| space)
    }

    /// Keys of all databases.
    pub fn keys(&self) -> u64 {
        self.spaces.iter().map(|(_, space)| space.keys()).sum()
    }

    /// The space of a database; a new one if it has none.
    ///
    /// # Errors
    /// [`Error::TooMuch`] when all numbers of spaces are used up.
    pub fn space_or_new(&mut self, db: u32) -> Result<&mut Space> {
        let place = self.spaces.partition_point(|(other, _)| *other < db);
        if self.spaces.get(place).is_none_or(|(other, _)| *other != db) {
            let space = Space { id: self.next_space, ..Space::default() };
            self.next_space = self.next_space.checked_add(1).ok_or(Error::TooMuch)?;
            self.spaces.insert(place, (db, space));
        }
        Ok(&mut self.spaces[place].1)
    }

    /// The database that has a space, unless the space is dead.
    pub fn db_of(&self, space: u32) -> Option<u32> {
        self.spaces.iter().find(|(_, other)| other.id == space).map(|(db, _)| *db)
    }

    /// Takes the space from a database.
    pub fn remove(&mut self, db: u32) -> Option<Space> {
        let place = self.spaces.iter().position(|(other, _)| *other == db)?;
        Some(self.spaces.remove(place).1)
    }

    /// Lets two databases exchange their spaces.
    pub fn swap(&mut self, a: u32, b: u32) {
        for (db, _) in &mut self.spaces {
            *db = if *db == a {
                b
            } else if *db == b {
                a
            } else {
                *db
            };
        }
        self.spaces.sort_unstable_by_key(|(db, _)| *db);
    }

    /// Whether nothing can refer to the rows of a space any more.
    pub fn is_dead(&self, space: u32) -> bool {
        space < self.next_space && self.db_of(space).is_none()
    }

    /// The value of the root row.
    pub fn encode(&self, applied: Option<&Bytes>) -> Vec<u8> {
        let mut out = vec![if self.share.is_some() { FORMAT_6 } else { FORMAT_5 }];
        let slots = self.share.iter().flat_map(|share| [share.own, share.counted]).flatten();
        out.extend(slots.flat_map(u16::to_be_bytes));
        out.extend_from_slice(&self.level.to_be_bytes());
        out.extend_from_slice(&self.log_time.to_be_bytes());
        out.extend_from_slice(&self.next_space.to_be_bytes());
        out.extend_from_slice(&self.next_generation.to_be_bytes());
        out.extend_from_slice(&self.hash_seed.to_be_bytes());
        let limits = self.limits.values();
        out.push(limits.len() as u8);
        limits.iter().for_each(|limit| out.extend_from_slice(&limit.to_be_bytes()));
        out.extend_from_slice(&(self.spaces.len() as u32).to_be_bytes());
        for (db, space) in &self.spaces {
            out.extend_from_slice(&db.to_be_bytes());
            space.encode(&mut out);
        }
        out.push(u8::from(applied.is_some()));
        out.extend_from_slice(applied.map_or(&[], |applied| applied.as_ref()));
        out
    }

    /// Reads the value of the root row: the root, and the applied record.
    pub fn decode(value: &[u8]) -> Result<(Self, Option<Bytes>)> {
        let mut reader = Reader(value);
        let share = match reader.take()? {
            [FORMAT_5] => None,
            [FORMAT_6] => Some(Share { own: reader.slots()?, counted: reader.slots()? }),
            [first] => return Err(damaged("root row", format!("first byte {first:#04x}"))),
        };
        let mut root = Self {
            level: reader.u32()?,
            log_time: reader.u64()?,
            next_space: reader.u32()?,
            next_generation: reader.u64()?,
            hash_seed: reader.u64()?,
            limits: reader.limits()?,
            spaces: Vec::new(),
            share,
        };
        for _ in 0..reader.u32()? {
            root.spaces.push((reader.u32()?, Space::decode(&mut reader)?));
        }
        let applied = match reader.take::<1>()? {
            [0] => None,
            _ => Some(Bytes::copy_from_slice(reader.0)),
        };
        Ok((root, applied))
    }
}

/// What is left of the root row.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (head, rest) =
            self.0.split_first_chunk().ok_or_else(|| damaged("root row", "cut short"))?;
        self.0 = rest;
        Ok(*head)
    }

    fn slots(&mut self) -> Result<[u16; 2]> {
        Ok([self.take()?, self.take()?].map(u16::from_be_bytes))
    }

    fn u32(&mut self) -> Result<u32> {
        self.take().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64> {
        self.take().map(u64::from_be_bytes)
    }

    fn limits(&mut self) -> Result<Limits> {
        let [len] = self.take()?;
        let values = (0..len).map(|_| self.take().map(i64::from_be_bytes));
        Ok(Limits::of(values.collect::<Result<Vec<_>>>()?.into_iter()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limit;

    #[test]
    fn roots_survive_their_bytes() {
        let mut root =
            Root { level: 3, log_time: 5, next_generation: 9, hash_seed: 8, ..Root::default() };
        root.limits.set(Limit::Sparse, 77);
        root.space_or_new(3).expect("there are more").kinds[2] = 7;
        root.space_or_new(0).expect("there are more").deadlines = 2;
        let applied = Bytes::from_static(b"record");
        for applied in [None, Some(applied), Some(Bytes::new())] {
            let bytes = root.encode(applied.as_ref());
            assert_eq!(Root::decode(&bytes), Ok((root.clone(), applied.clone())));
            assert!(Root::decode(&bytes[..20]).is_err_and(|error| error.is_fault()));
        }
        assert!(Root::decode(&[1; 64]).is_err());
    }

    #[test]
    fn only_keys_of_newer_types_extend_a_space() {
        for (kind, size) in [(Kind::CountMin, 108), (Kind::Cuckoo, 116), (Kind::TDigest, 132)] {
            let (mut space, mut bytes) = (Space { deadlines: 3, ..Space::default() }, Vec::new());
            space.kinds[kind as usize] = 7;
            space.encode(&mut bytes);
            assert_eq!((bytes.len(), Space::decode(&mut Reader(&bytes))), (size, Ok(space)));
        }
    }

    #[test]
    fn spaces_are_swapped_and_die() {
        let mut root = Root::default();
        let mut new = |db| root.space_or_new(db).expect("there are more").id;
        let (zero, five) = (new(0), new(5));
        root.swap(0, 5);
        assert_eq!(
            (root.space(0).map(|s| s.id), root.space(5).map(|s| s.id)),
            (Some(five), Some(zero))
        );
        root.swap(5, 9);
        assert_eq!((root.db_of(zero), root.space(5)), (Some(9), None));
        root.remove(9);
        assert!(root.is_dead(zero) && !root.is_dead(five) && !root.is_dead(root.next_space));
        assert_ne!(root.space_or_new(9).expect("there are more").id, zero);
        root.next_space = u32::MAX;
        assert_eq!(root.space_or_new(7), Err(Error::TooMuch));
    }
}
