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
        meaning: "The write was handed to the log, and its outcome is not known: there was no answer within \
            `raft.write_timeout_ms`, or the answer was too large to be kept over a change of leader (more than \
            16 MiB for the writes that travel together).",
        written: "**Perhaps**, and it may yet happen.",
        advice: "Read, then decide. A [numbered write](clients.md#retries-that-apply-once) is simply sent again.",
    },
    refusal("CLUSTERDOWN",
        "There is no leader with a quorum, or none confirmed a read within `raft.read_timeout_ms`; or this node \
            serves nobody, and the text says why.",
        "Try again, at another node if you can. If it lasts, [find out why](troubleshoot.md)."),
    refusal("BUSY",
        "Too much is waiting; the text says what. Also: a script has run for longer than `limits.script_busy_ms`, \
            or too many wrong passwords came from this address.",
        "Slow down, and try again."),
    refusal("MISCONF", "The disk is full. Reads and deletions still work.",
        "Delete keys, or [make room](troubleshoot.md#a-disk-is-full)."),
    refusal("OOM",
        "The data is larger than `storage.data_bytes_max`, or there is no room for more scripts or functions.",
        "Delete some, raise the limit, or [have keys evicted](tune.md#use-it-as-a-cache)."),
    refusal("NOREPLICAS", "Fewer members than `raft.replicas_min` have answered the leader lately.",
        "[Bring them back](lose-a-node.md), or lower the setting."),
    refusal("READONLY", "A [migration](migrate.md) is running.", "Write to its source until the cut-over."),
    refusal("LOADING", "This node has just joined, and does not have the users of its cluster yet.",
        "Try again."),
    refusal("MOVED", "`server.routing` is `redirect`, and another node leads.",
        "Use a client for Redis Cluster, or set it to `forward`."),
    refusal("CROSSSLOT", "`server.routing` is `redirect`, and the keys are in different slots.",
        "Give them the same `{hash tag}`, or set it to `forward`."),
    Kind {
        code: "TRYAGAIN",
        meaning: "A user, a function or a key of `MIGRATE` changed while the request was on its way.",
        written: "No; but the target of `MIGRATE` has the older value.",
        advice: "Send it again.",
    },
    refusal("UNBLOCKED", "A wait was ended by `CLIENT UNBLOCK`, or that of `WAIT` by a change of leader.",
        "Wait again. The writes before a `WAIT` stand."),
    Kind {
        code: "NOSESSION",
        meaning: "The session of a numbered write is unknown, or was evicted.",
        written: "Not by this attempt; **perhaps** by an earlier one.",
        advice: "Read, then decide; and open a new session.",
    },
    Kind {
        code: "NOANSWER",
        meaning: "A numbered write was repeated too late: its answer is not kept.",
        written: "Not by this attempt; **perhaps** by an earlier one.",
        advice: "Read, then decide.",
    },
    refusal("NOTKEPT", "The [change feed](changes.md) does not reach back to this cursor.",
        "Take an export, and watch from its log index."),
    refusal("NOMASTERLINK", "A Redis wants to follow this node, which cannot send it the data now.",
        "Nothing: it tries again. The text has the cause."),
    refusal("NOQUORUM", "`SENTINEL CKQUORUM` finds too few voters for an election.",
        "See [Lose the quorum](lose-the-quorum.md)."),
    refusal("NOGOODSLAVE", "`SENTINEL FAILOVER` finds no voter to hand over to.",
        "Look at `talus cluster status`, and at `node.priority`."),
];

/// Errors that depend on the request, or on who sends it.
#[rustfmt::skip]
pub const OF_THE_REQUEST: &[Kind] = &[
    refusal("ERR",
        "Anything else, in Redis's words. Talus adds `the request takes more than … steps of work`, and \
            `needs feature level` during an [upgrade](upgrade.md).",
        "Correct the request. If it takes too much work, ask for less at a time, or raise the limit that it names."),
    refusal("WRONGTYPE", "The key holds another type.", "`TYPE` tells which."),
    refusal("EXECABORT", "A command of the transaction was refused before it ran, or `EXEC` itself was.",
        "Go by that first error, and begin again with `MULTI`."),
    refusal("NOAUTH", "The connection has not logged in.", "Send `AUTH`."),
    refusal("WRONGPASS", "Name or password is wrong, or the user is disabled.", "`ACL LOG` lists the attempts."),
    refusal("NOPERM", "The user may not use this command, key or channel.", "`ACL GETUSER` shows what it may."),
    refusal("DENIED", "No password is set, so only this machine is served (`server.protected_mode`).",
        "[Set a password](security.md)."),
    refusal("NOPROTO", "`HELLO` names a version of the protocol that does not exist.", "Ask for 2 or 3."),
    refusal("NOSCRIPT", "No script has this digest.", "Send the source, by `EVAL` or `SCRIPT LOAD`."),
    refusal("NOTBUSY", "This node runs no script that could be killed.",
        "Nothing: one that writes is ended by `limits.request_steps_max`."),
    refusal("BUSYKEY", "`RESTORE` finds the key there already.", "Add `REPLACE`, or choose another key."),
    refusal("BUSYGROUP", "The stream has this consumer group already.", "Use it."),
    refusal("NOGROUP", "There is no such stream or consumer group.", "Make it by `XGROUP CREATE`."),
    refusal("INVALIDOBJ", "The string begins like a HyperLogLog, but is not a valid one.",
        "Delete it, and find who writes it as a string."),
    refusal("TESTFAILED", "`PFSELFTEST` has found a wrong estimate.", "Report it: that is a bug."),
    Kind {
        code: "IOERR",
        meaning: "`MIGRATE` did not reach its target, or got no answer in time.",
        written: "Not here; **perhaps** at the target.",
        advice: "Send it again with `REPLACE`.",
    },
];

/// All of them, as Markdown.
pub fn all() -> String {
    let kinds = |kinds: &[Kind]| String::from_iter(kinds.iter().map(Kind::entry));
    let (cluster, request) = (kinds(OF_THE_CLUSTER), kinds(OF_THE_REQUEST));
    let http = String::from_iter(Code::ALL.iter().map(http_entry));
    format!(
        "## From the cluster\n\n{cluster}## From the request\n\n{request}## Over HTTP\n\n{http}"
    )
}

impl Kind {
    fn entry(&self) -> String {
        let Self { code, meaning, written, advice } = self;
        format!("### `-{code}`\n\n{meaning}\n\n- Was it written? {written}\n- {advice}\n\n")
    }
}

fn http_entry(code: &Code) -> String {
    let (status, name) = (code.status().as_u16(), serde_json::json!(code));
    let (name, (meaning, advice)) = (name.as_str().unwrap_or_default(), code.explained());
    format!("### {status} `{name}`\n\n{meaning} {advice}\n\n")
}
