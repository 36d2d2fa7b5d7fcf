//! CLIENT: what a connection says of itself, and what an administrator does with all of them.

use resp::{ReplyError, number};

use super::consistency;
use super::filters::{KILL_SYNTAX, LIST_SYNTAX, kill, list};
use super::hello::{client_name, is_printable};
use super::tracking::{self, TrackingVerb};
use crate::command::{Command, at_least, exactly};
use crate::errors::refuse;
use crate::hints::Group;
use crate::introspection::Help;
use crate::verbs::{AdminVerb, ClientFact, PositionVerb, ReplyMode, SessionVerb};
use crate::{Args, COMPATIBILITY_LEVEL, Result, SESSIONS_LEVEL};

/// The version of Talus, for what Redis does not have.
const SINCE_TALUS: &str = "0.1.0";
const N_CLIENTS: &str = "O(N) where N is the number of connections";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Connection,
    [
        cache("client|caching", exactly(3), tracking::caching).docs(
            "6.0.0",
            "O(1)",
            "Sets whether the next request's keys are tracked.",
            "{YES | NO}",
        ),
        own("client|capa", at_least(3), capa).allow_busy().since_level(COMPATIBILITY_LEVEL).docs(
            "8.0.0",
            "O(1)",
            "Declares the client's capabilities.",
            "capability...",
        ),
        own("client|consistency", at_least(2), consistency::consistency)
            .since_level(SESSIONS_LEVEL)
            .docs(
                SINCE_TALUS,
                "O(1)",
                "Sets or returns the connection's read consistency.",
                "[LINEARIZABLE | LEASE | SESSION | BOUNDED milliseconds:integer | STALE]",
            ),
        own("client|getname", exactly(2), |_| Ok(SessionVerb::ClientGetName)).docs(
            "2.6.9",
            "O(1)",
            "Returns the name of the connection.",
            "",
        ),
        cache("client|getredir", exactly(2), |_| {
            Ok(AdminVerb::Tracking(TrackingVerb::GetRedirect))
        })
        .docs("6.0.0", "O(1)", "Returns where invalidations are sent.", ""),
        Command::local::<Help>("client|help", exactly(2)).any_time().docs(
            "5.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        own("client|id", exactly(2), |_| Ok(SessionVerb::ClientId)).docs(
            "5.0.0",
            "O(1)",
            "Returns the connection ID.",
            "",
        ),
        own("client|info", exactly(2), |_| Ok(SessionVerb::ClientInfo))
            .tips(&["nondeterministic_output"])
            .docs("6.2.0", "O(1)", "Describes the connection.", ""),
        others("client|kill", at_least(3), kill).docs(
            "2.4.0",
            N_CLIENTS,
            "Closes connections.",
            KILL_SYNTAX,
        ),
        position("client|lastindex", at_least(2), consistency::last_index).docs(
            SINCE_TALUS,
            "O(1)",
            "Enables log index tracking, or returns the last write's index.",
            "[ON | OFF | ATTRIBUTE]",
        ),
        others("client|list", at_least(2), list).tips(&["nondeterministic_output"]).docs(
            "2.4.0",
            N_CLIENTS,
            "Lists connections.",
            LIST_SYNTAX,
        ),
        own("client|no-evict", exactly(3), |args| {
            Ok(SessionVerb::ClientNoEvict(args.either("ON", "OFF").ok_or(ReplyError::Syntax)?))
        })
        .for_admins()
        .docs("7.0.0", "O(1)", "Protects the connection from being closed.", "{ON | OFF}"),
        own("client|no-touch", exactly(3), |args| {
            Ok(SessionVerb::ClientNoTouch(args.either("ON", "OFF").ok_or(ReplyError::Syntax)?))
        })
        .docs(
            "7.2.0",
            "O(1)",
            "Stops reads from updating key access statistics.",
            "{ON | OFF}",
        ),
        others("client|pause", at_least(3), pause).docs(
            "2.9.50",
            "O(1)",
            "Pauses client requests for a given time.",
            "timeout:integer [WRITE | ALL]",
        ),
        own("client|reply", exactly(3), reply).docs(
            "3.2.0",
            "O(1)",
            "Chooses which replies are sent.",
            "{ON | OFF | SKIP}",
        ),
        own("client|routing", exactly(3), routing)
            .no_multi()
            .since_level(COMPATIBILITY_LEVEL)
            .docs(
                SINCE_TALUS,
                "O(1)",
                "Serves all keys on this connection, or follows the node's routing setting.",
                "{FORWARD | DEFAULT}",
            ),
        own("client|seq", exactly(3), consistency::sequence)
            .no_multi()
            .since_level(SESSIONS_LEVEL)
            .docs(
                SINCE_TALUS,
                "O(1)",
                "Sets the sequence number of a session's next write.",
                "number:integer",
            ),
        own("client|session", exactly(3), consistency::session)
            .no_multi()
            .since_level(SESSIONS_LEVEL)
            .docs(
                SINCE_TALUS,
                "O(1)",
                "Opens, leaves or resumes a session, whose writes are applied once.",
                "{NEW | NONE | id}",
            ),
        own("client|setinfo", exactly(4), set_info).docs(
            "7.2.0",
            "O(1)",
            "Records the client library's name or version.",
            "{LIB-NAME libname | LIB-VER libver}",
        ),
        own("client|setname", exactly(3), |args| {
            Ok(SessionVerb::ClientSetName(client_name(args)?))
        })
        .docs("2.6.9", "O(1)", "Names the connection.", "connection-name"),
        position("client|token", exactly(2), |_| Ok(AdminVerb::Position(PositionVerb::Token)))
            .docs(
                SINCE_TALUS,
                "O(1)",
                "Returns a consistency token for the connection's reads and writes.",
                "",
            ),
        cache("client|tracking", at_least(3), tracking::tracking).docs(
            "6.0.0",
            "O(N^2) where N is the number of prefixes",
            "Turns client-side cache invalidation on or off.",
            tracking::SYNTAX,
        ),
        cache("client|trackinginfo", exactly(2), |_| Ok(AdminVerb::Tracking(TrackingVerb::Info)))
            .docs("6.2.0", "O(1)", "Describes how cached keys are tracked.", ""),
        others("client|unblock", at_least(3), unblock).docs(
            "5.0.0",
            "O(log N) where N is the number of connections",
            "Unblocks a blocked connection.",
            "client-id:integer [TIMEOUT | ERROR]",
        ),
        others("client|unpause", exactly(2), |_| Ok(AdminVerb::ClientUnpause)).docs(
            "6.2.0",
            "O(N) where N is the number of paused connections",
            "Resumes paused clients.",
            "",
        ),
        position("client|waittoken", exactly(3), |args| {
            Ok(AdminVerb::Position(PositionVerb::WaitToken(args.bytes()?)))
        })
        .docs(
            SINCE_TALUS,
            "O(1)",
            "Waits until this node has caught up to a token.",
            "token",
        ),
    ],
);

