//! The connection filters of CLIENT LIST and CLIENT KILL.

use resp::{ReplyError, number};

use crate::errors::refuse;
use crate::verbs::{AdminVerb, ClientKill, ClientType, KillFilters};
use crate::{Args, Result};

macro_rules! filter_syntax {
    () => {
        "ID {client-id:integer}... | TYPE {NORMAL | MASTER | PRIMARY | SLAVE | REPLICA | PUBSUB} | \
         USER username | ADDR address | LADDR address | SKIPME {YES | NO} | MAXAGE maxage:integer | \
         NAME name | IDLE idle:integer | FLAGS flags | LIB-NAME lib-name | LIB-VER lib-ver | \
         DB db:integer | CAPA capa | IP ip | NOT-ID {client-id:integer}... | NOT-TYPE type | \
         NOT-USER username | NOT-ADDR address | NOT-LADDR address | NOT-NAME name | NOT-FLAGS flags | \
         NOT-LIB-NAME lib-name | NOT-LIB-VER lib-ver | NOT-DB db:integer | NOT-CAPA capa | NOT-IP ip"
    };
}

pub(super) const LIST_SYNTAX: &str = concat!("[", filter_syntax!(), "]...");
pub(super) const KILL_SYNTAX: &str = concat!("{ip:port | {", filter_syntax!(), "}...}");

/// The flags that Valkey accepts in a filter. Talus never sets some of them.
const FLAGS: &str = "ABEIMNOPRSTUbcdeirtux";

/// A property that a connection must have or lack.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientFilter {
    /// The property.
    pub property: ClientProperty,
    /// Whether the connection must lack it.
    pub is_negated: bool,
}

/// A property of a connection.
#[derive(Debug, Clone, PartialEq)]
pub enum ClientProperty {
    /// It has one of these IDs.
    Ids(Vec<u64>),
    /// Its type.
    Type(ClientType),
    /// Its user.
    User(String),
    /// The client's address and port.
    Address(String),
    /// The node's address and port.
    LocalAddress(String),
    /// The client's address.
    Ip(String),
    /// The name from CLIENT SETNAME.
    Name(String),
    /// The library name from CLIENT SETINFO.
    LibraryName(String),
    /// The library version from CLIENT SETINFO.
    LibraryVersion(String),
    /// It has been idle for at least this many seconds.
    Idle(u64),
    /// It has all of these flags.
    Flags(String),
    /// It has all of these capabilities.
    Capabilities(String),
    /// The selected database.
    Database(u32),
}

/// CLIENT LIST [filter ...]
pub(super) fn list(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let mut filters = KillFilters { me_too: true, ..KillFilters::default() };
    let mut ids = Vec::new();
    while !args.is_empty() {
        if args.keyword_with_value("ID") {
            ids.push(args.number_or(ReplyError::InvalidClientId)?);
            // A single remaining word cannot be a filter.
            while is_at_integer(args) || args.len() == 1 {
                ids.push(args.number_or(ReplyError::InvalidClientId)?);
            }
        } else {
            filter(args, &mut filters)?;
        }
    }
    Ok(AdminVerb::ClientList { kind: filters.kind.take(), ids, filters: Box::new(filters) })
}

/// CLIENT KILL {ip:port | filter [filter ...]}
pub(super) fn kill(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    if args.len() == 1 {
        return Ok(AdminVerb::ClientKill(ClientKill::Address(args.text()?)));
    }
    let mut filters = KillFilters::default();
    while !args.is_empty() {
        filter(args, &mut filters)?;
    }
    Ok(AdminVerb::ClientKill(ClientKill::Filters(filters)))
}

