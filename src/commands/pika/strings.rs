//! DELVX, PKSETEXAT.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use crate::strings::{Expiry, Origin, Unit};
use crate::{Args, Parse, Result, Write};

/// What DELVX and `SET … VX` answer if the key had the value that was expected.
pub(crate) const EQUAL: i64 = 1;
const MISSING: i64 = 0;
const DIFFERENT: i64 = -1;

/// Compares the value of a key with the one that is expected.
pub(crate) fn compare(txn: &Txn<'_>, key: &[u8], expected: &Bytes) -> Result<i64> {
    Ok(txn.string(key)?.map_or(MISSING, |value| if value == expected { EQUAL } else { DIFFERENT }))
}

/// DELVX key value
pub(super) struct DelVx {
    key: Bytes,
    expected: Bytes,
}

impl Parse for DelVx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, expected: args.bytes()? })
    }
}

impl Write for DelVx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let compared = compare(txn, &self.key, &self.expected)?;
        if compared == EQUAL {
            txn.delete(&self.key)?;
        }
        Ok(Reply::Integer(compared))
    }
}

/// PKSETEXAT key unix-time-seconds value
pub(super) struct SetExAt {
    key: Bytes,
    expiry: Expiry,
    value: Bytes,
}

impl Parse for SetExAt {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (name, key) = (args.command().name, args.bytes()?);
        let expiry = Expiry::positive(name, args.next()?, Unit::Seconds, Origin::Epoch)?;
        Ok(Self { key, expiry, value: args.bytes()? })
    }
}

impl Write for SetExAt {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let deadline = self.expiry.deadline(txn.now())?;
        txn.set_string(&self.key, &self.value, Some(deadline))?;
        Ok(Reply::OK)
    }
}