/// A subcommand about this connection.
const fn own(
    name: &'static str,
    arity: crate::Arity,
    parse: fn(&mut Args<'_>) -> Result<SessionVerb, ReplyError>,
) -> Command {
    Command::session(name, arity, parse).no_script().any_time()
}

/// A subcommand about what this connection caches, which the node keeps track of.
const fn cache(
    name: &'static str,
    arity: crate::Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, arity, parse).no_script().any_time()
}

/// A subcommand about where this connection is in the log.
const fn position(
    name: &'static str,
    arity: crate::Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, arity, parse).no_script().any_time().since_level(SESSIONS_LEVEL)
}

/// A subcommand about other connections.
const fn others(
    name: &'static str,
    arity: crate::Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, arity, parse).for_admins().no_script().any_time()
}

/// CLIENT REPLY ON | OFF | SKIP
fn reply(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    let modes = [("ON", ReplyMode::On), ("OFF", ReplyMode::Off), ("SKIP", ReplyMode::Skip)];
    let found = modes.into_iter().find(|(word, _)| args.keyword(word));
    found.map(|(_, mode)| SessionVerb::ClientReply(mode)).ok_or(ReplyError::Syntax)
}

/// CLIENT ROUTING FORWARD | DEFAULT
fn routing(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    args.either("FORWARD", "DEFAULT").map(SessionVerb::ClientRouting).ok_or(ReplyError::Syntax)
}

/// CLIENT SETINFO LIB-NAME name | LIB-VER version
fn set_info(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    let name = args.text()?;
    let fact = if name.eq_ignore_ascii_case("LIB-NAME") {
        ClientFact::LibraryName
    } else if name.eq_ignore_ascii_case("LIB-VER") {
        ClientFact::LibraryVersion
    } else {
        return Err(ReplyError::UnrecognizedOption(name));
    };
    let value = args.bytes()?;
    if !is_printable(&value) {
        return Err(ReplyError::ClientInfoValue(name));
    }
    Ok(SessionVerb::ClientSetInfo { fact, value })
}

/// CLIENT CAPA capability [capability ...]. Unknown capabilities are ignored.
fn capa(args: &mut Args<'_>) -> Result<SessionVerb, ReplyError> {
    Ok(SessionVerb::ClientCapa(args.rest().iter().any(|it| it.eq_ignore_ascii_case(b"redirect"))))
}

/// CLIENT PAUSE timeout [WRITE | ALL]
fn pause(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    args.at_most(2)?;
    let timeout = args.next()?;
    let all = match args.either("ALL", "WRITE") {
        Some(all) => all,
        None if args.is_empty() => true,
        None => return Err(refuse("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let timeout = number::parse_i64(timeout).ok_or(ReplyError::TimeoutNotAnInteger)?;
    let timeout_ms = u64::try_from(timeout).map_err(|_| ReplyError::TimeoutNegative)?;
    Ok(AdminVerb::ClientPause { timeout_ms, all })
}

/// CLIENT UNBLOCK client-id [TIMEOUT | ERROR]
fn unblock(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    args.at_most(2)?;
    let id = args.next()?;
    let error = match args.either("ERROR", "TIMEOUT") {
        Some(error) => error,
        None if args.is_empty() => false,
        None => return Err(refuse("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let id = number::parse_i64(id).ok_or(ReplyError::NotAnInteger)?;
    // No connection has a negative number, and none is found under the largest.
    let id = u64::try_from(id).unwrap_or(u64::MAX);
    Ok(AdminVerb::ClientUnblock { id, error })
}
