//! Commands of Pika that have nothing to act on here, and what to do instead.

use resp::ReplyError;

use crate::errors::refuse;

/// Names, and the advice for them.
const REPLACED: &[(&str, &str)] = &[
    ("clearreplicationid", "use REPLICAOF NO ONE to turn a read replica into a standalone cluster"),
    ("dbslaveof", "REPLICAOF replicates all databases together"),
    ("delbackup", "each snapshot (BGSAVE) replaces the previous one automatically"),
    ("disablewal", "every write goes through the log; pipeline writes to load data fast"),
    ("diskrecovery", "writes resume automatically once disk space is freed; no restart is needed"),
    ("dummy padding", "the log needs no padding; use PING to check that a node responds"),
    ("scandb", "use SCAN or SCANX to list keys, INFO keyspace to count them"),
    ("slotsdel slotscleanup slotscleanupoff", "use SLOTSSCAN and DEL to empty a slot"),
    ("slotsreload slotsreloadoff", "keys are stored by slot, so SLOTSSCAN needs no index"),
    (
        "slotsmgrtone slotsmgrtslot slotsmgrttagone slotsmgrttagslot slotsmgrttagslot-async \
         slotsmgrt-async-cancel slotsmgrt-async-status slotsmgrt-exec-wrapper",
        "slots move as whole shards, by talus cluster split and talus cluster balance; use DUMP and \
         RESTORE to move keys to another cluster",
    ),
];

/// What a client hears that calls one of them.
pub(crate) fn replacement(called: &[u8]) -> Option<ReplyError> {
    REPLACED.iter().find_map(|(names, advice)| {
        let name = names.split(' ').find(|name| name.as_bytes().eq_ignore_ascii_case(called))?;
        Some(refuse(format!("ERR Pika's '{name}' is not supported: {advice}")))
    })
}
