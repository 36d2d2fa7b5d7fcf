//! Storage for the objects that can form cycles: tables, closures, upvalues and coroutines.
//!
//! Values refer to objects through reference-counted handles. A handle does not own its object, so dropping a value
//! never recurses. The counts tell the collector which objects are in use outside the arenas.

use std::cell::Cell;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

pub type Handle = Rc<Header>;

/// The arena that holds an object.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    /// A read-only table of the sandbox, which is never collected.
    Shared,
    Table,
    Closure,
    Upvalue,
    Coroutine,
}

pub struct Header {
    pub kind: Kind,
    /// A serial number, which scripts see in place of an address.
    pub id: usize,
    /// The position in the arena. It changes when the arena is compacted.
    slot: Cell<usize>,
    /// Used during a collection. An object survives if this ends above zero.
    pub references: Cell<usize>,
}

impl Header {
    pub fn new(kind: Kind, id: usize) -> Self {
        Self { kind, id, slot: Cell::new(0), references: Cell::new(0) }
    }
}

impl PartialEq for Header {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

pub trait Object {
    /// Visits each reference that the object owns, exactly once.
    fn trace(&self, visit: &mut dyn FnMut(&Handle));

    /// Its charged size, excluding strings and other objects.
    fn bytes(&self) -> usize;

    /// The number of references to it, including that of its arena.
    fn reference_count(&self, handle: &Handle) -> usize {
        Rc::strong_count(handle)
    }
}

pub struct Arena<T> {
    kind: Kind,
    next_id: usize,
    objects: Vec<(Handle, T)>,
}

impl<T: Object> Arena<T> {
    pub fn new(kind: Kind, first_id: usize) -> Self {
        Self { kind, next_id: first_id, objects: Vec::new() }
    }

    pub fn new_handle(&mut self) -> Handle {
        self.next_id += 1;
        Rc::new(Header::new(self.kind, self.next_id - 1))
    }

    pub fn insert(&mut self, handle: &Handle, object: T) {
        handle.slot.set(self.objects.len());
        self.objects.push((Rc::clone(handle), object));
    }

    pub fn add(&mut self, object: T) -> Handle {
        let handle = self.new_handle();
        self.insert(&handle, object);
        handle
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Handle, &dyn Object)> {
        self.objects.iter().map(|(handle, object)| (handle, object as &dyn Object))
    }

    /// Drops the unreferenced objects and returns the size of the others.
    pub fn sweep(&mut self) -> usize {
        self.objects.retain(|(handle, _)| handle.references.get() > 0);
        shrink(&mut self.objects);
        let mut bytes = 0;
        for (slot, (handle, object)) in self.objects.iter().enumerate() {
            handle.slot.set(slot);
            bytes += object.bytes();
        }
        bytes
    }
}

/// Frees the capacity that a list is unlikely to need before the next collection.
pub fn shrink<T>(list: &mut Vec<T>) {
    list.shrink_to(2 * list.len() + 8192);
}

impl<T> Index<&Handle> for Arena<T> {
    type Output = T;

    #[inline]
    fn index(&self, handle: &Handle) -> &T {
        let (stored, object) = &self.objects[handle.slot.get()];
        debug_assert!(stored == handle, "the object was collected");
        object
    }
}

impl<T> IndexMut<&Handle> for Arena<T> {
    #[inline]
    fn index_mut(&mut self, handle: &Handle) -> &mut T {
        let (stored, object) = &mut self.objects[handle.slot.get()];
        debug_assert!(&*stored == handle, "the object was collected");
        object
    }
}
