//! Sorted sets: one row per command, and the files they are in.

mod add;
mod combine;
mod members;
mod part;
mod pop;
mod range;
mod remove;
mod score;
mod some;

use add::ZIncrBy;
pub(super) use add::{AddOptions, ZAdd};
use combine::{Combine, CombineAndStore, Difference, Intersection, Union, ZInterCard};
pub(super) use members::store;
use part::{Member, Rank, Score};
use pop::{BZMPop, BZPopMax, BZPopMin, ZMPop, ZPopMax, ZPopMin};
use range::{RangeBy, ZRange, ZRangeStore};
use remove::{RemovePart, ZRem};
use score::{Count, ZCard, ZMScore, ZRank, ZRevRank, ZScore};
use some::{ZRandMember, ZScan};

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

const RANGE: &str = "O(log(N)+M) where N is the number of members, and M of those returned";
const REMOVE: &str = "O(log(N)+M) where N is the number of members, and M of those removed";
const POP: &str = "O(M*log(N)) where N is the number of members, and M of those removed";
const DIFF: &str = "O(N*K+M*log(M)) where N is the number of members of the first of K sorted \
    sets, and M of the result";
const INTER: &str = "O(N*K+M*log(M)) where N is the number of members of the smallest of K sorted \
    sets, and M of the result";
const UNION: &str = "O(N*log(N)) where N is the number of members of all sorted sets";

const RANGE_SYNTAX: &str =
    "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset:integer count:integer] [WITHSCORES]";
const STORE_RANGE_SYNTAX: &str =
    "dst:key src:key min max [BYSCORE | BYLEX] [REV] [LIMIT offset:integer count:integer]";
const COMBINE_SYNTAX: &str = "numkeys:integer key... [WEIGHTS weight:double...] \
    [AGGREGATE {SUM | MIN | MAX | COUNT}] [WITHSCORES]";
