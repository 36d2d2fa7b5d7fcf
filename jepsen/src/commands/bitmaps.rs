//! Strings seen as bits, the highest bit of each byte first.

use super::state::Moment;
use super::strings::{BYTES_MAX, SYNTAX, bytes, integer, part_of, span};
use super::{Answer, Answered, Command, Word, read, write};
use crate::client::Reply;
use std::ops::Range;

const OFFSET: &str = "ERR bit offset is not an integer or out of range";
const NO_BIT: &str = "ERR bit is not an integer or out of range";
const NOT_OF_ONE: &str = "ERR BITOP NOT must be called with a single source key.";
const NO_FIELD: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not \
    supported but i64 is.";

/// One row a command.
pub(super) const ROWS: &[Command] = &[
    read("getbit", "key spot", |it, args| {
        let at = spot(&args[1])?;
        Answer::count(bits(&bytes(it, &args[0])?).get(at).copied().unwrap_or(false).into())
    }),
    // A start without an end is not generated: for a missing key, its reply depends on the version of the server.
    read("bitcount", "key | key index index | key index index BIT", |it, args| {
        let bits = bits(&bytes(it, &args[0])?);
        let part = range(&args[1..], bits.len(), part_of)?;
        Answer::count(bits[part].iter().filter(|bit| **bit).count())
    }),
    read("bitpos", "key 0 | key 1 | key 0 index | key 1 index index | key 0 index index BIT", find),
    write("setbit", "key spot bit", |it, args| {
        let (at, new) = (spot(&args[1])?, bit(&args[2])?);
        let mut all = bits(&bytes(it, &args[0])?);
        grow(&mut all, at + 1);
        let old = std::mem::replace(&mut all[at], new);
        it.edit(&args[0], packed(&all));
        Answer::count(old.into())
    }),
    write(
        "bitop",
        "AND key key key | OR key key key | XOR key key key | NOT key key | NOT key key key",
        combine,
    ),
    write(
        "bitfield",
        "key GET field spot | key SET field spot integer | key INCRBY field spot integer | \
         key SET u8 #1 integer GET u8 #1 | key OVERFLOW SAT INCRBY i8 spot integer | \
         key OVERFLOW FAIL INCRBY u5 spot integer SET u5 spot integer",
        fields,
    ),
    read("bitfield_ro", "key GET field spot | key GET u8 #1 GET i13 spot", fields),
];

fn bits(bytes: &[u8]) -> Vec<bool> {
    bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1 == 1)).collect()
}

fn packed(bits: &[bool]) -> Word {
    let byte = |bits: &[bool]| bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit));
    bits.chunks(8).map(byte).collect()
}

/// To so many bits at least, in whole bytes.
fn grow(bits: &mut Vec<bool>, length: usize) {
    bits.resize(bits.len().max(length.next_multiple_of(8)), false);
}

fn spot(text: &[u8]) -> Result<usize, &'static str> {
    let at = integer(text).ok().and_then(|at| u64::try_from(at).ok());
    at.filter(|at| at / 8 < BYTES_MAX).map(|at| at as usize).ok_or(OFFSET)
}

fn bit(text: &[u8]) -> Result<bool, &'static str> {
    match text {
        b"0" => Ok(false),
        b"1" => Ok(true),
        _ => Err(NO_BIT),
    }
}

/// Which bits `[from [to [BIT]]]` are of so many.
fn range(
    args: &[Word],
    length: usize,
    among: fn(i64, i64, usize) -> Range<usize>,
) -> Result<Range<usize>, &'static str> {
    let place = |at: usize, missing| args.get(at).map_or(Ok(missing), |text| integer(text));
    let unit = if args.len() > 2 { 1 } else { 8 };
    let part = among(place(0, 0)?, place(1, -1)?, length / unit);
    Ok(part.start * unit..part.end * unit)
}

fn find(it: &mut Moment<'_>, args: &[Word]) -> Answered {
    let wanted = bit(&args[1])?;
    if it.get(&args[0]).is_none() {
        return Answer::integer(if wanted { -1 } else { 0 });
    }
    let bits = bits(&bytes(it, &args[0])?);
    let part = range(&args[2..], bits.len(), span)?;
    let found = bits[part.clone()].iter().position(|bit| *bit == wanted);
    match found {
        Some(at) => Answer::count(part.start + at),
        // Without an end, the string is followed by clear bits for ever.
        None if !wanted && args.len() < 4 && !part.is_empty() => Answer::count(bits.len()),
        None => Answer::integer(-1),
    }
}

fn combine(it: &mut Moment<'_>, args: &[Word]) -> Answered {
    let (operation, to, from) = (&args[0][..], &args[1], &args[2..]);
    if operation == b"NOT" && from.len() > 1 {
        return Err(NOT_OF_ONE.to_owned());
    }
    let sources = from.iter().map(|key| bytes(it, key)).collect::<Result<Vec<Word>, _>>()?;
    let length = sources.iter().map(Vec::len).max().unwrap_or(0);
    let byte = |at: usize| {
        let bytes = sources.iter().map(|source| source.get(at).copied().unwrap_or(0));
        let combined = bytes.reduce(|a, b| match operation {
            b"AND" => a & b,
            b"OR" => a | b,
            _ => a ^ b,
        });
        let combined = combined.unwrap_or(0);
        if operation == b"NOT" { !combined } else { combined }
    };
    let result: Word = (0..length).map(byte).collect();
    if result.is_empty() {
        it.remove(to);
    } else {
        it.set(to, result);
    }
    Answer::count(length)
}

