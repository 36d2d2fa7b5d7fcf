//! Keeps the compiler from working out `^` and `%` of literals.
//!
//! It would use the system's `pow`, and on some processors a fused multiply-add, so replicas could differ in the
//! last bit. It has no switch for that, but it never works out a length: so `a ^ b` is compiled as `a ^ #b`, which
//! binds alike, and in the bytecode the `#` becomes a move.

use crate::code::{Instruction, op};

/// The source with a `#` behind each of the two operators.
pub fn add_guards(source: &[u8]) -> Vec<u8> {
    let mut guarded = Vec::with_capacity(source.len());
    for piece in pieces(source) {
        guarded.extend_from_slice(piece);
        guarded.extend(matches!(piece, b"^" | b"%").then_some(b'#'));
    }
    guarded
}

/// Splits a source into strings, comments and single bytes of code.
pub fn pieces(mut source: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        source.first()?;
        let len = piece_bytes(source).unwrap_or(source.len());
        source.split_off(..len)
    })
}

/// Makes a move of the last length before each of the two operators.
pub fn remove_guards(mut instructions: Vec<Instruction>) -> Vec<Instruction> {
    let (mut rest, mut length) = (instructions.iter_mut(), None);
    while let Some(it) = rest.next() {
        match it.op() {
            op::LENGTH => length = Some(it),
            op::POWER | op::MODULO if let Some(guard) = length.take() => guard.set_op(op::MOVE),
            // A number follows, not an instruction.
            op::SET_LIST if it.c() == 0 => _ = rest.next(),
            _ => {}
        }
    }
    instructions
}

/// How long the string or comment is that a source begins with, unless it has no end; else 1 (Lua 5.1 Reference
/// Manual, §2.1).
fn piece_bytes(source: &[u8]) -> Option<usize> {
    let comment = source.strip_prefix(b"--");
    if let Some(bracket) = closing_bracket(comment.unwrap_or(source)) {
        return Some(memchr::memmem::find(source, &bracket)? + bracket.len());
    }
    match source[0] {
        b'"' | b'\'' => quoted_bytes(source),
        _ if comment.is_some() => memchr::memchr2(b'\n', b'\r', source),
        _ => Some(1),
    }
}

/// `]==]`, if a source begins with `[==[`.
fn closing_bracket(source: &[u8]) -> Option<Vec<u8>> {
    let rest = source.strip_prefix(b"[")?;
    let level = rest.iter().position(|byte| *byte != b'=')?;
    (rest[level] == b'[').then(|| [b"]", &rest[..level], b"]"].concat())
}

fn quoted_bytes(source: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *source.get(at)? != source[0] {
        at += if source[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}
