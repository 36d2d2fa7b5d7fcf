//! Redis's commands over HTTP, on a connection that lasts for one request.
//!
//! Invariants
//! * It has the rights of its user. The token, and being on this machine, give none: such callers are the
//!   default user, if a Redis client at their address would be without a password.
//! * Nothing changes unless the request allows it. A verb changes something until it is listed here.
//! * Nothing waits for other clients, or goes on after its reply.

use super::audit::Draft;
use super::backend::Reader;
use super::listener::Peer;
use super::refusal::{Code, Refusal};
use super::routes::{Backend, Input, Output};
use axum::extract::{ConnectInfo, State};
use axum::{Extension, Json};
use bytes::Bytes;
use resp::{Reply, ReplyError, Request};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use talus_commands::acl::{AclVerb, Renames};
use talus_commands::verbs::{
    AdminVerb, ClusterVerb, HotKeysVerb, LogVerb, Question, SentinelVerb, SessionVerb,
};
use talus_commands::{Args, Command, Handler};
use utoipa::ToSchema;

/// Where commands are sent.
pub const PATH: &str = "/v1/command";
const COMMANDS_MAX: usize = 1000;
const MEMBERS_MAX: usize = 256;
/// What may be asked of other members than the one that has checked the caller.
const FOR_MEMBERS: [&str; 4] = ["client|kill", "client|list", "slowlog|get", "slowlog|reset"];

/// Commands to run on one connection.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// Commands in redis-cli syntax. Within double quotes, escapes such as `\xff` encode arbitrary bytes.
    #[schema(example = json!(["GET greeting"]))]
    pub commands: Vec<String>,
    /// The initially selected database.
    #[serde(default)]
    pub db: u32,
    /// Whether commands that change data or server state are allowed.
    #[serde(default)]
    pub allow_changes: bool,
    /// Members to run the commands on instead of this node. Only for CLIENT LIST, CLIENT KILL, SLOWLOG GET and
    /// SLOWLOG RESET.
    #[serde(default)]
    pub members: BTreeSet<u64>,
}

/// One member's replies.
#[derive(Debug, Serialize, ToSchema)]
pub struct Replies {
    /// Member ID.
    pub member: u64,
    /// One reply per command: null, a boolean, an integer, an array, a string (escaped with `\\`, `\n` and
    /// `\xff`, as in commands), or an object with one of `status`, `error`, `number`, `text` and `map`.
    pub replies: Vec<Value>,
    /// The error, if the member returned no replies.
    pub refusal: Option<Refusal>,
}

impl Replies {
    /// What went wrong first, by its code: the rest of an error may quote the request.
    pub fn failure(&self) -> Option<String> {
        if self.refusal.is_some() {
            return Some(format!("unknown: no replies from node {}", self.member));
        }
        let error = self.replies.iter().find_map(|reply| reply.get("error")?.as_str())?;
        Some(format!("error: {}", error.split(' ').next()?))
    }
}

/// What a command does besides answering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    Nothing,
    Changes,
    NeedsConnection,
}

/// A command that is well-formed, and may be sent here.
struct Parsed {
    command: &'static Command,
    request: Request,
    changes: bool,
}

impl Batch {
    /// The words of its commands.
    ///
    /// # Errors
    /// If one is malformed, or not allowed by the batch: then none is to be run.
    pub fn requests(&self) -> Result<Vec<Request>, Refusal> {
        self.requests_under(&Renames::default())
    }

    /// The same for a cluster with renamed commands. The requests keep the names that the caller used.
    #[doc(hidden)]
    pub fn requests_under(&self, renames: &Renames) -> Result<Vec<Request>, Refusal> {
        let allowed = |Parsed { command, request, changes }| {
            if changes && !self.allow_changes {
                let message = format!("{} is not a read-only command", name(command));
                return Err(Refusal::new(Code::Forbidden, message)
                    .help("set allow_changes, or turn on Allow changes in the console"));
            }
            if !self.members.is_empty() && !FOR_MEMBERS.contains(&command.name) {
                return Err(bad(format!(
                    "{} cannot run on other members; omit `members`",
                    name(command)
                )));
            }
            Ok(request)
        };
        self.parse(renames)?.into_iter().map(allowed).collect()
    }

    fn parse(&self, renames: &Renames) -> Result<Vec<Parsed>, Refusal> {
        if self.commands.len() > COMMANDS_MAX || self.members.len() > MEMBERS_MAX {
            return Err(bad(format!(
                "a request is limited to {COMMANDS_MAX} commands and {MEMBERS_MAX} members"
            )));
        }
        self.commands.iter().map(|line| parse(line, renames)).collect()
    }
}

fn bad(message: impl ToString) -> Refusal {
    Refusal::new(Code::BadRequest, message.to_string())
}

