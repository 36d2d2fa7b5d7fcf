//! INCRBYFLOAT, in the 80-bit numbers Redis computes it in on x86: the same digits everywhere.

use bytes::Bytes;
use resp::number::LongDouble;
use resp::{Reply, ReplyError};
use storage::Txn;

use crate::{Args, Parse, Result, Write};

/// INCRBYFLOAT key increment
pub(super) struct IncrByFloat {
    key: Bytes,
    /// Read where it is applied: Redis looks at the key first.
    increment: Bytes,
}

impl Parse for IncrByFloat {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, increment: args.bytes()? })
    }
}

impl Write for IncrByFloat {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let old = txn.string(&self.key)?;
        let old = old.as_deref().unwrap_or(b"0");
        txn.steps().spend(float_cost(old) + float_cost(&self.increment))?;
        let sum = long_double(old)?.checked_add(long_double(&self.increment)?);
        let new = sum.ok_or(ReplyError::IncrementNotFinite)?;
        let text = Bytes::from(new.to_string());
        txn.steps().spend(float_cost(&text))?;
        txn.set_string_keep_deadline(&self.key, &text)?;
        Ok(Reply::Bulk(text))
    }
}

/// What it costs to read or to write a number of so many digits: as much as to multiply two of them. An
/// exponent stands for digits that are computed.
pub(crate) fn float_cost(text: &[u8]) -> u64 {
    /// A larger one makes no number, which is told without computing.
    const EXPONENT_MAX: u64 = 10_000;
    let exponent = text
        .iter()
        .position(|byte| matches!(byte, b'e' | b'E'))
        .and_then(|at| std::str::from_utf8(&text[at + 1..]).ok()?.parse().ok())
        .map_or(0, i64::unsigned_abs);
    (text.len() as u64).pow(2) / 8 + 20 * exponent.min(EXPONENT_MAX)
}

fn long_double(text: &[u8]) -> Result<LongDouble, ReplyError> {
    LongDouble::parse(text).ok_or(ReplyError::NotAFloat)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_number_with_a_large_exponent_is_expensive() {
        assert!(float_cost(b"1.5e3") < 100);
        assert!(float_cost(b"1e-4000") > 50_000 && float_cost(b"1E+04000") > 50_000);
    }
}
