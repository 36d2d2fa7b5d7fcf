//! The user of a session: logging in, and the check of permissions.

use std::sync::Arc;

use bytes::Bytes;
use resp::ReplyError;

use super::{Gatekeeper, Session};
use talus_commands::Command;
use talus_commands::acl::{Context, DEFAULT_USER, Denial, User};

impl Session {
    /// The user by whose rules requests are checked.
    pub fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// Goes on with what its user is in a later generation.
    pub fn update_user(&mut self, user: Arc<User>, generation: u64) {
        // EXEC cannot check queued requests again if their names or databases may have become invalid.
        let invalidates_queue = user.revision != self.user.revision
            && (user.config != self.user.config || user.has_database_rules());
        if invalidates_queue && let Some(transaction) = &mut self.transaction {
            transaction.spoil(&ReplyError::OutdatedUser);
        }
        self.client.login.update(Arc::clone(&user), generation);
        self.user = user;
    }

    /// Becomes the default user, who may need a password first.
    pub fn log_out(&mut self, gate: &dyn Gatekeeper) {
        self.log_in(gate.users().default_user());
        self.authenticated = gate.credentials(&self.user).is_open();
    }

    /// Becomes a user whose password was checked.
    pub fn log_in(&mut self, user: &Arc<User>) {
        self.client.login.begin(Arc::clone(user));
        (self.user, self.authenticated) = (Arc::clone(user), true);
    }

    pub(super) fn auth(
        &mut self,
        name: Option<Bytes>,
        password: &[u8],
        gate: &dyn Gatekeeper,
    ) -> Result<(), ReplyError> {
        let users = gate.users();
        if name.is_none() && gate.credentials(users.default_user()).is_nopass() {
            return Err(ReplyError::NoPasswordSet);
        }
        let name = name.as_deref().unwrap_or(DEFAULT_USER);
        let Some(user) = users.get(name).filter(|user| gate.credentials(user).admit(password))
        else {
            gate.note_denial(&self.client, name, &Denial::Auth, Context::TopLevel);
            return Err(ReplyError::WrongPass);
        };
        self.log_in(user);
        Ok(())
    }

    /// Whether it may do nothing but log in.
    pub(super) fn needs_password(&self, gate: &dyn Gatekeeper) -> bool {
        !self.authenticated && !gate.credentials(&self.user).is_open()
    }

    /// Whether its user may make a request. If not, the node takes note.
    pub(super) fn authorize(
        &self,
        db: u32,
        command: &'static Command,
        request: &[Bytes],
        context: Context,
        gate: &dyn Gatekeeper,
    ) -> Result<(), Denial> {
        let note =
            |denial: &Denial| gate.note_denial(&self.client, &self.user.name, denial, context);
        self.user.check_in(db, command, request).inspect_err(note)
    }
}
