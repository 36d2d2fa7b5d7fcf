//! What clients of Redis Cluster ask and say.

mod scan;
pub(super) mod sentinel;

use bytes::Bytes;
use resp::{Reply, ReplyError};

use super::command::{Command, Local, Parse, at_least, exactly};
use super::errors::refuse;
use super::hints::{Category, Group};
use super::introspection::Help;
use super::verbs::{AdminVerb, ClusterVerb, SessionVerb, SlotChoice};
use super::{Args, Arity, COMPATIBILITY_LEVEL, Result, key_specs};
pub(super) use scan::tag_of;

const CHANGES: &[&str] = &["nondeterministic_output"];
const N_NODES: &str = "O(N) where N is the number of nodes";
const NO_RESET: &str = "ERR a member cannot forget its cluster; see `talus cluster remove`";
const NO_MEET: &str = "ERR a node joins by itself: start it with `talus serve --join HOST:PORT` and an empty --data-dir";
const NO_FORGET: &str = "ERR a member is removed by `talus cluster remove`";
const NO_SLOTS: &str = "ERR slots are not assigned by hand: `talus serve --join HOST:PORT` adds a node to a \
                        cluster, `talus cluster split` and `talus cluster balance` spread the slots";
/// As many as Redis Cluster has.
const SLOTS: u16 = 16_384;

static CLUSTER: &[Command] = &Command::family(
    Group::Cluster,
    [
        refused("cluster|addslots", at_least(3), |_| Err(refuse(NO_SLOTS)), "slot:integer..."),
        refused(
            "cluster|addslotsrange",
            at_least(4),
            |_| Err(refuse(NO_SLOTS)),
            "{start-slot:integer end-slot:integer}...",
        ),
        ask("cluster|countkeysinslot", exactly(3), |args| {
            let slot = slot(args, "ERR Invalid slot")?;
            Ok(AdminVerb::Cluster(ClusterVerb::CountKeysInSlot(slot)))
        })
        .docs("3.0.0", "O(1)", "Returns how many keys a slot has.", "slot:integer"),
        ask("cluster|slot-stats", at_least(4), slot_stats).tips(CHANGES).docs(
            "8.2.0",
            "O(N) where N is the number of keys in the slots",
            "Returns how many keys slots have.",
            "{SLOTSRANGE start-slot:integer end-slot:integer | ORDERBY metric} [LIMIT limit:integer] [ASC | DESC]",
        ),
        refused("cluster|delslots", at_least(3), |_| Err(refuse(NO_SLOTS)), "slot:integer..."),
        ask("cluster|failover", at_least(2), failover).for_admins().no_script().docs(
            "3.0.0",
            "O(1)",
            "Makes the node the leader.",
            "[FORCE | TAKEOVER]",
        ),
        refused("cluster|forget", exactly(3), |_| Err(refuse(NO_FORGET)), "node-id"),
        ask("cluster|getkeysinslot", exactly(4), keys_in_slot).tips(CHANGES).docs(
            "3.0.0",
            "O(log(N)) where N is the number of keys asked for",
            "Returns some keys of a slot.",
            "slot:integer count:integer",
        ),
        Command::local::<Help>("cluster|help", exactly(2)).any_time().docs(
            "5.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        ask("cluster|info", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::Info)))
            .tips(CHANGES)
            .docs("3.0.0", "O(1)", "Describes the state of the cluster.", ""),
        Command::local::<KeySlot>("cluster|keyslot", exactly(3)).stale().docs(
            "3.0.0",
            "O(N) where N is the length of the key",
            "Returns the slot of a key.",
            "key:string",
        ),
        ask("cluster|links", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::Links)))
            .tips(CHANGES)
            .docs("7.0.0", N_NODES, "Lists the links between nodes.", ""),
        refused(
            "cluster|meet",
            at_least(4),
            |_| Err(refuse(NO_MEET)),
            "ip port:integer [cluster-bus-port:integer]",
        ),
        ask("cluster|myid", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::MyId))).docs(
            "3.0.0",
            "O(1)",
            "Returns the id of the node.",
            "",
        ),
        ask("cluster|myshardid", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::MyShardId)))
            .tips(CHANGES)
            .docs("7.2.0", "O(1)", "Returns the id of the shard of the node.", ""),
        ask("cluster|nodes", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::Nodes)))
            .tips(CHANGES)
            .docs("3.0.0", N_NODES, "Lists the nodes.", ""),
        ask("cluster|replicas", exactly(3), replicas).for_admins().tips(CHANGES).docs(
            "5.0.0",
            "O(N) where N is the number of replicas",
            "Lists the replicas of a node.",
            "node-id",
        ),
        refused("cluster|replicate", exactly(3), |_| Err(refuse(NO_MEET)), "node-id"),
        refused("cluster|reset", at_least(2), |_| Err(refuse(NO_RESET)), "[HARD | SOFT]"),
        refused(
            "cluster|setslot",
            at_least(4),
            |_| Err(refuse(NO_SLOTS)),
            "slot:integer state [node-id]",
        ),
        ask("cluster|shards", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::Shards)))
            .tips(CHANGES)
            .docs("7.0.0", N_NODES, "Lists the shards, their slots and their nodes.", ""),
        ask("cluster|slaves", exactly(3), replicas)
            .for_admins()
            .tips(CHANGES)
            .deprecated("5.0.0", "`CLUSTER REPLICAS`")
            .docs(
                "3.0.0",
                "O(N) where N is the number of replicas",
                "Lists the replicas of a node.",
                "node-id",
            ),
        ask("cluster|slots", exactly(2), |_| Ok(AdminVerb::Cluster(ClusterVerb::Slots)))
            .tips(CHANGES)
            .deprecated("7.0.0", "`CLUSTER SHARDS`")
            .docs("3.0.0", N_NODES, "Lists slot ranges and the nodes that serve them.", ""),
    ],
);

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Cluster,
    [
        Command::session("asking", exactly(1), |_| Ok(SessionVerb::Asking))
            .fast()
            .category(Category::Connection)
            .docs("3.0.0", "O(1)", "Marks the next request as redirected by -ASK.", ""),
        Command::container("cluster", CLUSTER).docs(
            "3.0.0",
            "Depends on subcommand.",
            "Reports the cluster topology and slot ownership.",
            "",
        ),
        Command::read::<scan::ClusterScan>("clusterscan", at_least(2), key_specs::NO_KEYS)
            .category(Category::Keyspace)
            .since_level(COMPATIBILITY_LEVEL)
            .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
            .docs(
                "9.1.0",
                "O(1) for every call, O(N) for a whole iteration",
                "Scans the keys of all shards with one cursor.",
                scan::SYNTAX,
            ),
        Command::session("readonly", exactly(1), |_| Ok(SessionVerb::ReadOnly))
            .any_time()
            .fast()
            .category(Category::Connection)
            .docs("3.0.0", "O(1)", "Allows replica reads with session consistency.", ""),
        Command::session("readwrite", exactly(1), |_| Ok(SessionVerb::ReadWrite))
            .any_time()
            .fast()
            .category(Category::Connection)
            .docs("3.0.0", "O(1)", "Takes READONLY back.", ""),
    ],
);

