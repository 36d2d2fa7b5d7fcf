//! BITOP.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{LongString, Txn, View};

use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destkey key [key ...]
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
    /// Bits of the first source that no other source has.
    Diff,
    /// Bits of the other sources that the first one lacks.
    Diff1,
    /// Bits of the first source that another source has.
    AndOr,
    /// Bits that exactly one source has.
    One,
}

impl Parse for BitOp {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let operation = Operation::parse(args)?;
        let destination = args.bytes()?;
        let sources = args.rest().to_vec();
        if operation == Operation::Not && sources.len() != 1 {
            return Err(ReplyError::BitopNot);
        }
        if matches!(operation, Operation::Diff | Operation::Diff1 | Operation::AndOr)
            && sources.len() < 2
        {
            let name = String::from_utf8_lossy(&args.request()[1]).to_ascii_uppercase();
            return Err(refuse(format!(
                "ERR BITOP {name} must be called with at least two source keys."
            )));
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
        let newer = [
            ("DIFF", Self::Diff),
            ("DIFF1", Self::Diff1),
            ("ANDOR", Self::AndOr),
            ("ONE", Self::One),
        ];
        let newer = args.has_new_options().then_some(newer).into_iter().flatten();
        let found = words.into_iter().chain(newer).find(|(word, _)| args.keyword(word));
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
        if self == Self::One {
            // For its second buffer, which is freed before the rows are made.
            steps.spend(len)?;
            return exactly_one(&sources, len as usize);
        }
        // The operation applies the remaining sources to the union of this many.
        let united = match self {
            Self::Not => 0,
            Self::Diff1 | Self::AndOr => {
                sources.rotate_left(1);
                sources.len() - 1
            }
            _ => 1,
        };
        let mut result = vec![0; len as usize];
        for (number, source) in sources.iter().enumerate() {
            let operation = if number < united { Self::Or } else { self };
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
        if matches!(self, Self::And | Self::AndOr) {
            rest.fill(0);
        }
        Ok(())
    }

    fn fold(self, result: &mut [u8], piece: &[u8]) {
        let pairs = result.iter_mut().zip(piece);
        match self {
            Self::And | Self::AndOr => pairs.for_each(|(to, from)| *to &= from),
            Self::Or => pairs.for_each(|(to, from)| *to |= from),
            Self::Xor | Self::One => pairs.for_each(|(to, from)| *to ^= from),
            Self::Not => pairs.for_each(|(to, from)| *to = !from),
            Self::Diff | Self::Diff1 => pairs.for_each(|(to, from)| *to &= !from),
        }
    }
}

/// The XOR of the sources, without the bits that several of them have.
fn exactly_one(sources: &[Option<LongString<'_>>], len: usize) -> Result<Vec<u8>> {
    let (mut result, mut repeated) = (vec![0_u8; len], vec![0_u8; len]);
    for source in sources.iter().flatten() {
        let mut offset = 0;
        source.for_each_piece(0..source.len(), |piece| {
            let bytes = repeated[offset..].iter_mut().zip(&result[offset..]).zip(piece);
            bytes.for_each(|((repeated, seen), byte)| *repeated |= seen & byte);
            Operation::One.fold(&mut result[offset..], piece);
            offset += piece.len();
            ControlFlow::Continue(())
        })?;
    }
    Operation::Diff.fold(&mut result, &repeated);
    Ok(result)
}
