//! The log as openraft reads it: with commands only where it sends them to other members.
//!
//! openraft holds all entries in memory that it is about to apply, however large they are together. So it gets *outlines*, in
//! which a command is blank, and the [adapter](crate::adapter) reads the commands when it has room for them.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use openraft::storage::RaftLogReader;

use super::{LogTypes, ShardLogReader};
use crate::types::{Entry, Payload, Vote};

/// See the module.
pub(crate) struct Outlines(pub ShardLogReader);

impl<C: LogTypes> RaftLogReader<C> for Outlines {
    /// For applying, and for finding members and log ids.
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (mut unread, mut outlines) = (self.0.part_of(&range), Vec::new());
        while !unread.is_empty() {
            let entries = self.0.read_first(unread.start, unread.end).await?;
            unread.start += entries.len() as u64;
            outlines.extend(entries.into_iter().map(outline));
        }
        Ok(outlines)
    }

    /// For replication.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        RaftLogReader::<C>::limited_get_log_entries(&mut self.0, start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        RaftLogReader::<C>::read_vote(&mut self.0).await
    }
}

fn outline(entry: Entry) -> Entry {
    match entry.payload {
        Payload::Normal(_) => Entry { payload: Payload::Blank, ..entry },
        Payload::Blank | Payload::Membership(_) => entry,
    }
}
