//! What Redis has as modules is built in here, and listed under their names, for which clients look.
//!
//! A value of any of their types is a [`storage::Blob`].

use bytes::Bytes;
use resp::Reply;
use storage::{Kind, Steps, View};

use super::{Group, Result};

/// A module of Redis (<https://redis.io/docs/latest/commands/module-list/>).
#[derive(Debug, Clone, Copy)]
pub struct Module {
    /// As MODULE LIST tells it.
    pub name: &'static str,
    /// Whose behaviour is offered, with two digits for each part: 80000 is 8.0.0.
    pub version: i64,
}

impl Module {
    const JSON: Self = Self { name: "ReJSON", version: 80_000 };
    const BLOOM: Self = Self { name: "bf", version: 80_000 };
    /// All that are built in.
    pub const ALL: [Self; 2] = [Self::JSON, Self::BLOOM];

    /// What MODULE LIST and HELLO say.
    pub fn list() -> Reply {
        Reply::Array(Self::ALL.map(Self::describe).into())
    }

    fn describe(self) -> Reply {
        Reply::Map(vec![
            (Reply::bulk("name"), Reply::bulk(self.name)),
            (Reply::bulk("ver"), Reply::Integer(self.version)),
            (Reply::bulk("path"), Reply::EMPTY_BULK),
            (Reply::bulk("args"), Reply::EMPTY_ARRAY),
        ])
    }
}

impl Group {
    /// The module that has its commands in Redis.
    pub const fn module(self) -> Option<Module> {
        match self {
            Self::Json => Some(Module::JSON),
            Self::Bloom | Self::CountMin | Self::Cuckoo | Self::TopK | Self::TDigest => {
                Some(Module::BLOOM)
            }
            _ => None,
        }
    }
}

/// A type of a module, as DUMP and RESTORE know it.
pub struct ModuleType {
    pub kind: Kind,
    /// Of the form in which the module dumps it.
    pub version: u64,
    /// The value of a key that has this kind.
    pub dump: fn(&View<'_>, &[u8]) -> Result<Vec<Dumped>>,
    /// The blob, unless no such value can be, or the steps do not suffice.
    pub restore: fn(&[Dumped], &Steps) -> Option<Bytes>,
}

/// What the dump of such a value consists of.
pub enum Dumped {
    Unsigned(u64),
    Double(f64),
    Buffer(Bytes),
}
