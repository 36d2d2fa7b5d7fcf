//! Cuckoo filters: approximate set membership with deletion (Fan and others, "Cuckoo Filter: Practically Better Than Bloom").

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::{key_specs, sketches};

mod dump;
mod filter;
mod read;
mod write;

pub(super) use dump::TYPE;
use dump::{LoadChunk, ScanDump};
use read::{Count, Exists, Info, MExists};
use write::{Add, Del, Insert, Reserve};

const LOOKUP: &str = "O(F) for every item, where F is the number of sub-filters";
const INSERTION: &str = "O(F + I) for every item, with F sub-filters and at most I iterations";
const BY_CHUNK: &str = "O(N) where N is the size of the chunk";
const INSERT_SYNTAX: &str = "key [CAPACITY capacity:integer] [NOCREATE] ITEMS item...";
const RESERVE_SYNTAX: &str = "key capacity:integer [BUCKETSIZE bucketsize:integer] \
    [MAXITERATIONS maxiterations:integer] [EXPANSION expansion:integer]";

pub(super) static TABLE: &[Command] = &sketches::family(
    Group::Cuckoo,
    [
        Command::write::<Add<false>>("cf.add", exactly(3), key_specs::INSERT).denies_oom().docs(
            "1.0.0",
            INSERTION,
            "Adds an item to a cuckoo filter, creating it.",
            "key item",
        ),
        Command::write::<Add<true>>("cf.addnx", exactly(3), key_specs::INSERT).denies_oom().docs(
            "1.0.0",
            INSERTION,
            "Adds an item unless the filter may contain it.",
            "key item",
        ),
        Command::read::<Count>("cf.count", exactly(3), key_specs::READ).read_budget().fast().docs(
            "1.0.0",
            LOOKUP,
            "Estimates how often an item is in a cuckoo filter.",
            "key item",
        ),
        Command::write::<Del>("cf.del", exactly(3), key_specs::REMOVE_FROM).fast().docs(
            "1.0.0",
            LOOKUP,
            "Removes one occurrence of an item.",
            "key item",
        ),
        Command::read::<Exists>("cf.exists", exactly(3), key_specs::READ)
            .read_budget()
            .fast()
            .docs("1.0.0", LOOKUP, "Checks whether a filter may contain an item.", "key item"),
        Command::read::<Info>("cf.info", exactly(2), key_specs::READ).read_budget().fast().docs(
            "1.0.0",
            "O(1)",
            "Describes a cuckoo filter.",
            "key",
        ),
        Command::write::<Insert<false>>("cf.insert", at_least(4), key_specs::INSERT)
            .denies_oom()
            .docs("1.0.0", INSERTION, "Adds items to a cuckoo filter.", INSERT_SYNTAX),
        Command::write::<Insert<true>>("cf.insertnx", at_least(4), key_specs::INSERT)
            .denies_oom()
            .docs(
                "1.0.0",
                INSERTION,
                "Adds items unless the filter may contain them.",
                INSERT_SYNTAX,
            ),
        Command::write::<LoadChunk>("cf.loadchunk", exactly(4), key_specs::CHANGE)
            .denies_oom()
            .docs(
                "1.0.0",
                BY_CHUNK,
                "Loads a chunk that CF.SCANDUMP returned.",
                "key iterator:integer data",
            ),
        Command::read::<MExists>("cf.mexists", at_least(3), key_specs::READ).read_budget().docs(
            "1.0.0",
            LOOKUP,
            "Checks which items a filter may contain.",
            "key item...",
        ),
        Command::write::<Reserve>("cf.reserve", at_least(3), key_specs::CREATE)
            .denies_oom()
            .fast()
            .docs("1.0.0", "O(1)", "Creates an empty cuckoo filter.", RESERVE_SYNTAX),
        Command::read::<ScanDump>("cf.scandump", exactly(3), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_CHUNK,
            "Returns the next chunk of a cuckoo filter.",
            "key iterator:integer",
        ),
    ],
);
