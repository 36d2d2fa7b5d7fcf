//! The commands that query a t-digest.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::View;

use super::digest::{Digest, Header, error};
use super::distribution::Distribution;
use crate::sketches::info_fields;
use crate::{Args, Parse, Read, Result};

const ESTIMATE_STEPS: u64 = 200;
/// The estimate of an empty digest.
const UNDEFINED: Reply = Reply::Double(f64::NAN);

/// Parses all remaining arguments.
pub(super) fn floats(args: &mut Args<'_>, name: &str) -> Result<Vec<f64>, ReplyError> {
    (0..args.len()).map(|_| float(args, name)).collect()
}

fn float(args: &mut Args<'_>, name: &str) -> Result<f64, ReplyError> {
    args.float().map_err(|_| error(&format!("error parsing {name}")))
}

fn are_fractions(values: &[f64]) -> bool {
    values.iter().all(|value| (0.0..=1.0).contains(value))
}

/// A key, and inputs that get one estimate each.
struct Query<T> {
    key: Bytes,
    inputs: Vec<T>,
}

impl<T: Copy> Query<T> {
    fn answer(
        &self,
        view: &View<'_>,
        if_empty: Reply,
        estimate: impl Fn(&Distribution, T) -> Reply,
    ) -> Result<Reply> {
        view.steps().spend(self.inputs.len() as u64 * ESTIMATE_STEPS)?;
        Ok(Reply::Array(match Digest::open(view, &self.key)?.distribution(view)? {
            Some(distribution) => {
                self.inputs.iter().map(|it| estimate(&distribution, *it)).collect()
            }
            None => vec![if_empty; self.inputs.len()],
        }))
    }
}

/// TDIGEST.QUANTILE key quantile [quantile ...]
pub(super) struct Quantile(Query<f64>);

impl Parse for Quantile {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, inputs) = (args.bytes()?, floats(args, "quantile")?);
        if !are_fractions(&inputs) {
            return Err(error("quantile should be in [0,1]"));
        }
        Ok(Self(Query { key, inputs }))
    }
}

impl Read for Quantile {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.answer(view, UNDEFINED, |all, quantile| {
            Reply::Double(all.value_at(quantile * all.count as f64))
        })
    }
}

/// TDIGEST.CDF key value [value ...]
pub(super) struct Cdf(Query<f64>);

impl Parse for Cdf {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(Query { key: args.bytes()?, inputs: floats(args, "cdf")? }))
    }
}

impl Read for Cdf {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.answer(view, UNDEFINED, |all, value| {
            Reply::Double(all.position_of(value) / all.count as f64)
        })
    }
}

/// TDIGEST.RANK key value [value ...], and TDIGEST.REVRANK
pub(super) struct Rank<const REVERSE: bool>(Query<f64>);

impl<const REVERSE: bool> Parse for Rank<REVERSE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(Query { key: args.bytes()?, inputs: floats(args, "value")? }))
    }
}

impl<const REVERSE: bool> Read for Rank<REVERSE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.answer(view, Reply::Integer(-2), |all, value| {
            let (precedes_all, position) = if REVERSE {
                (value > all.max, all.count as f64 - all.position_of(value))
            } else {
                (value < all.min, all.position_of(value))
            };
            // Halves round down, so that the first observation has rank 0.
            Reply::Integer(if precedes_all { -1 } else { libm::ceil(position - 0.5) as i64 })
        })
    }
}

/// TDIGEST.BYRANK key rank [rank ...], and TDIGEST.BYREVRANK
pub(super) struct ByRank<const REVERSE: bool>(Query<u64>);

impl<const REVERSE: bool> Parse for ByRank<REVERSE> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut inputs) = (args.bytes()?, Vec::new());
        while !args.is_empty() {
            let rank = args.integer().map_err(|_| error("error parsing rank"))?;
            inputs.push(u64::try_from(rank).map_err(|_| error("rank needs to be non negative"))?);
        }
        Ok(Self(Query { key, inputs }))
    }
}

impl<const REVERSE: bool> Read for ByRank<REVERSE> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.0.answer(view, UNDEFINED, |all, rank| {
            Reply::Double(match all.count.checked_sub(rank + 1) {
                Some(mirrored) if REVERSE => all.value_at(mirrored as f64 + 0.5),
                Some(_) => all.value_at(rank as f64 + 0.5),
                None if REVERSE => f64::NEG_INFINITY,
                None => f64::INFINITY,
            })
        })
    }
}

/// TDIGEST.TRIMMED_MEAN key low high
pub(super) struct TrimmedMean {
    key: Bytes,
    low: f64,
    high: f64,
}

impl Parse for TrimmedMean {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let (low, high) = (float(args, "low_cut_percentile")?, float(args, "high_cut_percentile")?);
        if !are_fractions(&[low, high]) {
            return Err(error("low_cut_percentile and high_cut_percentile should be in [0,1]"));
        }
        if low >= high {
            return Err(error("low_cut_percentile should be lower than high_cut_percentile"));
        }
        Ok(Self { key, low, high })
    }
}

impl Read for TrimmedMean {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let distribution = Digest::open(view, &self.key)?.distribution(view)?;
        Ok(distribution
            .map_or(UNDEFINED, |all| Reply::Double(all.trimmed_mean(self.low, self.high))))
    }
}

/// TDIGEST.MIN key, and TDIGEST.MAX
pub(super) struct Extreme<const MAX: bool> {
    key: Bytes,
}

impl<const MAX: bool> Parse for Extreme<MAX> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl<const MAX: bool> Read for Extreme<MAX> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Header { count, min, max, .. } = Digest::open(view, &self.key)?.header;
        Ok(if count == 0 { UNDEFINED } else { Reply::Double(if MAX { max } else { min }) })
    }
}

/// TDIGEST.INFO key
pub(super) struct Info {
    key: Bytes,
}

impl Parse for Info {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Read for Info {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let digest = Digest::open(view, &self.key)?;
        let header = digest.header;
        Ok(Reply::Map(info_fields([
            ("Compression", header.compression),
            ("Capacity", header.capacity()),
            ("Merged nodes", header.merged),
            ("Unmerged nodes", header.unmerged),
            ("Merged weight", header.count - header.unmerged),
            ("Unmerged weight", header.unmerged),
            ("Observations", header.count),
            ("Total compressions", header.merges),
            ("Memory usage", digest.size()),
        ])))
    }
}
