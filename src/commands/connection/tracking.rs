//! CLIENT TRACKING and CLIENT CACHING (<https://redis.io/docs/latest/commands/client-tracking/>).

use bytes::Bytes;
use resp::ReplyError;

use crate::errors::refuse;
use crate::{AdminVerb, Args};

pub(super) const SYNTAX: &str =
    "{ON | OFF} [REDIRECT client-id:integer] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]";

/// What a client asks about the tracking of the keys that it caches.
#[derive(Debug, Clone, PartialEq)]
pub enum TrackingVerb {
    /// Begin, or go on with other options.
    On(TrackingOptions),
    /// End.
    Off,
    /// Whether what the next request reads is cached.
    Caching(bool),
    /// Where invalidations go.
    GetRedirect,
    /// All options.
    Info,
}

/// The options of `CLIENT TRACKING ON`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TrackingOptions {
    /// The connection that gets the invalidations instead.
    pub redirect: Option<i64>,
    /// All keys with one of the prefixes are tracked, read or not.
    pub broadcast: bool,
    /// None means all keys.
    pub prefixes: Vec<Bytes>,
    /// Only reads after `CLIENT CACHING YES` are tracked.
    pub opt_in: bool,
    /// Reads after `CLIENT CACHING NO` are not.
    pub opt_out: bool,
    /// The client is not told of its own changes.
    pub no_loop: bool,
}

/// CLIENT TRACKING ON | OFF [option ...]
pub(super) fn tracking(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let is_on = args.either("ON", "OFF").ok_or(ReplyError::Syntax)?;
    let mut options = TrackingOptions::default();
    while !args.is_empty() {
        option(args, &mut options)?;
    }
    Ok(AdminVerb::Tracking(if is_on { TrackingVerb::On(options) } else { TrackingVerb::Off }))
}

fn option(args: &mut Args<'_>, options: &mut TrackingOptions) -> Result<(), ReplyError> {
    if args.keyword_with_value("REDIRECT") {
        if options.redirect.is_some() {
            return Err(refuse("ERR A client can only redirect to a single other client"));
        }
        options.redirect = Some(args.integer()?);
    } else if args.keyword_with_value("PREFIX") {
        // A copy: it is kept, and must not hold on to the buffer the request came in.
        options.prefixes.push(Bytes::copy_from_slice(args.next()?));
    } else {
        let TrackingOptions { broadcast, opt_in, opt_out, no_loop, .. } = options;
        let flags =
            [("BCAST", broadcast), ("OPTIN", opt_in), ("OPTOUT", opt_out), ("NOLOOP", no_loop)];
        let found = flags.into_iter().find(|(word, _)| args.keyword(word));
        *found.ok_or(ReplyError::Syntax)?.1 = true;
    }
    Ok(())
}

/// CLIENT CACHING YES | NO
pub(super) fn caching(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let is_cached = args.either("YES", "NO").ok_or(ReplyError::Syntax)?;
    Ok(AdminVerb::Tracking(TrackingVerb::Caching(is_cached)))
}
