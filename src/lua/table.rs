//! A table: an array for the keys 1, 2, 3 …, and a map in the order of insertion for all others.
//!
//! Invariants
//! * The order of keys depends on no hash and no address.
//! * Entries move only when a key is added, so that a traversal may change and remove values.
//! * The map has no value for a key of the array, nor for the one after its last.

use std::hash::{Hash, Hasher};

use indexmap::{Equivalent, IndexMap};

use crate::arena::{Handle, Object};
use crate::value::{TableId, Value};

/// What a table is charged in bytes, and each place of its array and its map, with the room to grow.
pub const TABLE_BYTES: usize = 160;
pub const ELEMENT_BYTES: usize = 40;
const ENTRY_BYTES: usize = 110;
/// The size of a table in a calibrated run, including its handle and minimum capacity.
pub const COLLECTED_TABLE_BYTES: usize = 256;
/// A shorter array is never converted to map entries.
const SPARSE_ARRAY_MIN: usize = 1 << 14;
/// A larger map does not fit in the processor's cache.
const CACHED_ENTRIES_MAX: usize = 4096;

#[derive(Default)]
pub struct Table {
    pub metatable: Option<TableId>,
    array: Vec<Value>,
    map: IndexMap<Value, Value>,
    /// How many entries of the map are nil.
    removed: usize,
}

/// A string as a key, without an allocation.
struct Name<'a>(&'a str);

impl Hash for Name<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.0.as_bytes());
    }
}

impl Equivalent<Value> for Name<'_> {
    fn equivalent(&self, key: &Value) -> bool {
        matches!(key, Value::String(key) if **key == *self.0.as_bytes())
    }
}

/// Where a key is in an array that is long enough.
pub fn array_index(key: &Value) -> Option<usize> {
    let Value::Number(number) = *key else { return None };
    let whole = number as usize;
    whole.checked_sub(1).filter(|_| whole as f64 == number)
}

impl Object for Table {
    fn trace(&self, visit: &mut dyn FnMut(&Handle)) {
        let values = self.array.iter().chain(self.map.keys()).chain(self.map.values());
        let metatable = self.metatable.iter().map(|table| &table.0);
        values.filter_map(Value::handle).chain(metatable).for_each(visit);
    }

    fn bytes(&self) -> usize {
        COLLECTED_TABLE_BYTES + self.array.len() * ELEMENT_BYTES + self.map.len() * ENTRY_BYTES
    }
}

impl Table {
    pub fn of(array: Vec<Value>) -> Self {
        Self { array, ..Self::default() }
    }

    pub fn get(&self, key: &Value) -> Value {
        let element = array_index(key).and_then(|at| self.array.get(at));
        element.or_else(|| self.map.get(key)).cloned().unwrap_or_default()
    }

    pub fn field(&self, name: &str) -> Value {
        self.map.get(&Name(name)).cloned().unwrap_or_default()
    }

    /// Gives a value to a key that is neither nil nor NaN. Returns by how many bytes the table has grown.
    pub fn set(&mut self, key: Value, value: Value) -> usize {
        let index = array_index(&key);
        if let Some(element) = index.and_then(|at| self.array.get_mut(at)) {
            *element = value;
        } else if value.is_nil() {
            self.remove(&key);
        } else if index == Some(self.array.len()) {
            return self.push(value);
        } else {
            return self.insert(key, value);
        }
        0
    }

    /// As [`Table::set`] for a constructor, whose nils count for the length.
    pub fn set_element(&mut self, key: usize, value: Value) -> usize {
        if key == self.array.len() + 1 { self.push(value) } else { self.set(key.into(), value) }
    }

    pub fn has_large_map(&self) -> bool {
        self.map.len() > CACHED_ENTRIES_MAX
    }

    /// Call before `key` gets a value. If that would double a mostly empty array, the elements after the first hole
    /// move to the map, so that a queue does not grow with every element that passes through it.
    pub fn compact_before(&mut self, key: &Value) {
        let len = self.array.len();
        if len < SPARSE_ARRAY_MIN || !len.is_power_of_two() || array_index(key) != Some(len) {
            return;
        }
        if self.array.iter().filter(|value| !value.is_nil()).count() > len / 4 {
            return;
        }
        let dense = self.array.iter().take_while(|value| !value.is_nil()).count();
        let mut array = std::mem::take(&mut self.array);
        for (key, value) in (dense + 1..).zip(array.drain(dense..)) {
            if !value.is_nil() {
                self.insert(key.into(), value);
            }
        }
        array.shrink_to_fit();
        self.array = array;
    }

    fn push(&mut self, value: Value) -> usize {
        let before = self.array.len();
        self.array.push(value);
        while let Some(next) = self.remove(&(self.array.len() + 1).into()) {
            self.array.push(next);
        }
        (self.array.len() - before) * ELEMENT_BYTES
    }

    fn remove(&mut self, key: &Value) -> Option<Value> {
        let value = self.map.get_mut(key).filter(|value| !value.is_nil())?;
        self.removed += 1;
        Some(std::mem::take(value))
    }

    fn insert(&mut self, key: Value, value: Value) -> usize {
        if let Some(old) = self.map.insert(key, value) {
            self.removed -= usize::from(old.is_nil());
            return 0;
        }
        if self.removed > self.map.len() / 2 {
            self.map.retain(|_, value| !value.is_nil());
            self.map.shrink_to_fit();
            self.removed = 0;
        }
        ENTRY_BYTES
    }

    /// As `#` says: a key with a value whose successor has none, or 0.
    pub fn length(&self) -> usize {
        let (mut filled, mut empty) = (0, self.array.len());
        if !self.array.last().is_some_and(Value::is_nil) {
            return empty;
        }
        while empty - filled > 1 {
            let middle = usize::midpoint(filled, empty);
            *(if self.array[middle - 1].is_nil() { &mut empty } else { &mut filled }) = middle;
        }
        filled
    }

    /// How many positions a traversal passes, of which some may be empty.
    pub fn positions(&self) -> usize {
        self.array.len() + self.map.len()
    }

    pub fn position_of(&self, key: &Value) -> Option<usize> {
        let in_array = array_index(key).filter(|at| *at < self.array.len());
        in_array.or_else(|| Some(self.array.len() + self.map.get_index_of(key)?))
    }

    /// Key and value at a position, unless it is empty.
    pub fn entry_at(&self, position: usize) -> Option<(Value, Value)> {
        let (key, value) = match position.checked_sub(self.array.len()) {
            None => ((position + 1).into(), &self.array[position]),
            Some(at) => self.map.get_index(at).map(|(key, value)| (key.clone(), value))?,
        };
        (!value.is_nil()).then(|| (key, value.clone()))
    }
}
