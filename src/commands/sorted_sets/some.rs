//! ZRANDMEMBER, ZSCAN: some members at a time.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Encoding, View};

use super::members::reply;
use crate::elements::{ElementScan, below, sample, wanted};
use crate::{Args, Parse, Read, Result, Sample};

/// ZRANDMEMBER key [count [WITHSCORES]]
pub(super) struct ZRandMember {
    key: Bytes,
    /// How many, and whether with their scores; one alone, if nothing is said.
    wanted: Option<(i64, bool)>,
}

impl Parse for ZRandMember {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let wanted = if args.is_empty() { None } else { Some(wanted(args, "WITHSCORES")?) };
        Ok(Self { key, wanted })
    }
}

impl Sample for ZRandMember {
    fn sample(&self, view: &View<'_>, seed: u64) -> Result<Reply> {
        let set = view.sorted_set(&self.key)?;
        let Some((count, with_scores)) = self.wanted else {
            let found = set.at(below(set.len(), seed))?;
            return Ok(Reply::bulk_or_null(found.map(|(member, _)| member)));
        };
        sample(view, set.len(), count, seed, |indexes| {
            let mut found = Vec::with_capacity(indexes.len());
            for index in indexes {
                found.extend(set.at(index)?);
            }
            Ok(reply(found, with_scores))
        })
    }
}

/// ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]
pub(super) struct ZScan(ElementScan);

impl Parse for ZScan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let without_scores = args.has_new_options().then_some("NOSCORES");
        ElementScan::parse(args, without_scores).map(Self)
    }
}

impl Read for ZScan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let set = view.sorted_set(&self.0.key)?;
        let mut found = Vec::new();
        if set.is_empty() {
            return Ok(ElementScan::reply(0, found));
        }
        // Here alone Redis writes scores as it keeps them: those of a large set with all digits.
        let text = match set.encoding() {
            Encoding::Skiplist => number::format_f64_in_full,
            _ => number::format_f64,
        };
        let options = self.0.options()?;
        let next = set.scan(self.0.cursor, options.count, |member, score| {
            if options.takes(view.steps(), &member) {
                found.push(Reply::Bulk(member));
                found.extend((!options.without_values).then(|| Reply::bulk(text(score))));
            }
        })?;
        Ok(ElementScan::reply(next, found))
    }
}
