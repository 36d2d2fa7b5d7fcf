//! Streams: one row per command, and the files they are in.

mod ack;
mod add;
mod claim;
mod claimable;
mod deferred;
mod del;
mod delex;
pub(super) mod effects;
mod group;
mod groups;
mod idempotency;
mod ids;
mod info;
mod len;
mod nack;
mod pending;
mod progress;
mod range;
mod read;
mod readgroup;
mod references;
mod setid;
mod trim;

use ack::XAck;
use add::XAdd;
use claim::{XAutoClaim, XClaim};
use claimable::Claimable;
use del::XDel;
use delex::Delete;
pub use idempotency::content_iid;
use idempotency::{Record, XCfgSet};
use len::XLen;
use nack::XNack;
use pending::XPending;
pub(super) use progress::Progress;
use range::{XRange, XRevRange};
use read::{Position, XRead};
use readgroup::XReadGroup;
use setid::XSetId;
use trim::XTrim;

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::introspection::Help;
use super::{COMPATIBILITY_LEVEL, key_specs};

const N_IDS: &str = "O(M*log(N)) where N is the number of entries, and M of the ids given";
const RANGE: &str = "O(log(N)+M) where N is the number of entries, and M of those returned";
const TRIM: &str = "O(log(N)+M) where N is the number of entries, and M of those removed";
const UNSTABLE: &[&str] = &["nondeterministic_output"];

const XADD_SYNTAX: &str = "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] \
     [IDMPAUTO pid | {IDMP pid iid}] [{MAXLEN | MINID} [= | ~] threshold [LIMIT count:integer]] \
     {* | id} {field value}...";
const XREAD_SYNTAX: &str =
    "[COUNT count:integer] [BLOCK milliseconds:integer] {STREAMS key... id...}";
const XREADGROUP_SYNTAX: &str = "{GROUP group consumer} [COUNT count:integer] \
     [BLOCK milliseconds:integer] [CLAIM min-idle-time] [NOACK] {STREAMS key... id...}";
