//! XADD.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, Txn};

use super::ids::{self, NewId};
use super::trim::{Options, Trim};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// XADD key [NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]
pub(super) struct XAdd {
    key: Bytes,
    creates: bool,
    trim: Option<Trim>,
    id: NewId,
    pub fields: Vec<Bytes>,
}

impl Parse for XAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut options, mut creates) = (args.bytes()?, Options::default(), true);
        loop {
            if args.keyword("NOMKSTREAM") {
                creates = false;
            } else if !options.read(args)? {
                break;
            }
        }
        let id = if args.is_empty() { NewId::Any } else { NewId::parse(args.next()?)? };
        let trim = options.finish(false)?;
        let fields = args.rest().to_vec();
        if fields.is_empty() || !fields.len().is_multiple_of(2) {
            return Err(ReplyError::arity(args.command().name));
        }
        if id == NewId::This(StreamId::MIN) {
            return Err(refuse("ERR The ID specified in XADD must be greater than 0-0"));
        }
        Ok(Self { key, creates, trim, id, fields })
    }
}

impl Write for XAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (now, node) = (txn.now(), txn.limits().stream_node());
        let mut stream = txn.stream(&self.key)?;
        let (last, exists) = (stream.read().facts().last_id, stream.read().exists());
        if !exists && !self.creates {
            return Ok(Reply::Null);
        }
        let id = self.id.after(last, now).ok_or_else(|| too_late(last))?;
        stream.add(id, &self.fields)?;
        if self.trim.map_or(Ok(0), |trim| trim.apply(&mut stream, node))? > 0 {
            drop(stream);
            txn.add_event("xtrim", &self.key)?;
        }
        Ok(ids::reply(id))
    }
}

/// Why there is no id for a new entry.
fn too_late(last: StreamId) -> ReplyError {
    refuse(if last == StreamId::MAX {
        "ERR The stream has exhausted the last possible ID, unable to add more items"
    } else {
        "ERR The ID specified in XADD is equal or smaller than the target stream top item"
    })
}
