//! Making strings and tables, and what they are charged.

use std::rc::Rc;

use super::{Result, Vm, fail};
use crate::arena::Kind;
use crate::table::{COLLECTED_TABLE_BYTES, ELEMENT_BYTES, TABLE_BYTES, Table};
use crate::value::{TableId, Text, Value};
use crate::{Abort, number};

impl Vm<'_> {
    /// Makes a string of a known length, once that is paid for. `make` may use a buffer of the same length.
    pub fn make_string(&mut self, len: usize, make: impl FnOnce() -> Text) -> Result<Value, Abort> {
        self.with_scratch(|vm| {
            vm.reserve(len)?;
            vm.new_string(len, make)
        })
    }

    pub fn string(&mut self, bytes: impl AsRef<[u8]>) -> Result<Value, Abort> {
        self.new_string(bytes.as_ref().len(), || bytes.as_ref().into())
    }

    /// Adds to a string whose length is not known beforehand.
    pub fn append(&mut self, buffer: &mut Buffer, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.spend(self.rate(5, 15))?;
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
        self.allocate(
            self.rate(TABLE_BYTES, COLLECTED_TABLE_BYTES) + elements.len() * ELEMENT_BYTES,
        )?;
        Ok(TableId(self.heap.tables.add(Table::of(elements))))
    }

    #[inline]
    pub fn table(&self, TableId(handle): &TableId) -> &Table {
        match handle.kind {
            Kind::Shared => &self.shared.tables[handle.id],
            _ => &self.heap.tables[handle],
        }
    }

    pub fn table_mut(&mut self, TableId(handle): &TableId) -> Result<&mut Table> {
        match handle.kind {
            Kind::Shared => fail("Attempt to modify a readonly table"),
            _ => Ok(&mut self.heap.tables[handle]),
        }
    }

    /// Numbers are mostly places of the array; all else is hashed.
    #[inline]
    fn lookup_steps(&self, table: &TableId, key: &Value) -> usize {
        let cached = if matches!(key, Value::Number(_)) { 35 } else { 80 + key.bytes() / 2 };
        if self.is_calibrated && self.table(table).has_large_map() { cached + 150 } else { cached }
    }

    pub fn raw_get(&mut self, table: &TableId, key: &Value) -> Result<Value, Abort> {
        self.spend(self.lookup_steps(table, key))?;
        Ok(self.table(table).get(key))
    }

    pub fn raw_set(&mut self, table: &TableId, key: Value, value: Value) -> Result<()> {
        match key {
            Value::Nil => return fail("table index is nil"),
            Value::Number(key) if key.is_nan() => return fail("table index is NaN"),
            _ => self.spend(self.lookup_steps(table, &key))?,
        }
        let may_compact = self.is_calibrated && !value.is_nil();
        let table = self.table_mut(table)?;
        if may_compact {
            table.compact_before(&key);
        }
        let grown = table.set(key, value);
        Ok(self.allocate(grown)?)
    }

    /// See [`Table::set_element`].
    pub fn set_element(&mut self, table: &TableId, key: usize, value: Value) -> Result<()> {
        let grown = self.table_mut(table)?.set_element(key, value);
        Ok(self.allocate(grown)?)
    }

    /// The first entry of a table from a position on, which is moved behind it.
    pub fn next_entry(
        &mut self,
        table: &TableId,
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

/// A string that is being put together; all of its bytes are paid for.
#[derive(Default)]
pub struct Buffer(Vec<u8>);

impl std::ops::Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
