//! Finds where the things in a file of RDB end, without decoding them, and keeps their bytes until they are taken.
//!
//! Invariants
//! * Nothing is reserved because the file announces it, and what is kept has a limit.
//! * No byte is consumed beyond what was asked for: something else may follow the file.

use std::fmt::Display;
use std::io::{self, BufRead, ErrorKind};

use bytes::Bytes;

use super::input::{ENCODED, INT8, INT16, INT32, Input, LENGTH32, LENGTH64, LZF};
use super::module::{BUFFER, DOUBLE, END, FLOAT, SIGNED, UNSIGNED};
use super::part::{ELEMENT_WEIGHT, steps};
use super::stream::RELEASED_CONSUMER;
use super::{FOOTER_BYTES, Output, STREAM_1, STREAM_3, STREAM_4, STREAM_5, crc64};

/// Beside the longest string, so much may be kept.
const SLACK_BYTES: u64 = 1 << 20;
const COPIED_BYTES_MAX: usize = 4 << 10;

pub struct Scanner<R> {
    input: R,
    /// Of all that was read.
    pub checksum: u64,
    offset: u64,
    pub kept: Vec<u8>,
    /// What that unpacks to, as a [`super::Part`] counts it.
    pub weight: usize,
    bytes_max: u64,
}

impl<R: BufRead> Scanner<R> {
    pub fn new(input: R, string_bytes_max: u64) -> Self {
        let bytes_max = string_bytes_max + SLACK_BYTES;
        Self { input, checksum: 0, offset: 0, kept: Vec::new(), weight: 0, bytes_max }
    }

    /// What is wrong, and where.
    pub fn damage(&self, what: impl Display) -> io::Error {
        io::Error::new(ErrorKind::InvalidData, format!("{what}, at byte {}", self.offset))
    }

    /// All that was read since it was last taken or forgotten.
    pub fn take(&mut self) -> Bytes {
        // To copy a little costs less than to grow new room, step by step.
        let taken = match self.kept.capacity() {
            ..=COPIED_BYTES_MAX => Bytes::copy_from_slice(&self.kept),
            _ => std::mem::take(&mut self.kept).into(),
        };
        self.forget();
        taken
    }

    pub fn forget(&mut self) {
        self.weight = 0;
        self.kept.clear();
    }

    /// Reads something of which nothing is kept.
    pub fn aside<T>(&mut self, read: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let (kept, weight) = (self.kept.len(), self.weight);
        let value = read(self)?;
        self.kept.truncate(kept);
        self.weight = weight;
        Ok(value)
    }

    fn check_size(&self, bytes: u64) -> io::Result<()> {
        let why = "a value is too large to be held, or its length is damaged";
        if bytes > self.bytes_max { Err(self.damage(why)) } else { Ok(()) }
    }

    pub fn bytes(&mut self, count: u64) -> io::Result<()> {
        let end = count.saturating_add(self.kept.len() as u64);
        self.check_size(end)?;
        while let missing @ 1.. = end as usize - self.kept.len() {
            let come = self.input.fill_buf()?;
            if come.is_empty() {
                let why = format!("the data is cut short, at byte {}", self.offset);
                return Err(io::Error::new(ErrorKind::UnexpectedEof, why));
            }
            let count = missing.min(come.len());
            self.checksum = crc64::update(self.checksum, &come[..count]);
            self.kept.extend_from_slice(&come[..count]);
            self.input.consume(count);
            self.offset += count as u64;
        }
        Ok(())
    }

