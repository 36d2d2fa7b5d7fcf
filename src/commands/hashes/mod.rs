//! Hashes: one row per command, and the files they are in.

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod batch;
mod expire;
mod fields;
mod get;
mod getex;
mod incr;
mod options;
mod set;
mod setex;
mod some;
mod ttl;
mod whole;

use expire::{HExpire, HExpireAt, HPExpire, HPExpireAt, HPersist};
use get::{HExists, HGet, HMGet, HStrLen};
use getex::{HGetDel, HGetEx};
use incr::{HIncrBy, HIncrByFloat};
use set::{HDel, HMSet, HSet, HSetNx};
use setex::HSetEx;
use some::{HRandField, HScan};
use ttl::{HExpireTime, HPExpireTime, HPTtl, HTtl};
use whole::{HGetAll, HKeys, HLen, HVals};

const N_FIELDS: &str = "O(N) where N is the number of fields given";
const N_ALL: &str = "O(N) where N is the number of fields of the hash";
const UNORDERED: &[&str] = &["nondeterministic_output_order"];
const RANDOM: &[&str] = &["nondeterministic_output"];
const FIELDS: &str = "key {FIELDS numfields:integer field...}";
const HGETEX_SYNTAX: &str = "key [EX seconds:integer | PX milliseconds:integer | \
     EXAT unix-time-seconds:unix-time | PXAT unix-time-milliseconds:unix-time | PERSIST] \
     {FIELDS numfields:integer field...}";
