//! XNACK: returns pending entries to their group, where any consumer can claim them at once.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{StreamId, Txn};

use super::deferred::DELIVERIES_MAX;
use super::{groups, ids};
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// `XNACK key group SILENT | FAIL | FATAL IDS numids id [id ...] [RETRYCOUNT count] [FORCE]`
pub(super) struct XNack {
    key: Bytes,
    group: Bytes,
    /// Redis looks up the group first.
    options: Result<Options, ReplyError>,
}

struct Options {
    ids: Vec<StreamId>,
    count: DeliveryCount,
    forces: bool,
}

enum DeliveryCount {
    Decrement,
    Keep,
    Set(u64),
}

impl Parse for XNack {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, group: args.bytes()?, options: args.rest_by(Options::parse) })
    }
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let mut count = if args.keyword("SILENT") {
            DeliveryCount::Decrement
        } else if args.keyword("FAIL") {
            DeliveryCount::Keep
        } else if args.keyword("FATAL") {
            DeliveryCount::Set(DELIVERIES_MAX)
        } else {
            return Err(refuse("ERR mode must be SILENT, FAIL, or FATAL"));
        };
        let (mut words, mut forces) = (None, false);
        while !args.is_empty() {
            if args.keyword_with_value("IDS") {
                words = Some(ids::counted(
                    args,
                    "ERR numids must be a positive integer",
                    "ERR number of IDs doesn't match numids",
                )?);
            } else if args.keyword_with_value("RETRYCOUNT") {
                let negative = |_| refuse("ERR Invalid RETRYCOUNT value, must be >= 0");
                count = DeliveryCount::Set(u64::try_from(args.integer()?).map_err(negative)?);
            } else if args.keyword("FORCE") {
                forces = true;
            } else {
                let option = ids::shown(args.next()?);
                return Err(refuse(format!("ERR Unrecognized XNACK option '{option}'")));
            }
        }
        let words = words.ok_or_else(|| refuse("ERR syntax error, expected IDS keyword"))?;
        Ok(Self { ids: ids::each(&words)?, count, forces })
    }
}

impl Write for XNack {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let mut stream = txn.stream(&self.key)?;
        let mut group = groups::find(&stream.read(), &self.key, &self.group)?;
        let options = self.options.as_ref().map_err(Clone::clone)?;
        let mut released = 0;
        for &id in &options.ids {
            let before = match stream.read().pending_entry(&group, id)? {
                Some(pending) => pending.deliveries,
                None if options.forces && stream.read().contains(id)? => 0,
                None => continue,
            };
            let deliveries = match options.count {
                DeliveryCount::Decrement => before.saturating_sub(1),
                DeliveryCount::Keep => before,
                DeliveryCount::Set(count) => count,
            };
            stream.release(&mut group, id, deliveries)?;
            released += 1;
        }
        Ok(Reply::Integer(released))
    }
}
