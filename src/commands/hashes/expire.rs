//! HEXPIRE and its relatives, HPERSIST: deadlines that fields are given.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{FieldEdit, HashMut, Millis, Txn};

use super::fields::{self, expiry};
use super::{batch, options};
use crate::keys::Conditions;
use crate::strings::{Expiry, Origin, Unit};
use crate::{Args, Parse, Result, Write};

/// What is answered for a field that is not there.
pub(super) const NO_FIELD: i64 = -2;
/// What is answered for one without a deadline.
pub(super) const NO_DEADLINE: i64 = -1;
const CONDITION_NOT_MET: i64 = 0;
const DONE: i64 = 1;
/// The deadline had passed, so the field is gone.
const REMOVED: i64 = 2;

/// HEXPIRE key time [NX | XX | GT | LT] FIELDS numfields field [field ...], and its three relatives.
pub(super) struct SetDeadline<const MILLIS: bool, const ABSOLUTE: bool> {
    key: Bytes,
    /// Redis looks at the key before.
    change: Result<Change, ReplyError>,
}

/// HEXPIRE key seconds
pub(super) type HExpire = SetDeadline<false, false>;
/// HPEXPIRE key milliseconds
pub(super) type HPExpire = SetDeadline<true, false>;
/// HEXPIREAT key unix-time-seconds
pub(super) type HExpireAt = SetDeadline<false, true>;
/// HPEXPIREAT key unix-time-milliseconds
pub(super) type HPExpireAt = SetDeadline<true, true>;

struct Change {
    expiry: Expiry,
    conditions: Conditions,
    fields: Vec<Bytes>,
}

impl<const MILLIS: bool, const ABSOLUTE: bool> Parse for SetDeadline<MILLIS, ABSOLUTE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let unit = if MILLIS { Unit::Millis } else { Unit::Seconds };
        let origin = if ABSOLUTE { Origin::Epoch } else { Origin::Now };
        let key = args.bytes()?;
        let change = args.rest_by(|args| {
            let expiry = expiry(args.command().name, args.next()?, unit, origin)?;
            let (conditions, fields) = if args.has_new_options() {
                options::of_expire(args)?
            } else {
                (Conditions::one(args), fields::parse(args, options::INVALID_EXPIRE_COUNT)?)
            };
            Ok(Change { expiry, conditions, fields })
        });
        Ok(Self { key, change })
    }
}

impl<const MILLIS: bool, const ABSOLUTE: bool> Write for SetDeadline<MILLIS, ABSOLUTE> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let now = txn.now();
        let mut hash = txn.hash(&self.key)?;
        let change = self.change.as_ref().map_err(Clone::clone)?;
        let deadline = change.expiry.field_deadline(now)?;
        let success = if deadline <= now { REMOVED } else { DONE };
        if hash.is_batch(change.fields.len()) {
            return batch::answer_each(
                &mut hash,
                &change.fields,
                Reply::Integer(NO_FIELD),
                |old| {
                    Ok(match change.conditions.allow(old.expiry, deadline) {
                        true => (FieldEdit::Expire(Some(deadline)), Reply::Integer(success)),
                        false => (FieldEdit::Keep, Reply::Integer(CONDITION_NOT_MET)),
                    })
                },
            );
        }
        fields::answer_each(&change.fields, |field| {
            let done = set_deadline(&mut hash, field, &change.conditions, deadline)?;
            Ok(Reply::Integer(if done == DONE { success } else { done }))
        })
    }
}

fn set_deadline(
    hash: &mut HashMut<'_, '_>,
    field: &[u8],
    conditions: &Conditions,
    deadline: Millis,
) -> Result<i64> {
    let now = hash.read()?;
    if !now.contains(field)? {
        return Ok(NO_FIELD);
    }
    if !conditions.allow(now.deadline(field)?, deadline) {
        return Ok(CONDITION_NOT_MET);
    }
    hash.set_deadline(field, Some(deadline))?;
    Ok(DONE)
}

/// HPERSIST key FIELDS numfields field [field ...]
pub(super) struct HPersist {
    key: Bytes,
    fields: Result<Vec<Bytes>, ReplyError>,
}

impl Parse for HPersist {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, fields: fields::after_key(args) })
    }
}

impl Write for HPersist {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        let fields = self.fields.as_ref().map_err(Clone::clone)?;
        if hash.is_batch(fields.len()) {
            return batch::answer_each(&mut hash, fields, Reply::Integer(NO_FIELD), |old| {
                let code = if old.expiry.is_some() { DONE } else { NO_DEADLINE };
                Ok((FieldEdit::Expire(None), Reply::Integer(code)))
            });
        }
        fields::answer_each(fields, |field| {
            let now = hash.read()?;
            Ok(Reply::Integer(match (now.contains(field)?, now.deadline(field)?) {
                (false, _) => NO_FIELD,
                (_, None) => NO_DEADLINE,
                _ => {
                    hash.set_deadline(field, None)?;
                    DONE
                }
            }))
        })
    }
}
