//! Which commands a selector allows: `+get`, `-@admin`, `+config|get`, `+select|0`.
//!
//! The rules are kept as they were given, and the last one that covers a request decides. So a category also covers
//! the commands that a later version adds to it.

use std::sync::LazyLock;

use bytes::Bytes;

use super::rule::{RuleError, one_word};
use super::unsupported;
use crate::{COMPATIBILITY_LEVEL, Category, Command};

/// The categories of each row by its id, a bit for each.
static CATEGORIES: LazyLock<Vec<u64>> = LazyLock::new(|| {
    let bits = |row: &Command| row.categories().map(|category| 1 << category as u32).sum::<u64>();
    (0..).map_while(crate::by_id).map(bits).collect()
});

#[derive(Debug, Clone, Default)]
pub(super) struct CommandRules {
    /// What holds where no rule says anything.
    allows_rest: bool,
    /// Each with whether it allows.
    rules: Vec<(bool, Target)>,
}

/// What a rule is about.
#[derive(Debug, Clone)]
enum Target {
    Category(Category),
    /// With its subcommands.
    Command(&'static Command),
    /// Only with this first argument, which is in lower case.
    FirstArgument(&'static Command, Vec<u8>),
    /// A name from [`unsupported`]. It covers nothing in this version.
    Unsupported(Vec<u8>),
}

impl CommandRules {
    /// Adds the rule `+name` or `-name`; the name is in lower case.
    pub fn add(&mut self, allows: bool, name: &[u8], level: u32) -> Result<(), RuleError> {
        if name == b"@all" {
            *self = Self { allows_rest: allows, rules: Vec::new() };
            return Ok(());
        }
        let target = match Target::parse(name, level) {
            Err(RuleError::UnknownName) if unsupported::is_known(name) => {
                if level < COMPATIBILITY_LEVEL {
                    return Err(RuleError::Level);
                }
                Target::Unsupported(name.to_vec())
            }
            parsed => parsed?,
        };
        if !allows && matches!(target, Target::FirstArgument(..)) {
            return Err(RuleError::UnknownName);
        }
        self.rules.retain(|(_, earlier)| !target.replaces(earlier));
        self.rules.push((allows, target));
        Ok(())
    }

    pub fn allow(&self, command: &Command, request: &[Bytes]) -> bool {
        let last = self.rules.iter().rfind(|(_, target)| target.covers(command, request));
        last.map_or(self.allows_rest, |(allows, _)| *allows)
    }

    pub fn unsupported(&self) -> impl Iterator<Item = &[u8]> {
        self.rules.iter().filter_map(|(_, target)| match target {
            Target::Unsupported(name) => Some(&name[..]),
            _ => None,
        })
    }

    pub fn count(&self) -> usize {
        self.rules.len()
    }

    pub fn allow_all(&self) -> bool {
        self.allows_rest && self.rules.is_empty()
    }

    pub fn rules(&self) -> Vec<Vec<u8>> {
        let rule = |allows: bool, name: &[u8]| [if allows { b"+" } else { b"-" }, name].concat();
        let others = self.rules.iter().map(|(allows, target)| rule(*allows, &target.name()));
        std::iter::once(rule(self.allows_rest, b"@all")).chain(others).collect()
    }
}

impl Target {
    fn parse(name: &[u8], level: u32) -> Result<Self, RuleError> {
        let find = |name| match crate::lookup_path(name).filter(|row| !row.is_internal()) {
            Some(row) if row.since_level <= level => Ok(row),
            Some(row) if row.since_level == COMPATIBILITY_LEVEL => Err(RuleError::Level),
            _ => Err(RuleError::UnknownName),
        };
        if let Some(name) = name.strip_prefix(b"@") {
            return match category(name).ok_or(RuleError::UnknownName)? {
                Category::Cuckoo | Category::TopK | Category::TDigest
                    if level < COMPATIBILITY_LEVEL =>
                {
                    Err(RuleError::Level)
                }
                category => Ok(Self::Category(category)),
            };
        }
        let Some(bar) = name.iter().rposition(|byte| *byte == b'|') else {
            return find(name).map(Self::Command);
        };
        match (find(&name[..bar])?, &name[bar + 1..]) {
            (command, _) if command.words() > 1 => Err(RuleError::ArgumentOfSubcommand),
            (_, []) => Err(RuleError::Syntax),
            (command, _) if !command.subcommands.is_empty() => find(name).map(Self::Command),
            (command, argument) => Ok(Self::FirstArgument(command, one_word(argument)?)),
        }
    }

    fn covers(&self, command: &Command, request: &[Bytes]) -> bool {
        match self {
            Self::Category(category) => is_in(command, *category),
            Self::Unsupported(_) => false,
            // Subcommands have the ids behind that of their container.
            Self::Command(own) => (own.id..=own.id + own.subcommands.len()).contains(&command.id),
            Self::FirstArgument(own, argument) => {
                own.id == command.id
                    && request.get(1).is_some_and(|it| it.eq_ignore_ascii_case(argument))
            }
        }
    }

    /// Whether an earlier rule has no effect any more, in this and every later version.
    fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Category(a), Self::Category(b)) => a == b,
            (Self::Unsupported(a), Self::Unsupported(b)) => a == b,
            (Self::Command(_), Self::Command(row) | Self::FirstArgument(row, _)) => {
                self.covers(row, &[])
            }
            (Self::FirstArgument(a, x), Self::FirstArgument(b, y)) => a.id == b.id && x == y,
            _ => false,
        }
    }

    fn name(&self) -> Vec<u8> {
        match self {
            Self::Category(category) => format!("@{}", category.name()).into(),
            Self::Command(command) => command.name.into(),
            Self::Unsupported(name) => name.clone(),
            Self::FirstArgument(command, argument) => {
                [command.name.as_bytes(), b"|", argument].concat()
            }
        }
    }
}

/// Whether a command belongs to a category.
pub(super) fn is_in(command: &Command, category: Category) -> bool {
    CATEGORIES[command.id] & (1 << category as u32) != 0
}

/// The category of that name, in any case.
pub(super) fn category(name: &[u8]) -> Option<Category> {
    Category::SUPPORTED.iter().copied().find(|it| name.eq_ignore_ascii_case(it.name().as_bytes()))
}
