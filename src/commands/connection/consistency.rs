//! The arguments of CLIENT CONSISTENCY, LASTINDEX, SESSION and SEQ.

use resp::ReplyError;

use crate::errors::refuse;
use crate::verbs::{AdminVerb, PositionVerb, SessionVerb};
use crate::{Args, Result};

/// CLIENT CONSISTENCY [level]
pub(super) fn consistency(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    args.at_most(2)?;
    let words: Vec<_> = args.rest().iter().map(|word| String::from_utf8_lossy(word)).collect();
    Ok(SessionVerb::ClientConsistency((!words.is_empty()).then(|| words.join(" "))))
}

/// CLIENT LASTINDEX [ON | OFF | ATTRIBUTE]
pub(super) fn last_index(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let verb = match args.either("ON", "OFF") {
        Some(is_shown) => PositionVerb::ShowIndexes(is_shown),
        None if args.keyword("ATTRIBUTE") => PositionVerb::AttachIndexes,
        None => PositionVerb::LastIndex,
    };
    args.finish().map(|()| AdminVerb::Position(verb))
}

/// CLIENT SESSION NEW | NONE | id
pub(super) fn session(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    if let Some(is_new) = args.either("NEW", "NONE") {
        return Ok(if is_new { SessionVerb::OpenSession } else { SessionVerb::ClientSession(0) });
    }
    let text = args.text()?;
    let id = u64::from_str_radix(&text, 16).ok().filter(|id| *id != 0 && text.len() == 16);
    let wrong = || refuse("ERR this is no id that CLIENT SESSION NEW has given");
    id.map(SessionVerb::ClientSession).ok_or_else(wrong)
}

/// CLIENT SEQ number
pub(super) fn sequence(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    match args.number_or(ReplyError::NotAnInteger)? {
        0 => Err(ReplyError::NotAnInteger),
        number => Ok(SessionVerb::ClientSequence(number)),
    }
}
