//! HSETEX: fields that are set together with their deadline.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{HashMut, Txn};

use super::batch;
use super::options::{self, Lifetime, SetOptions};
use crate::{Args, Parse, Result, Write};

/// HSETEX key [NX | XX] [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL] FIELDS numfields field value ...
pub(super) struct HSetEx {
    key: Bytes,
    options: SetOptions,
}

impl Parse for HSetEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, options: options::of_set(args)? })
    }
}

impl Write for HSetEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let deadline = match &self.options.lifetime {
            Some(Lifetime::Until(expiry)) => Some(expiry.field_deadline(txn.now())?),
            _ => None,
        };
        let mut hash = txn.hash(&self.key)?;
        if !self.is_allowed(&hash)? {
            return Ok(Reply::Integer(0));
        }
        hash.expect(self.options.pairs.len())?;
        let keeps = matches!(self.options.lifetime, Some(Lifetime::Keep));
        if hash.is_batch(self.options.pairs.len()) {
            batch::set(&mut hash, &self.options.pairs, |old| if keeps { old } else { deadline })?;
        } else {
            for (field, value) in &self.options.pairs {
                hash.insert_keep_deadline(field, value)?;
                if !keeps {
                    hash.set_deadline(field, deadline)?;
                }
            }
        }
        drop(hash);
        if deadline.is_some() {
            txn.add_event("hexpire", &self.key)?;
        }
        Ok(Reply::Integer(1))
    }
}

impl HSetEx {
    fn is_allowed(&self, hash: &HashMut<'_, '_>) -> Result<bool> {
        if let Some(must_exist) = self.options.key_exists
            && hash.read()?.is_empty() == must_exist
        {
            return Ok(false);
        }
        let Some(are_there) = self.options.fields_exist else { return Ok(true) };
        let now = hash.read()?;
        for (field, _) in &self.options.pairs {
            if now.contains(field)? != are_there {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