/// An integer of so many bits in a string.
#[derive(Clone, Copy)]
struct Field {
    signed: bool,
    width: usize,
    at: usize,
}

impl Field {
    fn new(kind: &[u8], at: &[u8]) -> Result<Self, &'static str> {
        let (signed, width) = match kind.split_first() {
            Some((b'i', width)) => (true, integer(width)),
            Some((b'u', width)) => (false, integer(width)),
            _ => return Err(NO_FIELD),
        };
        let width_max = if signed { 64 } else { 63 };
        let width = width.ok().filter(|width| (1..=width_max).contains(width)).ok_or(NO_FIELD)?;
        let width = width as usize;
        let at = match at.strip_prefix(b"#") {
            Some(number) => spot(number)? * width,
            None => spot(at)?,
        };
        Ok(Self { signed, width, at })
    }

    fn limits(self) -> (i128, i128) {
        let magnitude = 1 << (self.width - usize::from(self.signed));
        if self.signed { (-magnitude, magnitude - 1) } else { (0, magnitude - 1) }
    }

    /// What its lowest bits are.
    fn wrapped(self, number: i128) -> i128 {
        let low = number.rem_euclid(1 << self.width);
        if low > self.limits().1 { low - (1 << self.width) } else { low }
    }

    fn get(self, bits: &[bool]) -> i128 {
        let all = (self.at..self.at + self.width).map(|at| bits.get(at).copied().unwrap_or(false));
        self.wrapped(all.fold(0, |number, bit| number << 1 | i128::from(bit)))
    }

    fn set(self, bits: &mut [bool], number: i128) {
        for place in 0..self.width {
            bits[self.at + place] = number >> (self.width - 1 - place) & 1 == 1;
        }
    }

    /// What is stored instead of a number, if anything is.
    fn fit(self, number: i128, overflow: &[u8]) -> Option<i128> {
        let (min, max) = self.limits();
        match overflow {
            b"SAT" => Some(number.clamp(min, max)),
            b"FAIL" => Some(number).filter(|number| (min..=max).contains(number)),
            _ => Some(self.wrapped(number)),
        }
    }
}

/// One step of BITFIELD.
struct Step<'a> {
    field: Field,
    /// What SET or INCRBY was given; nothing for GET.
    change: Option<(bool, i64)>,
    overflow: &'a [u8],
}

fn steps(mut args: &[Word]) -> Result<Vec<Step<'_>>, &'static str> {
    let (mut steps, mut overflow) = (Vec::new(), &b"WRAP"[..]);
    while let [verb, first, rest @ ..] = args {
        args = rest;
        if verb == b"OVERFLOW" {
            overflow = first;
            continue;
        }
        let (at, rest) = rest.split_first().ok_or(SYNTAX)?;
        let (field, mut change) = (Field::new(first, at)?, None);
        args = rest;
        if verb != b"GET" {
            let (number, rest) = rest.split_first().ok_or(SYNTAX)?;
            change = Some((verb == b"SET", integer(number)?));
            args = rest;
        }
        steps.push(Step { field, change, overflow });
    }
    Ok(steps)
}

impl Step<'_> {
    fn take(&self, bits: &mut [bool]) -> Option<i128> {
        let (field, old) = (self.field, self.field.get(bits));
        let Some((sets, number)) = self.change else { return Some(old) };
        let wanted = match (sets, field.signed) {
            // Without a sign, a negative number is a very large one.
            (true, false) => i128::from(number.cast_unsigned()),
            (true, true) => number.into(),
            (false, _) => old + i128::from(number),
        };
        let new = field.fit(wanted, self.overflow)?;
        field.set(bits, new);
        Some(if sets { old } else { new })
    }
}

/// A string grows for whatever may be written, whether it is in the end or not.
fn fields(it: &mut Moment<'_>, args: &[Word]) -> Answered {
    let steps = steps(&args[1..])?;
    let mut all = bits(&bytes(it, &args[0])?);
    let writes = steps.iter().filter(|step| step.change.is_some());
    let end = writes.map(|step| step.field.at + step.field.width).max();
    end.into_iter().for_each(|end| grow(&mut all, end));
    let replies = steps.iter().map(|step| step.take(&mut all));
    let reply = |number: Option<i128>| match number.and_then(|it| i64::try_from(it).ok()) {
        Some(number) => Reply::Integer(number),
        None => Reply::Nil,
    };
    let replies = replies.map(reply).collect();
    if end.is_some() {
        it.edit(&args[0], packed(&all));
    }
    Ok(Answer::Is(Reply::Array(replies)))
}
