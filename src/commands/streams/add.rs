//! XADD.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, Txn};

use super::idempotency::Producer;
use super::ids::{self, NewId};
use super::trim::{Options, Trim};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer | IDMP producer iid]
/// [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]
pub(super) struct XAdd {
    key: Bytes,
    creates: bool,
    producer: Option<Producer>,
    pub trim: Option<Trim>,
    id: NewId,
    pub fields: Vec<Bytes>,
}

impl Parse for XAdd {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut options, mut creates) = (args.bytes()?, Options::default(), true);
        let mut producer = None;
        loop {
            if args.keyword("NOMKSTREAM") {
                creates = false;
            } else if !options.read(args)? && !Producer::read(&mut producer, args)? {
                break;
            }
        }
        let id = if args.is_empty() { NewId::Any } else { NewId::parse(args.next()?)? };
        if producer.is_some() && id != NewId::Any {
            return Err(refuse(
                "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
            ));
        }
        let trim = options.finish(false)?;
        let fields = args.rest().to_vec();
        if fields.is_empty() || !fields.len().is_multiple_of(2) {
            return Err(ReplyError::arity(args.command().name));
        }
        if id == NewId::This(StreamId::MIN) {
            return Err(refuse("ERR The ID specified in XADD must be greater than 0-0"));
        }
        Ok(Self { key, creates, producer, trim, id, fields })
    }
}

impl Write for XAdd {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let (now, node) = (txn.now(), txn.limits().stream_node());
        let mut record = None;
        if let Some(producer) = &self.producer {
            let iid = producer.iid(txn, &self.fields)?;
            if let Some(original) = producer.deduplicate(txn, &self.key, &iid)? {
                return Ok(ids::reply(original));
            }
            record = Some((&producer.name, iid));
        }
        let mut stream = txn.stream(&self.key)?;
        let (last, exists) = (stream.read().facts().last_id, stream.read().exists());
        if !exists && !self.creates {
            return Ok(Reply::Null);
        }
        let id = self.id.after(last, now).ok_or_else(|| too_late(last))?;
        stream.add(id, &self.fields)?;
        if let Some((producer, iid)) = record {
            stream.record_iid(producer, &iid, id, now)?;
        }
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
