//! BITCOUNT.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::offsets::{Unit, bit_range, bytes_of, check_range};
use crate::strings::positions;
use crate::{Args, Parse, Read, Result};

/// BITCOUNT key [start end [BYTE | BIT]]
pub(super) struct BitCount {
    key: Bytes,
    /// See [`check_range`].
    range: Result<(i64, i64, Unit), ReplyError>,
}

impl Parse for BitCount {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, range: args.rest_by(range) })
    }
}

fn range(args: &mut Args<'_>) -> Result<(i64, i64, Unit), ReplyError> {
    match args.len() {
        0 => Ok((0, -1, Unit::Bytes)),
        // A start without an end is not a range. Words are counted before any is read.
        1 | 4.. => Err(ReplyError::Syntax),
        _ => Ok((args.integer()?, args.integer()?, Unit::parse(args)?)),
    }
}

impl Read for BitCount {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        check_range(view, &self.range)?;
        let Some(string) = view.long_string(&self.key)? else { return Ok(Reply::Integer(0)) };
        let (start, end, unit) = self.range.clone()?;
        let bits = bit_range(unit, string.len(), |units| positions(start, end, units));
        if bits.is_empty() {
            return Ok(Reply::Integer(0));
        }
        let bytes = bytes_of(&bits);
        let (mut ones, mut at) = (0, bytes.start);
        string.for_each_piece(bytes.clone(), |piece| {
            ones += count_ones(piece);
            if at == bytes.start {
                ones -= clipped(piece.first(), !first_mask(bits.start));
            }
            at += piece.len() as u64;
            if at == bytes.end {
                ones -= clipped(piece.last(), !last_mask(bits.end));
            }
            ControlFlow::Continue(())
        })?;
        Ok(Reply::count(ones))
    }
}

/// The bits of the first byte that a range beginning at `start` takes.
pub(super) fn first_mask(start: u64) -> u8 {
    0xff >> (start % 8)
}

/// The bits of the last byte that a range ending before `end` takes.
pub(super) fn last_mask(end: u64) -> u8 {
    !(0x7f_u8 >> ((end + 7) % 8))
}

fn clipped(byte: Option<&u8>, outside: u8) -> u64 {
    byte.map_or(0, |byte| (byte & outside).count_ones()).into()
}

/// Eight bytes at a time.
fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let whole: u64 =
        words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones())).sum();
    whole + rest.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::{count_ones, first_mask, last_mask};

    #[test]
    fn masks_take_the_bits_inside() {
        assert_eq!((first_mask(0), first_mask(3), first_mask(15)), (0xff, 0x1f, 0x01));
        assert_eq!((last_mask(8), last_mask(1), last_mask(7)), (0xff, 0x80, 0xfe));
    }

    #[test]
    fn counting_takes_every_byte() {
        assert_eq!(count_ones(&[0xff; 19]), 19 * 8);
        assert_eq!(count_ones(b"foobar"), 26);
    }
}