fn name(command: &Command) -> String {
    command.name.replace('|', " ").to_uppercase()
}

fn parse(line: &str, renames: &Renames) -> Result<Parsed, Refusal> {
    let words = resp::split_arguments(line.as_bytes()).filter(|words| !words.is_empty());
    let words = words.ok_or_else(|| bad("a command is empty or has unbalanced quotes"))?;
    let request: Request = words.into_iter().map(Bytes::from).collect();
    let command = renames.find(&request).map_err(bad)?;
    match effect(command, &request).map_err(bad)? {
        Effect::NeedsConnection => {
            Err(bad(format!("{} requires a persistent connection", name(command)))
                .help("use redis-cli"))
        }
        effect => Ok(Parsed { command, request, changes: effect == Effect::Changes }),
    }
}

fn effect(command: &'static Command, request: &[Bytes]) -> Result<Effect, ReplyError> {
    command.check_arity(request)?;
    let args = &mut Args::new(command, request);
    Ok(match command.handler {
        _ if command.wait_of(request).is_some() => Effect::NeedsConnection,
        Handler::Write { .. } => Effect::Changes,
        Handler::Session(verb) => effect_on_session(&verb.parse(args)?),
        Handler::Admin(verb) => effect_on_node(&verb.parse(args)?),
        Handler::Local(_) | Handler::Read { .. } | Handler::Sample { .. } | Handler::Container => {
            Effect::Nothing
        }
    })
}

fn effect_on_session(verb: &SessionVerb) -> Effect {
    use SessionVerb as Verb;
    match verb {
        Verb::Multi | Verb::Exec | Verb::Discard | Verb::Watch { .. } | Verb::Unwatch => {
            Effect::Nothing
        }
        Verb::Select(_) | Verb::ClientConsistency(_) | Verb::ClientNoTouch(_) => Effect::Nothing,
        Verb::ClientId | Verb::ClientInfo | Verb::ClientGetName => Effect::Nothing,
        _ => Effect::NeedsConnection,
    }
}

fn effect_on_node(verb: &AdminVerb) -> Effect {
    use {AclVerb as Acl, AdminVerb as Verb};
    match verb {
        Verb::Monitor | Verb::Sync(_) | Verb::ReplConf(_) | Verb::Changes(_) => {
            Effect::NeedsConnection
        }
        Verb::Tracking(_) | Verb::Position(_) | Verb::Wait { .. } | Verb::WaitAof { .. } => {
            Effect::NeedsConnection
        }
        Verb::Cluster(ClusterVerb::Failover)
        | Verb::Sentinel(SentinelVerb::About(_, Question::Failover)) => Effect::Changes,
        Verb::Acl(Acl::DryRun(..) | Acl::GenPass(_) | Acl::GetUser(_) | Acl::List)
        | Verb::Acl(Acl::Log(_) | Acl::Users | Acl::WhoAmI)
        | Verb::ClientList { .. }
        | Verb::Cluster(_)
        | Verb::CommandLog(_, LogVerb::Get(_) | LogVerb::Len)
        | Verb::ConfigGet(_)
        | Verb::FunctionStats
        | Verb::HotKeys(HotKeysVerb::Get)
        | Verb::Info { .. }
        | Verb::LastSave
        | Verb::LatencyDoctor
        | Verb::LatencyGraph(_)
        | Verb::LatencyHistogram(_)
        | Verb::LatencyHistory(_)
        | Verb::LatencyLatest
        | Verb::MemoryDoctor
        | Verb::MemoryMallocStats
        | Verb::MemoryStats
        | Verb::PubSub(_)
        | Verb::Role
        | Verb::Sentinel(_)
        | Verb::SlowlogGet { .. }
        | Verb::SlowlogLen
        | Verb::TalusMembers
        | Verb::Time => Effect::Nothing,
        _ => Effect::Changes,
    }
}

impl Parsed {
    /// What it is about, if that is a word which cannot be a secret or a value.
    fn subject(&self) -> Option<String> {
        let word = match self.command.name {
            "acl|setuser" | "acl|deluser" | "config|set" => self.request.get(2),
            "client|kill" => self.request.last(),
            _ => self.command.keys_of(&self.request).next().map(|(key, _)| key),
        };
        word.map(|word| escaped(word))
    }
}

