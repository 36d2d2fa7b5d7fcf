//! HTTL, HPTTL, HEXPIRETIME, HPEXPIRETIME.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::expire::{NO_DEADLINE, NO_FIELD};
use super::fields;
use crate::elements::look_up_each;
use crate::{Args, Parse, Read, Result};

/// HTTL key FIELDS numfields field [field ...], and its three relatives.
pub(super) struct Deadline<const MILLIS: bool, const ABSOLUTE: bool> {
    key: Bytes,
    fields: Result<Vec<Bytes>, ReplyError>,
}

/// HTTL key
pub(super) type HTtl = Deadline<false, false>;
/// HPTTL key
pub(super) type HPTtl = Deadline<true, false>;
/// HEXPIRETIME key
pub(super) type HExpireTime = Deadline<false, true>;
/// HPEXPIRETIME key
pub(super) type HPExpireTime = Deadline<true, true>;

impl<const MILLIS: bool, const ABSOLUTE: bool> Parse for Deadline<MILLIS, ABSOLUTE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, fields: fields::after_key(args) })
    }
}

impl<const MILLIS: bool, const ABSOLUTE: bool> Read for Deadline<MILLIS, ABSOLUTE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let hash = view.hash(&self.key)?;
        let fields = self.fields.as_ref().map_err(Clone::clone)?;
        look_up_each(view, fields, |field| {
            if !hash.contains(field)? {
                return Ok(Reply::Integer(NO_FIELD));
            }
            let Some(deadline) = hash.deadline(field)? else {
                return Ok(Reply::Integer(NO_DEADLINE));
            };
            let passed = if ABSOLUTE { 0 } else { view.clock() };
            let millis = deadline.saturating_sub(passed);
            // Rounded up, other than for keys, as in Redis.
            Ok(Reply::count(if MILLIS { millis } else { millis.div_ceil(1000) }))
        })
    }
}