const XCLAIM_SYNTAX: &str = "key group consumer min-idle-time id... [IDLE ms] \
     [TIME unix-time-milliseconds] [RETRYCOUNT count:integer] [FORCE] [JUSTID] [LASTID lastid]";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Stream,
    [
        Command::write::<XAck>("xack", at_least(4), key_specs::CHANGE).fast().no_event().docs(
            "5.0.0",
            "O(log(N)) for each id, where N is the number of entries not acknowledged",
            "Acknowledges entries delivered to a consumer group.",
            "key group id...",
        ),
        Command::write::<Delete>("xackdel", at_least(6), key_specs::CHANGE_AND_REMOVE_FROM)
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.2.0",
                N_IDS,
                "Acknowledges entries for a consumer group and deletes them.",
                "key group [KEEPREF | DELREF | ACKED] {IDS numids:integer id...}",
            ),
        Command::write::<XAdd>("xadd", at_least(5), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .tips(UNSTABLE)
            .docs(
                "5.0.0",
                "O(log(N)) where N is the number of entries; with a threshold also O(M) where M is \
                 the number of entries removed",
                "Adds an entry, and returns its id.",
                XADD_SYNTAX,
            ),
        Command::write::<XAutoClaim>("xautoclaim", at_least(6), key_specs::REMOVE_FROM)
            .fast()
            .tips(UNSTABLE)
            .no_event().docs(
                "6.2.0",
                "O(M*log(N)) where N is the number of entries not acknowledged, and M is COUNT",
                "Scans for idle pending entries and assigns them to a consumer.",
                "key group consumer min-idle-time start [COUNT count:integer] [JUSTID]",
            ),
        Command::write::<XCfgSet>("xcfgset", at_least(2), key_specs::CHANGE)
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.6.0",
                "O(N) where N is the number of idempotent IDs",
                "Sets how long and how many idempotent IDs a stream remembers.",
                "key [IDMP-DURATION duration:integer] [IDMP-MAXSIZE maxsize:integer]",
            ),
        Command::write::<XClaim>("xclaim", at_least(6), key_specs::CHANGE)
            .fast()
            .tips(UNSTABLE)
            .no_event().docs(
                "5.0.0",
                "O(log(N)) for each id, where N is the number of entries not acknowledged",
                "Assigns pending entries to a consumer.",
                XCLAIM_SYNTAX,
            ),
        Command::write::<XDel>("xdel", at_least(3), key_specs::REMOVE_FROM).fast().docs(
            "5.0.0",
            N_IDS,
            "Removes entries, and counts them.",
            "key id...",
        ),
        Command::write::<Delete>("xdelex", at_least(5), key_specs::REMOVE_FROM)
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.2.0",
                N_IDS,
                "Deletes entries, with a policy for those that consumer groups refer to.",
                "key [KEEPREF | DELREF | ACKED] {IDS numids:integer id...}",
            ),
        Command::container("xgroup", XGROUP).docs(
            "5.0.0",
            "Depends on subcommand.",
            "Manages consumer groups.",
            "",
        ),
        Command::write::<Record<true>>("xidmprecord", exactly(5), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.6.2",
                "O(log(N)) where N is the number of idempotent IDs",
                "Assigns an idempotent ID to an existing entry.",
                "key pid iid id",
            ),
        Command::write::<Record<false>>("talus.xidmprecord", exactly(5), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.6.2",
                "O(log(N)) where N is the number of idempotent IDs",
                "Records or replaces an idempotent ID for an import, even if its entry was deleted.",
                "key pid iid id",
            ),
        Command::container("xinfo", XINFO).docs(
            "5.0.0",
            "Depends on subcommand.",
            "Describes streams, groups and consumers.",
            "",
        ),
        Command::read::<XLen>("xlen", exactly(2), key_specs::LOOK).fast().docs(
            "5.0.0",
            "O(1)",
            "Counts the entries.",
            "key",
        ),
        Command::write::<XNack>("xnack", at_least(7), key_specs::CHANGE)
            .fast()
            .no_event()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.8.0",
                N_IDS,
                "Releases pending entries, so that any consumer of the group can claim them.",
                "key group {SILENT | FAIL | FATAL} {IDS numids:integer id...} [RETRYCOUNT count:integer] [FORCE]",
            ),
        Command::read::<XPending>("xpending", at_least(3), key_specs::READ).tips(UNSTABLE).docs(
            "5.0.0",
            "O(log(N)+M) where N is the number of entries not acknowledged, and M of those \
             returned, or of consumers",
            "Returns which entries a group has not acknowledged, or how many.",
            "key group [[IDLE min-idle-time] start end count:integer [consumer]]",
        ),
        Command::read::<XRange>("xrange", at_least(4), key_specs::READ).docs(
            "5.0.0",
            RANGE,
            "Returns the entries between two ids.",
            "key start end [COUNT count:integer]",
        ),
        Command::read::<Claimable>("talus.claimable", exactly(4), key_specs::LOOK)
            .internal()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                "8.4.0",
                "O(log(N))",
                "Returns the milliseconds until XREADGROUP can claim a pending entry.",
                "key group min-idle-time",
            ),
        Command::read::<Position>("talus.position", exactly(3), key_specs::LOOK).internal().docs(
            "7.2.0",
            "O(log(N))",
            "Returns an id that will mean later what another one means now, and whether there are entries after it.",
            "key id",
        ),
        Command::read::<XRead>("xread", at_least(4), key_specs::XREAD).blocks::<XRead>().docs(
            "5.0.0",
            "O(log(N)+M) for each stream, where N is the number of entries, and M of those returned",
            "Returns the entries of streams that follow an id.",
            XREAD_SYNTAX,
        ),
        Command::write::<XReadGroup>("xreadgroup", at_least(7), key_specs::XREADGROUP)
            .blocks::<XReadGroup>()
            .no_event().docs(
                "5.0.0",
                "O(log(N)+M) for each stream, where N is the number of entries, and M of those \
                 returned",
                "Reads a group's undelivered entries, or the consumer's pending entries.",
                XREADGROUP_SYNTAX,
            ),
        Command::read::<XRevRange>("xrevrange", at_least(4), key_specs::READ).docs(
            "5.0.0",
            RANGE,
            "Returns the entries between two ids, the last one first.",
            "key end start [COUNT count:integer]",
        ),
        Command::write::<XSetId>("xsetid", at_least(3), key_specs::CHANGE)
            .denies_oom()
            .fast()
            .docs(
                "5.0.0",
                "O(1)",
                "Sets the last generated ID of a stream.",
                "key last-id [ENTRIESADDED entries-added:integer] [MAXDELETEDID max-deleted-id]",
            ),
        Command::write::<XTrim>("xtrim", at_least(4), key_specs::REMOVE_FROM).tips(UNSTABLE).docs(
            "5.0.0",
            TRIM,
            "Removes entries from the beginning, and counts them.",
            "key {MAXLEN | MINID} [= | ~] threshold [LIMIT count:integer] [KEEPREF | DELREF | ACKED]",
        ),
    ],
);

