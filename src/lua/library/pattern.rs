//! Patterns (Lua 5.1 Reference Manual, §5.4.1), by backtracking. That may take any time, so every attempt is charged.

use std::ops::Range;

use crate::value::{Value, Values};
use crate::vm::{Result, Vm, fail};

const CAPTURES_MAX: usize = 32;
/// Repetitions and parentheses in one pattern: each is a level of recursion.
const DEPTH_MAX: usize = 200;

#[derive(Clone)]
enum Capture {
    Open(usize),
    Closed(Range<usize>),
    Position(usize),
}

/// Where a match ends, if there is one.
type End = Result<Option<usize>>;

/// Looks for patterns in one text.
pub struct Matcher<'m, 'a> {
    pub vm: &'m mut Vm<'a>,
    pub text: &'m [u8],
    captures: Vec<Capture>,
    depth: usize,
}

impl<'m, 'a> Matcher<'m, 'a> {
    pub fn new(vm: &'m mut Vm<'a>, text: &'m [u8]) -> Self {
        Self { vm, text, captures: Vec::new(), depth: 0 }
    }

    /// The first match from a place on; with `^`, only at that place.
    pub fn find(&mut self, pattern: &[u8], from: usize) -> Result<Option<Range<usize>>> {
        match pattern {
            [b'^', pattern @ ..] => self.first(pattern, from..from + 1),
            _ => self.first(pattern, from..self.text.len() + 1),
        }
    }

    /// The first match that begins at one of some places.
    pub fn first(&mut self, pattern: &[u8], starts: Range<usize>) -> Result<Option<Range<usize>>> {
        self.captures.clear();
        for start in starts {
            if let Some(end) = self.attempt(pattern, start)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    pub fn has_captures(&self) -> bool {
        !self.captures.is_empty()
    }

    /// The captures of the last match; all of it, if there are none.
    pub fn captures(&mut self, whole: &Range<usize>) -> Result<Values> {
        (0..self.captures.len().max(1)).map(|number| self.capture(number, whole)).collect()
    }

    pub fn capture(&mut self, number: usize, whole: &Range<usize>) -> Result<Value> {
        let range = match self.captures.get(number) {
            Some(Capture::Closed(range)) => range,
            Some(Capture::Position(at)) => return Ok((at + 1).into()),
            Some(Capture::Open(_)) => return fail("unfinished capture"),
            None if number == 0 => whole,
            None => return fail("invalid capture index"),
        };
        Ok(self.vm.string(&self.text[range.clone()])?)
    }

    /// Leaves the captures as they were, unless it matches.
    fn attempt(&mut self, pattern: &[u8], at: usize) -> End {
        if self.depth == DEPTH_MAX {
            return fail("pattern too complex");
        }
        self.depth += 1;
        let end = self.items(pattern, at);
        self.depth -= 1;
        end
    }

    fn items(&mut self, mut pattern: &[u8], mut at: usize) -> End {
        loop {
            self.vm.spend(20)?;
            let (end, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => return self.open(Capture::Position(at), rest, at),
                [b'(', rest @ ..] => return self.open(Capture::Open(at), rest, at),
                [b')', rest @ ..] => return self.close(rest, at),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(*open, *close, at)?, rest),
                [b'%', b'b', ..] => return fail("unbalanced pattern"),
                [b'%', b'f', b'[', ..] => {
                    let (class, rest) = self.split_class(&pattern[2..])?;
                    let has =
                        |at| contains(class, self.text.get::<usize>(at).copied().unwrap_or(0));
                    ((has(at) && !has(at.wrapping_sub(1))).then_some(at), rest)
                }
                [b'%', b'f', ..] => return fail("missing '[' after '%f' in pattern"),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.again(*digit, at)?, rest),
                _ => match self.split_class(pattern)? {
                    (class, [b'-', rest @ ..]) => return self.shortest(class, rest, at),
                    (class, [times @ (b'*' | b'+' | b'?'), rest @ ..]) => {
                        return self.longest(class, *times, rest, at);
                    }
                    (class, rest) => (self.is_at(class, at)?.then_some(at + 1), rest),
                },
            };
            let Some(end) = end else { return Ok(None) };
            (pattern, at) = (rest, end);
        }
    }

