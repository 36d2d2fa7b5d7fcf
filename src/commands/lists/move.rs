//! LMOVE, and RPOPLPUSH, its first form; BLMOVE and BRPOPLPUSH, which wait.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{List, Txn};

use super::end::End;
use crate::{Args, Block, Parse, Result, Wait, Want, Write, blocking};

/// LMOVE source destination LEFT | RIGHT LEFT | RIGHT, RPOPLPUSH source destination
pub(super) struct Move<const ASKS_FOR_ENDS: bool> {
    source: Bytes,
    destination: Bytes,
    from: End,
    to: End,
}

/// LMOVE source destination LEFT | RIGHT LEFT | RIGHT
pub(super) type LMove = Move<true>;
/// RPOPLPUSH source destination
pub(super) type RPopLPush = Move<false>;

impl<const ASKS_FOR_ENDS: bool> Parse for Move<ASKS_FOR_ENDS> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (source, destination) = (args.bytes()?, args.bytes()?);
        let (from, to) = match ASKS_FOR_ENDS {
            true => (End::parse(args)?, End::parse(args)?),
            false => (End::Right, End::Left),
        };
        Ok(Self { source, destination, from, to })
    }
}

impl<const ASKS_FOR_ENDS: bool> Write for Move<ASKS_FOR_ENDS> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Some(moved) = self.outermost(&txn.view().list(&self.source)?)? else {
            return Ok(Reply::Null);
        };
        txn.begin_event(self.to.push_event());
        let mut destination = txn.list(&self.destination)?;
        if self.source == self.destination {
            // In one go: a list keeps its deadline even if this was all that it had.
            self.from.pop(&mut destination, 1)?;
        }
        self.to.push(&mut destination, std::slice::from_ref(&moved))?;
        drop(destination);
        if self.source == self.destination {
            txn.add_event(self.from.pop_event(), &self.source)?;
        } else {
            txn.begin_event(self.from.pop_event());
            self.from.pop(&mut txn.list(&self.source)?, 1)?;
        }
        Ok(Reply::Bulk(moved))
    }
}

impl<const ASKS_FOR_ENDS: bool> Move<ASKS_FOR_ENDS> {
    fn outermost(&self, source: &List<'_>) -> Result<Option<Bytes>> {
        Ok(source.get(if self.from == End::Left { 0 } else { source.len().saturating_sub(1) })?)
    }
}

/// BLMOVE and BRPOPLPUSH: the same, then a timeout
pub(super) struct BlockingMove<const ASKS_FOR_ENDS: bool>(Move<ASKS_FOR_ENDS>, u64);

/// BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout
pub(super) type BLMove = BlockingMove<true>;
/// BRPOPLPUSH source destination timeout
pub(super) type BRPopLPush = BlockingMove<false>;

impl<const ASKS_FOR_ENDS: bool> Parse for BlockingMove<ASKS_FOR_ENDS> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(Move::parse(args)?, blocking::timeout(args.next()?)?))
    }
}

impl<const ASKS_FOR_ENDS: bool> Write for BlockingMove<ASKS_FOR_ENDS> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)
    }
}

impl<const ASKS_FOR_ENDS: bool> Block for BlockingMove<ASKS_FOR_ENDS> {
    fn wait(self) -> Option<Wait> {
        Some(Wait { keys: vec![self.0.source], want: Want::Element, timeout_ms: self.1 })
    }
}
