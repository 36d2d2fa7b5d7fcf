//! Row keys, byte by byte. README.md is the reference; this is the only code that spells them.
//!
//! Invariants
//! * Numbers are big-endian, so that the order of bytes is the order of numbers.
//! * Rows of users start with the slot: a range of slots is a range of rows.
//! * The first byte of a row key decides its part of a dirty table ([`crate::table`]) and must
//!   keep its order there: slots start with 0x00–0x3f, tags of system rows are within 0x40–0x7f.

use crate::error::{Result, damaged};
use crate::slot::slot_of;

/// Version of everything this crate writes to disk.
pub(crate) const FORMAT: u32 = 5;

/// Bytes of a string kept in one row of `chunks`.
pub(crate) const CHUNK_BYTES: usize = 8192;

/// Slot and space before a user's key.
pub(crate) const PREFIX_BYTES: usize = 6;

/// System row: the format version.
pub(crate) const FORMAT_KEY: &[u8] = b"f";

/// System row: log time, spaces, counters and the applied record.
pub(crate) const ROOT_KEY: &[u8] = b"r";

/// System row: the slots whose keys still have their large values, after a split.
pub(crate) const UNBURIED_KEY: &[u8] = b"u";

/// System row: the slots whose rows are not collected, after a split.
pub(crate) const UNCOLLECTED_KEY: &[u8] = b"v";

/// Tag of the rows that list keys by deadline.
pub(crate) const EXPIRY_TAG: u8 = b'e';

/// Tag of the rows that name large values which nothing refers to any more.
pub(crate) const DEAD_TAG: u8 = b'd';

/// Tag of the records of the backlog.
pub(crate) const BACKLOG_TAG: u8 = b'b';

/// Tag of the staged fragments of large requests.
pub(crate) const STAGED_TAG: u8 = b'w';

/// Tag of the rows the keyspace keeps for itself.
pub(crate) const KEYSPACE_TAG: u8 = b'k';

/// Bytes of a row key that fit without an allocation.
const SHORT: usize = 63;

/// Where the rows of one large value are in `chunks` or `pages`: under the slot and the space in which it was
/// born, whatever key it has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Home {
    /// The slot.
    pub slot: u16,
    /// The space: the value dies with it.
    pub space: u32,
    /// A number that no other value of the store ever has.
    pub generation: u64,
}

impl Home {
    /// Bytes of a home.
    pub const BYTES: usize = 14;

    /// What the keys of its rows start with.
    pub fn bytes(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..2].copy_from_slice(&self.slot.to_be_bytes());
        bytes[2..6].copy_from_slice(&self.space.to_be_bytes());
        bytes[6..].copy_from_slice(&self.generation.to_be_bytes());
        bytes
    }

    /// Reads what [`Home::bytes`] gave.
    pub fn of(bytes: &[u8; Self::BYTES]) -> Self {
        let [a, b, space @ .., _, _, _, _, _, _, _, _] = *bytes;
        let [.., c, d, e, f, g, h, i, j] = *bytes;
        Self {
            slot: u16::from_be_bytes([a, b]),
            space: u32::from_be_bytes(space),
            generation: u64::from_be_bytes([c, d, e, f, g, h, i, j]),
        }
    }

    /// The key of one of its rows: a page, or a chunk of a string.
    pub fn row(&self, number: u64) -> [u8; Self::BYTES + 8] {
        let mut key = [0; Self::BYTES + 8];
        key[..Self::BYTES].copy_from_slice(&self.bytes());
        key[Self::BYTES..].copy_from_slice(&number.to_be_bytes());
        key
    }

    /// The row that says that nothing refers to it any more.
    pub fn death(&self) -> [u8; Self::BYTES + 1] {
        let mut key = [DEAD_TAG; Self::BYTES + 1];
        key[1..].copy_from_slice(&self.bytes());
        key
    }
}

