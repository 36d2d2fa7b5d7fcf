//! SET, SETNX, SETEX, PSETEX.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::compare::Comparison;
use super::expiry::{Expiry, ExpiryOption, Origin, Unit};
use crate::pika::{EQUAL, compare};
use crate::{Args, Parse, Result, SESSIONS_LEVEL, Write};

/// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest | VX expected |
/// IFGT token | IFGE token] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]
pub(super) struct Set {
    key: Bytes,
    value: Bytes,
    condition: Option<Condition>,
    comparison: Option<Comparison>,
    returns_old: bool,
    lifetime: Lifetime,
}

enum Condition {
    Absent,
    Present,
    /// Pika's: the key has this value. The reply is a number.
    Equal(Bytes),
    /// No write has brought the key a higher token.
    Fenced {
        token: u64,
        /// Nor this one.
        is_strict: bool,
    },
}

/// How long the value lives.
pub(super) enum Lifetime {
    /// Without limit.
    Forever,
    /// As long as the value it replaces.
    Kept,
    /// Until then.
    Until(Expiry),
}

impl Lifetime {
    /// An expiry time that overflows is refused even if nothing would be stored.
    pub fn check(&self, txn: &Txn<'_>) -> Result<(), ReplyError> {
        match self {
            Self::Until(expiry) => expiry.deadline(txn.clock()).map(drop),
            _ => Ok(()),
        }
    }

    pub fn store(&self, txn: &mut Txn<'_>, key: &[u8], value: &[u8]) -> Result<()> {
        match self {
            Self::Forever => Ok(txn.set_string(key, value, None)?),
            Self::Kept => Ok(txn.set_string_keep_deadline(key, value)?),
            Self::Until(expiry) => store_until(txn, key, value, expiry),
        }
    }
}

/// KEEPTTL or an expiry time among the options of SET and MSETEX.
#[derive(Default)]
pub(super) struct LifetimeOption {
    keeps_expiry: bool,
    expiry: Option<ExpiryOption>,
}

impl LifetimeOption {
    /// Reads the option. Any other word is a syntax error.
    pub fn read(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        if self.expiry.is_none() && args.keyword("KEEPTTL") {
            self.keeps_expiry = true;
        } else if !self.keeps_expiry {
            self.expiry = Some(ExpiryOption::read(self.expiry.as_ref(), args)?);
        } else {
            return Err(ReplyError::Syntax);
        }
        Ok(())
    }

    pub fn finish(&self, command: &'static str) -> Result<Lifetime, ReplyError> {
        Ok(match &self.expiry {
            Some(expiry) => Lifetime::Until(expiry.positive(command)?),
            None if self.keeps_expiry => Lifetime::Kept,
            None => Lifetime::Forever,
        })
    }
}

impl Parse for Set {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, value) = (args.bytes()?, args.bytes()?);
        let mut options = Options::default();
        let lifetime = options.read_all(args);
        let is_fenced = matches!(options.condition, Some(Condition::Fenced { .. }));
        Ok(Self {
            key,
            value,
            // Earlier versions stop at the word that they do not know, and a script must hear the same from all.
            lifetime: lifetime
                .map_err(|error| if is_fenced { ReplyError::Syntax } else { error })?,
            condition: options.condition,
            comparison: options.comparison,
            returns_old: options.returns_old,
        })
    }
}

#[derive(Default)]
struct Options {
    condition: Option<Condition>,
    comparison: Option<Comparison>,
    returns_old: bool,
    lifetime: LifetimeOption,
}

impl Options {
    fn read_all(&mut self, args: &mut Args<'_>) -> Result<Lifetime, ReplyError> {
        while !args.is_empty() {
            self.read(args)?;
        }
        self.lifetime.finish(args.command().name)
    }