const fn ask(
    name: &'static str,
    arity: Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, arity, parse).stale()
}

/// What would change a cluster of Redis, and is done in another way here.
const fn refused(
    name: &'static str,
    arity: Arity,
    refusal: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
    syntax: &'static str,
) -> Command {
    let summary = "Unsupported; the error names the talus command to use.";
    ask(name, arity, refusal).for_admins().no_script().docs("3.0.0", "O(1)", summary, syntax)
}

/// CLUSTER FAILOVER [FORCE | TAKEOVER]. Neither changes anything: nobody leads without a quorum.
fn failover(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let _ = args.keyword("FORCE") || args.keyword("TAKEOVER");
    Ok(AdminVerb::Cluster(ClusterVerb::Failover))
}

fn slot(args: &mut Args<'_>, otherwise: &'static str) -> Result<u16, ReplyError> {
    let slot = u16::try_from(args.integer()?).ok().filter(|&slot| slot < SLOTS);
    slot.ok_or_else(|| refuse(otherwise))
}

/// A slot number, with one error for every invalid argument.
pub(crate) fn any_slot(args: &mut Args<'_>) -> Result<u16, ReplyError> {
    const INVALID: &str = "ERR Invalid or out of range slot";
    slot(args, INVALID).map_err(|_| refuse(INVALID))
}

/// CLUSTER GETKEYSINSLOT slot count
fn slot_stats(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let all =
        SlotChoice { first: 0, last: storage::SLOTS - 1, most_first: None, limit: usize::MAX };
    let invalid = "ERR Invalid or out of range slot";
    let choice = match args.either("SLOTSRANGE", "ORDERBY").ok_or(ReplyError::Syntax)? {
        true => SlotChoice { first: slot(args, invalid)?, last: slot(args, invalid)?, ..all },
        false if args.keyword("KEY-COUNT") => {
            let limit =
                if args.keyword("LIMIT") { args.number_or(ReplyError::NotPositive)? } else { 16 };
            SlotChoice { most_first: args.either("DESC", "ASC").or(Some(true)), limit, ..all }
        }
        false => return Err(refuse("ERR Unrecognized sort metric for ORDERBY.")),
    };
    if choice.first > choice.last || choice.last > all.last {
        return Err(refuse(invalid));
    }
    Ok(AdminVerb::Cluster(ClusterVerb::SlotStats(choice)))
}

fn keys_in_slot(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    const INVALID: &str = "ERR Invalid slot or number of keys";
    let slot = slot(args, INVALID)?;
    let count = u64::try_from(args.integer()?).map_err(|_| refuse(INVALID))?;
    Ok(AdminVerb::Cluster(ClusterVerb::GetKeysInSlot { slot, count }))
}

/// CLUSTER REPLICAS node-id
fn replicas(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    Ok(AdminVerb::Cluster(ClusterVerb::Replicas(args.text()?)))
}

/// CLUSTER KEYSLOT key
struct KeySlot {
    key: Bytes,
}

impl Parse for KeySlot {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()? })
    }
}

impl Local for KeySlot {
    fn answer(&self) -> Result<Reply, ReplyError> {
        Ok(Reply::count(storage::slot_of(&self.key)))
    }
}
