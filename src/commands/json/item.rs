//! A selected value, which is either in memory or a branch in the store.

use std::borrow::Cow;
use std::ops::Range;

use storage::json::{Branch, Child, Node, Shape};
use storage::{Steps, View};

use super::parse::parse;
use super::value::Value;
use crate::Result;

#[derive(Clone, Copy)]
pub enum Item<'v> {
    Value(&'v Value),
    Branch(&'v Branch, &'v View<'v>),
}

impl<'v> Item<'v> {
    /// Calls `f` with a stored value. Text is parsed, and its memory is released afterwards.
    pub fn with<T>(
        node: &Node,
        view: &View<'_>,
        f: impl FnOnce(Item<'_>) -> Result<T>,
    ) -> Result<T> {
        match node {
            Node::Branch(branch) => f(Item::Branch(branch, view)),
            Node::Text(text) => {
                let steps = view.steps();
                super::cost::temporarily(steps, || parse(text, steps), |it| f(Item::Value(&it)))
            }
        }
    }

    pub fn type_name(self) -> &'static str {
        match self {
            Self::Value(value) => value.type_name(),
            Self::Branch(branch, _) => match branch.shape() {
                Shape::Array => "array",
                Shape::Object => "object",
                Shape::String => "string",
            },
        }
    }

    /// Its length, if it has this shape.
    pub fn length_as(self, shape: Shape) -> Option<usize> {
        self.outline().filter(|(own, _)| *own == shape).map(|(_, length)| length)
    }

    /// The shape and length of an array, object or string. Equal values have equal outlines.
    pub fn outline(self) -> Option<(Shape, usize)> {
        match self {
            Self::Value(Value::Array(elements)) => Some((Shape::Array, elements.len())),
            Self::Value(Value::Object(members)) => Some((Shape::Object, members.len())),
            Self::Value(Value::String(text)) => Some((Shape::String, text.len())),
            Self::Value(_) => None,
            Self::Branch(branch, _) => Some((branch.shape(), branch.length())),
        }
    }

    /// The whole value in memory.
    pub fn load(self, steps: &Steps) -> Result<Cow<'v, Value>> {
        match self {
            Self::Value(value) => Ok(Cow::Borrowed(value)),
            Self::Branch(branch, view) => parse(&branch.text(view)?, steps).map(Cow::Owned),
        }
    }
}

/// Reads every `step`th child in a range of a branch. A string has none.
pub struct Children {
    branch: Branch,
    range: Range<usize>,
    step: usize,
    batch: std::vec::IntoIter<Child>,
}

impl Children {
    pub fn new(branch: &Branch, range: Range<usize>, step: usize) -> Self {
        let count = if branch.shape() == Shape::String { 0 } else { branch.length() };
        let range = range.start..range.end.min(count);
        Self { branch: branch.clone(), range, step, batch: Vec::new().into_iter() }
    }

    pub fn all(branch: &Branch) -> Self {
        Self::new(branch, 0..usize::MAX, 1)
    }

    /// The next child and its position.
    pub fn next(&mut self, view: &View<'_>) -> Result<Option<(usize, Child)>> {
        let Range { start, end } = self.range;
        if start >= end {
            return Ok(None);
        }
        if self.batch.len() == 0 {
            let end = if self.step == 1 { end } else { start + 1 };
            self.batch = self.branch.batch(view, start..end)?.into_iter();
        }
        self.range.start = start.saturating_add(self.step);
        Ok(self.batch.next().map(|child| (start, child)))
    }
}
