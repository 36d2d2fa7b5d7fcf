//! A cursor over text, with the tokens that documents and paths have in common.

use super::value::Value;
use crate::errors::refuse;
use crate::{Error, Result};

pub struct Scanner<'t> {
    /// What the text is meant to be, for errors.
    what: &'static str,
    len: usize,
    rest: &'t str,
}

impl<'t> Scanner<'t> {
    pub fn new(what: &'static str, text: &'t [u8]) -> Result<Self> {
        let rest =
            str::from_utf8(text).map_err(|_| refuse(format!("ERR invalid {what}: not UTF-8")))?;
        Ok(Self { what, len: rest.len(), rest })
    }

    pub fn expected(&self, wanted: &str) -> Error {
        let (what, offset) = (self.what, self.len - self.rest.len());
        refuse(format!("ERR invalid {what}: expected {wanted} at offset {offset}")).into()
    }

    /// The next byte that is no blank.
    pub fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.rest.bytes().next()
    }

    /// Reads `token` if it is next, after blanks.
    #[inline]
    pub fn eat(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    pub fn require(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    pub fn finish(mut self) -> Result<()> {
        if self.peek().is_none() { Ok(()) } else { Err(self.expected("the end")) }
    }

    /// `takes` must say the same of all bytes beyond ASCII.
    pub fn take_while(&mut self, takes: impl Fn(u8) -> bool) -> &'t str {
        let len = self.rest.bytes().position(|byte| !takes(byte)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    /// Anything but an array or an object.
    pub fn scalar(&mut self) -> Result<Value> {
        match self.peek() {
            Some(b'"') => self.string("\"").map(Value::String),
            Some(b'-' | b'0'..=b'9') => self.number().ok_or_else(|| self.expected("a number")),
            _ if self.eat("true") => Ok(Value::Bool(true)),
            _ if self.eat("false") => Ok(Value::Bool(false)),
            _ if self.eat("null") => Ok(Value::Null),
            _ => Err(self.expected("a value")),
        }
    }

    /// See [`resp::number::rounding_steps`], of what is next.
    pub fn rounding_steps(&self) -> u64 {
        resp::number::rounding_steps(self.rest.as_bytes())
    }

    fn number(&mut self) -> Option<Value> {
        let text =
            self.take_while(|it| matches!(it, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
        // Rust reads `01`, `-.5` and `1.`, too.
        let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
        let begins_badly = matches!(digits, [b'0', b'0'..=b'9', ..] | [b'.', ..]);
        let point = digits.iter().position(|byte| *byte == b'.');
        if begins_badly || point.is_some_and(|at| !matches!(digits.get(at + 1), Some(b'0'..=b'9')))
        {
            return None;
        }
        let integer = text.parse().ok().filter(|_| text != "-0").and_then(Value::integer);
        integer.or_else(|| Value::double(text.parse().ok()?))
    }

    /// A string between two of `quote`.
    pub fn string(&mut self, quote: &str) -> Result<String> {
        self.require(quote)?;
        let (quote, mut string) = (quote.as_bytes()[0], String::new());
        loop {
            string.push_str(self.take_while(|byte| byte != quote && byte != b'\\' && byte >= b' '));
            match self.take(1).map(|next| next.as_bytes()[0]) {
                Some(b'\\') => {
                    string.push(self.escape(quote).ok_or_else(|| self.expected("an escape"))?)
                }
                Some(next) if next == quote => return Ok(string),
                _ => return Err(self.expected("the end of the string")),
            }
        }
    }

    /// What follows a backslash.
    fn escape(&mut self, quote: u8) -> Option<char> {
        match self.take(1)?.as_bytes()[0] {
            b'b' => Some('\x08'),
            b'f' => Some('\x0c'),
            b'n' => Some('\n'),
            b'r' => Some('\r'),
            b't' => Some('\t'),
            b'u' => self.code_point(),
            other => [quote, b'\\', b'/'].contains(&other).then_some(other.into()),
        }
    }

    /// One unit of UTF-16, or a pair of surrogates.
    fn code_point(&mut self) -> Option<char> {
        let first = self.code_unit()?;
        char::from_u32(first.into()).or_else(|| {
            self.take(2).filter(|next| *next == "\\u")?;
            char::decode_utf16([first, self.code_unit()?]).next()?.ok()
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        self.take(4)?
            .chars()
            .try_fold(0, |unit, digit| Some(unit << 4 | digit.to_digit(16)? as u16))
    }

    fn take(&mut self, bytes: usize) -> Option<&'t str> {
        let (taken, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        Some(taken)
    }
}
