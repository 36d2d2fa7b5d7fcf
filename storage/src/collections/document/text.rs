//! Finds the boundaries of values in compact, canonical JSON text without parsing them.

use super::{VALUE_TEXT_MAX, malformed};
use crate::error::Result;

/// Removes `len` bytes from the start of the text and returns them.
pub(super) fn take<'t>(text: &mut &'t [u8], len: Option<usize>) -> Result<&'t [u8]> {
    len.and_then(|len| text.split_off(..len)).ok_or_else(malformed)
}

/// Removes a quoted name and its colon.
pub(super) fn take_label<'t>(text: &mut &'t [u8]) -> Result<&'t [u8]> {
    let len = string_len(text).map(|len| len + 1);
    take(text, len)
}

/// The length of the string at the start, with its quotes.
pub(super) fn string_len(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

/// The length of the value at the start, unless it exceeds [`VALUE_TEXT_MAX`].
pub(super) fn short_value_len(text: &[u8]) -> Option<usize> {
    let text = &text[..text.len().min(VALUE_TEXT_MAX + 1)];
    let (mut at, mut depth) = (0, 0);
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => at += string_len(&text[at..])? - 1,
            b',' | b']' | b'}' if depth == 0 => break,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    (at <= VALUE_TEXT_MAX).then_some(at)
}

/// The length of escaped text once it is unescaped. Canonical text escapes only single bytes.
pub(super) fn unescaped_len(mut text: &[u8]) -> u64 {
    let mut len = 0;
    while let [b'\\', b'u', _, _, _, _, rest @ ..] | [b'\\', _, rest @ ..] | [_, rest @ ..] = text {
        (text, len) = (rest, len + 1);
    }
    len
}
