//! The two ends of a list: elements are pushed, popped and looked for from either.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::ReplyError;
use storage::ListMut;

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
        let (mut popped, range) = (Vec::new(), self.outermost(len, count));
        let take = |element| {
            popped.push(element);
            ControlFlow::Continue(())
        };
        match self {
            Self::Left => list.read().for_each(range.clone(), take)?,
            Self::Right => list.read().for_each_back(range.clone(), take)?,
        }
        list.remove(range)?;
        Ok(popped)
    }

    /// The indexes of up to `count` elements at this end of a list of length `len`.
    pub fn outermost(self, len: u64, count: u64) -> Range<u64> {
        match self {
            Self::Left => 0..count.min(len),
            Self::Right => len.saturating_sub(count)..len,
        }
    }
}
