//! The two ends of a list: elements are pushed, popped and looked for from either.

use std::ops::ControlFlow;

use bytes::Bytes;
use resp::ReplyError;
use storage::{List, ListMut};

use crate::{Args, Result};

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// That of the first element.
    Left,
    /// That of the last element.
    Right,
}

impl End {
    /// For commands that have the end in their name.
    pub const fn new(is_left: bool) -> Self {
        if is_left { Self::Left } else { Self::Right }
    }

    /// For commands that ask for it.
    pub fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.either("LEFT", "RIGHT").map(Self::new).ok_or(ReplyError::Syntax)
    }

    /// What it is called to push here.
    pub fn push_event(self) -> &'static str {
        if self == Self::Left { "lpush" } else { "rpush" }
    }

    /// What it is called to pop here.
    pub fn pop_event(self) -> &'static str {
        if self == Self::Left { "lpop" } else { "rpop" }
    }

    /// Adds elements one after the other, so that the last one is outermost.
    pub fn push(self, list: &mut ListMut<'_, '_>, elements: &[Bytes]) -> Result<()> {
        match self {
            Self::Left => {
                let reversed: Vec<_> = elements.iter().rev().collect();
                Ok(list.insert(0, &reversed)?)
            }
            Self::Right => {
                let len = list.read().len();
                Ok(list.insert(len, elements)?)
            }
        }
    }

    /// Removes so many elements, or as many as there are; the outermost is returned first.
    pub fn pop(self, list: &mut ListMut<'_, '_>, count: u64) -> Result<Vec<Bytes>> {
        let len = list.read().len();
        let count = count.min(len);
        if count == 1 {
            let outermost = if self == Self::Left { 0 } else { len - 1 };
            return Ok(list.take(outermost)?.into_iter().collect());
        }
        let mut popped = Vec::new();
        self.for_each(&list.read(), count, |_, element| {
            popped.push(element);
            ControlFlow::Continue(())
        })?;
        list.remove(match self {
            Self::Left => 0..count,
            Self::Right => len - count..len,
        })?;
        Ok(popped)
    }

    /// Calls `f` with the indexes of up to `count` elements and themselves, the outermost first, until
    /// it breaks.
    pub fn for_each(
        self,
        list: &List<'_>,
        count: u64,
        mut f: impl FnMut(u64, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let (len, count) = (list.len(), count.min(list.len()));
        match self {
            Self::Left => {
                let mut next = 0;
                list.for_each(0..count, |element| {
                    next += 1;
                    f(next - 1, element)
                })?;
            }
            Self::Right => {
                let mut index = len;
                list.for_each_back(len - count..len, |element| {
                    index -= 1;
                    f(index, element)
                })?;
            }
        }
        Ok(())
    }
}
