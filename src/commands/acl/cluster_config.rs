//! Settings that are replicated with the users, because they also decide which requests are valid.
//!
//! Every [`super::User`] refers to them, and a change gives every user a new revision. A request that a lagging node
//! admitted under the old settings is therefore checked again, as after a change of permissions.

use resp::ReplyError;

use super::Renames;
use crate::{Command, DATABASES};

/// The replicated settings at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The number of databases, if it was ever set.
    pub stored_databases: Option<u32>,
    /// The renamed and disabled commands.
    pub renames: Renames,
    /// Whether the log has ever set `renames`.
    pub has_stored_renames: bool,
}

impl ClusterConfig {
    /// The number of databases.
    pub fn databases(&self) -> u32 {
        self.stored_databases.unwrap_or(DATABASES)
    }

    /// Refuses a write to a database that was selected before the count was lowered.
    #[inline]
    pub fn check_selected(&self, db: u32, command: &Command) -> Result<(), ReplyError> {
        let is_gone = db >= self.databases() && command.is_write();
        if is_gone { Err(ReplyError::DbIndexOutOfRange) } else { Ok(()) }
    }
}
