//! Commands whose client waits while there is nothing for it.
//!
//! No command waits itself: it answers null where there is nothing, as it does in a transaction. [`Block`] tells
//! the server what is worth asking again for, and for how long.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};

use super::errors::refuse;
use super::{Args, Command, Parse};

/// A command that is asked again, as long as it answers null.
pub trait Block: Parse {
    /// What its client waits for, if it does.
    fn wait(self) -> Option<Wait>;
}

/// What a client waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// Under any of these.
    pub keys: Vec<Bytes>,
    /// What is to be there.
    pub want: Want,
    /// For how many milliseconds; 0 is without end.
    pub timeout_ms: u64,
}

/// What is waited for under a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Want {
    /// An element of a list, to take it.
    Element,
    /// A member of a sorted set, to take it.
    Member,
    /// An entry of a stream that this group has not got.
    Delivery(Bytes),
    /// An entry of a stream, to read it. The request ends with an id for each key.
    Entry,
}

impl Command {
    /// Its client may wait.
    pub const fn blocks<C: Block>(self) -> Self {
        let mut row = self.blocking();
        row.wait = Some(|args| C::parse(args).ok().filter(|_| args.is_empty())?.wait());
        row
    }

    /// What the client of a request waits for. Nothing, if the request is wrong.
    pub fn wait_of(&'static self, request: &[Bytes]) -> Option<Wait> {
        self.wait?(&mut Args::new(self, request))
    }
}

/// Whether a command that blocks has found nothing.
pub fn is_nothing(reply: &Reply) -> bool {
    matches!(reply, Reply::Null | Reply::NullArray)
}

/// A time to wait that is said in seconds, in milliseconds.
pub(super) fn timeout(seconds: &[u8]) -> Result<u64, ReplyError> {
    let seconds = number::parse_f64(seconds).ok_or(ReplyError::TimeoutNotAFloat)?;
    match (seconds * 1000.0).ceil() {
        ..0.0 => Err(ReplyError::TimeoutNegative),
        time if time >= i64::MAX as f64 => Err(refuse("ERR timeout is out of range")),
        time => Ok(time as u64),
    }
}

/// key [key ...] timeout
pub(super) fn keys_and_timeout(args: &mut Args<'_>, want: Want) -> Result<Wait, ReplyError> {
    let keys = args.take(args.len() - 1)?;
    Ok(Wait { keys, want, timeout_ms: timeout(args.next()?)? })
}

/// A timeout, then the arguments of another command. What is wrong with those is said first.
pub(super) fn timeout_and<C: Parse>(args: &mut Args<'_>) -> Result<(u64, C), ReplyError> {
    let seconds = args.next()?;
    let command = args.rest_by(C::parse)?;
    Ok((timeout(seconds)?, command))
}
