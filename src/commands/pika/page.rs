//! One page of a range of names, chosen from names that come in any order.
//!
//! Pika keeps keys and fields in the order of their names. Here keys lie by slot and fields by hash, so the
//! first names of a range are selected while they pass.
//!
//! Invariants
//! * A page holds one name more than it returns, and no others: there the next page begins.
//! * Once it is full its range only narrows, so that a walk may skip what is outside.

use std::collections::BTreeSet;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Steps, Walk};

use crate::elements::matches;
use crate::errors::refuse;
use crate::keys::SCAN_COUNT;
use crate::{Args, Result};

/// No page has more names, whatever is asked for.
const NAMES_MAX: usize = 100_000;
/// A page ends when its values have so many bytes.
const VALUE_BYTES_MAX: usize = 16 << 20;
/// What it costs to put a name in its place, in [`Steps`].
const KEPT_STEPS: u64 = 300;

/// What is asked for, and the best names so far.
#[derive(Clone)]
pub(super) struct Page {
    /// The range, with both of its ends; it may have no upper one.
    low: Bytes,
    high: Option<Bytes>,
    is_descending: bool,
    pattern: Option<Bytes>,
    limit: usize,
    names: BTreeSet<Bytes>,
}

impl Page {
    /// Reads `start end [MATCH pattern] [LIMIT limit]`. An empty name leaves its side open.
    pub fn between(args: &mut Args<'_>, is_descending: bool) -> Result<Self, ReplyError> {
        let (start, end) = (args.bytes()?, args.bytes()?);
        let (low, high) = if is_descending { (end, start) } else { (start, end) };
        let high = Some(high).filter(|high| !high.is_empty());
        if high.as_ref().is_some_and(|high| *high < low) {
            return Err(refuse("ERR Invalid argument: error in given range"));
        }
        Self { high, is_descending, ..Self::new(low) }.with_options(args, "LIMIT")
    }

    /// Reads `start [MATCH pattern] [COUNT count]`.
    pub fn from_start(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Self::new(args.bytes()?).with_options(args, "COUNT")
    }

    fn new(low: Bytes) -> Self {
        let names = BTreeSet::new();
        Self { low, high: None, is_descending: false, pattern: None, limit: SCAN_COUNT, names }
    }

    fn with_options(mut self, args: &mut Args<'_>, limit_word: &str) -> Result<Self, ReplyError> {
        loop {
            if args.keyword_with_value("MATCH") {
                self.pattern = Some(args.bytes()?);
            } else if args.keyword_with_value(limit_word) {
                let limit = usize::try_from(args.integer()?).ok().filter(|limit| *limit > 0);
                self.limit = limit.ok_or(ReplyError::NotAnInteger)?.min(NAMES_MAX);
            } else {
                return Ok(self);
            }
        }
    }

    /// The slots that have keys with its names.
    pub fn slots(&self) -> std::ops::Range<u16> {
        storage::slots_between(&self.low, self.high.as_deref().unwrap_or_default())
    }

    /// The upper end of the range, if it has one.
    pub fn high(&self) -> Option<Bytes> {
        self.high.clone()
    }

    /// Whether a name is before the range.
    pub fn starts_after(&self, name: &[u8]) -> bool {
        name < &self.low[..]
    }

    /// Where a walk over keys goes on from one that is outside of the range.
    pub fn skip(&self, name: &[u8]) -> Option<Walk> {
        if self.starts_after(name) {
            return Some(Walk::SkipTo(self.low.clone()));
        }
        let is_beyond = self.high.as_deref().is_some_and(|high| name > high);
        is_beyond.then(|| Walk::NextSlot(self.low.clone()))
    }

    /// Keeps a name if it is among the best so far. If that is too much work, the request fails.
    pub fn offer(&mut self, steps: &Steps, name: &[u8]) {
        let is_wanted = self.skip(name).is_none()
            && self.pattern.as_ref().is_none_or(|pattern| matches(steps, pattern, name));
        if is_wanted && steps.spend(KEPT_STEPS).is_ok() {
            let len = self.names.len();
            self.names.insert(Bytes::copy_from_slice(name));
            self.narrow();
            // The walk notices an exceeded limit.
            let _ = steps.reserve(((self.names.len() - len) * name.len()) as u64);
        }
    }

    /// Drops the name that is one too many: none beyond it will be wanted.
    fn narrow(&mut self) {
        match self.names.len() > self.limit + 1 {
            true if self.is_descending => self.low = self.names.pop_first().unwrap_or_default(),
            true => self.high = self.names.pop_last(),
            false => {}
        }
    }

    /// The name at which the next page begins, empty if there is none; then the names of this one, each
    /// followed by its value if it is given one.
    pub fn reply(
        mut self,
        value_of: impl Fn(&[u8]) -> storage::Result<Option<Bytes>>,
    ) -> Result<Reply> {
        let (mut found, mut count, mut bytes, mut next) = (Vec::new(), 0, 0, Bytes::new());
        while let Some(name) = self.pop() {
            // The empty name would be taken for the end, so it never begins a page.
            if (count == self.limit || bytes >= VALUE_BYTES_MAX) && !name.is_empty() {
                next = name;
                break;
            }
            let value = value_of(&name)?;
            count += 1;
            bytes += value.as_ref().map_or(0, Bytes::len);
            found.push(Reply::Bulk(name));
            found.extend(value.map(Reply::Bulk));
        }
        Ok(Reply::Array(vec![Reply::Bulk(next), Reply::Array(found)]))
    }

    fn pop(&mut self) -> Option<Bytes> {
        if self.is_descending { self.names.pop_last() } else { self.names.pop_first() }
    }
}
