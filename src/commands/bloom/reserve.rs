//! BF.RESERVE, and the settings that BF.INSERT takes, too.

use std::ops::RangeInclusive;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::Txn;

use super::filter::Filter;
use super::layers::Settings;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// BF.RESERVE key error-rate capacity [EXPANSION expansion] [NONSCALING]
pub(super) struct Reserve {
    key: Bytes,
    settings: Settings,
}

impl Parse for Reserve {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, error_rate, capacity) = (args.bytes()?, error_rate(args)?, capacity(args)?);
        let mut settings = Settings { error_rate, capacity, ..Settings::default() };
        let names_expansion = args.len() > 1;
        while scaling(args, &mut settings)? {}
        args.finish()?;
        if names_expansion && settings.expansion > 0 && !settings.scales {
            return Err(refuse("Nonscaling filters cannot expand"));
        }
        Ok(Self { key, settings })
    }
}

impl Write for Reserve {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if Filter::open(&txn.view(), &self.key)?.is_some() {
            return Err(refuse("ERR item exists").into());
        }
        Filter::create(self.settings)?.save(txn, &self.key)?;
        Ok(Reply::OK)
    }
}

pub(super) fn error_rate(args: &mut Args<'_>) -> Result<f64, ReplyError> {
    match args.float() {
        Ok(rate) if 0.0 < rate && rate < 1.0 => Ok(rate),
        Ok(_) => Err(refuse("ERR error rate must be in the range (0.000000, 1.000000)")),
        Err(_) => Err(refuse("ERR bad error rate")),
    }
}

pub(super) fn capacity(args: &mut Args<'_>) -> Result<u64, ReplyError> {
    within(args, "capacity", 1..=1 << 30).map(u64::from)
}

/// Reads EXPANSION or NONSCALING, if one of them is next.
pub(super) fn scaling(args: &mut Args<'_>, settings: &mut Settings) -> Result<bool, ReplyError> {
    let Some(expands) = args.either("EXPANSION", "NONSCALING") else { return Ok(false) };
    if expands {
        settings.expansion = within(args, "expansion", 0..=1 << 15)?;
    }
    settings.scales &= expands && settings.expansion > 0;
    Ok(true)
}

fn within(args: &mut Args<'_>, what: &str, range: RangeInclusive<u32>) -> Result<u32, ReplyError> {
    let number = args.integer().map_err(|_| refuse(format!("ERR bad {what}")))?;
    let (min, max) = (range.start(), range.end());
    let number = u32::try_from(number).ok().filter(|number| range.contains(number));
    number.ok_or_else(|| refuse(format!("ERR {what} must be in the range [{min}, {max}]")))
}
