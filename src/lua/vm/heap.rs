//! Making strings and tables, and what they are charged.
//!
//! There is no collector: a run is short, and all that it made goes with it. Only the room of long strings is used
//! again, or `text = text .. more` in a loop would be charged the square of what it holds.

use std::rc::Rc;

use super::{Result, Vm, fail};
use crate::table::{ELEMENT_BYTES, TABLE_BYTES, Table};
use crate::value::{TableId, Text, Value};
use crate::{Abort, number};

/// What one run may allocate. Part of what the log means, hence not a setting.
pub const MEMORY_BYTES_MAX: usize = 256 << 20;
/// What a string takes beside its bytes.
const STRING_BYTES: usize = 32;
const LONG_STRING_BYTES: usize = 128;

#[derive(Default)]
pub struct Memory {
    held: usize,
    long_strings: Vec<Text>,
    /// Bytes of long strings that were made since the last look for unused ones.
    made: usize,
    /// Bytes that count as held, of long strings that are gone.
    free: usize,
}

impl Memory {
    /// How many bytes of a new long string fit where others were.
    fn reuse(&mut self, bytes: usize) -> usize {
        self.made = self.made.saturating_add(bytes);
        if self.free < bytes && self.made / LONG_STRING_BYTES >= self.long_strings.len() {
            let unused = self.long_strings.extract_if(.., |text| Rc::strong_count(text) == 1);
            self.free += unused.map(|text| text.len()).sum::<usize>();
            self.made = 0;
        }
        let reused = self.free.min(bytes);
        self.free -= reused;
        reused
    }
}

impl Vm<'_> {
    /// Charges memory until the run ends.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Abort> {
        self.memory.held = self.memory.held.saturating_add(bytes);
        if self.memory.held > MEMORY_BYTES_MAX { Err(Abort::Memory) } else { self.spend(bytes) }
    }

    /// How many bytes are held.
    pub fn held(&self) -> usize {
        self.memory.held
    }

    /// Gives back memory that was held.
    pub fn release(&mut self, bytes: usize) {
        self.memory.held -= bytes;
    }

    /// Makes a string of a known length, once that is paid for.
    pub fn make_string(&mut self, len: usize, make: impl FnOnce() -> Text) -> Result<Value, Abort> {
        if len < LONG_STRING_BYTES {
            self.hold(STRING_BYTES + len)?;
            return Ok(Value::String(make()));
        }
        let reused = self.memory.reuse(len);
        self.spend(reused / 4)?;
        self.hold((len - reused).saturating_add(2 * STRING_BYTES))?;
        let text = make();
        self.memory.long_strings.push(Rc::clone(&text));
        Ok(Value::String(text))
    }

    pub fn string(&mut self, bytes: impl AsRef<[u8]>) -> Result<Value, Abort> {
        self.make_string(bytes.as_ref().len(), || bytes.as_ref().into())
    }

    /// Adds to a string whose length is not known beforehand.
    pub fn append(&mut self, buffer: &mut Buffer, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.spend(5)?;
        self.hold(bytes.as_ref().len())?;
        buffer.0.extend_from_slice(bytes.as_ref());
        Ok(())
    }

    /// The string that was put together.
    pub fn finish(&mut self, buffer: Buffer) -> Result<Value> {
        let string = self.string(&buffer.0)?;
        self.release(buffer.len());
        Ok(string)
    }

    /// The string that a value is, or stands for.
    pub fn text_of(&mut self, value: &Value) -> Result<Option<Text>, Abort> {
        Ok(match value {
            Value::String(text) => Some(Rc::clone(text)),
            Value::Number(value) => {
                self.spend(number::format_steps(*value))?;
                Some(number::format(*value).as_bytes().into())
            }
            _ => None,
        })
    }

    /// The number that a value is, or stands for.
    pub fn number_of(&mut self, value: &Value) -> Result<Option<f64>, Abort> {
        Ok(match value {
            Value::Number(value) => Some(*value),
            Value::String(text) => {
                let rounding = resp::number::rounding_steps(text.trim_ascii());
                self.spend(20 + 4 * text.len() + rounding as usize)?;
                number::parse(text)
            }
            _ => None,
        })
    }

    pub fn new_table(&mut self, elements: Vec<Value>) -> Result<TableId, Abort> {
        self.hold(TABLE_BYTES + elements.len() * ELEMENT_BYTES)?;
        self.tables.push(Table::of(elements));
        Ok(TableId(self.shared.tables.len() + self.tables.len() - 1))
    }

    pub fn table(&self, TableId(id): TableId) -> &Table {
        let shared = &self.shared.tables;
        shared.get(id).unwrap_or_else(|| &self.tables[id - shared.len()])
    }

    pub fn table_mut(&mut self, TableId(id): TableId) -> Result<&mut Table> {
        match id.checked_sub(self.shared.tables.len()) {
            Some(own) => Ok(&mut self.tables[own]),
            None => fail("Attempt to modify a readonly table"),
        }
    }

    pub fn raw_get(&mut self, table: TableId, key: &Value) -> Result<Value, Abort> {
        self.spend(lookup_steps(key))?;
        Ok(self.table(table).get(key))
    }

    pub fn raw_set(&mut self, table: TableId, key: Value, value: Value) -> Result<()> {
        match key {
            Value::Nil => return fail("table index is nil"),
            Value::Number(key) if key.is_nan() => return fail("table index is NaN"),
            _ => self.spend(lookup_steps(&key))?,
        }
        let grown = self.table_mut(table)?.set(key, value);
        Ok(self.hold(grown)?)
    }

    /// See [`Table::set_element`].
    pub fn set_element(&mut self, table: TableId, key: usize, value: Value) -> Result<()> {
        let grown = self.table_mut(table)?.set_element(key, value);
        Ok(self.hold(grown)?)
    }

    /// The first entry of a table from a position on, which is moved behind it.
    pub fn next_entry(
        &mut self,
        table: TableId,
        position: &mut usize,
    ) -> Result<Option<(Value, Value)>, Abort> {
        while *position < self.table(table).positions() {
            self.spend(10)?;
            *position += 1;
            if let Some(entry) = self.table(table).entry_at(*position - 1) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }
}

/// Numbers are mostly places of the array; all else is hashed.
fn lookup_steps(key: &Value) -> usize {
    if matches!(key, Value::Number(_)) { 35 } else { 80 + key.bytes() / 2 }
}

/// A string that is being put together; all of its bytes are paid for.
#[derive(Default)]
pub struct Buffer(Vec<u8>);

impl std::ops::Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
