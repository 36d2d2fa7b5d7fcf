//! Valkey's COMMANDLOG.

use resp::ReplyError;

use super::slowlog;
use crate::command::{Command, exactly};
use crate::errors::refuse;
use crate::hints::Group;
use crate::introspection::Help;
use crate::{AdminVerb, Args, COMPATIBILITY_LEVEL, Result};

/// One of a node's command logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogKind {
    /// The log that SLOWLOG shows.
    Slow,
    /// Large requests.
    LargeRequest,
    /// Requests with large replies.
    LargeReply,
}

/// An operation on a command log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogVerb {
    /// Returns this many of the newest entries, or all.
    Get(Option<u64>),
    /// Counts the entries.
    Len,
    /// Removes the entries.
    Reset,
}

const KINDS: &str = "{SLOW | LARGE-REQUEST | LARGE-REPLY}";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Server,
    [
        row("commandlog|get", 4, get)
            .tips(&["request_policy:all_nodes", "nondeterministic_output"])
            .docs(
                "8.1.0",
                "O(N)",
                "Returns the newest entries of a command log.",
                "count:integer {SLOW | LARGE-REQUEST | LARGE-REPLY}",
            ),
        Command::local::<Help>("commandlog|help", exactly(2))
            .any_time()
            .since_level(COMPATIBILITY_LEVEL)
            .docs("8.1.0", "O(1)", "Prints this help.", ""),
        row("commandlog|len", 3, |args| on_log(args, LogVerb::Len))
            .tips(&[
                "request_policy:all_nodes",
                "response_policy:agg_sum",
                "nondeterministic_output",
            ])
            .docs("8.1.0", "O(1)", "Returns the number of entries in a command log.", KINDS),
        row("commandlog|reset", 3, |args| on_log(args, LogVerb::Reset))
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs("8.1.0", "O(N)", "Clears a command log.", KINDS),
    ],
);

const fn row(
    name: &'static str,
    words: u8,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, exactly(words), parse)
        .for_admins()
        .any_time()
        .since_level(COMPATIBILITY_LEVEL)
}

fn get(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let count = slowlog::count(args)?;
    on_log(args, LogVerb::Get(count))
}

fn on_log(args: &mut Args<'_>, verb: LogVerb) -> Result<AdminVerb, ReplyError> {
    const UNKNOWN: &str =
        "ERR type should be one of the following: slow, large-request, large-reply";
    let kind = match args.text()?.to_ascii_lowercase().as_str() {
        "slow" => LogKind::Slow,
        "large-request" => LogKind::LargeRequest,
        "large-reply" => LogKind::LargeReply,
        _ => return Err(refuse(UNKNOWN)),
    };
    Ok(AdminVerb::CommandLog(kind, verb))
}
