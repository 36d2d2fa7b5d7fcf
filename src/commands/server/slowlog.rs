//! SLOWLOG.

use resp::ReplyError;

use crate::command::{Command, at_least, exactly};
use crate::hints::Group;
use crate::introspection::Help;
use crate::{AdminVerb, Args, Result};

/// How many requests are shown unless told otherwise.
const COUNT: u64 = 10;

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Server,
    [
        Command::admin("slowlog|get", at_least(2), get)
            .for_admins()
            .any_time()
            .tips(&["request_policy:all_nodes", "nondeterministic_output"])
            .docs("2.2.12", "O(N)", "Returns the last slow requests.", "[count:integer]"),
        Command::local::<Help>("slowlog|help", exactly(2)).any_time().docs(
            "6.2.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::admin("slowlog|len", exactly(2), |_| Ok(AdminVerb::SlowlogLen))
            .for_admins()
            .any_time()
            .tips(&[
                "request_policy:all_nodes",
                "response_policy:agg_sum",
                "nondeterministic_output",
            ])
            .docs("2.2.12", "O(1)", "Returns how many slow requests are kept.", ""),
        Command::admin("slowlog|reset", exactly(2), |_| Ok(AdminVerb::SlowlogReset))
            .for_admins()
            .any_time()
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs("2.2.12", "O(N)", "Clears the slow log.", ""),
    ],
);

/// SLOWLOG GET [count]
fn get(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    args.at_most(1)?;
    Ok(AdminVerb::SlowlogGet { count: if args.is_empty() { Some(COUNT) } else { count(args)? } })
}

/// The number of entries to return; `None` means all.
pub(super) fn count(args: &mut Args<'_>) -> Result<Option<u64>, ReplyError> {
    match args.integer_or(ReplyError::SlowlogCount)? {
        -1 => Ok(None),
        count => u64::try_from(count).map(Some).map_err(|_| ReplyError::SlowlogCount),
    }
}
