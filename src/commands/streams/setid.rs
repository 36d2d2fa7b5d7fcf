//! XSETID.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Stream, StreamFacts, StreamId, Txn};

use super::ids;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]
pub(super) struct XSetId {
    key: Bytes,
    last_id: StreamId,
    added: Option<u64>,
    /// The least id stands for none.
    max_deleted_id: StreamId,
}

impl Parse for XSetId {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, last_id) = (args.bytes()?, ids::id(args.next()?, 0)?);
        let (mut added, mut max_deleted_id) = (None, StreamId::MIN);
        while !args.is_empty() {
            if args.keyword_with_value("ENTRIESADDED") {
                let refusal = |_| refuse("ERR entries_added must be positive");
                added = Some(u64::try_from(args.integer()?).map_err(refusal)?);
            } else if args.keyword_with_value("MAXDELETEDID") {
                max_deleted_id = ids::id(args.next()?, 0)?;
                if last_id < max_deleted_id {
                    return Err(smaller("the provided max_deleted_entry_id"));
                }
            } else {
                return Err(ReplyError::Syntax);
            }
        }
        Ok(Self { key, last_id, added, max_deleted_id })
    }
}

fn smaller(than: &str) -> ReplyError {
    refuse(format!("ERR The ID specified in XSETID is smaller than {than}"))
}

impl XSetId {
    /// What the stream is to know from now on, if that can be.
    fn facts(&self, stream: &Stream<'_>) -> Result<StreamFacts> {
        let now = stream.facts();
        if self.last_id < now.max_deleted_id {
            return Err(smaller("current max_deleted_entry_id").into());
        }
        if stream.last_id()?.is_some_and(|last| self.last_id < last) {
            return Err(smaller("the target stream top item").into());
        }
        if self.added.is_some_and(|added| added < stream.len()) {
            return Err(refuse(
                "ERR The entries_added specified in XSETID is smaller than the target stream length",
            )
            .into());
        }
        let max_deleted_id = match self.max_deleted_id {
            StreamId::MIN => now.max_deleted_id,
            given => given,
        };
        Ok(StreamFacts {
            last_id: self.last_id,
            max_deleted_id,
            added: self.added.unwrap_or(now.added),
        })
    }
}

impl Write for XSetId {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = txn.stream(&self.key)?;
        if !stream.read().exists() {
            return Err(ReplyError::NoSuchKey.into());
        }
        let facts = self.facts(&stream.read())?;
        stream.set_facts(facts);
        Ok(Reply::OK)
    }
}
