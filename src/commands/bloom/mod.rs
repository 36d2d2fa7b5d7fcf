//! Bloom filters, as RedisBloom has them: one row per command, and the files they are in.
//!
//! A [`filter`] tells that an item was certainly never added, or that it probably was. When it is full it gets
//! more [`layers`] (Almeida and others, "Scalable Bloom Filters"). As in Redis, changes are no keyspace events.

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod add;
mod dump;
mod exists;
mod filter;
mod info;
mod layers;
mod reserve;

use add::{Add, Insert, MAdd};
pub(super) use dump::TYPE;
use dump::{LoadChunk, ScanDump};
use exists::{Exists, MExists};
use info::{Card, Debug, Info};
use reserve::Reserve;

const BY_HASHES: &str = "O(K) for every item, where K is the number of hashes of all layers";
const BY_CHUNK: &str = "O(N) where N is the size of the chunk";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Bloom,
    [
        Command::write::<Add>("bf.add", exactly(3), key_specs::INSERT)
            .denies_oom()
            .fast()
            .no_event()
            .docs("1.0.0", BY_HASHES, "Adds an item to a Bloom filter, creating it.", "key item"),
        Command::read::<Card>("bf.card", exactly(2), key_specs::READ).read_budget().fast().docs(
            "2.4.4",
            "O(1)",
            "Counts the distinct items added to a Bloom filter.",
            "key",
        ),
        Command::read::<Debug>("bf.debug", exactly(2), key_specs::READ).read_budget().fast().docs(
            "1.0.0",
            "O(1)",
            "Describes the layers of a Bloom filter.",
            "key",
        ),
        Command::read::<Exists>("bf.exists", exactly(3), key_specs::READ)
            .read_budget()
            .fast()
            .docs("1.0.0", BY_HASHES, "Checks whether an item may have been added.", "key item"),
        Command::read::<Info>("bf.info", at_least(2), key_specs::READ).read_budget().fast().docs(
            "1.0.0",
            "O(1)",
            "Describes a Bloom filter.",
            "key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]",
        ),
        Command::write::<Insert>("bf.insert", at_least(4), key_specs::INSERT)
            .denies_oom()
            .no_event()
            .docs(
                "1.0.0",
                BY_HASHES,
                "Adds items to a Bloom filter, creating it with the given options.",
                "key [CAPACITY capacity:integer] [ERROR error-rate:double] \
                 [EXPANSION expansion:integer] [NOCREATE] [NONSCALING] ITEMS item...",
            ),
        Command::write::<LoadChunk>("bf.loadchunk", exactly(4), key_specs::CHANGE)
            .denies_oom()
            .no_event()
            .docs(
                "1.0.0",
                BY_CHUNK,
                "Restores a chunk that BF.SCANDUMP has returned.",
                "key iterator:integer data",
            ),
        Command::write::<MAdd>("bf.madd", at_least(3), key_specs::INSERT)
            .denies_oom()
            .no_event()
            .docs("1.0.0", BY_HASHES, "Adds items to a Bloom filter, creating it.", "key item..."),
        Command::read::<MExists>("bf.mexists", at_least(3), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_HASHES,
            "Checks whether each item may have been added.",
            "key item...",
        ),
        Command::write::<Reserve>("bf.reserve", at_least(4), key_specs::CREATE)
            .denies_oom()
            .fast()
            .no_event()
            .docs(
                "1.0.0",
                "O(1)",
                "Creates a Bloom filter.",
                "key error-rate:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]",
            ),
        Command::read::<ScanDump>("bf.scandump", exactly(3), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_CHUNK,
            "Returns a Bloom filter chunk by chunk.",
            "key iterator:integer",
        ),
    ],
);
