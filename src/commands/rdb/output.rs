//! A payload or a file that is being written: held as a whole, or handed on piece by piece.

use std::ops::ControlFlow;

use resp::{PIECE_BYTES, number};
use storage::Millis;

use super::crc64::{self, crc64};
use super::input::{ENCODED, INT8, INT16, INT32, LENGTH32, LENGTH64};
use super::{HASH_METADATA, LIBRARY, STREAM_2, STREAM_4, STREAM_5};
use crate::Result;

/// Of Redis 5.
pub const VERSION: u16 = 9;
/// Of Redis 7.0, the first that knows how many entries a stream has had, and functions.
pub const VERSION_WITH_STREAMS: u16 = 10;
/// Of Redis 7.4, the first that knows deadlines of fields.
pub const VERSION_WITH_FIELD_DEADLINES: u16 = 12;

/// The lowest RDB version that has a type.
pub fn version_of(type_code: u8) -> u16 {
    match type_code {
        STREAM_5 => 14,
        STREAM_4 => 13,
        HASH_METADATA => VERSION_WITH_FIELD_DEADLINES,
        STREAM_2 | LIBRARY => VERSION_WITH_STREAMS,
        _ => VERSION,
    }
}

/// Takes the pieces of something long, and breaks if it wants no more.
pub type Sink<'s> = &'s mut dyn FnMut(&[u8]) -> ControlFlow<()>;

#[derive(Default)]
pub struct Output<'s> {
    bytes: Vec<u8>,
    /// Without one, all is held.
    sink: Option<Sink<'s>>,
    /// The sink wants no more.
    is_refused: bool,
}

impl Output<'_> {
    /// Hands to a sink what `write` writes.
    pub fn stream<T>(
        sink: Sink<'_>,
        write: impl FnOnce(&mut Output<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut output = Output { sink: Some(sink), ..Output::default() };
        let written = write(&mut output)?;
        output.hand_over();
        Ok(written)
    }

    /// The same, and behind it its checksum.
    pub fn stream_with_checksum(
        sink: Sink<'_>,
        write: impl FnOnce(&mut Output<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut checksum = 0;
        let mut summing = |piece: &[u8]| {
            checksum = crc64::update(checksum, piece);
            sink(piece)
        };
        Self::stream(&mut summing, write)?;
        // Nothing follows that could be left out if nobody takes it.
        let _ = sink(&checksum.to_le_bytes());
        Ok(())
    }

    /// Whether there is a sink.
    pub fn is_streamed(&self) -> bool {
        self.sink.is_some()
    }

    /// Hands on what has been written, if that is a piece. Breaks if no more is wanted.
    pub fn flow(&mut self) -> ControlFlow<()> {
        if self.bytes.len() >= PIECE_BYTES {
            self.hand_over();
        }
        if self.is_refused { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn hand_over(&mut self) {
        if let Some(sink) = &mut self.sink {
            let mut pieces = self.bytes.chunks(2 * PIECE_BYTES);
            self.is_refused = self.is_refused || pieces.any(|piece| sink(piece).is_break());
            self.bytes.clear();
        }
    }

    /// Things behind their number, which shows only when they are written: twice, unless they can be held.
    pub fn counted(&mut self, write: impl Fn(&mut Output<'_>) -> Result<u64>) -> Result<()> {
        if self.is_streamed() {
            self.length(Self::stream(&mut |_| ControlFlow::Continue(()), &write)?);
            return write(self).map(drop);
        }
        let mut held = Output::default();
        self.length(write(&mut held)?);
        self.raw(&held.bytes);
        Ok(())
    }

    pub fn length(&mut self, length: u64) {
        match u32::try_from(length) {
            Ok(length @ 0..0x40) => self.bytes.push(length as u8),
            Ok(length @ 0x40..0x4000) => {
                self.bytes.extend_from_slice(&(0x4000 | length as u16).to_be_bytes());
            }
            Ok(length) => {
                self.bytes.push(LENGTH32);
                self.bytes.extend_from_slice(&length.to_be_bytes());
            }
            Err(_) => {
                self.bytes.push(LENGTH64);
                self.bytes.extend_from_slice(&length.to_be_bytes());
            }
        }
    }

    pub fn string(&mut self, string: &[u8]) {
        match number::parse_i64(string).and_then(|integer| i32::try_from(integer).ok()) {
            Some(integer) => self.integer(integer),
            None => {
                self.length(string.len() as u64);
                self.bytes.extend_from_slice(string);
            }
        }
    }

    fn integer(&mut self, integer: i32) {
        if let Ok(byte) = i8::try_from(integer) {
            self.bytes.push(ENCODED | INT8);
            self.bytes.extend_from_slice(&byte.to_le_bytes());
        } else if let Ok(short) = i16::try_from(integer) {
            self.bytes.push(ENCODED | INT16);
            self.bytes.extend_from_slice(&short.to_le_bytes());
        } else {
            self.bytes.push(ENCODED | INT32);
            self.bytes.extend_from_slice(&integer.to_le_bytes());
        }
    }

    /// Bytes whose length is known to who reads them.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// A time.
    pub fn millis(&mut self, millis: Millis) {
        self.bytes.extend_from_slice(&millis.to_le_bytes());
    }

    pub fn score(&mut self, score: f64) {
        self.bytes.extend_from_slice(&score.to_le_bytes());
    }

    /// The payload, with version and checksum.
    pub fn finish(mut self) -> Vec<u8> {
        let version = self.bytes.first().copied().map_or(VERSION_WITH_STREAMS, version_of);
        self.bytes.extend_from_slice(&version.to_le_bytes());
        let checksum = crc64(&self.bytes);
        self.bytes.extend_from_slice(&checksum.to_le_bytes());
        self.bytes
    }
}
