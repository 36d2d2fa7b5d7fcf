//! Hashes whose fields have deadlines: Redis has them since version 7.4, Valkey since 9.
//!
//! ```text
//! Redis    first deadline 8 | fields | 0, or 1 + what the deadline is after the first; field; value
//!          first deadline 8 | listpack of fields, values and deadlines, or 0
//! Valkey   fields | field; value; deadline 8, or -1
//! ```
//! Deadlines are milliseconds since 1970, little-endian.

use bytes::Bytes;
use resp::number;
use storage::Millis;

use super::Field;
use super::input::{Input, array};
use super::listpack;
use crate::strings::FIELD_DEADLINE_MAX;

/// One by one, as Redis has large ones.
pub fn plain(input: &mut Input<'_>) -> Option<Vec<Field>> {
    let first = u64::from_le_bytes(array(&mut input.rest)?);
    input.each(|input| {
        let after = input.length()?.checked_sub(1);
        let deadline = after.map(|after| first.saturating_add(after).min(FIELD_DEADLINE_MAX));
        Some((input.string()?, input.string()?, deadline))
    })
}

/// Packed, as Redis has small ones.
pub fn packed(input: &mut Input<'_>) -> Option<Vec<Field>> {
    array::<8>(&mut input.rest)?;
    let elements = input.packed(listpack::elements)?;
    let (fields, []) = elements.as_chunks() else { return None };
    let field = |[field, value, deadline]: &[Bytes; 3]| {
        let deadline = number::parse_i64(deadline)?;
        Some((field.clone(), value.clone(), some(deadline).filter(|deadline| *deadline > 0)))
    };
    fields.iter().map(field).collect()
}

/// As Valkey has all of them.
pub fn valkey(input: &mut Input<'_>) -> Option<Vec<Field>> {
    input.each(|input| {
        let (field, value) = (input.string()?, input.string()?);
        Some((field, value, some(i64::from_le_bytes(array(&mut input.rest)?))))
    })
}

/// A deadline that is none below zero. Valkey has later ones than Redis and this server.
fn some(deadline: i64) -> Option<Millis> {
    Millis::try_from(deadline).ok().map(|deadline| deadline.min(FIELD_DEADLINE_MAX))
}
