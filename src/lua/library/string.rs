//! `string`.

use std::ops::Range;

use smallvec::smallvec;

use super::pattern::Matcher;
use super::{Args, Native, RESULTS_MAX, none, one};
use crate::value::{Text, Value, Values};
use crate::vm::{Buffer, Result, Vm, fail};

pub static FUNCTIONS: &[Native] = &[
    Native("byte", byte),
    Native("char", char),
    // As in Redis no bytecode can be loaded, so its signature is all that is given out.
    Native("dump", |_, args| args.callback(0).and_then(|_| one("\x1bLuaQ"))),
    Native("find", find),
    Native("format", super::format::format),
    Native("gfind", match_all),
    Native("gmatch", match_all),
    Native("gsub", substitute),
    Native("len", |vm, args| one(args.text(vm, 0)?.len())),
    Native("lower", |vm, args| convert(vm, args, |text| text.to_ascii_lowercase().into())),
    Native("match", match_first),
    Native("rep", repeat),
    Native("reverse", |vm, args| convert(vm, args, |text| text.iter().rev().copied().collect())),
    Native("sub", substring),
    Native("upper", |vm, args| convert(vm, args, |text| text.to_ascii_uppercase().into())),
];

/// The bytes from one position to another, which count from 1, or from the end if they are negative.
fn span(text: &[u8], first: i64, last: i64) -> Range<usize> {
    let len = text.len() as i64;
    let absolute = |at: i64| if at < 0 { len + at + 1 } else { at };
    let start = (absolute(first) - 1).clamp(0, len);
    start as usize..absolute(last).clamp(start, len) as usize
}

fn byte(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (text, first) = (args.text(vm, 0)?, args.integer_or(vm, 1, 1)?);
    let bytes = &text[span(&text, first, args.integer_or(vm, 2, first)?)];
    if bytes.len() >= RESULTS_MAX {
        return fail("stack overflow (string slice too long)");
    }
    Ok(bytes.iter().map(|byte| f64::from(*byte).into()).collect())
}

fn char(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let byte = |at| u8::try_from(args.integer(vm, at)?).or_else(|_| args.bad(at, "invalid value"));
    let bytes = (0..args.len()).map(byte).collect::<Result<Vec<u8>>>()?;
    one(vm.string(bytes)?)
}

fn convert(vm: &mut Vm<'_>, args: Args<'_>, convert: fn(&[u8]) -> Text) -> Result<Values> {
    let text = args.text(vm, 0)?;
    one(vm.make_string(text.len(), || convert(&text))?)
}

fn repeat(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (text, times) = (args.text(vm, 0)?, args.integer(vm, 1)?.max(0) as usize);
    one(vm.make_string(text.len().saturating_mul(times), || text.repeat(times).into())?)
}

fn substring(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let text = args.text(vm, 0)?;
    let span = span(&text, args.integer(vm, 1)?, args.integer_or(vm, 2, -1)?);
    one(vm.string(&text[span])?)
}

/// Text, pattern, and where to begin.
fn search(vm: &mut Vm<'_>, args: Args<'_>) -> Result<(Text, Text, usize)> {
    let (text, pattern) = (args.text(vm, 0)?, args.text(vm, 1)?);
    let from = span(&text, args.integer_or(vm, 2, 1)?, -1).start;
    Ok((text, pattern, from))
}

fn find(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (text, pattern, from) = search(vm, args)?;
    vm.spend(8 * pattern.len())?;
    let mut matcher = Matcher::new(vm, &text);
    let found = if args.get(3).is_true() || !pattern.iter().any(|it| b"^$*+?.([%-".contains(it)) {
        // Afterwards, or splitting a text would cost its square. The time is linear, and the text is paid for.
        let skipped = memchr::memmem::find(&text[from..], &pattern);
        let searched = skipped.unwrap_or(text.len() - from);
        matcher.vm.spend(matcher.vm.rate(searched, searched / 5))?;
        skipped.map(|skipped| from + skipped..from + skipped + pattern.len())
    } else {
        matcher.find(&pattern, from)?
    };
    let Some(found) = found else { return one(Value::Nil) };
    let mut results: Values = smallvec![(found.start + 1).into(), found.end.into()];
    if matcher.has_captures() {
        results.extend(matcher.captures(&found)?);
    }
    Ok(results)
}

