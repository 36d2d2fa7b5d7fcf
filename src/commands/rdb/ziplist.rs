//! Ziplists: what Redis packed small collections in before version 7.
//!
//! ```text
//! bytes 4 | where the last element begins 4 | elements 2 | element… | ff
//! element: length of the one before, encoding, string or integer
//! ```
//! Lengths of strings are big-endian, everything else is little-endian.

use bytes::Bytes;

use super::input::{array, byte, decimal, take};
use super::listpack::{framed, int24};

/// Bytes, last element, elements.
const HEADER_BYTES: usize = 10;
/// The length of the element before follows in 4 bytes.
const LONG: u8 = 0xfe;

/// The elements, of which a damaged one is `None`.
pub fn elements(packed: Bytes) -> Option<impl Iterator<Item = Option<Bytes>>> {
    framed(packed, HEADER_BYTES, element)
}

fn element(rest: &mut Bytes) -> Option<Bytes> {
    if byte(rest)? == LONG {
        take(rest, 4)?;
    }
    let first = byte(rest)?;
    let integer = match first {
        0..0x40 => return take(rest, first.into()),
        0x40..0x80 => {
            let len = u16::from_be_bytes([first & 0x3f, byte(rest)?]);
            return take(rest, len.into());
        }
        0x80 => {
            let len = u32::from_be_bytes(array(rest)?);
            return take(rest, len as usize);
        }
        0xc0 => i16::from_le_bytes(array(rest)?).into(),
        0xd0 => i32::from_le_bytes(array(rest)?).into(),
        0xe0 => i64::from_le_bytes(array(rest)?),
        0xf0 => int24(array(rest)?),
        0xfe => i8::from_le_bytes(array(rest)?).into(),
        // From 0 to 12, in the encoding itself.
        0xf1..=0xfd => i64::from(first) - 0xf1,
        _ => return None,
    };
    Some(decimal(integer))
}
