//! How far a group has come: how many entries it has read, and how many are yet to come.
//!
//! Redis does not count entries for this. It knows how many were ever added, and follows a group from one delivery
//! to the next; where entries were deleted in between, or a group was set to an id that nobody has counted up
//! to, the answer is null. Clients see that, so it is told in the same cases.

use storage::{Group, Stream, StreamFacts, StreamId};

use crate::{COMPATIBILITY_LEVEL, Result};

/// What a stream tells about the place of an id in it.
pub(crate) struct Progress {
    facts: StreamFacts,
    len: u64,
    /// The least id, if there is no entry.
    first: StreamId,
}

impl Progress {
    pub fn of(stream: &Stream<'_>) -> Result<Self> {
        let first = stream.first_id()?.unwrap_or_default();
        Ok(Self { facts: stream.facts(), len: stream.len(), first })
    }

    /// Whether entries were deleted from an id on.
    fn has_gaps_from(&self, id: StreamId) -> bool {
        let deleted = self.facts.max_deleted_id;
        self.len > 0 && deleted != StreamId::MIN && id <= deleted
    }

    /// How many entries were added up to an id.
    pub fn added_up_to(&self, id: StreamId) -> Option<u64> {
        let StreamFacts { last_id, max_deleted_id: deleted, added } = self.facts;
        if added == 0 || id == last_id || self.len == 0 && id < last_id {
            return Some(added);
        }
        let may_have_gaps = deleted != StreamId::MIN && deleted >= self.first;
        if id > last_id || id != StreamId::MIN && id < deleted || may_have_gaps {
            return None;
        }
        let before = added.saturating_sub(self.len);
        match id {
            id if id < self.first => Some(before),
            id if id == self.first => Some(before + 1),
            _ => None,
        }
    }

    /// How many entries a group has yet to read.
    pub fn lag(&self, group: &Group, level: u32) -> Option<i64> {
        // The counter also includes entries that were removed before the group could read them.
        let is_before_all = group.last_id.max(self.facts.max_deleted_id) < self.first;
        if level >= COMPATIBILITY_LEVEL && (self.len == 0 || is_before_all) {
            return Some(self.len.cast_signed());
        }
        let followed = group.entries_read.filter(|_| !self.has_gaps_from(group.last_id));
        let read = match self.facts.added {
            0 => Some(0),
            _ => followed.or_else(|| self.added_up_to(group.last_id)),
        };
        // Less than none, if somebody said that more were read than there are.
        read.map(|read| self.facts.added.wrapping_sub(read).cast_signed())
    }

    /// Follows a group that gets the next entry.
    pub fn advance(&self, group: &mut Group, id: StreamId) {
        let is_followed = group.last_id >= self.first && !self.has_gaps_from(group.last_id);
        group.entries_read = match group.entries_read {
            Some(read) if is_followed => Some(read.saturating_add(1)),
            _ => self.added_up_to(id),
        };
        group.last_id = id;
    }
}
