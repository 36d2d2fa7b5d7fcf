//! DIGEST, and the IFEQ, IFNE, IFDEQ and IFDNE conditions. Long strings are read piece by piece.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{LongString, View};
use xxhash_rust::xxh3::Xxh3;

use crate::errors::refuse;
use crate::{Args, Parse, Read, Result};

const DIGEST_DIGITS: usize = 16;

/// A condition on the current value of a key.
pub(super) struct Comparison {
    pub operator: Operator,
    pub operand: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    /// Reads a comparison if one comes next.
    pub fn read(args: &mut Args<'_>) -> Option<Self> {
        let operators = [
            ("IFEQ", Operator::Equal),
            ("IFNE", Operator::NotEqual),
            ("IFDEQ", Operator::DigestEqual),
            ("IFDNE", Operator::DigestNotEqual),
        ];
        let (_, operator) =
            operators.into_iter().find(|(word, _)| args.keyword_with_value(word))?;
        Some(Self { operator, operand: args.bytes().ok()? })
    }

    /// A missing key equals no value and no digest.
    pub fn holds(&self, view: &View<'_>, key: &[u8]) -> Result<bool> {
        let is_equal = match (view.long_string(key)?, self.operator) {
            (None, _) => false,
            (Some(value), Operator::Equal | Operator::NotEqual) => equals(&value, &self.operand)?,
            (Some(_), _) if self.operand.len() != DIGEST_DIGITS => {
                let text = format!("ERR must be exactly {DIGEST_DIGITS} hexadecimal characters");
                return Err(refuse(text).into());
            }
            (Some(value), _) => self.operand.eq_ignore_ascii_case(digest(&value)?.as_bytes()),
        };
        Ok(is_equal == matches!(self.operator, Operator::Equal | Operator::DigestEqual))
    }
}

fn equals(value: &LongString<'_>, expected: &[u8]) -> Result<bool> {
    if value.len() != expected.len() as u64 {
        return Ok(false);
    }
    let mut matched = 0;
    value.for_each_piece(0..value.len(), |piece| {
        if !expected[matched..].starts_with(piece) {
            return ControlFlow::Break(());
        }
        matched += piece.len();
        ControlFlow::Continue(())
    })?;
    Ok(matched == expected.len())
}

/// XXH3-64 in hexadecimal, as in Redis.
fn digest(value: &LongString<'_>) -> Result<String> {
    let mut hasher = Xxh3::new();
    value.for_each_piece(0..value.len(), |piece| {
        hasher.update(piece);
        ControlFlow::Continue(())
    })?;
    Ok(format!("{:016x}", hasher.digest()))
}

/// DIGEST key
pub(super) struct Digest {
    key: Bytes,
}

impl Parse for Digest {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Digest {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Some(value) = view.long_string(&self.key)? else { return Ok(Reply::Null) };
        Ok(Reply::bulk(digest(&value)?))
    }
}
