//! Lists: one row per command, and the files they are in.

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod end;
mod index;
mod insert;
mod len;
mod r#move;
mod pop;
mod pos;
mod push;
mod range;
mod rem;
mod set;
mod trim;

use index::LIndex;
use insert::LInsert;
use len::LLen;
use r#move::{BLMove, BRPopLPush, LMove, RPopLPush};
use pop::{BLMPop, BLPop, BRPop, LMPop, LPop, RPop};
use pos::LPos;
use push::{LPush, LPushX, RPush, RPushX};
use range::LRange;
use rem::LRem;
use set::LSet;
use trim::LTrim;

const ANY_PLACE: &str = "O(log N) where N is the length of the list";
const N_PUSHED: &str = "O(N) where N is the number of elements";
const N_POPPED: &str = "O(N) where N is the number of elements returned";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::List,
    [
        Command::write::<BLMove>("blmove", exactly(6), key_specs::TRANSFER)
            .blocks::<BLMove>()
            .denies_oom()
            .docs(
                "6.2.0",
                ANY_PLACE,
                "Moves an element as LMOVE does, and waits for one if there is none.",
                "source:key destination:key {LEFT | RIGHT} {LEFT | RIGHT} timeout:double",
            ),
        Command::write::<BLMPop>("blmpop", at_least(5), key_specs::TAKE_COUNTED_SECOND)
            .blocks::<BLMPop>()
            .docs(
                "7.0.0",
                "O(N+M) where N is the number of keys and M the number of elements returned",
                "Removes elements as LMPOP does, and waits for one if there is none.",
                "timeout:double numkeys:integer key... {LEFT | RIGHT} [COUNT count:integer]",
            ),
        Command::write::<BLPop>("blpop", at_least(3), key_specs::TAKE_BUT_LAST)
            .blocks::<BLPop>()
            .event("lpop")
            .docs(
                "2.0.0",
                "O(N) where N is the number of keys",
                "Removes the first element of the first list that has any, or waits for one.",
                "key... timeout:double",
            ),
        Command::write::<BRPop>("brpop", at_least(3), key_specs::TAKE_BUT_LAST)
            .blocks::<BRPop>()
            .event("rpop")
            .docs(
                "2.0.0",
                "O(N) where N is the number of keys",
                "Removes the last element of the first list that has any, or waits for one.",
                "key... timeout:double",
            ),
        Command::write::<BRPopLPush>("brpoplpush", exactly(4), key_specs::TRANSFER)
            .blocks::<BRPopLPush>()
            .denies_oom()
            .deprecated("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")
            .docs(
                "2.2.0",
                ANY_PLACE,
                "Moves an element as RPOPLPUSH does, and waits for one if there is none.",
                "source:key destination:key timeout:double",
            ),
        Command::read::<LIndex>("lindex", exactly(3), key_specs::READ).docs(
            "1.0.0",
            ANY_PLACE,
            "Returns the element at an index.",
            "key index:integer",
        ),
        Command::write::<LInsert>("linsert", exactly(5), key_specs::INSERT).denies_oom().docs(
            "2.2.0",
            "O(N) where N is the number of elements before the pivot",
            "Inserts an element before or after another one.",
            "key {BEFORE | AFTER} pivot element",
        ),
        Command::read::<LLen>("llen", exactly(2), key_specs::LOOK).fast().docs(
            "1.0.0",
            "O(1)",
            "Returns the length of a list.",
            "key",
        ),
        Command::write::<LMove>("lmove", exactly(5), key_specs::TRANSFER).denies_oom().docs(
            "6.2.0",
            ANY_PLACE,
            "Moves an element from an end of a list to an end of another, or the same.",
            "source:key destination:key {LEFT | RIGHT} {LEFT | RIGHT}",
        ),
        Command::write::<LMPop>("lmpop", at_least(4), key_specs::TAKE_COUNTED).docs(
            "7.0.0",
            "O(N+M) where N is the number of keys and M the number of elements returned",
            "Removes elements from the first of several lists that has any, and returns them.",
            "numkeys:integer key... {LEFT | RIGHT} [COUNT count:integer]",
        ),
        Command::write::<LPop>("lpop", at_least(2), key_specs::TAKE).fast().docs(
            "1.0.0",
            N_POPPED,
            "Removes the first element of a list, or several, and returns them.",
            "key [count:integer]",
        ),
        Command::read::<LPos>("lpos", at_least(3), key_specs::READ).docs(
            "6.0.6",
            "O(N) where N is the number of elements looked at",
            "Returns the indexes of an element.",
            "key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len:integer]",
        ),
        Command::write::<LPush>("lpush", at_least(3), key_specs::INSERT).denies_oom().fast().docs(
            "1.0.0",
            N_PUSHED,
            "Prepends elements to a list, creating it if needed.",
            "key element...",
        ),
        Command::write::<LPushX>("lpushx", at_least(3), key_specs::INSERT)
            .denies_oom()
            .fast()
            .event("lpush")
            .docs("2.2.0", N_PUSHED, "Prepends elements to an existing list.", "key element..."),
        Command::read::<LRange>("lrange", exactly(4), key_specs::READ).docs(
            "1.0.0",
            "O(log N + M) where N is the length of the list and M the number of elements returned",
            "Returns the elements between two indexes.",
            "key start:integer stop:integer",
        ),
        Command::write::<LRem>("lrem", exactly(4), key_specs::REMOVE_FROM).docs(
            "1.0.0",
            "O(N) where N is the length of the list",
            "Removes elements equal to a given value.",
            "key count:integer element",
        ),
        Command::write::<LSet>("lset", exactly(4), key_specs::CHANGE).denies_oom().docs(
            "1.0.0",
            ANY_PLACE,
            "Sets the element at an index.",
            "key index:integer element",
        ),
        Command::write::<LTrim>("ltrim", exactly(4), key_specs::REMOVE_FROM).docs(
            "1.0.0",
            "O(N) where N is the number of elements removed or kept, whichever is less",
            "Removes all elements but those between two indexes.",
            "key start:integer stop:integer",
        ),
        Command::write::<RPop>("rpop", at_least(2), key_specs::TAKE).fast().docs(
            "1.0.0",
            N_POPPED,
            "Removes the last element of a list, or several, and returns them.",
            "key [count:integer]",
        ),
        Command::write::<RPopLPush>("rpoplpush", exactly(3), key_specs::TRANSFER)
            .denies_oom()
            .deprecated("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")
            .docs(
                "1.2.0",
                ANY_PLACE,
                "Moves the tail of a list to the head of another or the same list.",
                "source:key destination:key",
            ),
        Command::write::<RPush>("rpush", at_least(3), key_specs::INSERT).denies_oom().fast().docs(
            "1.0.0",
            N_PUSHED,
            "Appends elements to a list, creating it if needed.",
            "key element...",
        ),
        Command::write::<RPushX>("rpushx", at_least(3), key_specs::INSERT)
            .denies_oom()
            .fast()
            .event("rpush")
            .docs("2.2.0", N_PUSHED, "Appends elements to an existing list.", "key element..."),
    ],
);