static XGROUP: &[Command] = &Command::family(
    Group::Stream,
    [
        Command::write::<group::Create>("xgroup|create", at_least(5), key_specs::INSERT_SECOND)
            .denies_oom()
            .event("xgroup-create")
            .docs(
                "5.0.0",
                "O(log(N)) where N is the number of groups",
                "Creates a consumer group starting after an ID.",
                "key group {id | $} [MKSTREAM] [ENTRIESREAD entries-read:integer]",
            ),
        Command::write::<group::CreateConsumer>(
            "xgroup|createconsumer",
            exactly(5),
            key_specs::INSERT_SECOND,
        )
        .denies_oom()
        .docs(
            "6.2.0",
            "O(log(N)) where N is the number of consumers",
            "Creates a consumer unless it exists.",
            "key group consumer",
        ),
        Command::write::<group::DeleteConsumer>(
            "xgroup|delconsumer",
            exactly(5),
            key_specs::REMOVE_FROM_SECOND,
        )
        .event("xgroup-delconsumer")
        .docs(
            "5.0.0",
            "O(N) where N is the number of entries that it has not acknowledged",
            "Removes a consumer and returns its number of pending entries.",
            "key group consumer",
        ),
        Command::write::<group::Destroy>(
            "xgroup|destroy",
            exactly(4),
            key_specs::REMOVE_FROM_SECOND,
        )
        .event("xgroup-destroy")
        .docs(
            "5.0.0",
            "O(N) where N is the number of entries that it has not acknowledged",
            "Removes a group.",
            "key group",
        ),
        Command::local::<Help>("xgroup|help", exactly(2)).any_time().docs(
            "5.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::write::<group::SetId>("xgroup|setid", at_least(5), key_specs::CHANGE_SECOND)
            .event("xgroup-setid")
            .docs(
                "5.0.0",
                "O(log(N)) where N is the number of groups",
                "Sets the id up to which a group has read.",
                "key group {id | $} [ENTRIESREAD entries-read:integer]",
            ),
    ],
);

static XINFO: &[Command] = &Command::family(
    Group::Stream,
    [
        Command::read::<info::Consumers>("xinfo|consumers", exactly(4), key_specs::READ_SECOND)
            .tips(UNSTABLE)
            .docs(
                "5.0.0",
                "O(N) where N is the number of consumers",
                "Describes the consumers of a group.",
                "key group",
            ),
        Command::read::<info::Groups>("xinfo|groups", exactly(3), key_specs::READ_SECOND).docs(
            "5.0.0",
            "O(N) where N is the number of groups",
            "Describes the groups of a stream.",
            "key",
        ),
        Command::local::<Help>("xinfo|help", exactly(2)).any_time().docs(
            "5.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::read::<info::About>("xinfo|stream", at_least(3), key_specs::READ_SECOND).docs(
            "5.0.0",
            "O(1), with FULL O(N) where N is the number of entries and consumers shown",
            "Describes a stream.",
            "key [FULL [COUNT count:integer]]",
        ),
    ],
);