fn match_first(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (text, pattern, from) = search(vm, args)?;
    let mut matcher = Matcher::new(vm, &text);
    matcher.find(&pattern, from)?.map_or_else(|| one(Value::Nil), |found| matcher.captures(&found))
}

fn match_all(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    static NEXT: Native = Native("gmatch", match_next);
    let state =
        vec![Value::String(args.text(vm, 0)?), Value::String(args.text(vm, 1)?), 0.0.into()];
    one(Value::Bound(&NEXT, vm.new_table(state)?))
}

fn match_next(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let state = args.table(0)?;
    let parts = [1.0, 2.0, 3.0].map(|key| vm.table(state).get(&key.into()));
    let [Value::String(text), Value::String(pattern), Value::Number(from)] = parts else {
        return none();
    };
    let mut matcher = Matcher::new(vm, &text);
    let Some(found) = matcher.first(&pattern, from as usize..text.len() + 1)? else {
        return none();
    };
    matcher.vm.raw_set(state, 3.0.into(), after(&found).into())?;
    matcher.captures(&found)
}

/// Where the match after this one is looked for.
fn after(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn substitute(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let (text, pattern, with) = (args.text(vm, 0)?, args.text(vm, 1)?, args.get(2));
    if !(with.is_text() || with.is_function() || matches!(with, Value::Table(_))) {
        return args.bad(2, "string/function/table expected");
    }
    let most = args.integer_or(vm, 3, i64::MAX)?;
    let most = if pattern.starts_with(b"^") { most.min(1) } else { most };
    let mut matcher = Matcher::new(vm, &text);
    let (mut out, mut copied, mut from, mut count) = (Buffer::default(), 0, 0, 0);
    while count < most
        && let Some(found) = matcher.find(&pattern, from)?
    {
        matcher.vm.append(&mut out, &text[copied..found.start])?;
        replace(&mut matcher, &found, with, &mut out)?;
        (copied, from, count) = (found.end, after(&found), count + 1);
    }
    vm.append(&mut out, &text[copied..])?;
    Ok(smallvec![vm.finish(out)?, count.into()])
}

fn replace(
    matcher: &mut Matcher<'_, '_>,
    found: &Range<usize>,
    with: &Value,
    out: &mut Buffer,
) -> Result<()> {
    if let Some(template) = matcher.vm.text_of(with)? {
        return expand(matcher, found, &template, out);
    }
    let value = if with.is_function() {
        let captures = matcher.captures(found)?;
        matcher.vm.call(with, captures)?.into_iter().next().unwrap_or_default()
    } else {
        let key = matcher.capture(0, found)?;
        matcher.vm.index(with.clone(), &key)?
    };
    match matcher.vm.text_of(&value)? {
        Some(text) => matcher.vm.append(out, text),
        None if value.is_true() => {
            fail(format!("invalid replacement value (a {})", value.type_name()))
        }
        None => matcher.vm.append(out, &matcher.text[found.clone()]),
    }
}

/// Puts captures in the place of `%1` and its like.
fn expand(
    matcher: &mut Matcher<'_, '_>,
    found: &Range<usize>,
    template: &[u8],
    out: &mut Buffer,
) -> Result<()> {
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
            Some(b'0') => matcher.vm.append(out, &matcher.text[found.clone()])?,
            Some(digit @ b'1'..=b'9') => {
                let capture = matcher.capture(usize::from(digit - b'1'), found)?;
                let text = matcher.vm.text_of(&capture)?;
                matcher.vm.append(out, text.unwrap_or_default())?;
            }
            escaped => matcher.vm.append(out, [escaped.unwrap_or(byte)])?,
        }
    }
    Ok(())
}
