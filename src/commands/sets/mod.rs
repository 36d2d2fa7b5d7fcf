//! Sets: one row per command, and the files they are in.

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::key_specs;

mod add;
mod combine;
mod members;
mod some;

use add::{SAdd, SMove, SRem};
use combine::{Combine, CombineAndStore, Difference, Intersection, SInterCard, Union};
use members::{SCard, SIsMember, SMIsMember, SMembers, SScan};
use some::{SPop, SRandMember};

const INTERSECTION: &str =
    "O(N*M) where N is the size of the smallest set and M is the number of sets";
const ALL_MEMBERS: &str = "O(N) where N is the number of members of all sets";
const ANY_ORDER: &[&str] = &["nondeterministic_output_order"];
const ANY_OUTPUT: &[&str] = &["nondeterministic_output"];

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Set,
    [
        Command::write::<SAdd>("sadd", at_least(3), key_specs::INSERT).denies_oom().fast().docs(
            "1.0.0",
            "O(1) for every member",
            "Adds members to a set, creating it.",
            "key member...",
        ),
        Command::read::<SCard>("scard", exactly(2), key_specs::LOOK).fast().docs(
            "1.0.0",
            "O(1)",
            "Returns how many members a set has.",
            "key",
        ),
        Command::read::<Combine<Difference>>("sdiff", at_least(2), key_specs::READ_ALL)
            .tips(ANY_ORDER)
            .docs(
                "1.0.0",
                ALL_MEMBERS,
                "Returns the members of the first set that are in none of the others.",
                "key...",
            ),
        Command::write::<CombineAndStore<Difference>>(
            "sdiffstore",
            at_least(3),
            key_specs::COMBINE_ALL,
        )
        .denies_oom()
        .docs(
            "1.0.0",
            ALL_MEMBERS,
            "Stores the members of the first set that are in none of the others.",
            "destination:key key...",
        ),
        Command::read::<Combine<Intersection>>("sinter", at_least(2), key_specs::READ_ALL)
            .tips(ANY_ORDER)
            .docs("1.0.0", INTERSECTION, "Returns the members that all sets have.", "key..."),
        Command::read::<SInterCard>("sintercard", at_least(3), key_specs::READ_COUNTED).docs(
            "7.0.0",
            INTERSECTION,
            "Counts the members that all sets have, up to a limit.",
            "numkeys:integer key... [LIMIT limit:integer]",
        ),
        Command::write::<CombineAndStore<Intersection>>(
            "sinterstore",
            at_least(3),
            key_specs::COMBINE_ALL,
        )
        .denies_oom()
        .docs(
            "1.0.0",
            INTERSECTION,
            "Stores the members that all sets have.",
            "destination:key key...",
        ),
        Command::read::<SIsMember>("sismember", exactly(3), key_specs::LOOK).fast().docs(
            "1.0.0",
            "O(1)",
            "Checks whether a set contains a member.",
            "key member",
        ),
        Command::read::<SMembers>("smembers", exactly(2), key_specs::READ).tips(ANY_ORDER).docs(
            "1.0.0",
            "O(N) where N is the number of members",
            "Returns all members of a set.",
            "key",
        ),
        Command::read::<SMIsMember>("smismember", at_least(3), key_specs::READ).fast().docs(
            "6.2.0",
            "O(N) where N is the number of members asked for",
            "Checks whether a set contains each of the given members.",
            "key member...",
        ),
        Command::write::<SMove>("smove", exactly(4), key_specs::TRANSFER)
            .fast()
            .event("srem")
            .docs(
                "1.0.0",
                "O(1)",
                "Moves a member from one set to another.",
                "source:key destination:key member",
            ),
        Command::write::<SPop>("spop", at_least(2), key_specs::TAKE).fast().tips(ANY_OUTPUT).docs(
            "1.0.0",
            "O(log N) for every member returned, N being the number of members",
            "Returns and removes members of a set at random.",
            "key [count:integer]",
        ),
        Command::sample::<SRandMember>("srandmember", at_least(2), key_specs::READ)
            .tips(ANY_OUTPUT)
            .docs(
                "1.0.0",
                "O(log N) for every member returned, N being the number of members",
                "Returns members of a set at random.",
                "key [count:integer]",
            ),
        Command::write::<SRem>("srem", at_least(3), key_specs::REMOVE_FROM).fast().docs(
            "1.0.0",
            "O(1) for every member",
            "Removes members from a set.",
            "key member...",
        ),
        Command::read::<SScan>("sscan", at_least(3), key_specs::READ).tips(ANY_OUTPUT).docs(
            "2.8.0",
            "O(1) for every call, O(N) for a whole iteration",
            "Scans the members of a set with a cursor.",
            "key cursor:integer [MATCH pattern:pattern] [COUNT count:integer]",
        ),
        Command::read::<Combine<Union>>("sunion", at_least(2), key_specs::READ_ALL)
            .tips(ANY_ORDER)
            .docs("1.0.0", ALL_MEMBERS, "Returns the members that any of the sets has.", "key..."),
        Command::write::<CombineAndStore<Union>>(
            "sunionstore",
            at_least(3),
            key_specs::COMBINE_ALL,
        )
        .denies_oom()
        .docs(
            "1.0.0",
            ALL_MEMBERS,
            "Stores the members that any of the sets has.",
            "destination:key key...",
        ),
    ],
);
