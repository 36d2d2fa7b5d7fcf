//! Which shards a request concerns, and how their answers become one.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{SLOTS, slot_of, slot_of_cursor};

use super::Command;
use super::errors::refuse;
use super::keys::cursor;

/// What a command concerns where the slots are spread over shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Its keys, which have to be of one shard.
    Keys,
    /// Keys with so many words each: every shard is asked about its own.
    EachKey(usize, Merge),
    /// Keys from a place on that it names, as far as they are of one shard.
    Cursor,
    /// All shards.
    All(Merge),
    /// What the system shard decides, and the others have a copy of.
    Common,
    /// The shard that it is sent to.
    Own,
    /// All keys in one state or one log, so it is refused.
    Unsplit,
}

/// What becomes of the answers of several shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    /// They are the same.
    Same,
    /// Numbers are added.
    Sum,
    /// Arrays follow each other, or have an element for each key.
    Join,
    /// Arrays of 0 and 1 say what holds for all.
    And,
    /// One of those that are not null is drawn.
    Any,
    /// The first one that is not null, or `NOSCRIPT`.
    Script,
}

impl Command {
    /// What it concerns.
    pub fn reach(&self) -> Reach {
        match self.name {
            "mget" => Reach::EachKey(1, Merge::Join),
            "mset" => Reach::EachKey(2, Merge::Same),
            "del" | "unlink" | "exists" | "touch" => Reach::EachKey(1, Merge::Sum),
            "scan" | "slotsscan" | "clusterscan" => Reach::Cursor,
            "flushall" | "flushdb" | "script|load" | "script|flush" => Reach::All(Merge::Same),
            "dbsize" => Reach::All(Merge::Sum),
            "keys" | "slotsinfo" => Reach::All(Merge::Join),
            "script|exists" => Reach::All(Merge::And),
            "script|show" => Reach::All(Merge::Script),
            "randomkey" => Reach::All(Merge::Any),
            "talus.sweep" | "talus.evict" | "talus.keepscript" => Reach::Own,
            "talus.followshard" | "talus.excerpt" | "talus.try" | "talus.with" => Reach::Own,
            "talus|backlog" => Reach::Common,
            "pkscanrange" | "pkrscanrange" => Reach::Unsplit,
            _ if !self.keys.is_empty() || !(self.is_read() || self.is_write()) => Reach::Keys,
            name if name == "talus.limits" || name.starts_with("function|") => Reach::Common,
            _ => Reach::Unsplit,
        }
    }

    /// Whether shards refuse it at a feature level, although its [reach](Self::reach) allows it.
    #[doc(hidden)]
    pub fn needs_one_shard_at(&self, level: u32) -> bool {
        level < super::COMPATIBILITY_LEVEL && self.name == "talus|backlog"
    }

    /// Whether it may be a part of a transaction or a script in a shard.
    pub fn stays_with_keys(&self) -> bool {
        matches!(self.reach(), Reach::Keys | Reach::EachKey(..))
    }

    /// The slot of a request if its command, like most, concerns one key and nothing else. That is quick to tell.
    pub fn sole_slot(&self, request: &[Bytes]) -> Option<u16> {
        request.get(1).filter(|_| self.keys.is_first_word()).map(|key| slot_of(key))
    }

    /// The slots that a request names.
    pub fn slots_of<'r>(&self, request: &'r [Bytes]) -> impl Iterator<Item = u16> + use<'r, '_> {
        let named = match (self.name, request.get(1)) {
            ("scan", Some(text)) => cursor(text).map(slot_of_cursor),
            ("clusterscan", Some(text)) => Some(slot_of(text)),
            ("slotsscan", Some(slot)) => {
                number::parse_u64(slot).map(|it| it.min(u64::from(SLOTS) - 1) as u16)
            }
            _ => None,
        };
        named.into_iter().chain(self.keys_of(request).map(|(key, _)| slot_of(key)))
    }
}

/// The refusal of what knows one log only.
pub fn needs_one_shard(what: &str) -> ReplyError {
    refuse(format!("ERR {what} is not possible in a cluster with shards"))
}

impl Merge {
    /// One answer of several, of which none is an error. `seed` is the caller's chance.
    pub fn of(self, answers: Vec<Reply>, seed: usize) -> Reply {
        let mut answers = answers.into_iter().filter(|it| *it != Reply::Null);
        let merged = match self {
            Self::Any => answers.nth(seed % answers.clone().count().max(1)),
            Self::Script => answers.next().or_else(|| Some(super::scripting::no_source().into())),
            _ => answers.reduce(|one, other| self.both(one, other)),
        };
        merged.unwrap_or(Reply::Null)
    }

    fn both(self, one: Reply, other: Reply) -> Reply {
        match (self, one, other) {
            (Self::Sum, Reply::Integer(one), Reply::Integer(other)) => Reply::Integer(one + other),
            (Self::And, Reply::Integer(one), Reply::Integer(other)) => Reply::Integer(one & other),
            (Self::And, Reply::Array(one), Reply::Array(other)) => {
                Reply::Array(one.into_iter().zip(other).map(|(a, b)| self.both(a, b)).collect())
            }
            (Self::Join, Reply::Array(mut one), Reply::Array(other)) => {
                one.extend(other);
                Reply::Array(one)
            }
            (_, one, _) => one,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{by_id, names};

    #[test]
    fn a_sole_slot_is_all_that_a_request_concerns() {
        let request = ["name", "1", "other", "words"].map(Bytes::from);
        for row in names().enumerate().filter_map(|(id, _)| by_id(id)) {
            if let Some(slot) = row.sole_slot(&request) {
                let concerned = (row.reach(), Vec::from_iter(row.slots_of(&request)));
                assert_eq!(concerned, (Reach::Keys, vec![slot]), "{}", row.name);
            }
        }
    }

    /// A new command without keys is refused in a cluster with shards until it is listed, here or above.
    #[test]
    fn few_commands_need_all_keys_in_one_shard() {
        let rows = names().enumerate().filter_map(|(id, _)| by_id(id));
        let refused = rows.filter(|row| row.reach() == Reach::Unsplit).map(|row| row.name);
        let mut refused: Vec<_> = refused.collect();
        refused.sort_unstable();
        assert_eq!(
            refused,
            ["pkrscanrange", "pkscanrange", "scanx", "swapdb", "talus.follow", "talus.ping"]
        );
    }
}
