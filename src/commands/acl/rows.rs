//! ACL and its subcommands.

use bytes::Bytes;
use resp::{Reply, ReplyError};

use super::command_rules::category;
use crate::command::{at_least, exactly};
use crate::errors::refuse;
use crate::introspection::Help;
use crate::{AdminVerb, Args, Arity, Category, Command, Group, Local, Parse};

/// What the server is asked about users.
#[derive(Debug, Clone, PartialEq)]
pub enum AclVerb {
    /// Create or change the user of this name by these rules.
    SetUser(Bytes, Vec<Bytes>),
    /// Delete these users.
    DelUser(Vec<Bytes>),
    /// Describe this user.
    GetUser(Bytes),
    /// All users with their rules.
    List,
    /// Their names.
    Users,
    /// The user of this connection.
    WhoAmI,
    /// Whether this user may make this request.
    DryRun(Bytes, Vec<Bytes>),
    /// A password of so many bits.
    GenPass(usize),
    /// So many of the last denials.
    Log(usize),
    /// Forget the denials.
    LogReset,
    /// Replace all users by those of the file.
    Load,
    /// Write all users to the file.
    Save,
}

type Parsed = Result<AdminVerb, ReplyError>;

const N_USERS: &str = "O(N) where N is the number of users";
const N_RULES: &str = "O(N) where N is the number of rules";

pub(crate) static TABLE: &[Command] = &[Command::container("acl", SUBCOMMANDS).docs(
    "6.0.0",
    "Depends on subcommand.",
    "Manages users and their permissions.",
    "",
)];

static SUBCOMMANDS: &[Command] = &Command::family(
    Group::Server,
    [
        Command::local::<Cat>("acl|cat", at_least(2)).no_script().any_time().docs(
            "6.0.0",
            "O(1)",
            "Lists the categories, or the commands of one.",
            "[category]",
        ),
        admin("acl|deluser", at_least(3), |args| acl(AclVerb::DelUser(args.rest().to_vec()))).docs(
            "6.0.0",
            N_USERS,
            "Deletes users and closes their connections.",
            "username...",
        ),
        admin("acl|dryrun", at_least(4), dry_run).docs(
            "7.0.0",
            N_RULES,
            "Checks whether a user may run a command.",
            "username command [arg...]",
        ),
        anybody("acl|genpass", at_least(2), gen_pass).docs(
            "6.0.0",
            "O(1)",
            "Returns a random password.",
            "[bits:integer]",
        ),
        admin("acl|getuser", exactly(3), |args| acl(AclVerb::GetUser(args.bytes()?))).docs(
            "6.0.0",
            N_RULES,
            "Describes a user.",
            "username",
        ),
        Command::local::<Help>("acl|help", exactly(2)).any_time().docs(
            "6.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        admin("acl|list", exactly(2), |_| acl(AclVerb::List)).docs(
            "6.0.0",
            N_USERS,
            "Lists the users with their rules.",
            "",
        ),
        admin("acl|load", exactly(2), |_| acl(AclVerb::Load)).docs(
            "6.0.0",
            N_USERS,
            "Replaces all users by those of the ACL file.",
            "",
        ),
        admin("acl|log", at_least(2), log).docs(
            "6.0.0",
            "O(N) where N is the number of entries",
            "Lists recent access denials on this node.",
            "[count:integer | RESET]",
        ),
        admin("acl|save", exactly(2), |_| acl(AclVerb::Save)).docs(
            "6.0.0",
            N_USERS,
            "Writes all users to the ACL file.",
            "",
        ),
        admin("acl|setuser", at_least(3), set_user).docs(
            "6.0.0",
            N_USERS,
            "Creates or changes a user, on all nodes.",
            "username [rule...]",
        ),
        admin("acl|users", exactly(2), |_| acl(AclVerb::Users)).docs(
            "6.0.0",
            N_USERS,
            "Lists the names of the users.",
            "",
        ),
        anybody("acl|whoami", exactly(2), |_| acl(AclVerb::WhoAmI)).docs(
            "6.0.0",
            "O(1)",
            "Returns the user of the connection.",
            "",
        ),
    ],
);

const fn anybody(name: &'static str, arity: Arity, parse: fn(&mut Args<'_>) -> Parsed) -> Command {
    Command::admin(name, arity, parse).no_script().any_time()
}

const fn admin(name: &'static str, arity: Arity, parse: fn(&mut Args<'_>) -> Parsed) -> Command {
    anybody(name, arity, parse).for_admins()
}

fn acl(verb: AclVerb) -> Parsed {
    Ok(AdminVerb::Acl(verb))
}

/// ACL SETUSER username [rule ...]
fn set_user(args: &mut Args<'_>) -> Parsed {
    acl(AclVerb::SetUser(args.bytes()?, args.rest().to_vec()))
}

/// ACL DRYRUN username command [arg ...]
fn dry_run(args: &mut Args<'_>) -> Parsed {
    acl(AclVerb::DryRun(args.bytes()?, args.rest().to_vec()))
}

/// ACL GENPASS \[bits\]
fn gen_pass(args: &mut Args<'_>) -> Parsed {
    args.at_most(1)?;
    match if args.is_empty() { 256 } else { args.integer()? } {
        bits @ 1..=4096 => acl(AclVerb::GenPass(bits as usize)),
        _ => Err(refuse(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive \
             number up to 4096",
        )),
    }
}

/// ACL LOG [count | RESET]
fn log(args: &mut Args<'_>) -> Parsed {
    args.at_most(1)?;
    if args.keyword("RESET") {
        return acl(AclVerb::LogReset);
    }
    let count = if args.is_empty() { 10 } else { args.integer()? };
    acl(AclVerb::Log(count.try_into().unwrap_or(0)))
}

/// ACL CAT \[category\]
struct Cat(Option<Category>);

impl Parse for Cat {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        args.at_most(1)?;
        let Ok(name) = args.text() else { return Ok(Self(None)) };
        let unknown = || refuse(format!("ERR Unknown category '{name:.128}'"));
        Ok(Self(Some(category(name.as_bytes()).ok_or_else(unknown)?)))
    }
}

impl Local for Cat {
    fn answer(&self) -> Result<Reply, ReplyError> {
        let Some(wanted) = self.0 else {
            let names = Category::SUPPORTED.iter().map(|it| Reply::bulk(it.name()));
            return Ok(Reply::Array(names.collect()));
        };
        let rows = crate::all().flat_map(|row| std::iter::once(row).chain(row.subcommands));
        let rows = rows.filter(|row| row.categories().any(|category| category == wanted));
        Ok(Reply::Array(rows.map(|row| Reply::bulk(row.name)).collect()))
    }
}
