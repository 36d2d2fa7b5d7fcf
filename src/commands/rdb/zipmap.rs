//! Zipmaps: small hashes of Redis before version 2.6.
//!
//! ```text
//! fields 1 | length, field, length, unused 1, value, unused bytes… | ff
//! ```

use std::iter;

use bytes::Bytes;

use super::input::{array, byte, take};

const END: u8 = 0xff;
/// The length follows in 4 bytes, little-endian.
const LONG: u8 = 0xfe;

/// Fields and values by turns, of which a damaged one is `None`.
pub fn elements(packed: Bytes) -> Option<impl Iterator<Item = Option<Bytes>>> {
    if packed.len() < 2 || packed.last() != Some(&END) {
        return None;
    }
    let mut rest = packed.slice(1..packed.len() - 1);
    let mut is_value = true;
    Some(iter::from_fn(move || {
        is_value = !is_value;
        (!rest.is_empty()).then(|| element(&mut rest, is_value))
    }))
}

fn element(rest: &mut Bytes, is_value: bool) -> Option<Bytes> {
    let len = match byte(rest)? {
        LONG => u32::from_le_bytes(array(rest)?) as usize,
        len => len.into(),
    };
    let unused = if is_value { byte(rest)?.into() } else { 0 };
    let element = take(rest, len)?;
    take(rest, unused)?;
    Some(element)
}
