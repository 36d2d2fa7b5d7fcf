//! Commands on many fields of a large hash, as one batch. Callers check [`HashMut::is_batch`] first.

use bytes::Bytes;
use resp::Reply;
use storage::{FieldEdit, FieldState, HashMut, Millis};

use crate::Result;

/// Sets fields, and returns how many are new. `expiry` maps a field's old expiry time to its new one.
pub(super) fn set(
    hash: &mut HashMut<'_, '_>,
    pairs: &[(Bytes, Bytes)],
    expiry: impl Fn(Option<Millis>) -> Option<Millis>,
) -> Result<i64> {
    let mut created = 0;
    hash.update_all(pairs.len(), &|at| &pairs[at].0, &mut |at, old| {
        created += i64::from(old.is_none());
        Ok(FieldEdit::Set(&pairs[at].1, expiry(old.and_then(|old| old.expiry))))
    })?;
    Ok(created)
}

/// Removes fields, and returns how many existed.
pub(super) fn remove(hash: &mut HashMut<'_, '_>, fields: &[Bytes]) -> Result<i64> {
    let mut removed = 0;
    hash.update_all(fields.len(), &|at| &fields[at], &mut |_, old| {
        removed += i64::from(old.is_some());
        Ok(FieldEdit::Remove)
    })?;
    Ok(removed)
}

/// Edits the fields that exist, and returns a reply for each field: that of `decide`, or else `missing`.
pub(super) fn answer_each(
    hash: &mut HashMut<'_, '_>,
    fields: &[Bytes],
    missing: Reply,
    decide: impl Fn(FieldState<'_>) -> storage::Result<(FieldEdit<'static>, Reply)>,
) -> Result<Reply> {
    let mut replies = vec![missing; fields.len()];
    hash.update_all(fields.len(), &|at| &fields[at], &mut |at, old| {
        let Some(old) = old else { return Ok(FieldEdit::Keep) };
        let (edit, reply) = decide(old)?;
        replies[at] = reply;
        Ok(edit)
    })?;
    Ok(Reply::Array(replies))
}

/// Returns the values of fields, and applies the same edit to all of them.
pub(super) fn get(
    hash: &mut HashMut<'_, '_>,
    fields: &[Bytes],
    edit: FieldEdit<'static>,
) -> Result<Reply> {
    answer_each(hash, fields, Reply::Null, |old| {
        old.steps.hold(old.value.len() as u64)?;
        Ok((edit, Reply::Bulk(Bytes::copy_from_slice(old.value))))
    })
}
