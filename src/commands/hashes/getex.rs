//! HGETEX, HGETDEL: values that are returned, and what becomes of their fields.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{FieldEdit, Txn};

use super::batch;
use super::fields::{self, expiry_option};
use crate::strings::Expiry;
use crate::{Args, Parse, Result, Write};

/// HGETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] FIELDS numfields field [field ...]
pub(super) struct HGetEx {
    key: Bytes,
    /// Redis looks at the key before.
    change: Result<(Change, Vec<Bytes>), ReplyError>,
}

enum Change {
    None,
    Persist,
    Expire(Expiry),
}

impl Parse for HGetEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let change = args.rest_by(|args| {
            let change = if args.keyword("PERSIST") {
                Change::Persist
            } else {
                expiry_option(args)?.map_or(Change::None, Change::Expire)
            };
            Ok((change, fields::after_option(args)?))
        });
        Ok(Self { key, change })
    }
}

impl Write for HGetEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let now = txn.now();
        if matches!(self.change, Ok((Change::Persist, _))) {
            txn.begin_event("hpersist");
        }
        let mut hash = txn.hash(&self.key)?;
        let (change, fields) = self.change.as_ref().map_err(Clone::clone)?;
        let deadline = match change {
            Change::Expire(expiry) => Some(expiry.field_deadline(now)?),
            _ => None,
        };
        if hash.is_batch(fields.len()) && !matches!(change, Change::None) {
            return batch::get(&mut hash, fields, FieldEdit::Expire(deadline));
        }
        fields::answer_each(fields, |field| {
            let value = hash.read()?.get(field)?;
            if value.is_some() && !matches!(change, Change::None) {
                hash.set_deadline(field, deadline)?;
            }
            Ok(Reply::bulk_or_null(value))
        })
    }
}

/// HGETDEL key FIELDS numfields field [field ...]
pub(super) struct HGetDel {
    key: Bytes,
    fields: Result<Vec<Bytes>, ReplyError>,
}

impl Parse for HGetDel {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, fields: fields::after_key(args) })
    }
}

impl Write for HGetDel {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut hash = txn.hash(&self.key)?;
        let fields = self.fields.as_ref().map_err(Clone::clone)?;
        if hash.is_batch(fields.len()) {
            return batch::get(&mut hash, fields, FieldEdit::Remove);
        }
        fields::answer_each(fields, |field| {
            let value = hash.read()?.get(field)?;
            hash.remove(field)?;
            Ok(Reply::bulk_or_null(value))
        })
    }
}
