//! INCREX: an increment with bounds and an expiry time.

use std::fmt::Display;

use bytes::Bytes;
use resp::number::{self, LongDouble};
use resp::{Reply, ReplyError};
use storage::{Millis, Txn};

use super::expiry::ExpiryOption;
use super::float_cost;
use super::set::Lifetime;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// INCREX key [BYFLOAT n | BYINT n] [SATURATE] [LBOUND n] [UBOUND n]
/// [EX s | PX ms | EXAT s | PXAT ms | PERSIST] [ENX]
pub(super) struct IncrEx {
    key: Bytes,
    mode: Mode,
    lifetime: Lifetime,
    /// ENX: an existing expiry time is kept.
    keeps_expiry: bool,
}

enum Mode {
    Integer(Increment<i64>),
    Float(Increment<LongDouble>),
}

struct Increment<N> {
    by: N,
    lower: N,
    upper: N,
    saturates: bool,
}

#[derive(Default)]
struct Options {
    integer: Option<i64>,
    float: Option<LongDouble>,
    lower: Option<Bytes>,
    upper: Option<Bytes>,
    saturates: bool,
    expiry: Option<ExpiryOption>,
    persists: bool,
    keeps_expiry: bool,
}

impl Parse for IncrEx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut options) = (args.bytes()?, Options::default());
        while !args.is_empty() {
            options.read(args)?;
        }
        let mode = match options.float {
            Some(by) => Mode::Float(options.increment(by)?),
            None => Mode::Integer(options.increment(options.integer.unwrap_or(1))?),
        };
        let lifetime = match &options.expiry {
            Some(expiry) => Lifetime::Until(expiry.positive(args.command().name)?),
            None if options.keeps_expiry => {
                return Err(refuse("ERR ENX flag requires an expiration"));
            }
            None if options.persists => Lifetime::Forever,
            None => Lifetime::Kept,
        };
        Ok(Self { key, mode, lifetime, keeps_expiry: options.keeps_expiry })
    }
}

impl Options {
    /// Reads one option. None may be repeated.
    fn read(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        let has_increment = self.integer.is_some() || self.float.is_some();
        if !has_increment && args.keyword_with_value("BYINT") {
            self.integer = Some(i64::read("Increment", args.next()?)?);
        } else if !has_increment && args.keyword_with_value("BYFLOAT") {
            self.float = Some(LongDouble::read("Increment", args.next()?)?);
            if self.float.is_some_and(|by| !by.is_finite()) {
                return Err(refuse("ERR BYFLOAT increment cannot be Infinity"));
            }
        } else if self.lower.is_none() && args.keyword_with_value("LBOUND") {
            self.lower = Some(args.bytes()?);
        } else if self.upper.is_none() && args.keyword_with_value("UBOUND") {
            self.upper = Some(args.bytes()?);
        } else if !self.saturates && args.keyword("SATURATE") {
            self.saturates = true;
        } else if !self.keeps_expiry && !self.persists && args.keyword("ENX") {
            self.keeps_expiry = true;
        } else if self.persists || self.expiry.is_some() {
            return Err(ReplyError::Syntax);
        } else if !self.keeps_expiry && args.keyword("PERSIST") {
            self.persists = true;
        } else {
            self.expiry = Some(ExpiryOption::read(None, args)?);
        }
        Ok(())
    }

