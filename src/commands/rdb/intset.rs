//! Intsets: small sets of integers, all of one width, in their order.
//!
//! ```text
//! width 4 | integers 4 | integer…
//! ```
//! Everything is little-endian.

use bytes::Bytes;

use super::input::{array, decimal};

/// The integers.
pub fn elements(mut packed: Bytes) -> Option<impl Iterator<Item = Option<Bytes>>> {
    let width = u32::from_le_bytes(array(&mut packed)?) as usize;
    let count = u32::from_le_bytes(array(&mut packed)?) as usize;
    let is_whole = matches!(width, 2 | 4 | 8) && width.checked_mul(count) == Some(packed.len());
    is_whole.then(|| (0..count).map(move |_| integer(&mut packed, width).map(decimal)))
}

fn integer(rest: &mut Bytes, width: usize) -> Option<i64> {
    Some(match width {
        2 => i16::from_le_bytes(array(rest)?).into(),
        4 => i32::from_le_bytes(array(rest)?).into(),
        _ => i64::from_le_bytes(array(rest)?),
    })
}
