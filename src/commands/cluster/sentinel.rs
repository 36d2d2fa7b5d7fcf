//! What clients of Sentinel ask.

use resp::ReplyError;

use super::{CHANGES, N_NODES, ask};
use crate::Args;
use crate::command::{Command, exactly};
use crate::hints::Group;
use crate::introspection::Help;
use crate::verbs::AdminVerb;

/// `SENTINEL`.
#[derive(Debug, Clone, PartialEq)]
pub enum SentinelVerb {
    /// This node's id.
    MyId,
    /// All masters: there is one.
    Masters,
    /// Whether the master at this host and port is down.
    IsDown(String, i64),
    /// Something about the master of this name.
    About(String, Question),
}

/// What is asked about a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// Where it is.
    Address,
    /// How it is.
    Master,
    /// Who follows it.
    Replicas,
    /// Who else watches it.
    Sentinels,
    /// Whether it could be replaced.
    Quorum,
    /// Replace it.
    Failover,
}

const NAME: &str = "master-name";

static SENTINEL: &[Command] = &Command::family(
    Group::Cluster,
    [
        ask("sentinel|ckquorum", exactly(3), |args| about(args, Question::Quorum))
            .tips(CHANGES)
            .docs(
                "2.8.4",
                N_NODES,
                "Checks whether enough voters are reachable for an election.",
                NAME,
            ),
        ask("sentinel|failover", exactly(3), |args| about(args, Question::Failover))
            .for_admins()
            .no_script()
            .docs("2.8.4", N_NODES, "Transfers leadership.", NAME),
        ask("sentinel|get-master-addr-by-name", exactly(3), |args| about(args, Question::Address))
            .tips(CHANGES)
            .docs("2.8.4", "O(1)", "Returns the address of the leader.", NAME),
        Command::local::<Help>("sentinel|help", exactly(2)).any_time().docs(
            "6.2.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        ask("sentinel|is-master-down-by-addr", exactly(6), is_down).tips(CHANGES).docs(
            "2.8.4",
            "O(1)",
            "Checks whether the leader at an address is down.",
            "ip port:integer current-epoch:integer runid",
        ),
        ask("sentinel|master", exactly(3), |args| about(args, Question::Master))
            .tips(CHANGES)
            .docs("2.8.4", "O(1)", "Describes the leader.", NAME),
        ask("sentinel|masters", exactly(2), |_| Ok(AdminVerb::Sentinel(SentinelVerb::Masters)))
            .tips(CHANGES)
            .docs("2.8.4", "O(1)", "Lists the leader.", ""),
        ask("sentinel|myid", exactly(2), |_| Ok(AdminVerb::Sentinel(SentinelVerb::MyId))).docs(
            "6.2.0",
            "O(1)",
            "Returns the id of the node.",
            "",
        ),
        ask("sentinel|replicas", exactly(3), |args| about(args, Question::Replicas))
            .tips(CHANGES)
            .docs("5.0.0", N_NODES, "Lists the members that follow the leader.", NAME),
        ask("sentinel|sentinels", exactly(3), |args| about(args, Question::Sentinels))
            .tips(CHANGES)
            .docs("2.8.4", N_NODES, "Lists the other voters.", NAME),
        ask("sentinel|slaves", exactly(3), |args| about(args, Question::Replicas))
            .tips(CHANGES)
            .deprecated("5.0.0", "`SENTINEL REPLICAS`")
            .docs("2.8.0", N_NODES, "Lists the members that follow the leader.", NAME),
    ],
);

pub(crate) static TABLE: &[Command] = &Command::family(
    Group::Cluster,
    [Command::container("sentinel", SENTINEL).docs(
        "2.8.4",
        "Depends on subcommand.",
        "Provides leader discovery for Sentinel clients.",
        "",
    )],
);

fn about(args: &mut Args<'_>, question: Question) -> Result<AdminVerb, ReplyError> {
    Ok(AdminVerb::Sentinel(SentinelVerb::About(args.text()?, question)))
}

/// SENTINEL IS-MASTER-DOWN-BY-ADDR ip port current-epoch runid
fn is_down(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let verb = SentinelVerb::IsDown(args.text()?, args.integer()?);
    // With these a Sentinel asks for a vote, which nobody gets here.
    args.integer()?;
    args.next()?;
    Ok(AdminVerb::Sentinel(verb))
}
