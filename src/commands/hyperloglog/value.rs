//! The value of a HyperLogLog: a string of Redis's form to the byte, so that GET and SET carry it from
//! one server to the other.
//!
//! ```text
//! "HYLL" | form 1 | 0 0 0 | count 8, little-endian | registers
//! ```
//! A value begins *sparse*, as [`runs`], and becomes *dense* when those get long or a register high: then
//! each register takes 6 bits, from the lowest bit of the first byte on. The count is the last
//! estimate; its highest bit is set when registers have changed since.

use std::borrow::Cow;
use std::ops::Range;

use resp::ReplyError;
use storage::{Limit, Limits};

use super::runs::{self, Raised, Run, Start};
use crate::errors::refuse;

/// Registers of every HyperLogLog.
pub const REGISTERS: usize = 1 << 14;

const MAGIC: &[u8] = b"HYLL";
const FORM: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const COUNT: Range<usize> = 8..16;
const HEADER_BYTES: usize = COUNT.end;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * 6 / 8;
/// The highest bit of the count, which has its bytes in reverse.
const OUTDATED: u64 = 1 << 63;

/// A HyperLogLog that is looked at or changed.
pub struct Value<'a> {
    header: [u8; HEADER_BYTES],
    registers: Cow<'a, [u8]>,
    /// Where the last change was, if it is sparse.
    near: Start,
}

impl<'a> Value<'a> {
    /// One that has seen nothing.
    pub fn new() -> Self {
        let mut header = [0; HEADER_BYTES];
        header[..FORM].copy_from_slice(MAGIC);
        header[FORM] = SPARSE;
        let mut registers = Vec::new();
        Run { value: 0, len: REGISTERS }.write(&mut registers);
        Self { header, registers: registers.into(), near: Start::default() }
    }

    /// Reads a string, or says that it is no HyperLogLog. Whether its runs are whole turns out when
    /// they are read.
    pub fn read(text: &'a [u8]) -> Result<Self, ReplyError> {
        let parts = text.split_first_chunk().filter(|(header, _)| {
            let is_form = header[FORM] == SPARSE || text.len() == DENSE_BYTES;
            header.starts_with(MAGIC) && header[FORM] <= SPARSE && is_form
        });
        let other = || refuse("WRONGTYPE Key is not a valid HyperLogLog string value.");
        let (header, registers) = parts.ok_or_else(other)?;
        Ok(Self { header: *header, registers: registers.into(), near: Start::default() })
    }

    /// As [`Value::text`], after registers have changed.
    pub fn into_changed(mut self) -> Vec<u8> {
        let count = u64::from_le_bytes(self.count_bytes()) | OUTDATED;
        self.header[COUNT].copy_from_slice(&count.to_le_bytes());
        self.text()
    }

    /// The string to be kept.
    pub fn text(&self) -> Vec<u8> {
        [&self.header, &self.registers[..]].concat()
    }

    /// Whether its registers take 6 bits each.
    pub fn is_dense(&self) -> bool {
        self.header[FORM] == DENSE
    }

    /// The estimate that was made when the registers were as they are.
    pub fn count(&self) -> Option<i64> {
        i64::try_from(u64::from_le_bytes(self.count_bytes())).ok()
    }

    fn count_bytes(&self) -> [u8; 8] {
        self.header[COUNT].try_into().expect("8 bytes")
    }

    /// What it costs to find a register, in [`storage::Steps`].
    pub fn search_steps(&self) -> u64 {
        if self.is_dense() { 1 } else { self.registers.len() as u64 }
    }

    /// Calls `f` with registers and the value that all of them have, from the first to the last.
    pub fn for_each(&self, mut f: impl FnMut(Range<usize>, u8)) -> Result<(), ReplyError> {
        if self.is_dense() {
            let fours = self.registers.chunks_exact(3).map(four);
            for (first, four) in (0..).step_by(4).zip(fours) {
                for at in 0..4 {
                    f(first + at..first + at + 1, (four >> (6 * at) & 63) as u8);
                }
            }
            return Ok(());
        }
        let (mut rest, mut first) = (&self.registers[..], 0);
        while let Some((run, bytes)) = Run::read(rest) {
            let end = first + run.len;
            if end > REGISTERS {
                return Err(damaged());
            }
            f(first..end, run.value);
            (rest, first) = (&rest[bytes..], end);
        }
        if first == REGISTERS { Ok(()) } else { Err(damaged()) }
    }

    /// Raises a register to a value, if it is lower. `true` if it was.
    pub fn raise(
        &mut self,
        limits: &Limits,
        register: usize,
        value: u8,
    ) -> Result<bool, ReplyError> {
        if !self.is_dense() {
            match self.raise_in_runs(limits, register, value)? {
                Raised::TooLong => self.make_dense()?,
                raised => return Ok(raised == Raised::Yes),
            }
        }
        let is_lower = get(&self.registers, register) < value;
        if is_lower {
            set(self.registers.to_mut(), register, value);
        }
        Ok(is_lower)
    }

    /// Raises each register to its value, none of which is lower than it is.
    pub fn raise_all(&mut self, limits: &Limits, values: &[u8]) -> Result<(), ReplyError> {
        if !self.is_dense() {
            let mut raised = values.iter().enumerate().filter(|(_, value)| **value > 0);
            return raised.try_for_each(|(at, value)| self.raise(limits, at, *value).map(drop));
        }
        let fours = self.registers.to_mut().as_chunks_mut().0.iter_mut();
        for (bytes, [a, b, c, d]) in fours.zip(values.as_chunks().0) {
            *bytes = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
        }
        Ok(())
    }

    fn raise_in_runs(
        &mut self,
        limits: &Limits,
        register: usize,
        value: u8,
    ) -> Result<Raised, ReplyError> {
        if value > runs::VALUE_MAX {
            return Ok(Raised::TooLong);
        }
        let bytes_max = (limits.get(Limit::Sparse) as usize).saturating_sub(HEADER_BYTES);
        let runs = self.registers.to_mut();
        runs::raise(runs, &mut self.near, register, value, bytes_max).ok_or_else(damaged)
    }

    /// Gives each register its 6 bits.
    pub fn make_dense(&mut self) -> Result<(), ReplyError> {
        if self.is_dense() {
            return Ok(());
        }
        let mut registers = vec![0; DENSE_BYTES - HEADER_BYTES];
        self.for_each(|run, value| {
            if value > 0 {
                run.for_each(|register| set(&mut registers, register, value));
            }
        })?;
        self.header[FORM] = DENSE;
        self.registers = registers.into();
        Ok(())
    }
}

/// What Redis says of runs that do not end with the last register.
fn damaged() -> ReplyError {
    refuse("INVALIDOBJ Corrupted HLL object detected")
}

/// Four dense registers, which take three bytes.
fn four(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0])
}

/// The bytes of the four that a register is one of, and its lowest bit there.
fn place(register: usize) -> (Range<usize>, usize) {
    let at = register / 4 * 3;
    (at..at + 3, register % 4 * 6)
}

fn get(registers: &[u8], register: usize) -> u8 {
    let (bytes, shift) = place(register);
    (four(&registers[bytes]) >> shift & 63) as u8
}

fn set(registers: &mut [u8], register: usize, value: u8) {
    let (bytes, shift) = place(register);
    let bytes = &mut registers[bytes];
    let four = four(bytes) & !(63 << shift) | u32::from(value) << shift;
    bytes.copy_from_slice(&four.to_le_bytes()[..3]);
}