const HSETEX_SYNTAX: &str = "key [NX | XX] [FNX | FXX] [EX seconds:integer | \
     PX milliseconds:integer | EXAT unix-time-seconds:unix-time | \
     PXAT unix-time-milliseconds:unix-time | KEEPTTL] {FIELDS numfields:integer {field value}...}";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Hash,
    [
        Command::write::<HDel>("hdel", at_least(3), key_specs::REMOVE_FROM).fast().docs(
            "2.0.0",
            N_FIELDS,
            "Removes fields, and the key with the last of them.",
            "key field...",
        ),
        Command::read::<HExists>("hexists", exactly(3), key_specs::LOOK).fast().docs(
            "2.0.0",
            "O(1)",
            "Checks whether a field exists.",
            "key field",
        ),
        Command::write::<HExpire>("hexpire", at_least(6), key_specs::CHANGE).fast().docs(
            "7.4.0",
            N_FIELDS,
            "Sets the TTL of fields in seconds.",
            "key seconds:integer [NX | XX | GT | LT] {FIELDS numfields:integer field...}",
        ),
        Command::write::<HExpireAt>("hexpireat", at_least(6), key_specs::CHANGE)
            .fast()
            .event("hexpire")
            .docs(
                "7.4.0",
                N_FIELDS,
                "Sets the expiry time of fields in Unix seconds.",
                "key unix-time-seconds:unix-time [NX | XX | GT | LT] \
             {FIELDS numfields:integer field...}",
            ),
        Command::read::<HExpireTime>("hexpiretime", at_least(5), key_specs::READ).fast().docs(
            "7.4.0",
            N_FIELDS,
            "Returns when fields expire, in seconds.",
            FIELDS,
        ),
        Command::read::<HGet>("hget", exactly(3), key_specs::READ).fast().docs(
            "2.0.0",
            "O(1)",
            "Returns the value of a field.",
            "key field",
        ),
        Command::read::<HGetAll>("hgetall", exactly(2), key_specs::READ).tips(UNORDERED).docs(
            "2.0.0",
            N_ALL,
            "Returns all fields and their values.",
            "key",
        ),
        Command::write::<HGetDel>("hgetdel", at_least(5), key_specs::TAKE)
            .fast()
            .event("hdel")
            .docs("8.0.0", N_FIELDS, "Returns the values of fields and removes them.", FIELDS),
        Command::write::<HGetEx>("hgetex", at_least(5), key_specs::EDIT)
            .fast()
            .event("hexpire")
            .docs(
                "8.0.0",
                N_FIELDS,
                "Returns the values of fields, and may change when they expire.",
                HGETEX_SYNTAX,
            ),
        Command::write::<HIncrBy>("hincrby", exactly(4), key_specs::EDIT).denies_oom().fast().docs(
            "2.0.0",
            "O(1)",
            "Increments the integer of a field by a number, from 0 if there is none.",
            "key field increment:integer",
        ),
        Command::write::<HIncrByFloat>("hincrbyfloat", exactly(4), key_specs::EDIT)
            .denies_oom()
            .fast()
            .docs(
                "2.6.0",
                "O(1)",
                "Increments the floating-point number of a field, from 0 if there is none.",
                "key field increment:double",
            ),
        Command::read::<HKeys>("hkeys", exactly(2), key_specs::READ).tips(UNORDERED).docs(
            "2.0.0",
            N_ALL,
            "Returns all fields.",
            "key",
        ),
        Command::read::<HLen>("hlen", exactly(2), key_specs::LOOK).fast().docs(
            "2.0.0",
            "O(1)",
            "Counts the fields.",
            "key",
        ),
        Command::read::<HMGet>("hmget", at_least(3), key_specs::READ).fast().docs(
            "2.0.0",
            N_FIELDS,
            "Returns the values of several fields.",
            "key field...",
        ),
        Command::write::<HMSet>("hmset", at_least(4), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .deprecated("4.0.0", "`HSET` with multiple field-value pairs")
            .event("hset")
            .docs("2.0.0", N_FIELDS, "Sets fields to values.", "key {field value}..."),
        Command::write::<HPersist>("hpersist", at_least(5), key_specs::CHANGE).fast().docs(
            "7.4.0",
            N_FIELDS,
            "Removes the TTL of fields.",
            FIELDS,
        ),
        Command::write::<HPExpire>("hpexpire", at_least(6), key_specs::CHANGE)
            .fast()
            .event("hexpire")
            .docs(
                "7.4.0",
                N_FIELDS,
                "Sets the TTL of fields in milliseconds.",
                "key milliseconds:integer [NX | XX | GT | LT] {FIELDS numfields:integer field...}",
            ),
        Command::write::<HPExpireAt>("hpexpireat", at_least(6), key_specs::CHANGE)
            .fast()
            .event("hexpire")
            .docs(
                "7.4.0",
                N_FIELDS,
                "Sets the expiry time of fields in Unix milliseconds.",
                "key unix-time-milliseconds:unix-time [NX | XX | GT | LT] \
             {FIELDS numfields:integer field...}",
            ),
        Command::read::<HPExpireTime>("hpexpiretime", at_least(5), key_specs::READ).fast().docs(
            "7.4.0",
            N_FIELDS,
            "Returns when fields expire, in milliseconds.",
            FIELDS,
        ),
        Command::read::<HPTtl>("hpttl", at_least(5), key_specs::READ).fast().tips(RANDOM).docs(
            "7.4.0",
            N_FIELDS,
            "Returns the remaining TTL of fields in milliseconds.",
            FIELDS,
        ),
        Command::sample::<HRandField>("hrandfield", at_least(2), key_specs::READ)
            .tips(RANDOM)
            .docs(
                "6.2.0",
                "O(N) where N is the number of fields returned",
                "Returns random fields; a negative count allows duplicates.",
                "key [count:integer [WITHVALUES]]",
            ),
        Command::read::<HScan>("hscan", at_least(3), key_specs::READ).tips(RANDOM).docs(
            "2.8.0",
            "O(1) for every call, O(N) for a whole iteration",
            "Scans the fields of a hash with a cursor.",
            "key cursor:integer [MATCH pattern:pattern] [COUNT count:integer] [NOVALUES]",
        ),
        Command::write::<HSet>("hset", at_least(4), key_specs::CHANGE).denies_oom().fast().docs(
            "2.0.0",
            N_FIELDS,
            "Sets fields to values, and counts the new ones.",
            "key {field value}...",
        ),
        Command::write::<HSetEx>("hsetex", at_least(6), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .event("hset")
            .docs("8.0.0", N_FIELDS, "Sets fields to values, and when they expire.", HSETEX_SYNTAX),
        Command::write::<HSetNx>("hsetnx", exactly(4), key_specs::INSERT)
            .denies_oom()
            .fast()
            .event("hset")
            .docs("2.0.0", "O(1)", "Sets a field to a value unless it exists.", "key field value"),
        Command::read::<HStrLen>("hstrlen", exactly(3), key_specs::LOOK).fast().docs(
            "3.2.0",
            "O(1)",
            "Returns the length of the value of a field.",
            "key field",
        ),
        Command::read::<HTtl>("httl", at_least(5), key_specs::READ).fast().tips(RANDOM).docs(
            "7.4.0",
            N_FIELDS,
            "Returns the remaining TTL of fields in seconds.",
            FIELDS,
        ),
        Command::read::<HVals>("hvals", exactly(2), key_specs::READ).tips(UNORDERED).docs(
            "2.0.0",
            N_ALL,
            "Returns the values of all fields.",
            "key",
        ),
    ],
);
