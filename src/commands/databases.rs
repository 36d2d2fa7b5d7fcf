//! The number of databases, which is replicated state because it decides whether SELECT, MOVE, COPY and SWAPDB succeed.
//!
//! Invariants
//! * Every database that has keys is below the count.
//! * Below [`COMPATIBILITY_LEVEL`], the count is [`DATABASES`].

use std::collections::BTreeSet;

use storage::{Fault, Txn, View};

use crate::hints::Hints;
use crate::{COMPATIBILITY_LEVEL, Command, DATABASES};

/// The highest count.
pub const MAX: u32 = 16384;

/// Four bytes, big-endian. Rows with the prefix `users` are copied to every shard.
const ROW: &[u8] = b"users/databases";

/// The number of databases in a state.
pub fn count(view: &View<'_>) -> storage::Result<u32> {
    Ok(stored(view)?.unwrap_or(DATABASES))
}

/// The count, if it was ever set.
pub fn stored(view: &View<'_>) -> storage::Result<Option<u32>> {
    if view.level() < COMPATIBILITY_LEVEL {
        return Ok(None);
    }
    let Some(row) = view.system(ROW)? else { return Ok(None) };
    let damaged = |_| Fault::Damaged { what: "database count", detail: format!("{row:?}") };
    Ok(Some(u32::from_be_bytes(row[..].try_into().map_err(damaged)?)))
}

/// Sets the count as close to `wanted` as the keys allow, and returns it. A shard cannot see the keys of other shards,
/// so it never lowers the count.
pub fn set(txn: &mut Txn<'_>, wanted: u32) -> storage::Result<u32> {
    let min = if txn.is_split() { count(&txn.view())? } else { needed(&txn.view()) };
    let count = wanted.min(MAX).max(min);
    txn.put_system(ROW, &count.to_be_bytes());
    Ok(count)
}

/// Lets an offline import use every database until it calls [`fit`].
pub fn allow_all(txn: &mut Txn<'_>) {
    txn.put_system(ROW, &MAX.to_be_bytes());
}

/// Ends an offline import. The count remains unset unless the keys need more than the default.
pub fn fit(txn: &mut Txn<'_>) {
    let needed = needed(&txn.view());
    if needed > DATABASES {
        txn.put_system(ROW, &needed.to_be_bytes());
    } else {
        txn.delete_system(ROW);
    }
}

fn needed(view: &View<'_>) -> u32 {
    view.databases().last().map_or(1, |db| db + 1)
}

/// The databases that have keys in any shard.
pub fn in_use(views: &[View<'_>]) -> BTreeSet<u32> {
    views.iter().flat_map(View::databases).collect()
}

impl Command {
    /// Declares that its arguments can name a database.
    pub(crate) const fn takes_database(self) -> Self {
        self.hint(Hints::NAMES_DATABASE)
    }

    /// Whether its arguments can name a database. Only these commands pay for reading the count.
    pub(crate) fn names_database(&self) -> bool {
        self.hints.contains(Hints::NAMES_DATABASE)
    }
}
