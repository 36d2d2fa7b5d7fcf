//! KEEPREF, DELREF and ACKED: how a deletion treats the consumer groups that still refer to an entry.

use storage::{Group, Stream, StreamId};

use crate::{Args, Result};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// The entry stays in the pending entries lists.
    #[default]
    KeepRef,
    /// The entry is also removed from all pending entries lists.
    DelRef,
    /// The entry is deleted only if every group has read and acknowledged it.
    Acked,
}

impl Policy {
    /// Reads the next argument into an empty `slot` if it is a policy. Returns whether it did.
    pub fn read(slot: &mut Option<Self>, args: &mut Args<'_>) -> bool {
        if slot.is_some() || !args.has_new_options() {
            return false;
        }
        let all = [("KEEPREF", Self::KeepRef), ("DELREF", Self::DelRef), ("ACKED", Self::Acked)];
        *slot = all.into_iter().find(|(word, _)| args.keyword(word)).map(|(_, policy)| policy);
        slot.is_some()
    }
}

/// Whether any of the groups has yet to read or acknowledge an entry.
pub(super) fn is_referenced(stream: &Stream<'_>, groups: &[Group], id: StreamId) -> Result<bool> {
    for group in groups {
        if id > group.last_id || stream.is_pending(group, id)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The number of leading entries that all of the groups have read.
pub(super) fn read_by_all(stream: &Stream<'_>, groups: &[Group]) -> Result<u64> {
    let unread = groups.iter().map(|group| group.last_id).min().and_then(StreamId::next);
    Ok(unread.map_or(Ok(stream.len()), |id| stream.before(id))?)
}

/// The first entry that ACKED would delete.
pub(super) fn first_unreferenced(stream: &Stream<'_>) -> Result<Option<StreamId>> {
    const CHUNK: u64 = 32;
    let groups = stream.groups()?;
    let end = read_by_all(stream, &groups)?;
    for from in (0..end).step_by(CHUNK as usize) {
        for id in stream.ids(from..end.min(from + CHUNK))? {
            if !is_referenced(stream, &groups, id)? {
                return Ok(Some(id));
            }
        }
    }
    Ok(None)
}