    /// The class of characters that a pattern begins with, and what follows it.
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> Result<(&'p [u8], &'p [u8])> {
        let mut end = match pattern {
            [b'%'] => return fail("malformed pattern (ends with '%')"),
            [b'%', ..] => return Ok(pattern.split_at(2)),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(pattern.split_at(1)),
        };
        while let Some(byte) = pattern.get(end) {
            self.vm.spend(3)?;
            end += if *byte == b'%' { 2 } else { 1 };
            if pattern.get(end) == Some(&b']') {
                return Ok(pattern.split_at(end + 1));
            }
        }
        fail("malformed pattern (missing ']')")
    }

    fn is_at(&mut self, class: &[u8], at: usize) -> Result<bool> {
        self.vm.spend(3 + class.len())?;
        Ok(self.text.get(at).is_some_and(|byte| contains(class, *byte)))
    }

    fn longest(&mut self, class: &[u8], times: u8, rest: &[u8], at: usize) -> End {
        let mut last = at;
        while (times != b'?' || last == at) && self.is_at(class, last)? {
            last += 1;
        }
        let mut ends = (at + usize::from(times == b'+')..=last).rev();
        ends.find_map(|end| self.attempt(rest, end).transpose()).transpose()
    }

    fn shortest(&mut self, class: &[u8], rest: &[u8], mut at: usize) -> End {
        loop {
            let end = self.attempt(rest, at)?;
            if end.is_some() || !self.is_at(class, at)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, rest: &[u8], at: usize) -> End {
        if self.captures.len() == CAPTURES_MAX {
            return fail("too many captures");
        }
        self.captures.push(capture);
        let end = self.attempt(rest, at)?;
        self.captures.pop_if(|_| end.is_none());
        Ok(end)
    }

    fn close(&mut self, rest: &[u8], at: usize) -> End {
        let last = self.captures.iter().enumerate().rfind(|(_, it)| matches!(it, Capture::Open(_)));
        let Some((number, &Capture::Open(start))) = last else {
            return fail("invalid pattern capture");
        };
        self.captures[number] = Capture::Closed(start..at);
        let end = self.attempt(rest, at)?;
        if end.is_none() {
            self.captures[number] = Capture::Open(start);
        }
        Ok(end)
    }

    /// `%b()`
    fn balanced(&mut self, open: u8, close: u8, at: usize) -> End {
        let Some(inside) = self.text[at..].strip_prefix(&[open]) else { return Ok(None) };
        let mut depth = 1;
        for (end, byte) in (at + 2..).zip(inside) {
            self.vm.spend(2)?;
            depth += if *byte == close { -1 } else { i64::from(*byte == open) };
            if depth == 0 {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// `%1`
    fn again(&mut self, digit: u8, at: usize) -> End {
        let before = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            Some(Capture::Closed(range)) => &self.text[range.clone()],
            Some(Capture::Position(_)) => return Ok(None),
            _ => return fail("invalid capture index"),
        };
        self.vm.spend(before.len() / 8)?;
        Ok(self.text[at..].starts_with(before).then_some(at + before.len()))
    }
}

fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_of(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in(set, byte),
        [b'[', set @ .., b']'] => is_in(set, byte),
        _ => class == [byte],
    }
}

fn is_in(mut set: &[u8], byte: u8) -> bool {
    let mut is_found = false;
    while !is_found {
        (is_found, set) = match set {
            [] => break,
            [b'%', letter, rest @ ..] => (is_of(*letter, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [single, rest @ ..] => (*single == byte, rest),
        };
    }
    is_found
}

/// Whether a byte is of the class that `%` and a letter name.
fn is_of(letter: u8, byte: u8) -> bool {
    let is = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is != letter.is_ascii_uppercase()
}
