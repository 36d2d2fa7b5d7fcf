//! RESTORE, and RESTORE-ASKING, which migrations between nodes send.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{Encoding, Millis, Txn, Usage};

use super::dump::PAYLOAD_BYTE_STEPS;
use crate::errors::refuse;
use crate::rdb::{self, Value};
use crate::{Args, COMPATIBILITY_LEVEL, Parse, Result, Write};

/// No deadline is later: PEXPIRETIME has to be able to say it.
const DEADLINE_MAX: Millis = i64::MAX.cast_unsigned();

/// RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]
///
/// Time and payload are judged by the one who applies it: a key that is in the way comes first, in
/// Redis as here.
#[derive(Default)]
pub(super) struct Restore {
    key: Bytes,
    lifetime: Bytes,
    absolute: bool,
    payload: Bytes,
    replaces: bool,
    idle_s: Option<u32>,
    frequency: Option<u8>,
}

impl Parse for Restore {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, lifetime, payload) = (args.bytes()?, args.bytes()?, args.bytes()?);
        let mut restore = Self { key, lifetime, payload, ..Self::default() };
        while !args.is_empty() {
            restore.option(args)?;
        }
        Ok(restore)
    }
}

impl Write for Restore {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if !self.replaces && txn.exists(&self.key)? {
            return Err(refuse("BUSYKEY Target key name already exists.").into());
        }
        let deadline = self.deadline(txn.clock())?;
        let mut value = rdb::decode(&self.normalized_payload(txn)?, txn.steps())?;
        value.remove_expired(txn.now());
        txn.delete(&self.key)?;
        store(txn, &self.key, &value)?;
        if deadline.is_some() {
            txn.set_deadline(&self.key, deadline)?;
        }
        if self.idle_s.is_some() || self.frequency.is_some() {
            let (idle_s, frequency) = (self.idle_s.unwrap_or(0), self.frequency.unwrap_or(0));
            txn.set_usage(&self.key, Usage { idle_s, frequency });
        }
        Ok(Reply::OK)
    }
}

impl Restore {
    /// From feature level 5: charges the checksum, and converts a payload that needs it.
    fn normalized_payload(&self, txn: &Txn<'_>) -> Result<Bytes> {
        if txn.level() < COMPATIBILITY_LEVEL {
            return Ok(self.payload.clone());
        }
        let bytes = self.payload.len() as u64;
        txn.steps().spend(PAYLOAD_BYTE_STEPS * bytes)?;
        if rdb::needs_conversion(&self.payload) {
            // A scanned copy and the new payload, and a checksum for the original and each of them.
            txn.steps().hold(2 * bytes)?;
            txn.steps().spend(3 * PAYLOAD_BYTE_STEPS * bytes)?;
        }
        Ok(rdb::normalized(&self.payload))
    }

    fn option(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if args.keyword("REPLACE") {
            self.replaces = true;
        } else if args.keyword("ABSTTL") {
            self.absolute = true;
        } else if self.frequency.is_none() && args.keyword_with_value("IDLETIME") {
            let invalid = |_| refuse("ERR Invalid IDLETIME value, must be >= 0");
            self.idle_s = Some(args.integer()?.min(u32::MAX.into()).try_into().map_err(invalid)?);
        } else if self.idle_s.is_none() && args.keyword_with_value("FREQ") {
            let invalid = |_| refuse("ERR Invalid FREQ value, must be >= 0 and <= 255");
            self.frequency = Some(args.integer()?.try_into().map_err(invalid)?);
        } else {
            return Err(ReplyError::Syntax);
        }
        Ok(())
    }

    /// When it shall expire; never after 0 milliseconds.
    fn deadline(&self, now: Millis) -> Result<Option<Millis>, ReplyError> {
        let lifetime = number::parse_i64(&self.lifetime).ok_or(ReplyError::NotAnInteger)?;
        let lifetime =
            u64::try_from(lifetime).map_err(|_| refuse("ERR Invalid TTL value, must be >= 0"))?;
        let base = if self.absolute { 0 } else { now };
        let deadline = base.saturating_add(lifetime).min(DEADLINE_MAX);
        Ok((lifetime > 0).then_some(deadline))
    }
}

/// Puts a value under a key that has none.
fn store(txn: &mut Txn<'_>, key: &[u8], value: &Value) -> Result<()> {
    match value {
        Value::String(value) => txn.set_string(key, value, None)?,
        Value::List(elements) => txn.list(key)?.insert(0, elements)?,
        Value::Set(members) => txn.set(key)?.replace(Encoding::Intset, members)?,
        Value::SortedSet(members) => txn.sorted_set(key)?.fill(members)?,
        Value::Hash(fields) => txn.hash(key)?.fill(fields)?,
        Value::Blob(storage::Kind::Json, text) => txn.set_json(key, text)?,
        Value::Blob(kind, bytes) => txn.set_blob(key, *kind, bytes)?,
        Value::Stream(stream) => stream.restore(txn.stream(key)?)?,
    }
    Ok(())
}
