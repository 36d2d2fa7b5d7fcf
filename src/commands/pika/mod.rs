//! Commands that Pika has and Redis has not (<https://github.com/OpenAtomFoundation/pikiwidb>), with the syntax
//! and the replies of Pika 4. `SET … VX` is with the strings.
//!
//! Those that have nothing to act on here have no row: their error says what replaces them.

use super::command::{Command, at_least, exactly};
use super::hints::{Category, Group};
use super::introspection::Help;
use super::{AdminVerb, key_specs};

mod admin;
mod page;
mod ranges;
mod replaced;
mod slots;
mod strings;

pub use admin::PikaVerb;
use ranges::{FieldRange, HScanX, KeyRange, ScanX};
pub(super) use replaced::replacement;
use slots::{SlotsHashKey, SlotsInfo, SlotsScan};
use strings::{DelVx, SetExAt};
pub(super) use strings::{EQUAL, compare};

/// No version of Redis has them; a client that goes by versions finds them in the one that is offered.
const SINCE: &str = "7.2.0";
const KEY_RANGE: &str = "type start end [MATCH pattern:pattern] [LIMIT limit:integer]";
const FIELD_RANGE: &str = "key start end [MATCH pattern:pattern] [LIMIT limit:integer]";
const SEEKS: &str = "O(S+N) where S is the number of slots and N that of the keys passed";
const N_KEYS: &str = "O(N) where N is the number of keys";
const N_FIELDS: &str = "O(N) where N is the number of fields in the hash";
const N_ROWS: &str = "O(N) where N is the number of rows in the cache";

pub(super) static TABLES: [&[Command]; 4] = [STRINGS, HASHES, KEYS, SERVER];

static STRINGS: &[Command] = &Command::family(
    Group::String,
    [
        Command::write::<DelVx>("delvx", exactly(3), key_specs::TAKE).event("del").docs(
            SINCE,
            "O(1)",
            "Deletes a key if it has a given value.",
            "key value",
        ),
        Command::write::<SetExAt>("pksetexat", exactly(4), key_specs::REPLACE)
            .denies_oom()
            .event("set")
            .docs(
                SINCE,
                "O(1)",
                "Sets the value of a key and when it expires.",
                "key unix-time-seconds:unix-time value",
            ),
    ],
);

static HASHES: &[Command] = &Command::family(
    Group::Hash,
    [
        Command::read::<HScanX>("hscanx", at_least(3), key_specs::READ).docs(
            SINCE,
            N_FIELDS,
            "Returns fields and values, starting at a given field.",
            "key start [MATCH pattern:pattern] [COUNT count:integer]",
        ),
        Command::read::<FieldRange<true>>("pkhrscanrange", at_least(4), key_specs::READ).docs(
            SINCE,
            N_FIELDS,
            "Returns fields and values between two names, descending.",
            FIELD_RANGE,
        ),
        Command::read::<FieldRange<false>>("pkhscanrange", at_least(4), key_specs::READ).docs(
            SINCE,
            N_FIELDS,
            "Returns fields and values between two names, ascending.",
            FIELD_RANGE,
        ),
    ],
);

static KEYS: &[Command] = &Command::family(
    Group::Generic,
    [
        Command::admin("pkpatternmatchdel", at_least(2), admin::delete_matching)
            .with_keys(key_specs::REMOVE_MATCHING)
            .for_admins()
            .no_script()
            .no_multi()
            .also(&[Category::Write])
            .docs(
                SINCE,
                N_KEYS,
                "Deletes some of the keys that match a pattern.",
                "pattern:pattern [max-count:integer]",
            ),
        Command::read::<KeyRange<true>>("pkrscanrange", at_least(4), key_specs::READ_RANGE).docs(
            SINCE,
            SEEKS,
            "Returns keys of a type between two names, descending.",
            KEY_RANGE,
        ),
        Command::read::<KeyRange<false>>("pkscanrange", at_least(4), key_specs::READ_RANGE).docs(
            SINCE,
            SEEKS,
            "Returns keys of a type between two names, ascending.",
            KEY_RANGE,
        ),
        Command::read::<ScanX>("scanx", at_least(3), key_specs::NO_KEYS).docs(
            SINCE,
            SEEKS,
            "Returns keys of a type, starting at a given key.",
            "type start [MATCH pattern:pattern] [COUNT count:integer]",
        ),
        Command::local::<SlotsHashKey>("slotshashkey", at_least(2)).docs(
            SINCE,
            N_KEYS,
            "Returns the slots of keys.",
            "name...",
        ),
        Command::read::<SlotsInfo>("slotsinfo", at_least(1), key_specs::NO_KEYS).dangerous().docs(
            SINCE,
            N_KEYS,
            "Returns how many keys slots have.",
            "[start:integer [count:integer]]",
        ),
        Command::read::<SlotsScan>("slotsscan", at_least(3), key_specs::NO_KEYS)
            .tips(&["nondeterministic_output"])
            .docs(
                SINCE,
                "O(1) for every call",
                "Scans the keys of a slot with a cursor.",
                "slot:integer cursor:integer [MATCH pattern:pattern] [COUNT count:integer]",
            ),
    ],
);

static SERVER: &[Command] = &Command::family(
    Group::Server,
    [
        Command::container("cache", CACHE).docs(
            SINCE,
            "Depends on subcommand.",
            "Manages this node's row cache.",
            "",
        ),
        Command::admin("clearcache", exactly(1), |_| Ok(AdminVerb::Pika(PikaVerb::ClearCache)))
            .for_admins()
            .no_script()
            .docs(SINCE, N_ROWS, "Empties the cache.", ""),
        Command::admin("compact", at_least(1), admin::compact)
            .takes_database()
            .for_admins()
            .no_script()
            .docs(SINCE, N_KEYS, "Begins to compact all files of this node.", "[databases]"),
        Command::admin("compactrange", exactly(4), admin::compact_range)
            .takes_database()
            .for_admins()
            .no_script()
            .docs(
                SINCE,
                N_KEYS,
                "Same as COMPACT, because any file may hold keys in the range.",
                "databases start end",
            ),
        Command::admin("purgelogsto", at_least(2), admin::purge_log)
            .takes_database()
            .for_admins()
            .no_script()
            .docs(
                SINCE,
                "Same as SAVE.",
                "Removes the entries up to an index from the log of this node.",
                "index:integer [databases]",
            ),
    ],
);

static CACHE: &[Command] = &[
    Command::admin("cache|clear", exactly(3), admin::clear_cache).for_admins().no_script().docs(
        SINCE,
        N_ROWS,
        "Empties the cache, or resets its hit and miss counters.",
        "{DB | HITRATIO}",
    ),
    Command::admin("cache|del", at_least(3), admin::uncache).for_admins().no_script().docs(
        SINCE,
        N_KEYS,
        "Drops keys from the cache. They stay in the database.",
        "name...",
    ),
    Command::local::<Help>("cache|help", exactly(2)).any_time().docs(
        SINCE,
        "O(1)",
        "Prints this help.",
        "",
    ),
    Command::admin("cache|randomkey", exactly(2), |_| Ok(AdminVerb::Pika(PikaVerb::CachedKey)))
        .for_admins()
        .no_script()
        .docs(SINCE, N_ROWS, "Returns some key that is in the cache.", ""),
];
