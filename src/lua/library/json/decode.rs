//! `cjson.decode`. Strings are bytes: they need not be UTF-8.

use super::{DEPTH_MAX, ESCAPES};
use crate::library::format::{skip, take_while};
use crate::library::{Args, one};
use crate::number;
use crate::value::{Value, Values};
use crate::vm::{Result, Vm, fail};

pub fn decode(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [_] = args.values else { return args.bad(0, "expected 1 argument") };
    let text = args.text(vm, 0)?;
    vm.spend(vm.rate(8, 2) * text.len())?;
    let mut decoder = Decoder { vm, rest: &text, len: text.len(), token: Token::End, start: 0 };
    decoder.advance()?;
    let value = decoder.value(1)?;
    if matches!(decoder.token, Token::End) { one(value) } else { decoder.expected("the end") }
}

enum Token {
    Scalar(Value),
    Punctuation(u8),
    Invalid(&'static str),
    End,
}

impl Token {
    fn name(&self) -> &'static str {
        match self {
            Self::Scalar(Value::String(_)) => "T_STRING",
            Self::Scalar(Value::Number(_)) => "T_NUMBER",
            Self::Scalar(Value::Bool(_)) => "T_BOOLEAN",
            Self::Scalar(_) => "T_NULL",
            Self::Punctuation(b'{') => "T_OBJ_BEGIN",
            Self::Punctuation(b'}') => "T_OBJ_END",
            Self::Punctuation(b'[') => "T_ARR_BEGIN",
            Self::Punctuation(b']') => "T_ARR_END",
            Self::Punctuation(b':') => "T_COLON",
            Self::Punctuation(_) => "T_COMMA",
            Self::Invalid(why) => why,
            Self::End => "T_END",
        }
    }
}

struct Decoder<'d, 'a> {
    vm: &'d mut Vm<'a>,
    /// What follows the token in hand.
    rest: &'d [u8],
    len: usize,
    token: Token,
    /// Where that token begins, counted from 1.
    start: usize,
}

impl Decoder<'_, '_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        let is_too_deep = depth > self.vm.settings.json.decode_depth.min(DEPTH_MAX);
        let value = match &self.token {
            Token::Scalar(value) => value.clone(),
            Token::Punctuation(b'[' | b'{') if is_too_deep => {
                let at = self.start;
                return fail(format!(
                    "Found too many nested data structures ({depth}) at character {at}"
                ));
            }
            Token::Punctuation(b'[') => self.table(b']', "comma or array end", depth)?,
            Token::Punctuation(b'{') => self.table(b'}', "comma or object end", depth)?,
            _ => return self.expected("value"),
        };
        self.advance().map(|()| value)
    }

    fn table(&mut self, end: u8, separator: &str, depth: usize) -> Result<Value> {
        let (table, mut count) = (self.vm.new_table(Vec::new())?, 0_usize);
        self.advance()?;
        while !self.is_at(end) {
            if count > 0 {
                self.pass(b',', separator)?;
            }
            count += 1;
            let key = if end == b']' { count.into() } else { self.key()? };
            let value = self.value(depth + 1)?;
            self.vm.raw_set(&table, key, value)?;
        }
        if end == b']' && self.vm.settings.json.marks_arrays {
            let metatable = self.vm.shared.array_metatable.clone();
            self.vm.table_mut(&table)?.metatable = metatable;
        }
        Ok(table.into())
    }

    fn key(&mut self) -> Result<Value> {
        let Token::Scalar(Value::String(_)) = self.token else {
            return self.expected("object key string");
        };
        let key = self.value(0)?;
        self.pass(b':', "colon").map(|()| key)
    }

    fn is_at(&self, punctuation: u8) -> bool {
        matches!(self.token, Token::Punctuation(it) if it == punctuation)
    }

    fn pass(&mut self, punctuation: u8, name: &str) -> Result<()> {
        if self.is_at(punctuation) { self.advance() } else { self.expected(name) }
    }

    fn expected<T>(&self, what: &str) -> Result<T> {
        fail(format!("Expected {what} but found {} at character {}", self.token.name(), self.start))
    }

    fn position(&self) -> usize {
        self.len - self.rest.len() + 1
    }

    fn advance(&mut self) -> Result<()> {
        self.vm.spend(self.vm.rate(0, 40))?;
        take_while(&mut self.rest, |byte| b" \t\r\n".contains(byte));
        self.start = self.position();
        self.token = match *self.rest {
            [] | [0, ..] => Token::End,
            [b'"', ..] => self.string()?,
            [byte @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ref rest @ ..] => {
                self.rest = rest;
                Token::Punctuation(byte)
            }
            _ => {
                self.vm.spend(resp::number::rounding_steps(self.rest) as usize)?;
                self.word()
            }
        };
        Ok(())
    }

    fn word(&mut self) -> Token {
        let word =
            take_while(&mut self.rest, |it| it.is_ascii_alphanumeric() || b"+-.".contains(it));
        let is_standard = match word.strip_prefix(b"-").unwrap_or(word) {
            [b'0', b'0'..=b'9' | b'x' | b'X', ..] => false,
            digits => digits.first().is_some_and(u8::is_ascii_digit),
        };
        let is_allowed =
            is_standard || self.vm.settings.json.decodes_invalid && !word.starts_with(b".");
        Token::Scalar(match word {
            b"true" => Value::Bool(true),
            b"false" => Value::Bool(false),
            b"null" => Value::Null,
            _ if is_allowed && let Some(value) = number::parse(word) => Value::Number(value),
            [b'-' | b'0'..=b'9', ..] => return Token::Invalid("invalid number"),
            _ => return Token::Invalid("invalid token"),
        })
    }

    fn string(&mut self) -> Result<Token> {
        skip(&mut self.rest, b'"');
        let mut text = Vec::new();
        let why = loop {
            text.extend(take_while(&mut self.rest, |byte| !matches!(byte, b'"' | b'\\' | 0)));
            if skip(&mut self.rest, b'"') {
                return Ok(Token::Scalar(self.vm.string(text)?));
            }
            match unescape(self.rest) {
                Ok((meant, rest)) => {
                    self.vm.spend(self.vm.rate(0, 10))?;
                    text.extend(meant.encode_utf8(&mut [0; 4]).bytes());
                    self.rest = rest;
                }
                Err(why) => break why,
            }
        };
        self.start = self.position();
        Ok(Token::Invalid(why))
    }
}

/// What the escape stands for that a text begins with, and what follows it.
fn unescape(mut text: &[u8]) -> Result<(char, &[u8]), &'static str> {
    match text {
        [b'\\', b'u', ..] => {
            let units = std::iter::from_fn(|| {
                let digits = text.split_off(..6)?.strip_prefix(b"\\u")?;
                Some(number::parse_digits(digits, 16)? as u16)
            });
            let meant = char::decode_utf16(units).next().and_then(Result::ok);
            Ok((meant.ok_or("invalid unicode escape code")?, text))
        }
        [b'\\', letter, rest @ ..] => {
            let escape = ESCAPES.iter().find(|(known, _)| known == letter);
            Ok((escape.ok_or("invalid escape code")?.1.into(), rest))
        }
        _ => Err("unexpected end of string"),
    }
}
