//! Which requests are refused while replicas are lacking or the data is too large, by Redis's rules for
//! `min-replicas-to-write` and `maxmemory`. The entry says whether that is so, so all replicas refuse the same.

use bytes::Bytes;
use resp::ReplyError;
use storage::{Restrictions, Txn};

use super::errors::refuse;
use super::{Command, table};

/// Whether the requests of an item of the log may be carried out. Scripts see to that themselves.
///
/// # Errors
/// The refusal of the first one that may not.
pub fn admit_all<'r>(
    txn: &Txn<'_>,
    requests: impl Iterator<Item = &'r [Bytes]>,
) -> Result<(), ReplyError> {
    if txn.restrictions == Restrictions::default() {
        return Ok(());
    }
    let level = txn.view().level();
    let mut commands = requests.filter_map(|request| table::resolve_at(level, request).ok());
    commands.try_for_each(|command| admit(txn.restrictions, command))
}

/// The same of one command.
pub(super) fn admit(restrictions: Restrictions, command: &Command) -> Result<(), ReplyError> {
    let is_about_scripts = command.is_script() || command.name.starts_with("script|");
    let changes_no_keys = is_about_scripts || command.name == "talus|backlog";
    if !command.is_write() || command.is_internal() || changes_no_keys {
        return Ok(());
    }
    admit_write(restrictions, command.is_denied_on_oom())
}

/// The same of anything that writes.
#[doc(hidden)]
pub fn admit_write(restrictions: Restrictions, may_grow: bool) -> Result<(), ReplyError> {
    if restrictions.is_following {
        Err(ReplyError::ReadOnly)
    } else if restrictions.is_full && may_grow {
        Err(ReplyError::OutOfMemory)
    } else if restrictions.lacks_room && may_grow {
        Err(disk_full())
    } else if restrictions.lacks_replicas {
        Err(refuse("NOREPLICAS Not enough good replicas to write."))
    } else {
        Ok(())
    }
}

/// The refusal of a write that may add to the data. Redis has the same code when it cannot write to its disk.
pub fn disk_full() -> ReplyError {
    let why = "the disk is full (storage.disk_free_min): only reads and deletions are allowed";
    ReplyError::Misconfigured(why.into())
}
