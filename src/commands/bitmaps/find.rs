//! BITPOS.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{LongString, View};

use super::count::{first_mask, last_mask};
use super::offsets::{Unit, bit_range, bytes_of, check_range};
use crate::strings::clamped;
use crate::{Args, Parse, Read, Result};

/// The work of searching a byte, from feature level 5.
const BYTE_STEPS: u64 = 3;

/// BITPOS key bit [start [end [BYTE | BIT]]]
pub(super) struct BitPos {
    key: Bytes,
    bit: bool,
    /// See [`check_range`].
    range: Result<Span, ReplyError>,
}

#[derive(Clone)]
struct Span {
    start: i64,
    /// Without an end, the string is followed by clear bits for ever.
    end: Option<i64>,
    unit: Unit,
}

impl Parse for BitPos {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let bit = match args.integer()? {
            0 => false,
            1 => true,
            _ => return Err(ReplyError::BitArgument),
        };
        Ok(Self { key, bit, range: args.rest_by(Span::parse) })
    }
}

impl Span {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        // Redis counts the words first, and reads the unit before the end.
        if args.len() > 3 {
            return Err(ReplyError::Syntax);
        }
        let start = if args.is_empty() { 0 } else { args.integer()? };
        let end = (!args.is_empty()).then(|| args.integer());
        Ok(Self { start, unit: Unit::parse(args)?, end: end.transpose()? })
    }
}

impl Read for BitPos {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        check_range(view, &self.range)?;
        let Some(string) = view.long_string(&self.key)? else {
            return Ok(Reply::Integer(if self.bit { -1 } else { 0 }));
        };
        let Span { start, end, unit } = self.range.clone()?;
        let bits = bit_range(unit, string.len(), |units| clamped(start, end.unwrap_or(-1), units));
        if bits.is_empty() {
            return Ok(Reply::Integer(-1));
        }
        let found = self.find(&string, &bits)?;
        let searched = (found.unwrap_or(bits.end) - bits.start) / 8;
        view.steps().spend(view.steps().rate(0, BYTE_STEPS * searched))?;
        Ok(match found {
            Some(position) => Reply::count(position),
            None if !self.bit && end.is_none() => Reply::count(string.len() * 8),
            None => Reply::Integer(-1),
        })
    }
}

impl BitPos {
    /// The first bit that is as wanted. What follows it is not read.
    fn find(&self, string: &LongString<'_>, bits: &Range<u64>) -> Result<Option<u64>> {
        let bytes = bytes_of(bits);
        let (mut at, mut found) = (bytes.start, None);
        string.for_each_piece(bytes, |piece| {
            found = piece.iter().zip(at..).find_map(|(byte, at)| {
                let wanted = self.wanted(*byte, at, bits);
                (wanted != 0).then(|| at * 8 + u64::from(wanted.leading_zeros()))
            });
            at += piece.len() as u64;
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// The bits of the byte at `at` that are as wanted and inside the range, as set bits.
    fn wanted(&self, byte: u8, at: u64, bits: &Range<u64>) -> u8 {
        let mut wanted = if self.bit { byte } else { !byte };
        if at == bits.start / 8 {
            wanted &= first_mask(bits.start);
        }
        if at == (bits.end - 1) / 8 {
            wanted &= last_mask(bits.end);
        }
        wanted
    }
}