    pub fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.bytes(N as u64)?;
        Ok(*self.kept.last_chunk().expect("so many were just read"))
    }

    pub fn byte(&mut self) -> io::Result<u8> {
        self.array().map(|[byte]| byte)
    }

    pub fn length(&mut self) -> io::Result<u64> {
        let first = self.byte()?;
        self.length_from(first)
    }

    pub fn lengths(&mut self, count: usize) -> io::Result<()> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    fn length_from(&mut self, first: u8) -> io::Result<u64> {
        Ok(match first >> 6 {
            0 => first.into(),
            1 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            _ if first == LENGTH32 => u32::from_be_bytes(self.array()?).into(),
            _ if first == LENGTH64 => u64::from_be_bytes(self.array()?),
            _ => return Err(self.damage("a length is damaged")),
        })
    }

    pub fn string(&mut self) -> io::Result<()> {
        let first = self.byte()?;
        let (stored, unpacked) = match first ^ ENCODED {
            INT8 => (1, 1),
            INT16 => (2, 2),
            INT32 => (4, 4),
            LZF => (self.length()?, self.length()?),
            _ => self.length_from(first).map(|length| (length, length))?,
        };
        self.check_size(unpacked.max(stored))?;
        self.weight += unpacked.max(stored) as usize + ELEMENT_WEIGHT;
        self.bytes(stored)
    }

    /// A string as what it stands for. Nothing is kept afterwards.
    pub fn text(&mut self) -> io::Result<Bytes> {
        self.forget();
        self.string()?;
        let text = Input::new(self.take(), &steps()).string();
        text.ok_or_else(|| self.damage("a string is damaged"))
    }

    /// A number, and so many times what `read` reads.
    pub fn each(&mut self, mut read: impl FnMut(&mut Self) -> io::Result<()>) -> io::Result<()> {
        (0..self.length()?).try_for_each(|_| read(self))
    }

    /// The next thing that a module has written. False at their end.
    pub fn module_item(&mut self) -> io::Result<bool> {
        match self.length()? {
            END => return Ok(false),
            SIGNED | UNSIGNED => self.lengths(1)?,
            FLOAT => self.bytes(4)?,
            DOUBLE => self.bytes(8)?,
            BUFFER => self.string()?,
            _ => return Err(self.damage("the data of a module is damaged")),
        }
        Ok(true)
    }

    /// All of them, of which nothing is kept.
    pub fn skip_module_items(&mut self) -> io::Result<()> {
        while self.aside(Self::module_item)? {}
        Ok(())
    }

    /// Skips the global state of a module. Returns whether it has content: an unused module writes only zeros.
    pub fn skip_module_state(&mut self) -> io::Result<bool> {
        let mut has_content = false;
        self.forget();
        while self.module_item()? {
            has_content |= self.kept[1..].iter().any(|byte| *byte != 0);
            self.forget();
        }
        Ok(has_content)
    }

    /// An array of Redis 8.8, of which nothing is kept.
    pub fn skip_array(&mut self) -> io::Result<()> {
        let (count, has_cursor) = (self.length()?, self.length()? != 0);
        self.lengths(has_cursor.into())?;
        let element = |it: &mut Self| match (it.length()?, it.length()?) {
            // An integer, or a double.
            (_index, 1 | 2) => it.bytes(8),
            _ => it.string(),
        };
        (0..count).try_for_each(|_| self.aside(element))
    }

    /// What follows the entries of a stream of some kind. With `downgrades`, it is kept as [`STREAM_3`] at most.
    pub fn stream_end(&mut self, kind: u8, downgrades: bool) -> io::Result<()> {
        self.lengths(if kind == STREAM_1 { 3 } else { 8 })?;
        self.each(|it| it.group(kind, downgrades))?;
        match kind {
            ..STREAM_4 => Ok(()),
            _ if downgrades => self.aside(Self::producers),
            _ => self.producers(),
        }
    }

    fn group(&mut self, kind: u8, downgrades: bool) -> io::Result<()> {
        self.string()?;
        self.lengths(if kind == STREAM_1 { 2 } else { 3 })?;
        self.each(|it| it.bytes(16 + 8).and_then(|()| it.lengths(1)))?;
        let (mut consumers, at) = (self.aside(Self::length)?, self.kept.len());
        for _ in 0..consumers {
            self.string()?;
            self.bytes(if kind < STREAM_3 { 8 } else { 16 })?;
            self.each(|it| it.bytes(16))?;
        }
        if kind == STREAM_5 && downgrades {
            consumers += u64::from(self.released()?);
        } else if kind == STREAM_5 {
            self.each(|it| it.bytes(16))?;
        }
        self.kept.splice(at..at, written(|output| output.length(consumers)));
        Ok(())
    }

    /// Keeps the entries that XNACK has released as those of a consumer. Returns whether there are any.
    fn released(&mut self) -> io::Result<bool> {
        let count @ 1.. = self.aside(Self::length)? else { return Ok(false) };
        self.kept.extend(written(|output| {
            output.string(RELEASED_CONSUMER);
            output.millis(0);
            output.millis(u64::MAX);
            output.length(count);
        }));
        self.bytes(count.saturating_mul(16)).map(|()| true)
    }

    /// What Redis 8.6 remembers in order to know an XADD that is repeated.
    fn producers(&mut self) -> io::Result<()> {
        self.lengths(2)?;
        self.each(|it| {
            it.string()?;
            it.each(|it| it.string().and_then(|()| it.lengths(2)))
        })?;
        self.lengths(2)
    }
}

fn written(write: impl FnOnce(&mut Output)) -> Vec<u8> {
    let mut output = Output::default();
    write(&mut output);
    let mut bytes = output.finish();
    bytes.truncate(bytes.len() - FOOTER_BYTES);
    bytes
}