const STORE_SYNTAX: &str = "destination:key numkeys:integer key... [WEIGHTS weight:double...] \
    [AGGREGATE {SUM | MIN | MAX | COUNT}]";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::SortedSet,
    [
        Command::write::<BZMPop>("bzmpop", at_least(5), key_specs::TAKE_COUNTED_SECOND)
            .blocks::<BZMPop>()
            .docs(
                "7.0.0",
                "O(K+M*log(N)) where K is the number of keys, N of members, M of those removed",
                "Removes members as ZMPOP does, and waits for one if there is none.",
                "timeout:double numkeys:integer key... {MIN | MAX} [COUNT count:integer]",
            ),
        Command::write::<BZPopMax>("bzpopmax", at_least(3), key_specs::TAKE_BUT_LAST)
            .blocks::<BZPopMax>()
            .fast()
            .docs(
                "5.0.0",
                POP,
                "Removes the highest member of the first sorted set with any, or waits for one.",
                "key... timeout:double",
            ),
        Command::write::<BZPopMin>("bzpopmin", at_least(3), key_specs::TAKE_BUT_LAST)
            .blocks::<BZPopMin>()
            .fast()
            .docs(
                "5.0.0",
                POP,
                "Removes the lowest member of the first sorted set with any, or waits for one.",
                "key... timeout:double",
            ),
        Command::write::<ZAdd>("zadd", at_least(4), key_specs::CHANGE).denies_oom().fast().docs(
            "1.2.0",
            "O(log(N)) for each member, where N is the number of members",
            "Gives members a score, and adds those that are new.",
            "key [NX | XX] [GT | LT] [CH] [INCR] {score:double member}...",
        ),
        Command::read::<ZCard>("zcard", exactly(2), key_specs::LOOK).fast().docs(
            "1.2.0",
            "O(1)",
            "Returns the number of members.",
            "key",
        ),
        Command::read::<Count<Score>>("zcount", exactly(4), key_specs::READ).fast().docs(
            "2.0.0",
            "O(log(N)) where N is the number of members",
            "Counts the members whose scores are in a range.",
            "key min:double max:double",
        ),
        Command::read::<Combine<Difference>>("zdiff", at_least(3), key_specs::READ_COUNTED).docs(
            "6.2.0",
            DIFF,
            "Returns the members of the first sorted set that none of the others has.",
            "numkeys:integer key... [WITHSCORES]",
        ),
        Command::write::<CombineAndStore<Difference>>(
            "zdiffstore",
            at_least(4),
            key_specs::COMBINE_COUNTED,
        )
        .denies_oom()
        .docs(
            "6.2.0",
            DIFF,
            "Stores the members of the first sorted set that none of the others has.",
            "destination:key numkeys:integer key...",
        ),
        Command::write::<ZIncrBy>("zincrby", exactly(4), key_specs::EDIT).denies_oom().fast().docs(
            "1.2.0",
            "O(log(N)) where N is the number of members",
            "Adds to the score of a member, from 0 if there is none.",
            "key increment:double member",
        ),
        Command::read::<Combine<Intersection>>("zinter", at_least(3), key_specs::READ_COUNTED)
            .docs("6.2.0", INTER, "Returns the members that all sorted sets have.", COMBINE_SYNTAX),
        Command::read::<ZInterCard>("zintercard", at_least(3), key_specs::READ_COUNTED).docs(
            "7.0.0",
            "O(N*K) where N is the number of members of the smallest of K sorted sets",
            "Counts the members that all sorted sets have.",
            "numkeys:integer key... [LIMIT limit:integer]",
        ),
        Command::write::<CombineAndStore<Intersection>>(
            "zinterstore",
            at_least(4),
            key_specs::COMBINE_COUNTED,
        )
        .denies_oom()
        .docs(
            "2.0.0",
            INTER,
            "Stores the members that all sorted sets have.",
            STORE_SYNTAX,
        ),
        Command::read::<Count<Member>>("zlexcount", exactly(4), key_specs::READ).fast().docs(
            "2.8.9",
            "O(log(N)) where N is the number of members",
            "Counts the members between two strings.",
            "key min max",
        ),
        Command::write::<ZMPop>("zmpop", at_least(4), key_specs::TAKE_COUNTED).docs(
            "7.0.0",
            "O(K+M*log(N)) where K is the number of keys, N of members, M of those removed",
            "Removes and returns members at one end of the first sorted set with any.",
            "numkeys:integer key... {MIN | MAX} [COUNT count:integer]",
        ),
        Command::read::<ZMScore>("zmscore", at_least(3), key_specs::READ).fast().docs(
            "6.2.0",
            "O(N) where N is the number of members asked for",
            "Returns the scores of several members.",
            "key member...",
        ),
        Command::write::<ZPopMax>("zpopmax", at_least(2), key_specs::TAKE).fast().docs(
            "5.0.0",
            POP,
            "Removes and returns the members with the highest scores.",
            "key [count:integer]",
        ),
        Command::write::<ZPopMin>("zpopmin", at_least(2), key_specs::TAKE).fast().docs(
            "5.0.0",
            POP,
            "Removes and returns the members with the lowest scores.",
            "key [count:integer]",
        ),
        Command::sample::<ZRandMember>("zrandmember", at_least(2), key_specs::READ)
            .tips(&["nondeterministic_output"])
            .docs(
                "6.2.0",
                "O(N) where N is the number of members returned",
                "Returns members at random.",
                "key [count:integer [WITHSCORES]]",
            ),
        Command::read::<ZRange>("zrange", at_least(4), key_specs::READ).docs(
            "1.2.0",
            RANGE,
            "Returns members by rank, score or lexicographic range.",
            RANGE_SYNTAX,
        ),
        Command::read::<RangeBy<Member, false>>("zrangebylex", at_least(4), key_specs::READ)
            .deprecated("6.2.0", "`ZRANGE` with the `BYLEX` argument")
            .docs(
                "2.8.9",
                RANGE,
                "Returns the members between two strings.",
                "key min max [LIMIT offset:integer count:integer]",
            ),
        Command::read::<RangeBy<Score, false>>("zrangebyscore", at_least(4), key_specs::READ)
            .deprecated("6.2.0", "`ZRANGE` with the `BYSCORE` argument")
            .docs(
                "1.0.5",
                RANGE,
                "Returns the members whose scores are in a range.",
                "key min:double max:double [WITHSCORES] [LIMIT offset:integer count:integer]",
            ),
        Command::write::<ZRangeStore>("zrangestore", at_least(5), key_specs::STORE)
            .denies_oom()
            .docs(
                "6.2.0",
                "O(log(N)+M) where N is the number of members, and M of those stored",
                "Stores members selected by rank, score or lexicographic range.",
                STORE_RANGE_SYNTAX,
            ),
        Command::read::<ZRank>("zrank", at_least(3), key_specs::READ).fast().docs(
            "2.0.0",
            "O(log(N)) where N is the number of members",
            "Returns a member's rank, lowest score first.",
            "key member [WITHSCORE]",
        ),
        Command::write::<ZRem>("zrem", at_least(3), key_specs::REMOVE_FROM).fast().docs(
            "1.2.0",
            "O(M*log(N)) where N is the number of members, and M of those to remove",
            "Removes members.",
            "key member...",
        ),
        Command::write::<RemovePart<Member>>("zremrangebylex", exactly(4), key_specs::REMOVE_FROM)
            .docs("2.8.9", REMOVE, "Removes the members between two strings.", "key min max"),
        Command::write::<RemovePart<Rank>>("zremrangebyrank", exactly(4), key_specs::REMOVE_FROM)
            .docs(
                "2.0.0",
                REMOVE,
                "Removes the members between two ranks.",
                "key start:integer stop:integer",
            ),
        Command::write::<RemovePart<Score>>("zremrangebyscore", exactly(4), key_specs::REMOVE_FROM)
            .docs(
                "1.2.0",
                REMOVE,
                "Removes the members whose scores are in a range.",
                "key min:double max:double",
            ),
        Command::read::<RangeBy<Rank, true>>("zrevrange", at_least(4), key_specs::READ)
            .deprecated("6.2.0", "`ZRANGE` with the `REV` argument")
            .docs(
                "1.2.0",
                RANGE,
                "Returns the members between two ranks, from the highest score down.",
                "key start:integer stop:integer [WITHSCORES]",
            ),
        Command::read::<RangeBy<Member, true>>("zrevrangebylex", at_least(4), key_specs::READ)
            .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")
            .docs(
                "2.8.9",
                RANGE,
                "Returns the members between two strings, the last one first.",
                "key max min [LIMIT offset:integer count:integer]",
            ),
        Command::read::<RangeBy<Score, true>>("zrevrangebyscore", at_least(4), key_specs::READ)
            .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")
            .docs(
                "2.2.0",
                RANGE,
                "Returns the members whose scores are in a range, from the highest one down.",
                "key max:double min:double [WITHSCORES] [LIMIT offset:integer count:integer]",
            ),
        Command::read::<ZRevRank>("zrevrank", at_least(3), key_specs::READ).fast().docs(
            "2.0.0",
            "O(log(N)) where N is the number of members",
            "Returns a member's rank, highest score first.",
            "key member [WITHSCORE]",
        ),
        Command::read::<ZScan>("zscan", at_least(3), key_specs::READ)
            .tips(&["nondeterministic_output"])
            .docs(
                "2.8.0",
                "O(1) for every call, O(N) for all members",
                "Scans members and scores with a cursor.",
                "key cursor:integer [MATCH pattern:pattern] [COUNT count:integer] [NOSCORES]",
            ),
        Command::read::<ZScore>("zscore", exactly(3), key_specs::READ).fast().docs(
            "1.2.0",
            "O(1)",
            "Returns the score of a member.",
            "key member",
        ),
        Command::read::<Combine<Union>>("zunion", at_least(3), key_specs::READ_COUNTED).docs(
            "6.2.0",
            UNION,
            "Returns the members that any of the sorted sets has.",
            COMBINE_SYNTAX,
        ),
        Command::write::<CombineAndStore<Union>>(
            "zunionstore",
            at_least(4),
            key_specs::COMBINE_COUNTED,
        )
        .denies_oom()
        .docs(
            "2.0.0",
            UNION,
            "Stores the members that any of the sorted sets has.",
            STORE_SYNTAX,
        ),
    ],
);
