//! What is asked about the backlog, and by the replicas of Redis that follow it.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use crate::command::{Command, at_least, exactly};
use crate::effects::Watch;
use crate::errors::refuse;
use crate::hints::{Group, Hints};
use crate::key_specs::NO_KEYS;
use crate::verbs::{ReplicaOption, SyncFrom};
use crate::{AdminVerb, Args, Arity, MIGRATION_LEVEL, Parse, Result, Write};

const ALL_DATA: &str = "O(N) where N is the size of the data";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Server,
    [
        syncs("psync", exactly(3), psync).docs(
            "2.8.0",
            ALL_DATA,
            "Streams changes to a Redis replica, resuming from the backlog if possible.",
            "replicationid offset:integer",
        ),
        Command::admin("replconf", at_least(1), replconf)
            .for_admins()
            .no_script()
            .any_time()
            .allow_busy()
            .since_level(MIGRATION_LEVEL)
            .docs(
                "3.0.0",
                "O(1)",
                "Declares a Redis replica's options and capabilities.",
                "[option value]...",
            ),
        syncs("sync", exactly(1), |_| Ok(AdminVerb::Sync(SyncFrom::Start))).docs(
            "1.0.0",
            ALL_DATA,
            "Sends all data, and then all changes.",
            "",
        ),
        Command::write::<Ping>("talus.ping", exactly(1), NO_KEYS)
            .internal()
            .since_level(MIGRATION_LEVEL)
            .docs("7.2.0", "O(1)", "Sends a heartbeat to Redis replicas.", ""),
    ],
);

/// `TALUS BACKLOG`, which is not for whoever has `+@write`.
pub(super) const BACKLOG: Command = Command::write::<Limit>("talus|backlog", exactly(3), NO_KEYS)
    .hint(Hints::NO_DATA)
    .for_admins()
    .no_script()
    .since_level(MIGRATION_LEVEL)
    .docs(
        "7.2.0",
        "O(1)",
        "Sets the change backlog size of each shard in bytes; 0 disables it.",
        "bytes:integer",
    );

/// `TALUS CHANGES`
pub(super) const CHANGES: Command = Command::admin("talus|changes", at_least(2), |args| {
    Watch::parse(args).map(AdminVerb::Changes)
})
.dangerous()
.blocking()
.no_script()
.no_multi()
.since_level(MIGRATION_LEVEL)
.docs(
    "7.2.0",
    "O(N) where N is the size of the changes",
    "Returns the changes after a cursor, and the next cursor.",
    "[AFTER cursor] [BLOCK milliseconds:integer] [PREFIX prefix]... [TYPE type]... [PARTS ALL]",
);

const fn syncs(
    name: &'static str,
    arity: Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    let row = Command::admin(name, arity, parse).for_admins().no_script().no_multi();
    row.no_async_loading().since_level(MIGRATION_LEVEL)
}

/// PSYNC replicationid offset
fn psync(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let id = args.bytes()?;
    // It names the first byte that it lacks, and counts from 1.
    let offset = u64::try_from(args.integer()?).ok().and_then(|next| next.checked_sub(1));
    Ok(AdminVerb::Sync(SyncFrom::Offset { id, offset }))
}

/// REPLCONF [option value ...]
fn replconf(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let mut options = Vec::new();
    while !args.is_empty() {
        let (name, mut value) = (args.text()?, args.clone());
        let word: Bytes = args.bytes()?;
        options.extend(match &*name.to_ascii_lowercase() {
            "listening-port" => {
                Some(ReplicaOption::Port(value.number_or(ReplyError::NotAnInteger)?))
            }
            "capa" => word.eq_ignore_ascii_case(b"eof").then_some(ReplicaOption::TakesEndMark),
            "rdb-only" => (value.integer()? == 1).then_some(ReplicaOption::WantsRdbOnly),
            // Redis does not say that.
            "version" => Some(ReplicaOption::IsValkey),
            "ip-address" => None,
            _ => return Err(refuse(format!("ERR Unrecognized REPLCONF option: {name}"))),
        });
    }
    Ok(AdminVerb::ReplConf(options))
}

/// TALUS BACKLOG bytes
struct Limit(u64);

impl Parse for Limit {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.number_or(ReplyError::NotPositive).map(Self)
    }
}

impl Write for Limit {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        txn.limit_backlog(self.0)?;
        Ok(Reply::OK)
    }
}

/// TALUS.PING: it has nothing but its effect. Whatever a replica is sent counts for its offset, so this, too, must be
/// the same at all nodes.
struct Ping;

impl Parse for Ping {
    fn parse(_: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self)
    }
}

impl Write for Ping {
    fn apply(&self, _: &mut Txn<'_>) -> Result<Reply> {
        Ok(Reply::OK)
    }
}
