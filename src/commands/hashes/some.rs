//! HRANDFIELD, HSCAN: some fields at a time.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use crate::elements::{ElementScan, below, sample, wanted};
use crate::{Args, Parse, Read, Result, Sample};

/// HRANDFIELD key [count [WITHVALUES]]
pub(super) struct HRandField {
    key: Bytes,
    /// How many, and whether with their values; one alone, if nothing is said.
    wanted: Option<(i64, bool)>,
}

impl Parse for HRandField {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let wanted = if args.is_empty() { None } else { Some(wanted(args, "WITHVALUES")?) };
        Ok(Self { key, wanted })
    }
}

impl Sample for HRandField {
    fn sample(&self, view: &View<'_>, seed: u64) -> Result<Reply> {
        let hash = view.hash(&self.key)?;
        let Some((count, with_values)) = self.wanted else {
            let found = hash.at(&[below(hash.len(), seed)])?.pop();
            return Ok(Reply::bulk_or_null(found.map(|(field, _)| field)));
        };
        sample(view, hash.len(), count, seed, |indexes| {
            let chosen = hash.at(&indexes)?;
            let pairs = chosen.into_iter().map(|(field, value)| (Reply::Bulk(field), value));
            Ok(if with_values {
                Reply::Pairs(pairs.map(|(field, value)| (field, Reply::Bulk(value))).collect())
            } else {
                Reply::Array(pairs.map(|(field, _)| field).collect())
            })
        })
    }
}

/// HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]
pub(super) struct HScan(ElementScan);

impl Parse for HScan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        ElementScan::parse(args, Some("NOVALUES")).map(Self)
    }
}

impl Read for HScan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let hash = view.hash(&self.0.key)?;
        let mut found = Vec::new();
        if hash.is_empty() {
            return Ok(ElementScan::reply(0, found));
        }
        let options = self.0.options()?;
        let next = hash.scan(self.0.cursor, options.count, |field, value| {
            if options.takes(view.steps(), &field) {
                found.push(Reply::Bulk(field));
                found.extend((!options.without_values).then_some(Reply::Bulk(value)));
            }
        })?;
        Ok(ElementScan::reply(next, found))
    }
}
