//! Every kind of error: what it means, whether the write may have happened, and what to do.
//!
//! A kind is the first word of an error, on which clients switch. A test finds those that the server
//! sends and this table lacks. The codes of HTTP have their table beside [`Code`].

use talus_admin::Code;

/// One row of the table.
pub struct Kind {
    pub code: &'static str,
    meaning: &'static str,
    written: &'static str,
    advice: &'static str,
}

/// One that proves that nothing was written.
const fn refusal(code: &'static str, meaning: &'static str, advice: &'static str) -> Kind {
    Kind { code, meaning, written: "No.", advice }
}

/// Errors that depend on how the cluster is: any application may meet them.
#[rustfmt::skip]
pub const OF_THE_CLUSTER: &[Kind] = &[
    Kind {
        code: "UNCERTAIN",
        meaning: "The write was submitted to the Raft log, but its outcome is unknown. No result arrived within \
            `raft.write_timeout_ms` (or `raft.busy_timeout_ms` behind a long write), \
            the replies were too large to retain across a leader change (more than 16 \
            MiB per batch of writes), the decision of a cross-shard transaction did not arrive, or a command \
            such as `MSET` succeeded in only some shards.",
        written: "**Unknown.** The write may also be applied later.",
        advice: "Read the affected keys before you retry. A [numbered write](clients.md#retries-that-apply-once) \
            is safe to retry.",
    },
    refusal("CLUSTERDOWN", "No leader has a quorum, no leader confirmed a read within `raft.read_timeout_ms`, a \
            request timed out behind a long write, or this node is out of service. The message gives the cause.",
        "Retry, on another node if possible. If the error persists, see [Troubleshooting](troubleshoot.md)."),
    refusal("BUSY", "The queue or buffer that the message names is full, a script has run for longer than \
            `limits.script_busy_ms`, a key stayed [locked](transactions.md#failures) for `shards.lock_wait_ms`, \
            or too many authentication attempts from this address have failed.",
        "Reduce the request rate, and retry with backoff."),
    refusal("MISCONF", "The disk is full. Reads and deletions still work.",
        "Delete keys or [free disk space](troubleshoot.md#a-disk-is-full)."),
    refusal("OOM", "The data size exceeds `storage.data_bytes_max`, or the function libraries have \
            reached their size limit.",
        "Delete keys, raise the setting or [enable eviction](tune.md#use-it-as-a-cache). Delete the \
            libraries that you no longer use."),
    refusal("NOREPLICAS", "Fewer than `raft.replicas_min` members have responded to the leader recently.",
        "[Restart or replace the unreachable members](lose-a-node.md), or lower the setting."),
    refusal("READONLY", "A [live migration](migrate.md) is in progress.",
        "Write to the source server until the cutover."),
    refusal("LOADING", "This node is joining a cluster and has not yet received the ACL users.",
        "Retry after a short delay."),
    refusal("MOVED", "`server.routing` is `redirect`, and another node is the leader for the key's hash slot.",
        "Use a Redis Cluster client, or set `server.routing` to `forward`."),
    refusal("CROSSSLOT", "A [cross-shard request](transactions.md) is unsupported, exceeds a limit or needs \
            feature level 5, or `server.routing` is `redirect` and the keys are in different hash slots.",
        "Give the keys the same `{hash tag}`, raise the setting that the message names, or set \
            `server.routing` to `forward`."),
    Kind {
        code: "TRYAGAIN",
        meaning: "While the request was in flight, its shard was split, or an ACL user, a function or a key of \
            `MIGRATE` changed.",
        written: "No. After `MIGRATE`, the target server holds the older value.",
        advice: "Retry the request.",
    },
    refusal("UNBLOCKED", "`CLIENT UNBLOCK` interrupted a blocking command, or a leader change interrupted \
            `WAIT`.",
        "Repeat the command. Writes that were acknowledged before `WAIT` remain committed."),
    Kind {
        code: "NOSESSION",
        meaning: "The session of a numbered write is unknown or was evicted.",
        written: "Not by this attempt, but **possibly** by an earlier one.",
        advice: "Open a new session, and read the affected keys before you retry.",
    },
    Kind {
        code: "NOANSWER",
        meaning: "A numbered write was retried, but its reply is no longer stored.",
        written: "Not by this attempt, but **possibly** by an earlier one.",
        advice: "Read the affected keys before you send the write with a new number.",
    },
    refusal("NOTKEPT", "The cursor is older than the history that the [change feed](changes.md) retains, \
            predates a restore or an unsafe recovery, or does not match the shards.",
        "Take an export, and resume the feed from the cursor of that export."),
    refusal("NOMASTERLINK", "A Redis replica requested a synchronization that this node cannot provide at \
            present.",
        "The replica retries automatically. If the error persists, fix the cause that the message gives."),
    refusal("NOQUORUM", "`SENTINEL CKQUORUM` found too few reachable voters to elect a leader.",
        "Follow the [quorum loss runbook](lose-the-quorum.md)."),
    refusal("NOGOODSLAVE", "`SENTINEL FAILOVER` found no voter that can take over leadership.",
        "Check `talus cluster status` and the `node.priority` of each voter."),
];

