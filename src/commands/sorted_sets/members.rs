//! Members with their scores: how they are read, returned, removed and stored.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use resp::Reply;
use storage::{SortedSet, Txn};

use crate::Result;

/// A member and its score.
pub(crate) type Scored = (Bytes, f64);

/// The members of a range of indexes.
pub(super) fn members_of(set: &SortedSet<'_>, range: Range<u64>) -> storage::Result<Vec<Scored>> {
    let mut members = Vec::new();
    set.for_each(range, |member, score| {
        members.push((member, score));
        ControlFlow::Continue(())
    })?;
    Ok(members)
}

/// Members as most commands return them.
pub(super) fn reply(members: Vec<Scored>, with_scores: bool) -> Reply {
    let members = members.into_iter();
    if with_scores {
        let pair = |(member, score)| (Reply::Bulk(member), Reply::Double(score));
        return Reply::Pairs(members.map(pair).collect());
    }
    Reply::Array(members.map(|(member, _)| Reply::Bulk(member)).collect())
}

/// Removes the members of a range of indexes. All of them go at once with their key.
pub(super) fn remove(txn: &mut Txn<'_>, key: &[u8], range: Range<u64>) -> Result<()> {
    if !range.is_empty() && range == (0..txn.view().sorted_set(key)?.len()) {
        txn.delete(key)?;
        return Ok(());
    }
    Ok(txn.sorted_set(key)?.remove_range(range)?)
}

/// Brings members into the order of a sorted set.
pub(super) fn sort(members: &mut [Scored]) {
    members.sort_unstable_by(|(a, a_score), (b, b_score)| {
        a_score.partial_cmp(b_score).unwrap_or(Ordering::Equal).then_with(|| a.cmp(b))
    });
}

/// Stores members, all different, in place of whatever a key holds, and says how many they are.
pub(crate) fn store(txn: &mut Txn<'_>, key: &[u8], members: Vec<Scored>) -> Result<Reply> {
    txn.delete(key)?;
    if !members.is_empty() {
        txn.sorted_set(key)?.fill(&members)?;
    }
    Ok(Reply::count(members.len()))
}
