//! T-digests: estimates of quantiles and ranks (Dunning and Ertl, "Computing Extremely Accurate Quantiles Using t-Digests").

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::{key_specs, sketches};

mod digest;
mod distribution;
mod read;
mod write;

pub(super) use digest::TYPE;
use read::{ByRank, Cdf, Extreme, Info, Quantile, Rank, TrimmedMean};
use write::{Add, Create, Merge, Reset};

const QUERY: &str = "O((C + N) log C) with compression C and N arguments";
const MERGE_SYNTAX: &str =
    "destination:key numkeys:integer source:key... [COMPRESSION compression:integer] [OVERRIDE]";

pub(super) static TABLE: &[Command] = &sketches::family(
    Group::TDigest,
    [
        Command::write::<Add>("tdigest.add", at_least(3), key_specs::INSERT).denies_oom().docs(
            "2.4.0",
            "O(log C) amortized for every value, where C is the compression",
            "Adds observations to a t-digest.",
            "key value:double...",
        ),
        Command::read::<ByRank<false>>("tdigest.byrank", at_least(3), key_specs::READ)
            .read_budget()
            .docs(
                "2.4.0",
                QUERY,
                "Estimates the values at ranks, counted from the smallest.",
                "key rank:integer...",
            ),
        Command::read::<ByRank<true>>("tdigest.byrevrank", at_least(3), key_specs::READ)
            .read_budget()
            .docs(
                "2.4.0",
                QUERY,
                "Estimates the values at ranks, counted from the largest.",
                "key rank:integer...",
            ),
        Command::read::<Cdf>("tdigest.cdf", at_least(3), key_specs::READ).read_budget().docs(
            "2.4.0",
            QUERY,
            "Estimates the fraction of observations below each value.",
            "key value:double...",
        ),
        Command::write::<Create>("tdigest.create", at_least(2), key_specs::CREATE)
            .denies_oom()
            .fast()
            .docs(
                "2.4.0",
                "O(1)",
                "Creates an empty t-digest.",
                "key [COMPRESSION compression:integer]",
            ),
        Command::read::<Info>("tdigest.info", exactly(2), key_specs::READ)
            .read_budget()
            .fast()
            .docs("2.4.0", "O(1)", "Describes a t-digest.", "key"),
        Command::read::<Extreme<true>>("tdigest.max", exactly(2), key_specs::READ)
            .read_budget()
            .fast()
            .docs("2.4.0", "O(1)", "Returns the largest observation.", "key"),
        Command::write::<Merge>("tdigest.merge", at_least(4), key_specs::COMBINE_COUNTED)
            .denies_oom()
            .docs(
                "2.4.0",
                "O(N log N) where N is the number of centroids in all inputs",
                "Merges t-digests into a key.",
                MERGE_SYNTAX,
            ),
        Command::read::<Extreme<false>>("tdigest.min", exactly(2), key_specs::READ)
            .read_budget()
            .fast()
            .docs("2.4.0", "O(1)", "Returns the smallest observation.", "key"),
        Command::read::<Quantile>("tdigest.quantile", at_least(3), key_specs::READ)
            .read_budget()
            .docs("2.4.0", QUERY, "Estimates the values at quantiles.", "key quantile:double..."),
        Command::read::<Rank<false>>("tdigest.rank", at_least(3), key_specs::READ)
            .read_budget()
            .docs(
                "2.4.0",
                QUERY,
                "Estimates the ranks of values, counted from the smallest.",
                "key value:double...",
            ),
        Command::write::<Reset>("tdigest.reset", exactly(2), key_specs::REMOVE_FROM).fast().docs(
            "2.4.0",
            "O(1)",
            "Removes all observations of a t-digest.",
            "key",
        ),
        Command::read::<Rank<true>>("tdigest.revrank", at_least(3), key_specs::READ)
            .read_budget()
            .docs(
                "2.4.0",
                QUERY,
                "Estimates the ranks of values, counted from the largest.",
                "key value:double...",
            ),
        Command::read::<TrimmedMean>("tdigest.trimmed_mean", exactly(4), key_specs::READ)
            .read_budget()
            .docs(
                "2.4.0",
                QUERY,
                "Estimates the mean of the observations between two quantiles.",
                "key low-quantile:double high-quantile:double",
            ),
    ],
);
