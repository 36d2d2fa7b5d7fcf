//! Detects scripts that flush or swap databases, for the audit log. No state depends on it.

use std::sync::LazyLock;

use proto::log::v1::{Batch, Item, Origin};
use storage::Touched;

use talus_commands::acl::Users;

const COMMANDS: [&str; 3] = ["FLUSHALL", "FLUSHDB", "SWAPDB"];

static IDS: LazyLock<[Option<usize>; 3]> =
    LazyLock::new(|| COMMANDS.map(|name| Some(talus_commands::lookup(name.as_bytes())?.id)));

/// A request whose scripts called `FLUSHALL`, `FLUSHDB` or `SWAPDB`.
pub struct ScriptFlush {
    /// The process that received the request.
    pub origin: Origin,
    /// The name of its user.
    pub user: Vec<u8>,
    /// The commands that were called.
    pub commands: Vec<&'static str>,
    /// The affected databases. Empty if the calls failed or were rolled back.
    pub databases: Vec<u32>,
}

/// The flushes that a transaction has seen up to some point.
pub(super) struct Mark {
    calls: [u64; 3],
    emptied: usize,
}

impl Mark {
    #[inline]
    pub fn of(touched: &Touched) -> Self {
        let mut calls = [0; 3];
        for (id, count) in touched.calls.counts() {
            if let Some(at) = IDS.iter().position(|it| *it == Some(*id)) {
                calls[at] = *count;
            }
        }
        Self { calls, emptied: touched.emptied.len() }
    }

    /// What the scripts of `item`, which was applied after this mark, have flushed.
    #[inline]
    pub fn since(
        &self,
        touched: &Touched,
        batch: &Batch,
        item: &Item,
        users: &Users,
    ) -> Option<ScriptFlush> {
        let calls = Self::of(touched).calls;
        if calls == self.calls {
            return None;
        }
        let called = (0..COMMANDS.len()).filter(|at| calls[*at] != self.calls[*at]);
        let mut databases = touched.emptied.get(self.emptied..)?.to_vec();
        databases.sort_unstable();
        databases.dedup();
        Some(ScriptFlush {
            origin: batch.origin?,
            user: users.by_revision(item.user)?.name.to_vec(),
            commands: called.map(|at| COMMANDS[at]).collect(),
            databases,
        })
    }
}
