//! LINSERT.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::pos::Search;
use crate::{Args, Parse, Result, Write};

/// LINSERT key BEFORE | AFTER pivot element
pub(super) struct LInsert {
    key: Bytes,
    is_before: bool,
    pivot: Bytes,
    element: Bytes,
}

impl Parse for LInsert {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let is_before = args.either("BEFORE", "AFTER").ok_or(ReplyError::Syntax)?;
        Ok(Self { key, is_before, pivot: args.bytes()?, element: args.bytes()? })
    }
}

impl Write for LInsert {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut list = txn.list(&self.key)?;
        if list.read().is_empty() {
            return Ok(Reply::Integer(0));
        }
        let Some(pivot) = Search::first(&self.pivot).run(&list.read())?.pop() else {
            return Ok(Reply::Integer(-1));
        };
        let index = if self.is_before { pivot } else { pivot + 1 };
        list.insert(index, &[&self.element])?;
        Ok(Reply::count(list.read().len()))
    }
}
