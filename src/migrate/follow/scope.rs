//! Confines a replication stream to the data of its master.

use std::io;
use std::ops::Range;

use resp::Request;

use crate::commands::shown;
use crate::topology::{Slots, resharded};
use crate::{Plan, invalid};
use talus_commands::rdb::Record;

/// The part of the source that one stream replicates.
pub struct Scope<'s> {
    /// The position of the stream in the progress record.
    pub index: usize,
    /// None if this is the only stream of an unsharded cluster.
    pub slots: Option<&'s Slots>,
    pub skips_unknown_commands: bool,
}

/// What a replicated command means for the target.
pub enum Action {
    Apply(u32, Request),
    /// Delete the stream's keys in one database, or in all.
    Flush(Option<u32>),
}

impl<'s> Scope<'s> {
    pub fn all(plan: &'s Plan) -> Vec<Self> {
        let skips_unknown_commands = plan.skips_unknown_commands;
        let scope = |(index, slots)| Self { index, slots, skips_unknown_commands };
        match plan
            .cluster
            .as_ref()
            .filter(|cluster| cluster.layout.len() > 1 || !plan.shards.is_empty())
        {
            Some(cluster) => cluster.layout.iter().map(Some).enumerate().map(scope).collect(),
            None => vec![scope((0, None))],
        }
    }

    /// Every master has its own copy of the function libraries, so only the first stream replicates them.
    pub fn has_functions(&self) -> bool {
        self.index == 0
    }

    /// The stream's slots within a shard.
    pub fn ranges_in(&self, shard: &Range<u16>) -> Vec<Range<u16>> {
        let own = self.slots.map_or(std::slice::from_ref(shard), |slots| slots.ranges());
        let clipped = own.iter().map(|it| it.start.max(shard.start)..it.end.min(shard.end));
        clipped.filter(|it| it.start < it.end).collect()
    }

    /// Whether a record of a full copy belongs to this stream.
    pub fn has(&self, record: &Record) -> bool {
        match record {
            Record::Library(_) => self.has_functions(),
            _ => self.slots.zip(record.key()).is_none_or(|(slots, key)| slots.has_key(&key.name)),
        }
    }

    /// Translates a replicated command; none if it does not concern the target.
    pub fn action(&self, db: u32, request: Request) -> io::Result<Option<Action>> {
        let Some(slots) = self.slots else { return Ok(Some(Action::Apply(db, request))) };
        let command = talus_commands::find(&request).map_err(invalid)?;
        let foreign = command.slots_of(&request).find(|slot| !slots.contains(*slot));
        Ok(match (&request[0].to_ascii_lowercase()[..], foreign) {
            (b"flushall", _) => Some(Action::Flush(None)),
            (b"flushdb", _) => Some(Action::Flush(Some(db))),
            (b"function", _) if !self.has_functions() => None,
            (b"swapdb", _) => return Err(invalid("SWAPDB on one master cannot be replicated")),
            (_, None) => Some(Action::Apply(db, request)),
            // A stray key, which the copy has left out, has expired or was evicted.
            (b"del" | b"unlink", Some(_)) if request.len() == 2 => None,
            (_, Some(slot)) => {
                return Err(resharded(format!("`{}` writes to slot {slot}", shown(&request))));
            }
        })
    }
}
