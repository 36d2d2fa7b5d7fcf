//! HGETEX, HGETDEL: values that are returned, and what becomes of their fields.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{FieldEdit, Txn};

use super::batch;
use super::fields::{self, expiry_option};
use super::options::{self, Lifetime};
use crate::{Args, Parse, Result, Write};

/// HGETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] FIELDS numfields field [field ...]
pub(super) struct HGetEx {
    key: Bytes,
    /// Redis looks at the key before.
    change: Result<(Lifetime, Vec<Bytes>), ReplyError>,
}

impl Parse for HGetEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let change = args.rest_by(|args| {
            if args.has_new_options() {
                return options::of_get(args);
            }
            let change = if args.keyword("PERSIST") {
                Lifetime::Persist
            } else {
                expiry_option(args)?.map_or(Lifetime::Keep, Lifetime::Until)
            };
            Ok((change, fields::after_option(args)?))
        });
        Ok(Self { key, change })
    }
}

impl Write for HGetEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let now = txn.now();
        if matches!(self.change, Ok((Lifetime::Persist, _))) {
            txn.begin_event("hpersist");
        }
        let mut hash = txn.hash(&self.key)?;
        let (change, fields) = self.change.as_ref().map_err(Clone::clone)?;
        let deadline = match change {
            Lifetime::Until(expiry) => Some(expiry.field_deadline(now)?),
            _ => None,
        };
        if hash.is_batch(fields.len()) && !matches!(change, Lifetime::Keep) {
            return batch::get(&mut hash, fields, FieldEdit::Expire(deadline));
        }
        fields::answer_each(fields, |field| {
            let value = hash.read()?.get(field)?;
            if value.is_some() && !matches!(change, Lifetime::Keep) {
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
