//! The user of a request that runs a script, whose commands no session sees.
//!
//! It comes to the script with the transaction or the view. In the log that is the user whom the item names, so all
//! replicas deny the same.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::Steps;

use super::{Denial, User};
use crate::errors::refuse;
use crate::{Command, Result};

/// So many different denials are kept for ACL LOG.
const DENIALS_MAX: usize = 16;

/// A user whose calls are restricted by rules or renames, and what its scripts were denied.
#[derive(Debug)]
pub struct Caller {
    /// As it was when the request was checked.
    pub user: Arc<User>,
    denials: Mutex<BTreeSet<Denial>>,
}

impl Caller {
    /// None for a user who needs no checks.
    pub fn of(user: &Arc<User>) -> Option<Arc<Self>> {
        let new = || Arc::new(Self { user: Arc::clone(user), denials: Mutex::default() });
        (!user.is_unrestricted() || !user.config.renames.is_empty()).then(new)
    }

    /// What it lacks for a request in database 0, if anything.
    pub fn lacks(
        &self,
        command: &'static Command,
        request: &[Bytes],
        steps: &Steps,
    ) -> Result<Option<Denial>> {
        self.lacks_in(0, command, request, steps)
    }

    /// The same with `db` selected.
    pub(crate) fn lacks_in(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
        steps: &Steps,
    ) -> Result<Option<Denial>> {
        if self.user.is_unrestricted() {
            return Ok(None);
        }
        steps.spend(self.user.check_steps(command, request))?;
        Ok(self.user.check_in(db, command, request).err())
    }

    /// Refuses a request that it may not make in database 0, and takes note of that.
    pub fn authorize(
        &self,
        command: &'static Command,
        request: &[Bytes],
        steps: &Steps,
    ) -> Result<()> {
        self.authorize_in(0, command, request, steps)
    }

    /// The same with `db` selected.
    pub(crate) fn authorize_in(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
        steps: &Steps,
    ) -> Result<()> {
        let Some(denial) = self.lacks_in(db, command, request, steps)? else { return Ok(()) };
        let text = denial.error(&self.user.name).to_string();
        let mut denials = self.denials.lock();
        if denials.len() < DENIALS_MAX {
            denials.insert(denial);
        }
        Err(refuse(text.replacen("NOPERM", "ERR ACL failure in script:", 1)).into())
    }

    /// What was denied since this was last asked.
    pub fn take_denials(&self) -> BTreeSet<Denial> {
        std::mem::take(&mut self.denials.lock())
    }
}
