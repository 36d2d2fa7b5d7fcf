//! MIGRATE, which the server carries out: it waits for another one.

use bytes::Bytes;
use resp::ReplyError;

use crate::errors::refuse;
use crate::{AdminVerb, Args};

/// Which keys go where, and how.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Migration {
    /// Of the target.
    pub host: String,
    /// Of the target.
    pub port: u16,
    /// The database there.
    pub db: i64,
    /// The longest that the target may be idle.
    pub timeout_ms: u64,
    /// The keys stay here, too.
    pub copies: bool,
    /// Keys that the target has are overwritten.
    pub replaces: bool,
    /// The arguments of AUTH, if there is one.
    pub login: Vec<Bytes>,
    /// Those that are not there are passed over.
    pub keys: Vec<Bytes>,
    /// All words, by which permissions are checked again.
    pub request: Vec<Bytes>,
}

/// MIGRATE host port key destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password]
/// [KEYS key [key ...]]
pub(super) fn parse(args: &mut Args<'_>) -> Result<AdminVerb, ReplyError> {
    let mut migration = Migration {
        request: [&["MIGRATE".into()], args.clone().rest()].concat(),
        host: args.text()?,
        port: args.number_or(ReplyError::NotAnInteger)?,
        keys: args.take(1)?,
        db: args.integer()?,
        timeout_ms: u64::try_from(args.integer()?).ok().filter(|ms| *ms > 0).unwrap_or(1000),
        ..Migration::default()
    };
    while !args.is_empty() {
        match &*args.next()?.to_ascii_uppercase() {
            b"COPY" => migration.copies = true,
            b"REPLACE" => migration.replaces = true,
            b"AUTH" => migration.login = args.take(1)?,
            b"AUTH2" => migration.login = args.take(2)?,
            b"KEYS" if migration.keys[0].is_empty() => migration.keys = args.rest().to_vec(),
            b"KEYS" => {
                return Err(refuse(
                    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty \
                     string",
                ));
            }
            _ => return Err(ReplyError::Syntax),
        }
    }
    Ok(AdminVerb::Migrate(Box::new(migration)))
}
