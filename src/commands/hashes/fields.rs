//! What commands about deadlines of fields have in common: `FIELDS numfields field [field ...]`, and times.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};

use crate::errors::refuse;
use crate::strings::{Expiry, ExpiryOption, Origin, Unit};
use crate::{Args, Result};

const NOT_POSITIVE: &str = "ERR Number of fields must be a positive integer";

/// The fields, which are the rest of a request. `not_positive` refuses their number.
pub(super) fn parse(args: &mut Args<'_>, not_positive: &str) -> Result<Vec<Bytes>, ReplyError> {
    if !args.keyword("FIELDS") {
        return Err(refuse(
            "ERR Mandatory argument FIELDS is missing or not at the right position",
        ));
    }
    let count = number::parse_i64(args.next()?).filter(|count| *count > 0);
    let count = count.ok_or_else(|| refuse(not_positive))?;
    if usize::try_from(count) != Ok(args.len()) {
        return Err(refuse("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(args.rest().to_vec())
}

/// The fields, where nothing else follows the key. Redis looks at that before, so what is wrong with them is
/// for the caller to tell.
pub(super) fn after_key(args: &mut Args<'_>) -> Result<Vec<Bytes>, ReplyError> {
    args.rest_by(|args| parse(args, NOT_POSITIVE))
}

/// The fields behind an option.
pub(super) fn after_option(args: &mut Args<'_>) -> Result<Vec<Bytes>, ReplyError> {
    if args.len() < 2 {
        return Err(ReplyError::arity(args.command().name));
    }
    parse(args, NOT_POSITIVE)
}

/// An answer for each field.
pub(super) fn answer_each(
    fields: &[Bytes],
    answer: impl FnMut(&Bytes) -> Result<Reply>,
) -> Result<Reply> {
    fields.iter().map(answer).collect::<Result<_>>().map(Reply::Array)
}

/// When fields shall expire, for the command of that name: it may have passed, but not be below zero.
pub(super) fn expiry(
    command: &'static str,
    amount: &[u8],
    unit: Unit,
    origin: Origin,
) -> Result<Expiry, ReplyError> {
    let amount = number::parse_i64(amount).ok_or(ReplyError::NotAnInteger)?;
    if amount < 0 {
        return Err(refuse("ERR invalid expire time, must be >= 0"));
    }
    let expiry = Expiry { command, amount, unit, origin };
    // Whatever time it is when it is applied.
    expiry.field_deadline(0).map(|_| expiry)
}

/// The same after EX, PX, EXAT or PXAT, if one of them comes next.
pub(super) fn expiry_option(args: &mut Args<'_>) -> Result<Option<Expiry>, ReplyError> {
    let Ok(ExpiryOption { unit, origin, amount }) = ExpiryOption::read(None, args) else {
        return Ok(None);
    };
    expiry(args.command().name, &amount, unit, origin).map(Some)
}
