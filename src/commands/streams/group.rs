//! XGROUP: groups and their consumers are made and removed.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Stream, StreamId, StreamMut, Txn};

use super::{groups, ids};
use crate::errors::refuse;
use crate::{Args, COMPATIBILITY_LEVEL, Parse, Result, Write};

/// The names of a stream and a group.
struct Names {
    key: Bytes,
    group: Bytes,
}

impl Names {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, group: args.bytes()? })
    }

    /// The stream, which must be there.
    fn stream<'t, 's>(&self, txn: &'t mut Txn<'s>) -> Result<StreamMut<'t, 's>> {
        let stream = txn.stream(&self.key)?;
        if stream.read().exists() { Ok(stream) } else { Err(no_stream().into()) }
    }

    fn missing(&self) -> ReplyError {
        groups::missing_in(&self.key, &self.group)
    }
}

fn no_stream() -> ReplyError {
    refuse(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to \
         use the MKSTREAM option to create an empty stream automatically.",
    )
}

/// Up to where a group is said to have read.
struct Position {
    /// `$` is the last one; Redis reads it once it knows that there is a stream.
    id: Bytes,
    entries_read: Option<u64>,
}

impl Position {
    /// Reads the id and options. `MKSTREAM` is one of them if there is somebody to take note.
    fn parse(args: &mut Args<'_>, mut creates: Option<&mut bool>) -> Result<Self, ReplyError> {
        let (id, mut entries_read) = (args.bytes()?, None);
        while !args.is_empty() {
            if args.keyword_with_value("ENTRIESREAD") {
                entries_read =
                    match args.integer()? {
                        -1 => None,
                        read => Some(u64::try_from(read).map_err(|_| {
                            refuse("ERR value for ENTRIESREAD must be positive or -1")
                        })?),
                    };
            } else if let Some(creates) =
                creates.as_deref_mut().filter(|_| args.keyword("MKSTREAM"))
            {
                *creates = true;
            } else {
                args.at_most(0)?;
            }
        }
        Ok(Self { id, entries_read })
    }

    /// From feature level 5, a group cannot have read more entries than were ever added.
    fn entries_read(&self, stream: &Stream<'_>, level: u32) -> Option<u64> {
        let most = if level < COMPATIBILITY_LEVEL { u64::MAX } else { stream.facts().added };
        self.entries_read.map(|read| read.min(most))
    }

    fn id(
        &self,
        stream: &Stream<'_>,
        parse: fn(&[u8], u64) -> Result<StreamId, ReplyError>,
    ) -> Result<StreamId> {
        if self.id == "$" { Ok(stream.facts().last_id) } else { Ok(parse(&self.id, 0)?) }
    }
}

/// XGROUP CREATE key group id | $ [MKSTREAM] [ENTRIESREAD entries-read]
pub(super) struct Create {
    names: Names,
    position: Position,
    creates: bool,
}

impl Parse for Create {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (names, mut creates) = (Names::parse(args)?, false);
        let position = Position::parse(args, Some(&mut creates))?;
        Ok(Self { names, position, creates })
    }
}

impl Write for Create {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Names { key, group } = &self.names;
        let level = txn.level();
        let mut stream = txn.stream(key)?;
        if !stream.read().exists() && !self.creates {
            return Err(no_stream().into());
        }
        let last_id = self.position.id(&stream.read(), ids::id)?;
        if stream.read().group(group)?.is_some() {
            return Err(refuse("BUSYGROUP Consumer Group name already exists").into());
        }
        stream.create()?;
        let entries_read = self.position.entries_read(&stream.read(), level);
        stream.create_group(group, last_id, entries_read)?;
        Ok(Reply::OK)
    }
}

/// XGROUP SETID key group id | $ [ENTRIESREAD entries-read]
pub(super) struct SetId {
    names: Names,
    position: Position,
}

impl Parse for SetId {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { names: Names::parse(args)?, position: Position::parse(args, None)? })
    }
}

impl Write for SetId {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let level = txn.level();
        let mut stream = self.names.stream(txn)?;
        let group = stream.read().group(&self.names.group)?;
        let mut group = group.ok_or_else(|| self.names.missing())?;
        group.last_id = self.position.id(&stream.read(), ids::id_or_end)?;
        group.entries_read = self.position.entries_read(&stream.read(), level);
        stream.put_group(&group)?;
        Ok(Reply::OK)
    }
}

/// XGROUP DESTROY key group
pub(super) struct Destroy(Names);

impl Parse for Destroy {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Names::parse(args).map(Self)
    }
}

impl Write for Destroy {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = self.0.stream(txn)?;
        let group = stream.read().group(&self.0.group)?;
        group.iter().try_for_each(|group| stream.destroy_group(group))?;
        Ok(Reply::Integer(group.is_some().into()))
    }
}

/// XGROUP CREATECONSUMER key group consumer
pub(super) struct CreateConsumer {
    names: Names,
    consumer: Bytes,
}

impl Parse for CreateConsumer {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { names: Names::parse(args)?, consumer: args.bytes()? })
    }
}

impl Write for CreateConsumer {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = self.names.stream(txn)?;
        let group = stream.read().group(&self.names.group)?;
        let group = group.ok_or_else(|| self.names.missing())?;
        let is_new = stream.read().consumer(&group, &self.consumer)?.is_none();
        if is_new {
            stream.create_consumer(&group, &self.consumer)?;
        }
        Ok(Reply::Integer(is_new.into()))
    }
}

/// XGROUP DELCONSUMER key group consumer
pub(super) struct DeleteConsumer {
    names: Names,
    consumer: Bytes,
}

impl Parse for DeleteConsumer {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { names: Names::parse(args)?, consumer: args.bytes()? })
    }
}

impl Write for DeleteConsumer {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = self.names.stream(txn)?;
        let group = stream.read().group(&self.names.group)?;
        let group = group.ok_or_else(|| self.names.missing())?;
        let consumer = stream.read().consumer(&group, &self.consumer)?;
        let Some(consumer) = consumer else { return Ok(Reply::Integer(0)) };
        let pending = stream.read().pending_count(&group, Some(&consumer))?;
        stream.delete_consumer(&group, &consumer)?;
        Ok(Reply::count(pending))
    }
}
