//! Top-k sketches: the most frequent items of a stream (Gong and others, "HeavyKeeper").

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::{key_specs, sketches};

mod ranking;
mod read;
mod sketch;
mod write;

use read::{Count, Info, List, Query};
pub(super) use sketch::TYPE;
use write::{Add, Reserve};

pub(super) static TABLE: &[Command] = &sketches::family(
    Group::TopK,
    [
        Command::write::<Add<false>>("topk.add", at_least(3), key_specs::EDIT).denies_oom().docs(
            "2.0.0",
            "O(D + log K) for every item, where D is the depth",
            "Counts items and returns those expelled from the top k.",
            "key item...",
        ),
        Command::read::<Count>("topk.count", at_least(3), key_specs::READ).read_budget().docs(
            "2.0.0",
            "O(D) for every item, where D is the depth",
            "Estimates how often items were counted.",
            "key item...",
        ),
        Command::write::<Add<true>>("topk.incrby", at_least(4), key_specs::EDIT).denies_oom().docs(
            "2.0.0",
            "O(D * I + log K) at most for every item, with depth D and increment I",
            "Counts items several times and returns those expelled from the top k.",
            "key {item increment:integer}...",
        ),
        Command::read::<Info>("topk.info", exactly(2), key_specs::READ).read_budget().fast().docs(
            "2.0.0",
            "O(1)",
            "Describes a top-k sketch.",
            "key",
        ),
        Command::read::<List>("topk.list", at_least(2), key_specs::READ).read_budget().docs(
            "2.0.0",
            "O(K log K)",
            "Returns the top k items, most frequent first.",
            "key [WITHCOUNT]",
        ),
        Command::read::<Query>("topk.query", at_least(3), key_specs::READ).read_budget().docs(
            "2.0.0",
            "O(1) for every item",
            "Checks which items are among the top k.",
            "key item...",
        ),
        Command::write::<Reserve>("topk.reserve", at_least(3), key_specs::CREATE)
            .denies_oom()
            .fast()
            .docs(
                "2.0.0",
                "O(1)",
                "Creates an empty top-k sketch.",
                "key topk:integer [width:integer depth:integer decay:double]",
            ),
    ],
);