    fn read(&mut self, args: &mut Args<'_>) -> Result<(), ReplyError> {
        let is_unconditional = self.condition.is_none() && self.comparison.is_none();
        // Redis accepts NX and XX after a comparison, but not before one.
        if matches!(self.condition, None | Some(Condition::Absent)) && args.keyword("NX") {
            self.condition = Some(Condition::Absent);
        } else if matches!(self.condition, None | Some(Condition::Present)) && args.keyword("XX") {
            self.condition = Some(Condition::Present);
        } else if is_unconditional && args.keyword_with_value("VX") {
            self.condition = Some(Condition::Equal(args.bytes()?));
        } else if is_unconditional && let Some(is_strict) = args.either("IFGT", "IFGE") {
            let token = args.number_or(ReplyError::Syntax).map_err(|_| ReplyError::Syntax)?;
            self.condition = Some(Condition::Fenced { token, is_strict });
        } else if args.keyword("GET") {
            self.returns_old = true;
        } else if self.condition.is_none()
            && args.has_new_options()
            && let Some(comparison) = Comparison::read(args)
        {
            if self.comparison.as_ref().is_some_and(|it| it.operator != comparison.operator) {
                return Err(ReplyError::Syntax);
            }
            self.comparison = Some(comparison);
        } else {
            self.lifetime.read(args)?;
        }
        Ok(())
    }
}

impl Write for Set {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if matches!(self.condition, Some(Condition::Fenced { .. })) && txn.level() < SESSIONS_LEVEL
        {
            return Err(ReplyError::Syntax.into());
        }
        self.lifetime.check(txn)?;
        let old = if self.returns_old { txn.string(&self.key)? } else { None };
        let (allowed, reply) = self.check_condition(txn)?;
        if allowed {
            self.store(txn)?;
        }
        Ok(if self.returns_old { Reply::bulk_or_null(old) } else { reply })
    }
}

impl Set {
    /// Whether the value is to be stored, and the reply that says so.
    fn check_condition(&self, txn: &Txn<'_>) -> Result<(bool, Reply)> {
        let allowed = match &self.condition {
            None => true,
            Some(Condition::Absent) => !txn.exists(&self.key)?,
            Some(Condition::Present) => txn.exists(&self.key)?,
            Some(Condition::Equal(expected)) => {
                let compared = compare(txn, &self.key, expected)?;
                return Ok((compared == EQUAL, Reply::Integer(compared)));
            }
            Some(Condition::Fenced { token, is_strict }) => {
                let fence = txn.header(&self.key)?.map_or(0, |header| header.fence);
                if *is_strict { *token > fence } else { *token >= fence }
            }
        };
        let allowed = match &self.comparison {
            Some(comparison) if allowed => comparison.holds(&txn.view(), &self.key)?,
            _ => allowed,
        };
        Ok((allowed, if allowed { Reply::OK } else { Reply::Null }))
    }

    fn store(&self, txn: &mut Txn<'_>) -> Result<()> {
        self.lifetime.store(txn, &self.key, &self.value)?;
        if let Some(Condition::Fenced { token, .. }) = self.condition {
            txn.set_fence(&self.key, token)?;
        }
        Ok(())
    }
}

/// Stores a value that expires. One that has expired already leaves no key behind.
fn store_until(txn: &mut Txn<'_>, key: &[u8], value: &[u8], expiry: &Expiry) -> Result<()> {
    let deadline = expiry.deadline(txn.clock())?;
    Ok(txn.set_string(key, value, Some(deadline))?)
}

/// SETNX key value
pub(super) struct SetNx {
    key: Bytes,
    value: Bytes,
}

impl Parse for SetNx {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, value: args.bytes()? })
    }
}

impl Write for SetNx {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let absent = !txn.exists(&self.key)?;
        if absent {
            txn.set_string(&self.key, &self.value, None)?;
        }
        Ok(Reply::Integer(absent.into()))
    }
}

/// SETEX key seconds value, PSETEX key milliseconds value
pub(super) struct SetFor<const MILLIS: bool> {
    key: Bytes,
    expiry: Expiry,
    value: Bytes,
}

/// SETEX key seconds value
pub(super) type SetEx = SetFor<false>;
/// PSETEX key milliseconds value
pub(super) type PSetEx = SetFor<true>;

impl<const MILLIS: bool> Parse for SetFor<MILLIS> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let unit = if MILLIS { Unit::Millis } else { Unit::Seconds };
        let key = args.bytes()?;
        let expiry = Expiry::positive(args.command().name, args.next()?, unit, Origin::Now)?;
        Ok(Self { key, expiry, value: args.bytes()? })
    }
}

impl<const MILLIS: bool> Write for SetFor<MILLIS> {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        store_until(txn, &self.key, &self.value, &self.expiry)?;
        Ok(Reply::OK)
    }
}