/// Runs Redis commands on one connection as the caller's ACL user. Blocking and subscribing commands are
/// refused.
#[utoipa::path(post, path = "/v1/command", request_body = Batch, responses(
    (status = 200, body = Vec<Replies>),
    (status = 400, body = Refusal),
    (status = 403, body = Refusal),
))]
pub(super) async fn command(
    State(backend): Backend,
    ConnectInfo(Peer(address)): ConnectInfo<Peer>,
    Extension(reader): Extension<Reader>,
    Extension(draft): Extension<Arc<Draft>>,
    batch: Input<Batch>,
) -> Output<Vec<Replies>> {
    let Json(batch) = batch?;
    note_changes(&draft, &batch, &backend.renames())?;
    let answers = backend.commands(address, reader, batch).await?;
    draft.entry().outcome = answers.iter().find_map(Replies::failure).unwrap_or("done".into());
    Ok(Json(answers))
}

/// The audit log is told how many changes there are: it cuts long lists.
fn note_changes(draft: &Draft, batch: &Batch, renames: &Renames) -> Result<(), Refusal> {
    let changes = Vec::from_iter(batch.parse(renames)?.into_iter().filter(|it| it.changes));
    let list = |all: BTreeSet<String>| Vec::from_iter(all).join(", ");
    let mut entry = draft.entry();
    entry.subject = list(changes.iter().filter_map(Parsed::subject).collect());
    entry.what = list(changes.iter().map(|it| name(it.command)).collect());
    if changes.len() > 1 {
        entry.what.insert_str(0, &format!("{} commands: ", changes.len()));
    }
    if !changes.is_empty() && !batch.members.is_empty() {
        entry.what += &format!(" at nodes {:?}", batch.members);
    }
    Ok(())
}

/// A reply of RESP3 as [`Replies`] has it.
pub fn json(reply: &Reply) -> Value {
    /// Beyond it JavaScript rounds.
    const EXACT_MAX: u64 = 1 << 53;
    match reply {
        Reply::Null | Reply::NullArray => Value::Null,
        Reply::Bool(flag) => json!(flag),
        Reply::Integer(number) if number.unsigned_abs() < EXACT_MAX => json!(number),
        Reply::Integer(number) => json!({ "number": number.to_string() }),
        Reply::BigNumber(digits) => json!({ "number": escaped(digits) }),
        Reply::Double(number) | Reply::Decimal(number) => {
            json!({ "number": resp::number::format_f64(*number) })
        }
        Reply::Bulk(bytes) => json!(escaped(bytes)),
        Reply::Simple(status) => json!({ "status": status }),
        Reply::Error(error) => json!({ "error": error.to_string() }),
        Reply::Verbatim { text, .. } => json!({ "text": String::from_utf8_lossy(text) }),
        Reply::Array(all) | Reply::Set(all) | Reply::Push(all) => all.iter().map(json).collect(),
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::ByKey(pairs) => {
            json!({ "map": Value::from_iter(pairs.iter().map(|(a, b)| [json(a), json(b)])) })
        }
        Reply::Attribute { reply, .. } => json(reply),
        Reply::ByProtocol(both) => json(&both[1]),
    }
}

/// Text stays as it is. Escaped are the backslash, what is no UTF-8, and what controls a terminal.
fn escaped(bytes: &[u8]) -> String {
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("\\x{byte:02x}")));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\\' | '\n' | '\r' | '\t' => text.extend(letter.escape_default()),
                _ if letter.is_control() => text += &hex(letter.to_string().as_bytes()),
                _ => text.push(letter),
            }
        }
        text += &hex(chunk.invalid());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn what_is_told_can_be_typed(bytes: Vec<u8>, text: String) {
            let bytes = [&bytes, text.as_bytes()].concat();
            let line = format!("GET \"{}\"", escaped(&bytes).replace('"', "\\\""));
            assert_eq!(parse(&line, &Renames::default()).unwrap().request[1], bytes);
        }
    }

    #[test]
    fn a_batch_only_reads_unless_it_says_otherwise() {
        let refusal = |line: &str, allow_changes| {
            let commands = vec!["PING".into(), line.into()];
            let batch = Batch { commands, allow_changes, ..Batch::default() };
            batch.requests().err().map(|refusal| refusal.code)
        };
        for line in ["GET k", "XREAD STREAMS s 0", "ACL LOG", "CONFIG GET *", "SELECT 1"] {
            assert_eq!(refusal(line, false), None, "{line}");
        }
        for line in ["GETDEL k", "ACL LOG RESET", "PUBLISH c m", "EVAL 1 0", "CLUSTER FAILOVER"] {
            assert_eq!((refusal(line, false), refusal(line, true)), (Some(Code::Forbidden), None));
        }
        let lasting = ["BLPOP l 0", "XREAD BLOCK 0 STREAMS s $", "SUBSCRIBE c", "MONITOR", "SYNC"];
        let others = ["AUTH a b", "RESET", "CLIENT REPLY OFF", "POST /", "ACL LOG 1 2", "'", ""];
        for line in lasting.iter().chain(&others) {
            assert_eq!(refusal(line, true), Some(Code::BadRequest), "{line}");
        }
    }
}
