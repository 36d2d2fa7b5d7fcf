//! KEYS, SCAN, RANDOMKEY.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::{Reply, ReplyError, ReplyWriter, number};
use storage::{Header, SLOTS, Steps, View};

use crate::elements::matches;
use crate::errors::refuse;
use crate::{Args, Parse, Read, Result, Sample};

/// What a key costs beside its bytes where the reply is held, as that of a shard is.
const HELD_KEY_STEPS: u64 = 200;
/// The memory of a key in a buffered reply, in addition to its name.
const HELD_KEY_BYTES: u64 = 64;

/// A key for a buffered reply. If it exceeds the memory limit, the walk fails at its next step.
fn held(steps: &Steps, key: &[u8]) -> Reply {
    let _ = steps.reserve(HELD_KEY_BYTES + key.len() as u64);
    Reply::Bulk(Bytes::copy_from_slice(key))
}

/// KEYS pattern
pub(super) struct Keys {
    pattern: Bytes,
}

impl Parse for Keys {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { pattern: args.bytes()? })
    }
}

impl Read for Keys {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let (mut keys, mut steps) = (Vec::new(), 0);
        let steps_max = view.steps().read_budget().unwrap_or(u64::MAX);
        self.for_each(view, |key| {
            keys.push(held(view.steps(), key));
            steps += HELD_KEY_STEPS + key.len() as u64;
            if steps > steps_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        match steps > steps_max {
            true => Err(refuse("ERR too many keys match to be held in memory; use SCAN").into()),
            false => Ok(Reply::Array(keys)),
        }
    }

    fn give(&self, view: &View<'_>, out: &mut ReplyWriter<'_>) -> Result<()> {
        out.array_of(|out| self.for_each(view, |key| out.bulk(key)))
    }
}

impl Keys {
    fn for_each(&self, view: &View<'_>, mut f: impl FnMut(&[u8]) -> ControlFlow<()>) -> Result<()> {
        let takes = |key: &[u8]| matches(view.steps(), &self.pattern, key);
        view.for_each_key(|key, _| if takes(key) { f(key) } else { ControlFlow::Continue(()) })?;
        Ok(())
    }
}

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
pub(crate) struct Scan {
    pub cursor: u64,
    pub pattern: Option<Bytes>,
    count: usize,
    pub kind: Option<Bytes>,
}

/// How many keys or elements a call looks at unless told otherwise.
pub(crate) const SCAN_COUNT: usize = 10;

impl Parse for Scan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let cursor = cursor(args.next()?).ok_or(ReplyError::InvalidCursor)?;
        let mut scan = Self::new(cursor);
        while !args.is_empty() {
            scan.parse_option(args)?;
        }
        Ok(scan)
    }
}

impl Read for Scan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.read_in(0..SLOTS, view)
    }
}

impl Scan {
    /// A scan without options.
    pub fn new(cursor: u64) -> Self {
        Self { cursor, pattern: None, count: SCAN_COUNT, kind: None }
    }

    /// Reads MATCH, COUNT or TYPE.
    pub fn parse_option(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if args.keyword_with_value("MATCH") {
            self.pattern = Some(args.bytes()?);
        } else if args.keyword_with_value("COUNT") {
            let count = usize::try_from(args.integer()?).ok().filter(|&count| count > 0);
            self.count = count.ok_or(ReplyError::Syntax)?;
        } else if args.keyword_with_value("TYPE") {
            self.kind = Some(args.bytes()?);
        } else {
            return Err(ReplyError::Syntax);
        }
        Ok(())
    }

    /// The answer, as if there were only these slots.
    pub fn read_in(&self, slots: Range<u16>, view: &View<'_>) -> Result<Reply> {
        let (next, keys) = self.page(slots, view)?;
        Ok(Reply::Array(vec![Reply::bulk(next.to_string()), Reply::Array(keys)]))
    }

    /// The next cursor and the keys.
    pub fn page(&self, slots: Range<u16>, view: &View<'_>) -> Result<(u64, Vec<Reply>)> {
        let mut keys = Vec::new();
        let next = view.scan_in(slots, self.cursor, self.count, |key, header| {
            if self.takes(view.steps(), key, header) {
                keys.push(held(view.steps(), key));
            }
        })?;
        Ok((next, keys))
    }

    fn takes(&self, steps: &Steps, key: &[u8], header: &Header) -> bool {
        let kind = self.kind.as_ref();
        kind.is_none_or(|kind| kind.eq_ignore_ascii_case(header.kind.name().as_bytes()))
            && self.pattern.as_ref().is_none_or(|pattern| matches(steps, pattern, key))
    }
}

/// As C reads an unsigned number: with a sign, if one is there.
pub(crate) fn cursor(text: &[u8]) -> Option<u64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    let zeros = digits.iter().take_while(|&&digit| digit == b'0').count();
    let digits = &digits[zeros.min(digits.len().saturating_sub(1))..];
    let cursor = number::parse_u64(digits)?;
    Some(if negative { cursor.wrapping_neg() } else { cursor })
}

/// RANDOMKEY
pub(super) struct RandomKey;

impl Parse for RandomKey {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Sample for RandomKey {
    fn sample(&self, view: &View<'_>, seed: u64) -> Result<Reply> {
        Ok(Reply::bulk_or_null(view.random_key(seed)?))
    }
}
