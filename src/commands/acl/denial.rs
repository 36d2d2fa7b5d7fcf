//! Why a user was refused, and how that is told, in the words of Redis 7.2.

use bytes::Bytes;
use resp::ReplyError;

use crate::errors::refuse;

/// What a user lacks. Of those of several selectors the greatest is told: it comes from the one that got furthest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The right password.
    Auth,
    /// The command of this name.
    Command(&'static str),
    /// The database with this index, or all of them (`*`).
    Database(String),
    /// A key, with its place among those of the request.
    Key(usize, Bytes),
    /// All keys: this part of the request reaches keys that it does not name.
    AnyKey(&'static str),
    /// A channel, with its place among those of the request.
    Channel(usize, Bytes),
}

/// Where a request came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Context {
    /// Straight from the client.
    TopLevel,
    /// From a transaction.
    Multi,
    /// From a script or a function.
    Lua,
}

impl Context {
    /// Its name in ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopLevel => "toplevel",
            Self::Multi => "multi",
            Self::Lua => "lua",
        }
    }
}

impl Denial {
    /// What ACL LOG calls its reason and its object.
    pub fn reason_and_object(&self) -> (&'static str, &[u8]) {
        match self {
            Self::Auth => ("auth", b"AUTH"),
            Self::Command(name) => ("command", name.as_bytes()),
            Self::Database(index) => ("database", index.as_bytes()),
            Self::Key(_, key) => ("key", key),
            Self::AnyKey(_) => ("key", b"*"),
            Self::Channel(_, channel) => ("channel", channel),
        }
    }

    /// What the client hears.
    pub fn error(&self, user: &[u8]) -> ReplyError {
        match self {
            Self::Auth => ReplyError::WrongPass,
            Self::Command(_) => ReplyError::NoPerm(self.explain(user)),
            Self::Database(_) => ReplyError::NoPerm("No permissions to access database".into()),
            Self::Key(..) => ReplyError::NoPerm("No permissions to access a key".into()),
            Self::AnyKey(what) => {
                refuse(format!("ERR {what} denied due to insufficient ACL permissions."))
            }
            Self::Channel(..) => ReplyError::NoPerm("No permissions to access a channel".into()),
        }
    }

    /// What the client hears in EXEC, of a request that was allowed when it was queued.
    pub fn error_in_exec(&self) -> ReplyError {
        let action = match self {
            Self::Auth | Self::Command(_) => "execute the command or subcommand",
            Self::Database(_) => "access the database",
            Self::Key(..) | Self::AnyKey(_) => "touch the specified keys",
            Self::Channel(..) => "access one of the channels used as arguments",
        };
        ReplyError::NoPerm(format!(
            "ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
             This command is no longer allowed for the following reason: no permission to {action}"
        ))
    }

    /// What ACL DRYRUN tells.
    pub fn explain(&self, user: &[u8]) -> String {
        let verb = if matches!(self, Self::Command(_)) { "run" } else { "access" };
        let (reason, object) = self.reason_and_object();
        let [user, object] = [user, object].map(String::from_utf8_lossy);
        format!("User {user} has no permissions to {verb} the '{object}' {reason}")
    }
}
