//! BITOP.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{LongString, Txn, View};

use crate::{Args, Parse, Result, Write};

/// BITOP AND | OR | XOR | NOT destkey key [key ...]
pub(super) struct BitOp {
    operation: Operation,
    destination: Bytes,
    sources: Vec<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
}

impl Parse for BitOp {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let operation = Operation::parse(args)?;
        let destination = args.bytes()?;
        let sources = args.rest().to_vec();
        if operation == Operation::Not && sources.len() != 1 {
            return Err(ReplyError::BitopNot);
        }
        Ok(Self { operation, destination, sources })
    }
}

impl Write for BitOp {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let result = self.operation.combine(&txn.view(), &self.sources)?;
        if result.is_empty() {
            txn.delete(&self.destination)?;
        } else {
            txn.set_string(&self.destination, &result, None)?;
        }
        Ok(Reply::count(result.len()))
    }
}

impl Operation {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let words = [("AND", Self::And), ("OR", Self::Or), ("XOR", Self::Xor), ("NOT", Self::Not)];
        let found = words.into_iter().find(|(word, _)| args.keyword(word));
        found.map(|(_, operation)| operation).ok_or(ReplyError::Syntax)
    }

    /// As long as the longest source; the others are followed by clear bits. No source is held as a whole.
    fn combine(self, view: &View<'_>, keys: &[Bytes]) -> Result<Vec<u8>> {
        let mut sources = Vec::with_capacity(keys.len());
        for key in keys {
            sources.push(view.long_string(key)?);
        }
        let len = sources.iter().flatten().map(LongString::len).max().unwrap_or_default();
        let steps = view.steps();
        // Before the result is allocated: itself, and the rows that it becomes.
        steps.reserve(3 * len)?;
        steps.release(2 * len);
        // AND clears the rest of the result after each shorter source.
        let passes = if self == Self::And { keys.len() as u64 } else { 1 };
        steps.spend(steps.rate(0, len + passes * len / 8))?;
        let mut result = vec![0; len as usize];
        for (number, source) in sources.iter().enumerate() {
            // The first one is what others are combined with.
            let operation = if number == 0 && self != Self::Not { Self::Or } else { self };
            operation.add(&mut result, source.as_ref())?;
        }
        Ok(result)
    }

    fn add(self, result: &mut [u8], source: Option<&LongString<'_>>) -> Result<()> {
        let mut rest = result;
        if let Some(source) = source {
            source.for_each_piece(0..source.len(), |piece| {
                let (here, after) = std::mem::take(&mut rest).split_at_mut(piece.len());
                self.fold(here, piece);
                rest = after;
                ControlFlow::Continue(())
            })?;
        }
        if self == Self::And {
            rest.fill(0);
        }
        Ok(())
    }

    fn fold(self, result: &mut [u8], piece: &[u8]) {
        let pairs = result.iter_mut().zip(piece);
        match self {
            Self::And => pairs.for_each(|(to, from)| *to &= from),
            Self::Or => pairs.for_each(|(to, from)| *to |= from),
            Self::Xor => pairs.for_each(|(to, from)| *to ^= from),
            Self::Not => pairs.for_each(|(to, from)| *to = !from),
        }
    }
}
