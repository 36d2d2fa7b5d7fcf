//! The options of HEXPIRE, HGETEX and HSETEX. From feature level 5, they may also follow the `FIELDS` block.

use bytes::Bytes;
use resp::ReplyError;

use super::fields::expiry_option;
use crate::Args;
use crate::errors::refuse;
use crate::keys::Conditions;
use crate::strings::Expiry;

pub(super) const INVALID_EXPIRE_COUNT: &str = "ERR Parameter `numFields` should be greater than 0";

/// What becomes of the expiry time of the fields.
pub(super) enum Lifetime {
    Keep,
    Persist,
    Until(Expiry),
}

/// The arguments of HSETEX after the key.
#[derive(Default)]
pub(super) struct SetOptions {
    /// XX or NX.
    pub key_exists: Option<bool>,
    /// FXX or FNX.
    pub fields_exist: Option<bool>,
    pub lifetime: Option<Lifetime>,
    pub pairs: Vec<(Bytes, Bytes)>,
}

/// The condition and the fields of HEXPIRE and its variants.
pub(super) fn of_expire(args: &mut Args<'_>) -> Result<(Conditions, Vec<Bytes>), ReplyError> {
    let count = |args: &mut Args<'_>| match args.len() {
        0 | 1 => Err(refuse("ERR FIELDS requires at least numfields and one field argument")),
        _ => positive(args, INVALID_EXPIRE_COUNT),
    };
    let mut conditions = Conditions::default();
    let fields = read_all(args, count, |args| Ok(conditions.read(args)))?;
    if conditions.count() > 1 {
        return Err(refuse("ERR Multiple condition flags specified"));
    }
    Ok((conditions, fields))
}

/// The expiry option and the fields of HGETEX.
pub(super) fn of_get(args: &mut Args<'_>) -> Result<(Lifetime, Vec<Bytes>), ReplyError> {
    let mut lifetime = None;
    let fields = read_all(args, field_count, |args| {
        read_lifetime(args, &mut lifetime, ("PERSIST", Lifetime::Persist))
    })?;
    Ok((lifetime.unwrap_or(Lifetime::Keep), fields))
}

/// The options, fields and values of HSETEX.
pub(super) fn of_set(args: &mut Args<'_>) -> Result<SetOptions, ReplyError> {
    let mut options = SetOptions::default();
    let count = |args: &mut Args<'_>| match 2 * field_count(args)? {
        words if args.has_new_options() || words == args.len() => Ok(words),
        _ => Err(ReplyError::arity(args.command().name)),
    };
    let words = read_all(args, count, |args| options.read(args))?;
    options.pairs = words.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect();
    Ok(options)
}

impl SetOptions {
    /// Reads one option if it comes next.
    fn read(&mut self, args: &mut Args<'_>) -> Result<bool, ReplyError> {
        if let Some(exist) = args.either("FXX", "FNX") {
            if self.fields_exist.replace(exist).is_some() {
                return Err(refuse("ERR Only one of FXX or FNX arguments can be specified"));
            }
        } else if args.has_new_options()
            && let Some(exists) = args.either("XX", "NX")
        {
            if self.key_exists.replace(exists) == Some(!exists) {
                return Err(ReplyError::Syntax);
            }
        } else {
            return read_lifetime(args, &mut self.lifetime, ("KEEPTTL", Lifetime::Keep));
        }
        Ok(true)
    }
}

/// Returns the words of the `FIELDS` block, whose length `count` reads. `option` reads one option if it knows it.
fn read_all(
    args: &mut Args<'_>,
    count: impl Fn(&mut Args<'_>) -> Result<usize, ReplyError>,
    mut option: impl FnMut(&mut Args<'_>) -> Result<bool, ReplyError>,
) -> Result<Vec<Bytes>, ReplyError> {
    let mut fields = None;
    while !args.is_empty() {
        if args.keyword("FIELDS") {
            if fields.is_some() {
                return Err(refuse("ERR FIELDS keyword specified multiple times"));
            }
            let words = count(args)?;
            fields = Some(args.take(words).map_err(|_| refuse("ERR wrong number of arguments"))?);
        } else if !option(args)? {
            return Err(refuse(format!("ERR unknown argument: {}", args.text()?)));
        }
    }
    fields.ok_or_else(|| match args.has_new_options() {
        true => refuse("ERR missing FIELDS argument"),
        false => ReplyError::Syntax,
    })
}

fn field_count(args: &mut Args<'_>) -> Result<usize, ReplyError> {
    if args.is_empty() {
        return Err(ReplyError::arity(args.command().name));
    }
    positive(args, "ERR invalid number of fields")
}

fn positive(args: &mut Args<'_>, error: &str) -> Result<usize, ReplyError> {
    args.positive_count().ok_or_else(|| refuse(error))
}

/// Reads an expiry time, or the command's `keyword` for `alternative`. Returns whether one came next.
fn read_lifetime(
    args: &mut Args<'_>,
    lifetime: &mut Option<Lifetime>,
    (keyword, alternative): (&str, Lifetime),
) -> Result<bool, ReplyError> {
    if !["EX", "PX", "EXAT", "PXAT", keyword].into_iter().any(|word| args.clone().keyword(word)) {
        return Ok(false);
    }
    if lifetime.is_some() {
        return Err(refuse(format!(
            "ERR Only one of EX, PX, EXAT, PXAT or {keyword} arguments can be specified"
        )));
    }
    *lifetime = Some(match expiry_option(args)? {
        Some(expiry) => Lifetime::Until(expiry),
        None if args.keyword(keyword) => alternative,
        None if args.has_new_options() => return Err(refuse("ERR missing expire time")),
        None => return Ok(false),
    });
    Ok(true)
}
