//! Keys, whatever they hold: their lives, their names, and walks over them.

use super::command::{Command, at_least, exactly};
use super::hints::{Category, Group};
use super::introspection::Help;
use super::key_specs;

mod copy;
mod delete;
mod dump;
mod evict;
mod exists;
mod expire;
mod flush;
#[doc(hidden)]
pub mod follow;
mod iterate;
mod memory;
mod migrate;
mod object;
mod rename;
mod restore;
mod sort;
mod sweep;
mod ttl;

pub(super) use crate::rdb::{dump_libraries, restore_libraries};

use copy::{Copy, Move};
use delete::Del;
use dump::Dump;
use evict::Evict;
use exists::{DbSize, Exists, Touch, Type};
pub(super) use expire::Conditions;
use expire::{Expire, ExpireAt, PExpire, PExpireAt, Persist};
use flush::{FlushAll, FlushDb, SwapDb};
use follow::Follow;
use iterate::{Keys, RandomKey};
pub(super) use iterate::{SCAN_COUNT, Scan, cursor};
use memory::MemoryUsage;
pub use migrate::Migration;
use object::{Encoding, Frequency, IdleTime, ReferenceCount};
use rename::{Rename, RenameNx};
use restore::Restore;
use sort::{Sort, SortRo};
use sweep::Sweep;
use ttl::{ExpireTime, PExpireTime, PTtl, Ttl};

const N_KEYS: &str = "O(N) where N is the number of keys";
const SUMS: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];
const CHANGES: &[&str] = &["nondeterministic_output"];
const WALKS: &[&str] = &["request_policy:all_shards", "nondeterministic_output_order"];
const EVERYWHERE: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const RESTORE_SYNTAX: &str = "key ttl:integer serialized-value [REPLACE] [ABSTTL] \
     [IDLETIME seconds:integer] [FREQ frequency:integer]";
const RESTORE_SUMMARY: &str = "Creates a key from what DUMP returned.";
const SORT_SYNTAX: &str = "key [BY by-pattern:pattern] [LIMIT offset:integer count:integer] \
     [GET get-pattern:pattern]... [ASC | DESC] [ALPHA] [STORE destination:key]";
const SORT_RO_SYNTAX: &str = "key [BY by-pattern:pattern] [LIMIT offset:integer count:integer] \
     [GET get-pattern:pattern]... [ASC | DESC] [ALPHA]";
const SORT_SUMMARY: &str = "Sorts the elements of a list, a set or a sorted set.";
const SORT_COMPLEXITY: &str = "O(N*log(N)) where N is the number of elements";
const SORTED: &[Category] = &[Category::SortedSet, Category::List, Category::Dangerous];

