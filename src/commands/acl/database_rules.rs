//! Valkey's database permissions of a selector: `alldbs`, `resetdbs` and `db=0,2`.

use std::collections::BTreeSet;

use bytes::Bytes;
use resp::number;

use super::command_rules::is_in;
use super::denial::Denial;
use super::rule::RuleError;
use crate::{COMPATIBILITY_LEVEL, Category, Command};

/// The allowed databases; `None` allows all.
#[derive(Debug, Clone, Default)]
pub(super) struct DatabaseRules(Option<BTreeSet<u32>>);

fn index(word: &[u8]) -> Option<u32> {
    number::parse_i64(word)?.try_into().ok()
}

impl DatabaseRules {
    /// Allows only the listed databases.
    pub fn only<'w>(list: impl Iterator<Item = &'w [u8]>, level: u32) -> Result<Self, RuleError> {
        let allowed = list.map(index).collect::<Option<_>>().ok_or(RuleError::Syntax)?;
        if level < COMPATIBILITY_LEVEL { Err(RuleError::Level) } else { Ok(Self(Some(allowed))) }
    }

    pub fn allow_all(&self) -> bool {
        self.0.is_none()
    }

    pub fn allow(&self, db: u32) -> bool {
        self.0.as_ref().is_none_or(|allowed| allowed.contains(&db))
    }

    /// Checks the selected database and those in the arguments. The command itself refuses a malformed index.
    pub fn check(&self, db: u32, command: &Command, request: &[Bytes]) -> Result<(), Denial> {
        if self.allow_all() {
            return Ok(());
        }
        let (selected, first_named) = match command.name {
            "flushall" | "sync" | "psync" | "talus|changes" | "cache|randomkey" | "debug" => {
                return Err(Denial::Database("*".into()));
            }
            "select" | "swapdb" => (None, 1),
            "move" => (Some(db), 2),
            // Among its options, only the value of DB is a number.
            "copy" => (Some(db), 3),
            _ => (uses_keys(command).then_some(db), request.len()),
        };
        let named = request.iter().skip(first_named).filter_map(|word| index(word));
        let denied = selected.into_iter().chain(named).find(|db| !self.allow(*db));
        denied.map_or(Ok(()), |db| Err(Denial::Database(db.to_string())))
    }

    /// The rule that produces these permissions. The default needs none, which keeps it readable at every level.
    pub fn rule(&self) -> Option<Vec<u8>> {
        let list = Vec::from_iter(self.0.as_ref()?.iter().map(u32::to_string)).join(",");
        Some(if list.is_empty() { "resetdbs".into() } else { format!("db={list}").into() })
    }
}

fn uses_keys(command: &Command) -> bool {
    [Category::Keyspace, Category::Read, Category::Write].into_iter().any(|it| is_in(command, it))
        || command.is_script()
        || matches!(command.name, "watch" | "cluster|getkeysinslot" | "cluster|countkeysinslot")
}
