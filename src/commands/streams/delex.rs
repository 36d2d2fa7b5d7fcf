//! XDELEX and XACKDEL: deletions that consider the consumer groups and report a result for each ID.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Group, StreamId, StreamMut, Txn};

use super::ids;
use super::references::{Policy, is_referenced};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// The results for an ID.
pub(super) const NOT_FOUND: i64 = -1;
pub(super) const DELETED: i64 = 1;
const REFERENCED: i64 = 2;

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]`, and XACKDEL, which has a group after the key.
pub(super) struct Delete {
    key: Bytes,
    /// The group in which the entries are acknowledged first.
    pub group: Option<Bytes>,
    /// Redis checks the type of the key first.
    pub options: Result<Options, ReplyError>,
}

pub(super) struct Options {
    pub policy: Policy,
    /// Redis parses them only if the stream and the group exist.
    pub ids: Vec<Bytes>,
}

impl Parse for Delete {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let key = args.bytes()?;
        let group = (args.command().name == "xackdel").then(|| args.bytes()).transpose()?;
        Ok(Self { key, group, options: args.rest_by(Options::parse) })
    }
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (mut policy, mut words) = (None, None);
        while !args.is_empty() {
            if args.keyword_with_value("IDS") {
                words = Some(ids::counted(
                    args,
                    "ERR Number of IDs must be a positive integer",
                    "ERR The `numids` parameter must match the number of arguments",
                )?);
            } else if !Policy::read(&mut policy, args) {
                return Err(ReplyError::Syntax);
            }
        }
        let ids = words.ok_or_else(|| refuse("ERR IDS option is required"))?;
        Ok(Self { policy: policy.unwrap_or_default(), ids })
    }

    fn delete(
        &self,
        stream: &mut StreamMut<'_, '_>,
        own: Option<&Group>,
        groups: &[Group],
        id: StreamId,
    ) -> Result<i64> {
        if let Some(own) = own
            && !stream.remove_pending(own, id)?
        {
            return Ok(NOT_FOUND);
        }
        if self.policy == Policy::Acked && is_referenced(&stream.read(), groups, id)? {
            return Ok(REFERENCED);
        }
        if self.policy == Policy::DelRef {
            groups.iter().try_for_each(|group| stream.remove_pending(group, id).map(drop))?;
        }
        Ok(if stream.remove(id)? || own.is_some() { DELETED } else { NOT_FOUND })
    }
}

impl Write for Delete {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = txn.stream(&self.key)?;
        let options = self.options.as_ref().map_err(Clone::clone)?;
        let own = self.group.as_ref().map(|name| stream.read().group(name)).transpose()?;
        if !stream.read().exists() || own == Some(None) {
            return Ok(Reply::Array(vec![Reply::Integer(NOT_FOUND); options.ids.len()]));
        }
        let groups = match options.policy {
            Policy::KeepRef => Vec::new(),
            Policy::DelRef | Policy::Acked => stream.read().groups()?,
        };
        let (own, before, mut results) = (own.flatten(), stream.read().len(), Vec::new());
        for id in ids::each(&options.ids)? {
            results.push(Reply::Integer(options.delete(&mut stream, own.as_ref(), &groups, id)?));
        }
        let has_deleted = stream.read().len() < before;
        drop(stream);
        if has_deleted {
            txn.add_event("xdel", &self.key)?;
        }
        Ok(Reply::Array(results))
    }
}