fn filter(args: &mut Args<'_>, filters: &mut KillFilters) -> Result<(), ReplyError> {
    let word = args.text()?.to_ascii_lowercase();
    let (name, is_negated) = word.strip_prefix("not-").map_or((&word[..], false), |it| (it, true));
    match word.as_str() {
        "maxage" => filters.max_age_s = Some(seconds(args, "maxage")?),
        "skipme" => filters.me_too = !args.either("YES", "NO").ok_or(ReplyError::Syntax)?,
        "not-idle" => return Err(ReplyError::Syntax),
        _ => match (property(name, args)?, is_negated) {
            (ClientProperty::Ids(ids), false) if ids.len() == 1 => filters.id = Some(ids[0]),
            (ClientProperty::Type(kind), false) => filters.kind = Some(kind),
            (ClientProperty::User(user), false) => filters.user = Some(user),
            (ClientProperty::Address(address), false) => filters.address = Some(address),
            (ClientProperty::LocalAddress(address), false) => filters.local_address = Some(address),
            (property, _) => filters.extended.push(ClientFilter { property, is_negated }),
        },
    }
    Ok(())
}

fn property(name: &str, args: &mut Args<'_>) -> Result<ClientProperty, ReplyError> {
    Ok(match name {
        "id" => ClientProperty::Ids(positive_ids(args)?),
        "type" => ClientProperty::Type(client_type(args)?),
        "user" => ClientProperty::User(args.text()?),
        "addr" => ClientProperty::Address(args.text()?),
        "laddr" => ClientProperty::LocalAddress(args.text()?),
        "ip" => ClientProperty::Ip(args.text()?),
        "name" => ClientProperty::Name(args.text()?),
        "lib-name" => ClientProperty::LibraryName(args.text()?),
        "lib-ver" => ClientProperty::LibraryVersion(args.text()?),
        "idle" => ClientProperty::Idle(seconds(args, name)?),
        "flags" => ClientProperty::Flags(letters(args, name, FLAGS)?),
        "capa" => ClientProperty::Capabilities(letters(args, name, "r")?),
        "db" => ClientProperty::Database(database(args)?),
        _ => return Err(ReplyError::Syntax),
    })
}

fn is_at_integer(args: &Args<'_>) -> bool {
    args.peek().is_some_and(|word| number::parse_i64(word).is_some())
}

fn positive_ids(args: &mut Args<'_>) -> Result<Vec<u64>, ReplyError> {
    let mut ids: Vec<u64> = Vec::new();
    while ids.is_empty() || is_at_integer(args) {
        ids.push(args.number_or(ReplyError::ClientId)?);
    }
    if ids.contains(&0) { Err(ReplyError::ClientId) } else { Ok(ids) }
}

fn client_type(args: &mut Args<'_>) -> Result<ClientType, ReplyError> {
    let name = args.text()?;
    match name.to_ascii_lowercase().as_str() {
        "normal" => Ok(ClientType::Normal),
        "master" | "primary" => Ok(ClientType::Master),
        "slave" | "replica" => Ok(ClientType::Replica),
        "pubsub" => Ok(ClientType::PubSub),
        _ => Err(ReplyError::UnknownClientType(name)),
    }
}

fn seconds(args: &mut Args<'_>, name: &str) -> Result<u64, ReplyError> {
    let seconds =
        args.integer_or(refuse(format!("ERR {name} is not an integer or out of range")))?;
    let seconds = u64::try_from(seconds).ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| refuse(format!("ERR {name} should be greater than 0")))
}

fn letters(args: &mut Args<'_>, name: &str, known: &str) -> Result<String, ReplyError> {
    let word = args.next()?;
    if word.iter().all(|letter| known.as_bytes().contains(letter)) {
        return Ok(known.bytes().filter(|letter| word.contains(letter)).map(char::from).collect());
    }
    let shown = word[..word.len().min(128)].escape_ascii();
    Err(refuse(format!("ERR Unknown {name} found in the provided filter: {shown}")))
}

fn database(args: &mut Args<'_>) -> Result<u32, ReplyError> {
    let db = args.integer_or(refuse("ERR DB is not an integer or out of range"))?;
    let invalid =
        || refuse(format!("ERR DB number should be between 0 and {}", args.last_database()));
    args.existing_database(db).ok_or_else(invalid)
}
