//! SADD, SREM, SMOVE: members that come and go.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Txn, View};

use crate::{Args, Parse, Result, Write};

/// SADD key member [member ...]
pub(super) struct SAdd {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Parse for SAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }
}

impl Write for SAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        Ok(Reply::count(txn.set(&self.key)?.insert_all(&self.members)?))
    }
}

/// SREM key member [member ...]
pub(super) struct SRem {
    key: Bytes,
    members: Vec<Bytes>,
}

impl Parse for SRem {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, members: args.rest().to_vec() })
    }
}

impl Write for SRem {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        Ok(Reply::count(txn.set(&self.key)?.remove_all(&self.members)?))
    }
}

/// SMOVE source destination member
pub(super) struct SMove {
    from: Bytes,
    to: Bytes,
    member: Bytes,
}

impl Parse for SMove {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { from: args.bytes()?, to: args.bytes()?, member: args.bytes()? })
    }
}

impl Write for SMove {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let is_there = self.is_there(&txn.view())?;
        if is_there && self.from != self.to {
            txn.set(&self.from)?.remove(&self.member)?;
            txn.begin_event("sadd");
            txn.set(&self.to)?.insert_all(std::slice::from_ref(&self.member))?;
        }
        Ok(Reply::Integer(is_there.into()))
    }
}

impl SMove {
    /// Whether there is something to move. Without a source, nobody asks what the destination holds.
    fn is_there(&self, view: &View<'_>) -> Result<bool> {
        let from = view.set(&self.from)?;
        if from.is_empty() {
            return Ok(false);
        }
        view.set(&self.to)?;
        Ok(from.contains(&self.member)?)
    }
}
