//! Commands of Pika that have nothing to act on here, and what to do instead.

use resp::ReplyError;

use crate::errors::refuse;

/// Names, and the advice for them.
const REPLACED: &[(&str, &str)] = &[
    ("clearreplicationid", "REPLICAOF NO ONE makes a replica a cluster of its own"),
    ("dbslaveof", "REPLICAOF replicates all databases together"),
    ("delbackup", "a snapshot (BGSAVE) replaces the one before by itself"),
    ("disablewal", "every write goes through the log; pipeline writes to load data fast"),
    ("diskrecovery", "a node with a full disk stops; make room and start it again"),
    ("dummy padding", "the log needs no fillers; PING tells whether a node answers"),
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