/// Errors that depend on the request, or on who sends it.
#[rustfmt::skip]
pub const OF_THE_REQUEST: &[Kind] = &[
    refusal("ERR", "This is the generic error, and its messages follow those of Redis. Talus also returns it \
            when a request exceeds a [limit](guarantees.md#limits), such as the work budget, or needs a higher \
            feature level during an [upgrade](upgrade.md).",
        "Correct the request. If it exceeds a limit, divide it into smaller requests or raise the setting that \
            the message names."),
    refusal("WRONGTYPE", "The key holds a type that the command does not support.",
        "Check the key with `TYPE`."),
    refusal("EXECABORT", "The transaction was discarded because a queued command, or `EXEC` itself, was \
            rejected.",
        "Fix the cause of the first error, and restart the transaction with `MULTI`."),
    refusal("NOAUTH", "The connection is not authenticated.",
        "Send `AUTH`."),
    refusal("WRONGPASS", "The user name or password is wrong, or the user is disabled.",
        "Check the credentials. `ACL LOG` lists the failed attempts."),
    refusal("NOPERM", "The user has no permission for this command, key or channel.",
        "Check the user's permissions with `ACL GETUSER`."),
    refusal("DENIED", "No password is set, so `server.protected_mode` allows only local connections.",
        "[Set a password](security.md)."),
    refusal("NOPROTO", "`HELLO` requested an unsupported protocol version.",
        "Request version 2 or 3."),
    refusal("NOSCRIPT", "No stored script has this SHA-1 digest.",
        "Send the source with `EVAL` or `SCRIPT LOAD`."),
    refusal("NOTBUSY", "This node is not running a script that can be killed.",
        "No action is needed. A script that writes is stopped when it exceeds `limits.request_steps_max`."),
    refusal("BUSYKEY", "The target key of `RESTORE` already exists.",
        "Add `REPLACE`, or choose another key."),
    refusal("BUSYGROUP", "The stream already has a consumer group with this name.",
        "Use the existing group, or choose another name."),
    refusal("NOGROUP", "The stream or consumer group does not exist.",
        "Create it with `XGROUP CREATE`."),
    refusal("INVALIDOBJ", "The string has a HyperLogLog header, but its content is invalid.",
        "Delete the key, and check whether a client modifies it with string commands."),
    refusal("TESTFAILED", "`PFSELFTEST` found an incorrect estimate.",
        "Report this as a bug."),
    Kind {
        code: "IOERR",
        meaning: "`MIGRATE` could not reach the target server, or timed out while waiting for its reply.",
        written: "Not in this cluster, but **possibly** on the target server.",
        advice: "Retry with `REPLACE`.",
    },
];

/// All of them, as Markdown.
pub fn all() -> String {
    let kinds = |kinds: &[Kind]| String::from_iter(kinds.iter().map(Kind::entry));
    let (cluster, request) = (kinds(OF_THE_CLUSTER), kinds(OF_THE_REQUEST));
    let http = String::from_iter(Code::ALL.iter().map(http_entry));
    format!("## Cluster errors\n\n{cluster}## Request errors\n\n{request}## HTTP errors\n\n{http}")
}

impl Kind {
    fn entry(&self) -> String {
        let Self { code, meaning, written, advice } = self;
        format!("### `-{code}`\n\n{meaning}\n\n- Write applied: {written}\n- Action: {advice}\n\n")
    }
}

fn http_entry(code: &Code) -> String {
    let (status, name) = (code.status().as_u16(), serde_json::json!(code));
    let (name, (meaning, advice)) = (name.as_str().unwrap_or_default(), code.explained());
    format!("### {status} `{name}`\n\n{} {advice}\n\n", meaning.trim())
}
