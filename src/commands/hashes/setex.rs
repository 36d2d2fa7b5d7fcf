//! HSETEX: fields that are set together with their deadline.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{HashMut, Txn};

use super::batch;
use super::fields::expiry_option;
use crate::errors::refuse;
use crate::strings::{Expiry, pairs};
use crate::{Args, Parse, Result, Write};

/// HSETEX key [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL] FIELDS numfields field value ...
pub(super) struct HSetEx {
    key: Bytes,
    /// Only if all fields are there, or if none is.
    are_there: Option<bool>,
    lifetime: Option<Lifetime>,
    pairs: Vec<(Bytes, Bytes)>,
}

enum Lifetime {
    Keep,
    Until(Expiry),
}

impl Parse for HSetEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let (mut are_there, mut lifetime) = (None, None);
        while !args.keyword("FIELDS") {
            if let Some(all) = args.either("FXX", "FNX") {
                if are_there.replace(all).is_some() {
                    return Err(refuse("ERR Only one of FXX or FNX arguments can be specified"));
                }
            } else if lifetime.is_some() && Lifetime::is_next(args) {
                // Whatever time is given with it.
                return Err(refuse(
                    "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified",
                ));
            } else if let Some(given) = Lifetime::parse(args)? {
                lifetime = Some(given);
            } else {
                return Err(refuse(format!("ERR unknown argument: {}", args.text()?)));
            }
        }
        Ok(Self { key, are_there, lifetime, pairs: counted_pairs(args)? })
    }
}

impl Lifetime {
    fn is_next(args: &Args<'_>) -> bool {
        let words = ["EX", "PX", "EXAT", "PXAT", "KEEPTTL"].map(str::as_bytes);
        args.peek().is_some_and(|next| words.iter().any(|word| next.eq_ignore_ascii_case(word)))
    }

    fn parse(args: &mut Args<'_>) -> Result<Option<Self>, ReplyError> {
        if args.keyword("KEEPTTL") {
            return Ok(Some(Self::Keep));
        }
        Ok(expiry_option(args)?.map(Self::Until))
    }
}

/// Their number, and so many fields with their values.
fn counted_pairs(args: &mut Args<'_>) -> Result<Vec<(Bytes, Bytes)>, ReplyError> {
    let wrong_arity = ReplyError::arity(args.command().name);
    if args.is_empty() {
        return Err(wrong_arity);
    }
    let count: i32 = args.number_or(refuse("ERR invalid number of fields"))?;
    match usize::try_from(count) {
        Err(_) | Ok(0) => Err(refuse("ERR invalid number of fields")),
        Ok(count) if args.len() != 2 * count => Err(wrong_arity),
        _ => pairs(args),
    }
}

impl Write for HSetEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let deadline = match &self.lifetime {
            Some(Lifetime::Until(expiry)) => Some(expiry.field_deadline(txn.now())?),
            _ => None,
        };
        let mut hash = txn.hash(&self.key)?;
        if !self.is_allowed(&hash)? {
            return Ok(Reply::Integer(0));
        }
        hash.expect(self.pairs.len())?;
        let keeps = matches!(self.lifetime, Some(Lifetime::Keep));
        if hash.is_batch(self.pairs.len()) {
            batch::set(&mut hash, &self.pairs, |old| if keeps { old } else { deadline })?;
        } else {
            for (field, value) in &self.pairs {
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
        let Some(are_there) = self.are_there else { return Ok(true) };
        let now = hash.read()?;
        for (field, _) in &self.pairs {
            if now.contains(field)? != are_there {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