static OBJECT: &[Command] = &Command::family(
    Group::Generic,
    [
        Command::read::<Encoding>("object|encoding", exactly(3), key_specs::LOOK_SECOND)
            .tips(CHANGES)
            .docs("2.2.3", "O(1)", "Returns how a value is represented.", "key"),
        Command::read::<Frequency>("object|freq", exactly(3), key_specs::LOOK_SECOND)
            .tips(CHANGES)
            .docs("4.0.0", "O(1)", "Returns the recent access frequency of a key.", "key"),
        Command::local::<Help>("object|help", exactly(2)).any_time().docs(
            "6.2.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::read::<IdleTime>("object|idletime", exactly(3), key_specs::LOOK_SECOND)
            .tips(CHANGES)
            .docs("2.2.3", "O(1)", "Returns the idle time of a key.", "key"),
        Command::read::<ReferenceCount>("object|refcount", exactly(3), key_specs::LOOK_SECOND)
            .tips(CHANGES)
            .docs("2.2.3", "O(1)", "Returns how many references a value has.", "key"),
    ],
);

/// Rows of Redis's chapter "generic".
pub(super) static TABLE: &[Command] = &Command::family(
    Group::Generic,
    [
        Command::write::<Copy>("copy", at_least(3), key_specs::COPY)
            .takes_database()
            .denies_oom()
            .event("copy_to")
            .docs(
                "6.2.0",
                "O(N) where N is the size of the value",
                "Copies the value of a key to another key.",
                "source:key destination:key [DB destination-db:integer] [REPLACE]",
            ),
        Command::write::<Del>("del", at_least(2), key_specs::REMOVE_ALL).tips(SUMS).docs(
            "1.0.0",
            N_KEYS,
            "Deletes keys.",
            "key...",
        ),
        Command::read::<Dump>("dump", exactly(2), key_specs::READ).tips(CHANGES).docs(
            "2.6.0",
            "O(N) where N is the size of the value",
            "Returns the value of a key in a form RESTORE understands.",
            "key",
        ),
        Command::read::<Exists>("exists", at_least(2), key_specs::LOOK_ALL).fast().tips(SUMS).docs(
            "1.0.0",
            N_KEYS,
            "Counts which of the keys exist.",
            "key...",
        ),
        Command::write::<Expire>("expire", at_least(3), key_specs::CHANGE).fast().docs(
            "1.0.0",
            "O(1)",
            "Sets the TTL of a key in seconds.",
            "key seconds:integer [NX | XX | GT | LT]",
        ),
        Command::write::<ExpireAt>("expireat", at_least(3), key_specs::CHANGE)
            .fast()
            .event("expire")
            .docs(
                "1.2.0",
                "O(1)",
                "Sets the expiry time of a key in Unix seconds.",
                "key unix-time-seconds:unix-time [NX | XX | GT | LT]",
            ),
        Command::read::<ExpireTime>("expiretime", exactly(2), key_specs::READ).fast().docs(
            "7.0.0",
            "O(1)",
            "Returns when a key expires, in seconds.",
            "key",
        ),
        Command::read::<Keys>("keys", exactly(2), key_specs::NO_KEYS).dangerous().tips(WALKS).docs(
            "1.0.0",
            "O(N) where N is the number of keys in the database",
            "Returns every key that matches a pattern.",
            "pattern:pattern",
        ),
        Command::admin("migrate", at_least(6), migrate::parse)
            .with_keys(key_specs::MIGRATE)
            .no_script()
            .no_multi()
            .also(&[Category::Write, Category::Dangerous])
            .tips(CHANGES)
            .docs(
                "2.6.0",
                "O(N) where N is the size of the values",
                "Moves keys to another server.",
                "host port:integer key destination-db:integer timeout:integer [COPY] [REPLACE] \
                 [AUTH password | AUTH2 username password] [KEYS key...]",
            ),
        Command::write::<Move>("move", exactly(3), key_specs::EDIT).takes_database().fast().docs(
            "1.0.0",
            "O(1)",
            "Moves a key to another database.",
            "key db:integer",
        ),
        Command::container("object", OBJECT).docs(
            "2.2.3",
            "Depends on subcommand.",
            "Inspects the metadata of a key.",
            "",
        ),
        Command::write::<Persist>("persist", exactly(2), key_specs::CHANGE).fast().docs(
            "2.2.0",
            "O(1)",
            "Removes the TTL of a key.",
            "key",
        ),
        Command::write::<PExpire>("pexpire", at_least(3), key_specs::CHANGE)
            .fast()
            .event("expire")
            .docs(
                "2.6.0",
                "O(1)",
                "Sets the TTL of a key in milliseconds.",
                "key milliseconds:integer [NX | XX | GT | LT]",
            ),
        Command::write::<PExpireAt>("pexpireat", at_least(3), key_specs::CHANGE)
            .fast()
            .event("expire")
            .docs(
                "2.6.0",
                "O(1)",
                "Sets the expiry time of a key in Unix milliseconds.",
                "key unix-time-milliseconds:unix-time [NX | XX | GT | LT]",
            ),
        Command::read::<PExpireTime>("pexpiretime", exactly(2), key_specs::READ).fast().docs(
            "7.0.0",
            "O(1)",
            "Returns when a key expires, in milliseconds.",
            "key",
        ),
        Command::read::<PTtl>("pttl", exactly(2), key_specs::READ).fast().tips(CHANGES).docs(
            "2.6.0",
            "O(1)",
            "Returns the remaining TTL of a key in milliseconds.",
            "key",
        ),
        Command::sample::<RandomKey>("randomkey", exactly(1), key_specs::NO_KEYS)
            .tips(&["request_policy:all_shards", "nondeterministic_output"])
            .docs("1.0.0", "O(1)", "Returns a random key.", ""),
        Command::write::<Rename>("rename", exactly(3), key_specs::RENAME).event("rename_to").docs(
            "1.0.0",
            "O(1)",
            "Renames a key, overwriting the destination.",
            "key newkey:key",
        ),
        Command::write::<RenameNx>("renamenx", exactly(3), key_specs::RENAME_NEW)
            .fast()
            .event("rename_to")
            .docs("1.0.0", "O(1)", "Renames a key unless the new name is taken.", "key newkey:key"),
        Command::write::<Restore>("restore", at_least(4), key_specs::REPLACE)
            .denies_oom()
            .dangerous()
            .docs(
                "2.6.0",
                "O(N) where N is the size of the value",
                RESTORE_SUMMARY,
                RESTORE_SYNTAX,
            ),
        Command::read::<Scan>("scan", at_least(2), key_specs::NO_KEYS)
            .tips(&["nondeterministic_output", "request_policy:special"])
            .docs(
                "2.8.0",
                "O(1) for every call, O(N) for a whole iteration",
                "Scans the keys with a cursor.",
                "cursor:integer [MATCH pattern:pattern] [COUNT count:integer] [TYPE type]",
            ),
        Command::write::<Sort>("sort", at_least(2), key_specs::SORT)
            .denies_oom()
            .category(Category::Set)
            .also(SORTED)
            .event("sortstore")
            .docs("1.0.0", SORT_COMPLEXITY, SORT_SUMMARY, SORT_SYNTAX),
        Command::read::<SortRo>("sort_ro", at_least(2), key_specs::SORT_RO)
            .read_budget()
            .category(Category::Set)
            .also(SORTED)
            .docs("7.0.0", SORT_COMPLEXITY, SORT_SUMMARY, SORT_RO_SYNTAX),
        Command::read::<Touch>("touch", at_least(2), key_specs::LOOK_ALL).fast().tips(SUMS).docs(
            "3.2.1",
            N_KEYS,
            "Marks keys as used, and counts those that exist.",
            "key...",
        ),
        Command::read::<Ttl>("ttl", exactly(2), key_specs::READ).fast().tips(CHANGES).docs(
            "1.0.0",
            "O(1)",
            "Returns the remaining TTL of a key in seconds.",
            "key",
        ),
        Command::read::<Type>("type", exactly(2), key_specs::LOOK).fast().docs(
            "1.0.0",
            "O(1)",
            "Returns the type of a key.",
            "key",
        ),
        Command::write::<Del>("unlink", at_least(2), key_specs::REMOVE_ALL)
            .fast()
            .tips(SUMS)
            .event("del")
            .docs("4.0.0", N_KEYS, "Deletes keys; what they held is reclaimed later.", "key..."),
    ],
);

/// Rows of Redis's chapter "server" that are about keys.
pub(super) static SERVER_TABLE: &[Command] = &Command::family(
    Group::Server,
    [
        Command::read::<DbSize>("dbsize", exactly(1), key_specs::NO_KEYS)
            .fast()
            .category(Category::Keyspace)
            .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
            .docs("1.0.0", "O(1)", "Returns how many keys the database has.", ""),
        Command::write::<FlushAll>("flushall", at_least(1), key_specs::NO_KEYS)
            .category(Category::Keyspace)
            .dangerous()
            .tips(EVERYWHERE)
            .docs("1.0.0", "O(1)", "Deletes every key of every database.", "[ASYNC | SYNC]"),
        Command::write::<FlushDb>("flushdb", at_least(1), key_specs::NO_KEYS)
            .category(Category::Keyspace)
            .dangerous()
            .tips(EVERYWHERE)
            .docs("1.0.0", "O(1)", "Deletes every key of the database.", "[ASYNC | SYNC]"),
        Command::write::<Restore>("restore-asking", at_least(4), key_specs::REPLACE)
            .denies_oom()
            .asking()
            .category(Category::Keyspace)
            .dangerous()
            .event("restore")
            .docs(
                "3.0.0",
                "O(N) where N is the size of the value",
                RESTORE_SUMMARY,
                RESTORE_SYNTAX,
            ),
        Command::write::<SwapDb>("swapdb", exactly(3), key_specs::NO_KEYS)
            .takes_database()
            .fast()
            .category(Category::Keyspace)
            .dangerous()
            .docs("4.0.0", "O(1)", "Swaps two databases.", "index1:integer index2:integer"),
        Command::write::<Evict>("talus.evict", at_least(4), key_specs::NO_KEYS)
            .takes_database()
            .internal()
            .event("evicted")
            .docs(
                "7.2.0",
                N_KEYS,
                "Deletes keys that have not changed.",
                "{db:integer key version:integer}...",
            ),
        Command::write::<Follow>("talus.follow", at_least(4), key_specs::NO_KEYS)
            .internal()
            .takes_database()
            .since_level(super::MIGRATION_LEVEL)
            .docs(
                "7.2.0",
                "That of the requests in it",
                "Applies what the source of a migration has sent.",
                "expected progress source [word...]",
            ),
        Command::write::<follow::ShardStep>("talus.followshard", at_least(2), key_specs::NO_KEYS)
            .internal()
            .takes_database()
            .since_level(super::COMPATIBILITY_LEVEL)
            .docs(
                "7.2.0",
                "That of the requests in it",
                "Applies one shard's part of a migration.",
                "verb [word...]",
            ),
        Command::read::<exists::Version>("talus.version", exactly(2), key_specs::LOOK)
            .internal()
            .docs("7.2.0", "O(1)", "Returns a number that changes with a key.", "key"),
        Command::write::<Sweep>("talus.sweep", exactly(2), key_specs::NO_KEYS)
            .internal()
            .event("hexpired")
            .docs(
                "7.2.0",
                "O(N) where N is the number of keys removed",
                "Removes keys that have expired.",
                "count:integer",
            ),
    ],
);

/// `MEMORY USAGE`, whose container is the server's.
pub(super) const MEMORY_USAGE: Command =
    Command::read::<MemoryUsage>("memory|usage", at_least(3), key_specs::LOOK_SECOND).docs(
        "4.0.0",
        "O(N) where N is the number of samples",
        "Estimates how much memory a key and its value take.",
        "key [SAMPLES count:integer]",
    );
