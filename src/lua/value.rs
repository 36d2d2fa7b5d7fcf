//! The values of Lua.
//!
//! Tables, upvalues and coroutines belong to the machine, and values refer to them by [`Handle`].

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

use smallvec::SmallVec;

use crate::arena::{Handle, Object};
use crate::code::Prototype;
use crate::library::Native;
use crate::number;

/// A string of bytes.
pub type Text = Rc<[u8]>;

/// Arguments, or results.
pub type Values = SmallVec<[Value; 4]>;

/// A reference to a table. The shared tables have the lowest IDs.
#[derive(Clone)]
pub struct TableId(pub Handle);

#[derive(Clone, Default)]
pub enum Value {
    #[default]
    Nil,
    Bool(bool),
    Number(f64),
    String(Text),
    Table(TableId),
    Closure(Rc<Closure>),
    Native(&'static Native),
    /// A native function with a state, which it gets as its first argument.
    Bound(&'static Native, TableId),
    Coroutine(Handle),
    /// `cjson.null`.
    Null,
}

/// A function that was written in Lua.
pub struct Closure {
    pub handle: Handle,
    pub prototype: Rc<Prototype>,
    pub upvalues: Vec<Handle>,
}

pub const CLOSURE_BYTES: usize = 128;

impl Object for Rc<Closure> {
    fn trace(&self, visit: &mut dyn FnMut(&Handle)) {
        self.upvalues.iter().for_each(visit);
    }

    fn bytes(&self) -> usize {
        CLOSURE_BYTES + 8 * self.upvalues.len()
    }

    /// Values share the closure itself, not its handle.
    fn reference_count(&self, _: &Handle) -> usize {
        Rc::strong_count(self)
    }
}

impl Value {
    pub fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    pub fn is_true(&self) -> bool {
        !matches!(self, Self::Nil | Self::Bool(false))
    }

    pub fn is_function(&self) -> bool {
        matches!(self, Self::Closure(_) | Self::Native(_) | Self::Bound(..))
    }

    /// Whether it is a string, or may stand for one.
    pub fn is_text(&self) -> bool {
        matches!(self, Self::String(_) | Self::Number(_))
    }

    /// As `type` says.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Closure(_) | Self::Native(_) | Self::Bound(..) => "function",
            Self::Coroutine(_) => "thread",
            Self::Null => "userdata",
        }
    }

    /// What stands in for its address.
    pub fn id(&self) -> usize {
        self.handle().map_or(0, |handle| handle.id)
    }

    /// The object that it refers to.
    #[inline]
    pub fn handle(&self) -> Option<&Handle> {
        match self {
            Self::Table(TableId(it)) | Self::Bound(_, TableId(it)) | Self::Coroutine(it) => {
                Some(it)
            }
            Self::Closure(closure) => Some(&closure.handle),
            _ => None,
        }
    }

    /// How many bytes it has, if it is a string.
    pub fn bytes(&self) -> usize {
        if let Self::String(text) = self { text.len() } else { 0 }
    }

    /// As `tostring` says, where there is no metamethod. Not for strings.
    pub fn describe(&self) -> String {
        match self {
            Self::Nil => "nil".into(),
            Self::Bool(value) => value.to_string(),
            Self::Number(value) => number::format(*value),
            Self::Native(native) => format!("function: builtin: {}", native.0),
            Self::Null => "userdata: (nil)".into(),
            _ => format!("{}: {:#010x}", self.type_name(), self.id()),
        }
    }
}

/// As much of a string as belongs into a message.
pub fn excerpt(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&text[..text.len().min(100)])
}

/// As `rawequal` says.
impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a == b,
            (Self::Number(a), Self::Number(b)) => a == b,
            (Self::String(a), Self::String(b)) => a == b,
            (Self::Native(a), Self::Native(b)) => std::ptr::eq(*a, *b),
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b) && a.id() == b.id(),
        }
    }
}

/// True of keys: NaN is none.
impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::String(text) => state.write(text),
            // The sum makes 0 of -0.
            Self::Number(value) => state.write_u64((value + 0.0).to_bits()),
            Self::Native(native) => native.0.hash(state),
            other => state.write_usize(other.id()),
        }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Number(value)
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::Number(value as f64)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Number(value as f64)
    }
}

/// For words of our own; other strings are made by the machine, which charges them.
impl From<&'static str> for Value {
    fn from(word: &'static str) -> Self {
        Self::String(word.as_bytes().into())
    }
}

impl From<TableId> for Value {
    fn from(table: TableId) -> Self {
        Self::Table(table)
    }
}

impl From<&TableId> for Value {
    fn from(table: &TableId) -> Self {
        Self::Table(table.clone())
    }
}
