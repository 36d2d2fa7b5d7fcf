//! Count-min sketches, as RedisBloom has them: one row per command, and the files they are in.
//!
//! A [`sketch`] estimates how often an item was counted, and never too low (Cormode and Muthukrishnan, "An improved
//! data stream summary"). As in Redis, changes are no keyspace events.

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod count;
mod init;
mod merge;
mod sketch;

use count::{IncrBy, Info, Query};
use init::{InitByDim, InitByProb};
use merge::Merge;
pub(super) use sketch::TYPE;

const BY_DEPTH: &str = "O(D) for every item, where D is the depth";

pub(super) static TABLE: &[Command] =
    &Command::family(
        Group::CountMin,
        [
            Command::write::<IncrBy>("cms.incrby", at_least(4), key_specs::EDIT)
                .denies_oom()
                .no_event()
                .docs(
                    "2.0.0",
                    BY_DEPTH,
                    "Counts items in a sketch.",
                    "key {item increment:integer}...",
                ),
            Command::read::<Info>("cms.info", exactly(2), key_specs::READ)
                .read_budget()
                .fast()
                .docs("2.0.0", "O(1)", "Describes a sketch.", "key"),
            Command::write::<InitByDim>("cms.initbydim", exactly(4), key_specs::CREATE)
                .denies_oom()
                .fast()
                .no_event()
                .docs(
                    "2.0.0",
                    "O(1)",
                    "Creates a sketch with the given dimensions.",
                    "key width:integer depth:integer",
                ),
            Command::write::<InitByProb>("cms.initbyprob", exactly(4), key_specs::CREATE)
                .denies_oom()
                .fast()
                .no_event()
                .docs(
                    "2.0.0",
                    "O(1)",
                    "Creates a sketch with the given error bounds.",
                    "key error-rate:double probability:double",
                ),
            Command::write::<Merge>("cms.merge", at_least(4), key_specs::COMBINE_COUNTED)
                .denies_oom()
                .no_event()
                .docs(
                    "2.0.0",
                    "O(N) where N is the size of all sketches",
                    "Replaces the counts of a sketch by the sums of others.",
                    "destination:key numkeys:integer source:key... [WEIGHTS weight:integer...]",
                ),
            Command::read::<Query>("cms.query", at_least(3), key_specs::READ).read_budget().docs(
                "2.0.0",
                BY_DEPTH,
                "Estimates how often items were counted.",
                "key item...",
            ),
        ],
    );
