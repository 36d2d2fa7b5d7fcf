//! The garbage collector.
//!
//! It needs no list of roots. It subtracts the references between objects from their reference counts; an object with
//! a remainder is used by the running stack or by Rust code. Everything reachable from such objects survives. A
//! collection is therefore safe at any allocation, including inside a native function.

use std::rc::Rc;

use super::calls::Upvalue;
use super::coroutines::Coroutine;
use crate::arena::{Arena, Handle, Kind, Object, shrink};
use crate::code::Prototype;
use crate::table::Table;
use crate::value::{Closure, Text, Value};

/// The size of a string beyond its contents, including its entry in [`Heap::strings`].
pub const STRING_OVERHEAD: usize = 48;

/// Everything that one run has allocated.
pub struct Heap {
    pub tables: Arena<Table>,
    pub closures: Arena<Rc<Closure>>,
    pub upvalues: Arena<Upvalue>,
    pub coroutines: Arena<Coroutine>,
    pub strings: Vec<Text>,
    /// Code from `loadstring`: the name that all functions of a chunk share, and the size of the chunk.
    chunks: Vec<(Rc<str>, usize)>,
}

impl Heap {
    pub fn new(shared_tables: usize) -> Self {
        Self {
            tables: Arena::new(Kind::Table, shared_tables),
            closures: Arena::new(Kind::Closure, 1),
            upvalues: Arena::new(Kind::Upvalue, 0),
            coroutines: Arena::new(Kind::Coroutine, 1),
            strings: Vec::new(),
            chunks: Vec::new(),
        }
    }

    /// Tracks a compiled chunk, and separately its string constants, which can outlive it.
    pub fn add_chunk(&mut self, main: &Prototype, bytes: usize) {
        self.chunks.push((Rc::clone(&main.source), bytes));
        let mut pending = vec![main];
        while let Some(prototype) = pending.pop() {
            pending.extend(prototype.functions.iter().map(|function| &**function));
            for constant in &prototype.constants {
                if let Value::String(text) = constant {
                    self.strings.push(Rc::clone(text));
                }
            }
        }
    }

    /// Frees all garbage. Returns the live bytes and the cost of the collection.
    pub fn collect(&mut self) -> (usize, usize) {
        let cost = 200 + self.find_roots() / 4 + 15 * (self.strings.len() + self.chunks.len());
        self.mark();
        (self.sweep(), cost)
    }

    fn objects(&self) -> impl Iterator<Item = (&Handle, &dyn Object)> {
        let functions = self.closures.iter().chain(self.upvalues.iter());
        self.tables.iter().chain(functions).chain(self.coroutines.iter())
    }

    /// Counts the references to each object from outside the arenas. Returns the size of all objects.
    fn find_roots(&self) -> usize {
        let mut bytes = 0;
        for (handle, object) in self.objects() {
            handle.references.set(object.reference_count(handle) - 1);
            bytes += object.bytes();
        }
        for (_, object) in self.objects() {
            object.trace(&mut |child| {
                if child.kind != Kind::Shared {
                    child.references.update(|count| count - 1);
                }
            });
        }
        bytes
    }

    fn mark(&self) {
        let handles = self.objects().map(|(handle, _)| handle);
        let mut pending: Vec<Handle> =
            handles.filter(|it| it.references.get() > 0).cloned().collect();
        while let Some(handle) = pending.pop() {
            let object: &dyn Object = match handle.kind {
                Kind::Shared => continue,
                Kind::Table => &self.tables[&handle],
                Kind::Closure => &self.closures[&handle],
                Kind::Upvalue => &self.upvalues[&handle],
                Kind::Coroutine => &self.coroutines[&handle],
            };
            object.trace(&mut |child| {
                if child.kind != Kind::Shared && child.references.replace(1) == 0 {
                    pending.push(Rc::clone(child));
                }
            });
        }
    }

    /// The order matters: objects own chunks, and both own strings.
    fn sweep(&mut self) -> usize {
        let objects = self.tables.sweep()
            + self.closures.sweep()
            + self.upvalues.sweep()
            + self.coroutines.sweep();
        self.chunks.retain(|(name, _)| Rc::strong_count(name) > 1);
        self.strings.retain(|text| Rc::strong_count(text) > 1);
        shrink(&mut self.strings);
        let chunks: usize = self.chunks.iter().map(|(_, bytes)| bytes).sum();
        let strings: usize = self.strings.iter().map(|text| STRING_OVERHEAD + text.len()).sum();
        objects + chunks + strings
    }
}