    fn increment<N: Number>(&self, by: N) -> Result<Increment<N>, ReplyError> {
        let lower = self.lower.as_deref().map_or(Ok(N::LOWEST), |it| N::read("LBOUND", it))?;
        let upper = self.upper.as_deref().map_or(Ok(N::HIGHEST), |it| N::read("UBOUND", it))?;
        if upper.is_below(lower) {
            return Err(refuse("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok(Increment { by, lower, upper, saturates: self.saturates })
    }
}

impl Write for IncrEx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.lifetime.check(txn)?;
        let old = txn.string(&self.key)?;
        let old = old.as_deref().unwrap_or(b"0");
        match &self.mode {
            Mode::Integer(increment) => {
                let old = number::parse_i64(old).ok_or(ReplyError::NotAnInteger)?;
                Ok(Reply::Array(self.add(txn, old, increment)?.map(Reply::Integer).into()))
            }
            Mode::Float(increment) => {
                txn.steps().spend(float_cost(&old[..old.len().min(LongDouble::TEXT_BYTES_MAX)]))?;
                let old = LongDouble::parse(old).ok_or(ReplyError::NotAFloat)?;
                if !old.is_finite() {
                    return Err(refuse("ERR value cannot be Infinity").into());
                }
                txn.begin_event("incrbyfloat");
                let texts = self.add(txn, old, increment)?.map(|it| it.to_string());
                txn.steps().spend(texts.iter().map(|it| 2 * float_cost(it.as_bytes())).sum())?;
                let double = |text: &String| Reply::Double(text.parse().expect("a decimal number"));
                let resp3 = Reply::Array(texts.iter().map(double).collect());
                Ok(Reply::by_protocol(Reply::Array(texts.map(Reply::bulk).into()), resp3))
            }
        }
    }
}

impl IncrEx {
    /// Returns the resulting value and the increment that was applied.
    fn add<N: Number>(
        &self,
        txn: &mut Txn<'_>,
        old: N,
        increment: &Increment<N>,
    ) -> Result<[N; 2]> {
        let Some(new) = increment.result(old) else { return Ok([old, N::ZERO]) };
        let applied = new.minus(old).ok_or_else(|| refuse(N::OVERFLOW))?;
        let (expiry, event) = self.new_expiry(txn)?;
        if expiry.is_some_and(|expiry| expiry <= txn.now()) {
            txn.begin_event("del");
            txn.delete(&self.key)?;
        } else {
            txn.set_string(&self.key, new.to_string().as_bytes(), expiry)?;
            if let Some(event) = event {
                txn.add_event(event, &self.key)?;
            }
        }
        Ok([new, applied])
    }

    /// The expiry time after the increment, and the keyspace event that reports its change.
    fn new_expiry(&self, txn: &Txn<'_>) -> Result<(Option<Millis>, Option<&'static str>)> {
        let old = txn.header(&self.key)?.and_then(|header| header.deadline);
        Ok(match &self.lifetime {
            Lifetime::Forever if old.is_some() => (None, Some("persist")),
            Lifetime::Until(expiry) if old.is_none() || !self.keeps_expiry => {
                (Some(expiry.deadline(txn.clock())?), Some("expire"))
            }
            _ => (old, None),
        })
    }
}

impl<N: Number> Increment<N> {
    /// The new value, or `None` if it is out of bounds and is not to be clamped.
    fn result(&self, old: N) -> Option<N> {
        let bound = match old.plus(self.by) {
            Some(sum) if sum.is_below(self.lower) => self.lower,
            Some(sum) if self.upper.is_below(sum) => self.upper,
            Some(sum) => return Some(sum),
            None if self.by.is_below(N::ZERO) => self.lower,
            None => self.upper,
        };
        self.saturates.then_some(bound)
    }
}

/// The arithmetic of BYINT or BYFLOAT.
trait Number: Copy + Display {
    const ZERO: Self;
    const LOWEST: Self;
    const HIGHEST: Self;
    /// The error if the distance to a bound cannot be represented.
    const OVERFLOW: &'static str;

    /// Parses the argument that errors call `name`.
    fn read(name: &str, text: &[u8]) -> Result<Self, ReplyError>;
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    fn is_below(self, other: Self) -> bool;
}

impl Number for i64 {
    const ZERO: Self = 0;
    const LOWEST: Self = Self::MIN;
    const HIGHEST: Self = Self::MAX;
    const OVERFLOW: &'static str = "ERR applied increment would overflow";

    fn read(name: &str, text: &[u8]) -> Result<Self, ReplyError> {
        number::parse_i64(text)
            .ok_or_else(|| refuse(format!("ERR {name} is not an integer or out of range")))
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn is_below(self, other: Self) -> bool {
        self < other
    }
}

impl Number for LongDouble {
    const ZERO: Self = Self::POSITIVE_ZERO;
    const LOWEST: Self = Self::MAX.negated();
    const HIGHEST: Self = Self::MAX;
    const OVERFLOW: &'static str = "ERR applied increment would be Infinity";

    fn read(name: &str, text: &[u8]) -> Result<Self, ReplyError> {
        Self::parse(text).ok_or_else(|| refuse(format!("ERR {name} is not a valid float")))
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_add(other.negated())
    }

    fn is_below(self, other: Self) -> bool {
        self.compare(other).is_lt()
    }
}
