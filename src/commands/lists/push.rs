//! LPUSH and RPUSH; LPUSHX and RPUSHX, which create no list.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::end::End;
use crate::{Args, Parse, Result, Write};

/// LPUSH key element..., and its three relatives.
pub(super) struct Push<const LEFT: bool, const CREATES: bool> {
    key: Bytes,
    elements: Vec<Bytes>,
}

/// LPUSH key element...
pub(super) type LPush = Push<true, true>;
/// RPUSH key element...
pub(super) type RPush = Push<false, true>;
/// LPUSHX key element...
pub(super) type LPushX = Push<true, false>;
/// RPUSHX key element...
pub(super) type RPushX = Push<false, false>;

impl<const LEFT: bool, const CREATES: bool> Parse for Push<LEFT, CREATES> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, elements: args.rest().to_vec() })
    }
}

impl<const LEFT: bool, const CREATES: bool> Write for Push<LEFT, CREATES> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        if CREATES || !list.read().is_empty() {
            End::new(LEFT).push(&mut list, &self.elements)?;
        }
        Ok(Reply::count(list.read().len()))
    }
}
