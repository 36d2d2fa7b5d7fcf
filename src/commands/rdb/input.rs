//! What of a payload has not been read yet: lengths, strings and scores from its front.
//!
//! Whatever is missing or makes no sense is `None`. What a payload unpacks to may be far larger than
//! itself, so it is charged before it takes memory.

use bytes::{Buf, Bytes};
use resp::number;
use storage::{STRING_BYTES_MAX, Steps};

use super::lzf;

/// The highest two bits set: not a length but one of the encodings below.
pub const ENCODED: u8 = 0xc0;
pub const INT8: u8 = 0;
pub const INT16: u8 = 1;
pub const INT32: u8 = 2;
pub const LZF: u8 = 3;
/// Lengths that do not fit 6 or 14 bits.
pub const LENGTH32: u8 = 0x80;
pub const LENGTH64: u8 = 0x81;
/// What it costs to read an element, in [`Steps`].
pub const ELEMENT_STEPS: u64 = 100;
/// The memory for a decoded element, whose bytes stay in the payload.
pub const ELEMENT_BYTES: u64 = 48;

/// So many bytes from the front.
pub fn take(rest: &mut Bytes, bytes: usize) -> Option<Bytes> {
    (bytes <= rest.len()).then(|| rest.split_to(bytes))
}

/// A fixed number of bytes from the front.
pub fn array<const N: usize>(rest: &mut Bytes) -> Option<[u8; N]> {
    let array = *rest.first_chunk()?;
    rest.advance(N);
    Some(array)
}

/// One byte from the front.
pub fn byte(rest: &mut Bytes) -> Option<u8> {
    array::<1>(rest).map(|[byte]| byte)
}

/// An integer as the string that it stands for.
pub fn decimal(integer: i64) -> Bytes {
    number::format_i64(integer).into()
}

pub struct Input<'s> {
    pub rest: Bytes,
    pub steps: &'s Steps,
}

impl<'s> Input<'s> {
    pub const fn new(rest: Bytes, steps: &'s Steps) -> Self {
        Self { rest, steps }
    }

    pub fn length(&mut self) -> Option<u64> {
        let first = byte(&mut self.rest)?;
        Some(match first >> 6 {
            0 => first.into(),
            1 => u16::from_be_bytes([first & 0x3f, byte(&mut self.rest)?]).into(),
            _ if first == LENGTH32 => u32::from_be_bytes(array(&mut self.rest)?).into(),
            _ if first == LENGTH64 => u64::from_be_bytes(array(&mut self.rest)?),
            _ => return None,
        })
    }

    pub fn string(&mut self) -> Option<Bytes> {
        let first = *self.rest.first()?;
        if first & ENCODED != ENCODED {
            let length = self.length()?;
            return take(&mut self.rest, usize::try_from(length).ok()?);
        }
        self.rest.advance(1);
        let rest = &mut self.rest;
        let integer = match first & !ENCODED {
            INT8 => i8::from_le_bytes(array(rest)?).into(),
            INT16 => i16::from_le_bytes(array(rest)?).into(),
            INT32 => i32::from_le_bytes(array(rest)?),
            LZF => return self.compressed(),
            _ => return None,
        };
        Some(decimal(integer.into()))
    }

    fn compressed(&mut self) -> Option<Bytes> {
        let (compressed, length) = (self.length()?, self.length()?);
        let compressed = take(&mut self.rest, usize::try_from(compressed).ok()?)?;
        // No string is longer, so no compressed one may claim to be.
        if length > STRING_BYTES_MAX {
            return None;
        }
        self.steps.spend(length).ok()?;
        self.steps.reserve(length).ok()?;
        lzf::decompress(compressed, usize::try_from(length).ok()?)
    }

    /// A number, and so many times `each` strings.
    pub fn strings(&mut self, each: u64) -> Option<Vec<Bytes>> {
        let (count, steps) = (self.length()?.checked_mul(each)?, self.steps);
        gather(steps, (0..count).map(|_| self.string()))
    }

    /// A string that holds elements in a form that `unpack` knows.
    pub fn packed<E: Iterator<Item = Option<Bytes>>>(
        &mut self,
        unpack: fn(Bytes) -> Option<E>,
    ) -> Option<Vec<Bytes>> {
        let packed = self.string()?;
        gather(self.steps, unpack(packed)?)
    }

    /// A number, and so many elements that `read` reads.
    pub fn each<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let (count, steps) = (self.length()?, self.steps);
        gather(steps, (0..count).map(|_| read(self)))
    }

    /// A number, and so many nodes with elements of their own.
    pub fn nodes(&mut self, node: fn(&mut Self) -> Option<Vec<Bytes>>) -> Option<Vec<Bytes>> {
        let mut elements = Vec::new();
        for _ in 0..self.length()? {
            self.steps.spend(ELEMENT_STEPS).ok()?;
            elements.append(&mut node(self)?);
        }
        Some(elements)
    }
}

/// All elements, unless one is damaged.
fn gather<T>(steps: &Steps, elements: impl Iterator<Item = Option<T>>) -> Option<Vec<T>> {
    let charge = || {
        steps.spend(steps.rate(ELEMENT_STEPS, 2 * ELEMENT_STEPS)).and(steps.reserve(ELEMENT_BYTES))
    };
    elements.map(|element| charge().ok().and(element)).collect()
}