/// A row key, built without an allocation if it is short.
pub(crate) struct RowKey {
    short: [u8; SHORT],
    len: u8,
    long: Vec<u8>,
}

impl RowKey {
    /// The row of a key in `meta`.
    pub fn meta(space: u32, key: &[u8]) -> Self {
        Self::from_parts([&slot_of(key).to_be_bytes(), &space.to_be_bytes(), key])
    }

    /// The first row key a slot can have in a space.
    pub fn slot(slot: u16, space: u32) -> Self {
        Self::from_parts([&slot.to_be_bytes(), &space.to_be_bytes(), b""])
    }

    /// The row that lists a key under its deadline.
    pub fn expiry(deadline: u64, meta: &[u8]) -> Self {
        Self::from_parts([&[EXPIRY_TAG], &deadline.to_be_bytes(), meta])
    }

    /// The row of a record of the backlog.
    pub fn backlog(number: u64) -> Self {
        Self::from_parts([&[BACKLOG_TAG], &number.to_be_bytes()])
    }

    /// A row of the keyspace's own.
    pub fn keyspace(name: &[u8]) -> Self {
        Self::from_parts([&[KEYSPACE_TAG], name])
    }

    /// The lock of a key.
    pub fn lock(db: u32, key: &[u8]) -> Self {
        Self::from_parts([&[KEYSPACE_TAG], b"txn/lock/", &db.to_be_bytes(), key])
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        if self.long.is_empty() { &self.short[..usize::from(self.len)] } else { &self.long }
    }

    // Inlined so that parts of a fixed length are stored without calls to memcpy.
    #[inline(always)]
    fn from_parts<const N: usize>(parts: [&[u8]; N]) -> Self {
        let len = parts.iter().map(|part| part.len()).sum::<usize>();
        let mut key = Self { short: [0; SHORT], len: 0, long: Vec::new() };
        if len > SHORT {
            key.long = parts.concat();
            return key;
        }
        let mut at = 0;
        for part in parts {
            key.short[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        key.len = len as u8;
        key
    }
}

/// The smallest row key that does not start with `prefix`; `None` if there is none.
pub(crate) fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

/// The slot a row of `meta`, `chunks` or `pages` belongs to.
pub(crate) fn slot_in(row_key: &[u8]) -> u16 {
    u16::from_be_bytes([row_key[0], row_key[1]])
}

/// The space a row of `meta`, `chunks` or `pages` belongs to.
pub(crate) fn space_in(row_key: &[u8]) -> u32 {
    u32::from_be_bytes([row_key[2], row_key[3], row_key[4], row_key[5]])
}

/// The user's key in a row key of `meta`.
pub(crate) fn key_in(row_key: &[u8]) -> &[u8] {
    &row_key[PREFIX_BYTES..]
}

/// Deadline and `meta` row key in a row of the expiry index.
pub(crate) fn parse_expiry(row_key: &[u8]) -> Result<(u64, &[u8])> {
    match row_key.split_first_chunk::<9>() {
        Some((&[EXPIRY_TAG, a, b, c, d, e, f, g, h], meta)) if meta.len() >= PREFIX_BYTES => {
            Ok((u64::from_be_bytes([a, b, c, d, e, f, g, h]), meta))
        }
        _ => Err(damaged("expiry row", format!("key of {} bytes", row_key.len()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_follows_all_its_rows() {
        assert_eq!(end_of(&[1, 2]), Some(vec![1, 3]));
        assert_eq!(end_of(&[1, 255]), Some(vec![2]));
        assert_eq!(end_of(&[255]), None);
    }

    #[test]
    fn long_keys_are_spelled_like_short_ones() {
        for len in [0, 1, SHORT - PREFIX_BYTES, SHORT, 1000] {
            let key = vec![b'x'; len];
            let row = RowKey::meta(7, &key);
            assert_eq!(key_in(row.bytes()), key);
            assert_eq!((slot_in(row.bytes()), space_in(row.bytes())), (slot_of(&key), 7));
        }
    }
}
