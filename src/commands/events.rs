//! What Redis calls the changes of keys (<https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/>).
//!
//! A change has the name of the command that made it, unless the row says another one. That a key came or went
//! with it, or got a deadline, follows from the change itself.

use storage::{Change, EXPIRED, Kind};

use super::Command;

/// Something that has happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// Such as `lpush`.
    pub name: &'static str,
    /// The letter that asks for it in `notify-keyspace-events`.
    pub class: char,
}

impl Command {
    /// What its changes are called, where that is not its own name.
    pub const fn event(mut self, event: &'static str) -> Self {
        self.event = event;
        self
    }

    /// Its changes have no name: nobody is told of them.
    pub const fn no_event(self) -> Self {
        self.event("")
    }
}

/// The events of a change, in Redis's order.
pub fn events(change: &Change) -> impl Iterator<Item = Event> {
    let (own, kind) = (change.event, change.after.or(change.before));
    let expire = if own == "set" && change.has_new_deadline { "expire" } else { "" };
    let names = match (change.before, change.after) {
        (None, Some(_)) => ["new", own, expire, ""],
        (Some(before), Some(after)) => {
            let retyped = if before == after { "" } else { "type_changed" };
            match own {
                "rename_to" | "copy_to" | "restore" => [own, "overwritten", retyped, ""],
                _ if own == "set" || own.ends_with("store") => {
                    ["overwritten", retyped, own, expire]
                }
                _ => [own, expire, "", ""],
            }
        }
        _ if matches!(
            own,
            "del" | "json.del" | "evicted" | EXPIRED | "rename_from" | "move_from"
        ) =>
        {
            [own, "", "", ""]
        }
        // There was nothing to put in its place, or that has expired already.
        _ if matches!(own, "set" | "expire") || own.ends_with("store") => ["del", "", "", ""],
        _ => [own, "del", "", ""],
    };
    let names = names.into_iter().filter(|name| !name.is_empty());
    names.filter_map(move |name| Some(Event { name, class: class(name, kind?) }))
}

fn class(event: &str, kind: Kind) -> char {
    match (event, kind) {
        ("new", _) => 'n',
        ("overwritten", _) => 'o',
        ("type_changed", _) => 'c',
        (EXPIRED, _) => 'x',
        ("evicted", _) => 'e',
        ("del" | "expire" | "persist" | "restore" | "copy_to", _) => 'g',
        ("rename_from" | "rename_to" | "move_from" | "move_to", _) => 'g',
        (_, Kind::String) => '$',
        (_, Kind::List) => 'l',
        (_, Kind::Set) => 's',
        (_, Kind::SortedSet) => 'z',
        (_, Kind::Hash) => 'h',
        (_, Kind::Stream) => 't',
        (
            _,
            Kind::Json | Kind::Bloom | Kind::CountMin | Kind::Cuckoo | Kind::TopK | Kind::TDigest,
        ) => 'd',
    }
}
