//! A document in memory.
//!
//! Invariants
//! * What is parsed or stored has at most [`DEPTH_MAX`] levels, so what a command makes of both has twice as many.
//!   That bounds every recursion over a value.

use bytes::Bytes;
use indexmap::IndexMap;
use storage::Steps;

use super::cost::{CONTAINER, VALUE, allocated};
use crate::Result;

/// Arrays and objects within each other, as in RedisJSON.
pub const DEPTH_MAX: usize = 128;

/// Where a value is: from the root down, its position in each array or object.
pub type Place = Vec<usize>;

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    /// Fits 64 bits, with or without a sign.
    Integer(i128),
    /// Finite.
    Double(f64),
    String(String),
    Array(Vec<Value>),
    /// Members in the order in which they came.
    Object(Box<IndexMap<String, Value>>),
    /// A value that is already printed, on its way to the store or a reply. Paths never select it.
    Printed {
        text: Box<Bytes>,
        depth: usize,
    },
}

impl Value {
    /// `None` if it has more than 64 bits.
    pub fn integer(integer: i128) -> Option<Self> {
        (i128::from(i64::MIN)..=u64::MAX.into())
            .contains(&integer)
            .then_some(Self::Integer(integer))
    }

    /// `None` if JSON has no such number.
    pub fn double(double: f64) -> Option<Self> {
        double.is_finite().then_some(Self::Double(double))
    }

    pub fn as_double(&self) -> Option<f64> {
        match *self {
            Self::Integer(integer) => Some(integer as f64),
            Self::Double(double) => Some(double),
            _ => None,
        }
    }

    /// As JSON.TYPE tells it.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Integer(_) => "integer",
            Self::Double(_) => "number",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
            Self::Printed { .. } => "JSON",
        }
    }

    /// The element or member at a position.
    pub fn child(&self, at: usize) -> Option<&Self> {
        match self {
            Self::Array(elements) => elements.get(at),
            Self::Object(members) => members.get_index(at).map(|(_, member)| member),
            _ => None,
        }
    }

    pub fn children(&self) -> impl Iterator<Item = &Self> {
        (0..).map_while(|at| self.child(at))
    }

    pub fn at_mut(&mut self, place: &[usize]) -> Option<&mut Self> {
        place.iter().try_fold(self, |parent, &at| match parent {
            Self::Array(elements) => elements.get_mut(at),
            Self::Object(members) => members.get_index_mut(at).map(|(_, member)| member),
            _ => None,
        })
    }

    pub fn depth(&self) -> usize {
        if let Self::Printed { depth, .. } = self {
            return *depth;
        }
        let own = usize::from(matches!(self, Self::Array(_) | Self::Object(_)));
        own + self.children().map(Self::depth).max().unwrap_or(0)
    }

    /// What it costs to copy or compare all of it.
    pub fn cost(&self) -> u64 {
        let own = match self {
            Self::String(text) => text.len() as u64,
            Self::Array(_) => CONTAINER,
            Self::Object(members) => {
                members.keys().fold(CONTAINER, |sum, it| sum + VALUE + it.len() as u64)
            }
            _ => 0,
        };
        VALUE + own + self.children().map(Self::cost).sum::<u64>()
    }

    /// A clone that is paid for.
    pub fn copy(&self, steps: &Steps) -> Result<Self> {
        allocated(steps, self.cost())?;
        Ok(self.clone())
    }
}
