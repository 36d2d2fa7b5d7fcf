//! Listpacks: what Redis has packed small collections in since version 7.
//!
//! ```text
//! bytes 4 | elements 2 | element… | ff
//! element: encoding, string or integer, length of both
//! ```
//! Numbers are little-endian, except for what shares its first byte with the encoding. The length behind
//! an element is for those who read backwards: big-endian, 7 bits a byte.

use std::iter;

use bytes::Bytes;

use super::input::{array, byte, decimal, take};

/// Bytes and elements.
const HEADER_BYTES: usize = 6;
const END: u8 = 0xff;

/// The elements, of which a damaged one is `None`.
pub fn elements(packed: Bytes) -> Option<impl Iterator<Item = Option<Bytes>>> {
    framed(packed, HEADER_BYTES, element)
}

/// The elements between a header, which begins with the length of the whole, and the last byte. Ziplists
/// have the same frame.
pub fn framed(
    packed: Bytes,
    header_bytes: usize,
    element: impl Fn(&mut Bytes) -> Option<Bytes>,
) -> Option<impl Iterator<Item = Option<Bytes>>> {
    let bytes = u32::from_le_bytes(*packed.first_chunk()?);
    let is_whole = packed.len() == bytes as usize && packed.len() > header_bytes;
    if !is_whole || packed.last() != Some(&END) {
        return None;
    }
    let mut rest = packed.slice(header_bytes..packed.len() - 1);
    Some(iter::from_fn(move || (!rest.is_empty()).then(|| element(&mut rest))))
}

fn element(rest: &mut Bytes) -> Option<Bytes> {
    let before = rest.len();
    let element = value(rest)?;
    let len = before - rest.len();
    let told = take(rest, length_bytes(len))?;
    let told = told.iter().fold(0, |told, byte| told << 7 | usize::from(byte & 0x7f));
    (told == len).then_some(element)
}

fn value(rest: &mut Bytes) -> Option<Bytes> {
    let first = byte(rest)?;
    let integer = match first {
        0..0x80 => first.into(),
        0x80..0xc0 => return take(rest, usize::from(first & 0x3f)),
        // 13 bits, of which the highest is the sign.
        0xc0..0xe0 => {
            let bits = u16::from_be_bytes([first, byte(rest)?]) << 3;
            (bits.cast_signed() >> 3).into()
        }
        0xe0..0xf0 => {
            let len = u16::from_be_bytes([first & 0xf, byte(rest)?]);
            return take(rest, len.into());
        }
        0xf0 => {
            let len = u32::from_le_bytes(array(rest)?);
            return take(rest, len as usize);
        }
        0xf1 => i16::from_le_bytes(array(rest)?).into(),
        0xf2 => int24(array(rest)?),
        0xf3 => i32::from_le_bytes(array(rest)?).into(),
        0xf4 => i64::from_le_bytes(array(rest)?),
        _ => return None,
    };
    Some(decimal(integer))
}

/// An integer of 24 bits.
pub fn int24([low, middle, high]: [u8; 3]) -> i64 {
    (i32::from_le_bytes([0, low, middle, high]) >> 8).into()
}

/// A listpack that is being written. Numbers are packed as tightly as is easy, strings as they are.
#[derive(Default)]
pub struct Listpack {
    elements: usize,
    bytes: Vec<u8>,
}

impl Listpack {
    /// How long its elements are so far.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn integer(&mut self, integer: i64) {
        match i16::try_from(integer) {
            Ok(small @ 0..0x80) => self.element(&[small as u8], b""),
            Ok(short) => self.element(&[0xf1], &short.to_le_bytes()),
            Err(_) => self.element(&[0xf4], &integer.to_le_bytes()),
        }
    }

    pub fn string(&mut self, string: &[u8]) {
        match string.len() {
            len @ 0..0x40 => self.element(&[0x80 | len as u8], string),
            len => {
                let [a, b, c, d] = (len as u32).to_le_bytes();
                self.element(&[0xf0, a, b, c, d], string);
            }
        }
    }

    fn element(&mut self, encoding: &[u8], data: &[u8]) {
        let len = encoding.len() + data.len();
        self.bytes.extend_from_slice(encoding);
        self.bytes.extend_from_slice(data);
        let length_bytes = length_bytes(len);
        // All but the first say that another one stands before them.
        let bytes = (0..length_bytes).rev().map(|at| (len >> (7 * at)) as u8 & 0x7f);
        self.bytes.extend(bytes.enumerate().map(|(at, bits)| bits | u8::from(at > 0) << 7));
        self.elements += 1;
    }

    /// Adds the elements of another one.
    pub fn append(&mut self, other: &Self) {
        self.elements += other.elements;
        self.bytes.extend_from_slice(&other.bytes);
    }

    /// All of it, with header and end.
    pub fn finish(self) -> Vec<u8> {
        // Where there are too many to tell, whoever reads it counts.
        let elements = u16::try_from(self.elements).unwrap_or(u16::MAX);
        let len = HEADER_BYTES + self.bytes.len() + 1;
        let header = [&(len as u32).to_le_bytes()[..], &elements.to_le_bytes()].concat();
        [&header[..], &self.bytes, &[END]].concat()
    }
}

/// How many bytes tell the length of an element. The longest that would fit take one more, in Redis, too.
fn length_bytes(len: usize) -> usize {
    match len {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}
