//! Translates a command whose keys span shards into rounds of single-shard commands. Planning does no I/O: the
//! caller runs each round in a transaction and passes the replies back.
//!
//! Invariants
//! * With its keys locked, a plan has the reply and the changes that the command has in one shard.
//! * A command that fails writes in no shard.
//! * A command without a rule of its own runs on temporary copies, so every multi-key command has a plan.

mod divide;
mod gather;
mod internal;

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::slot_of;

use crate::{Args, Command, Handler, Reach, SessionVerb, needs_one_shard};
pub use divide::first_key_only;
pub(crate) use internal::{TABLE, is_internal};

/// What planning needs to know. Shards are named by their first slots.
pub trait Cluster {
    /// The shard that has a slot.
    fn shard(&self, slot: u16) -> u16;
    /// All shards, in order.
    fn shards(&self) -> Vec<u16>;
    /// The shard for commands without keys.
    fn default_shard(&self) -> u16;
    /// The number of databases.
    fn databases(&self) -> u32;
    /// The most bytes that one command may copy between shards.
    fn copy_bytes_max(&self) -> u64;
    /// A new number that clients cannot predict.
    fn random(&self) -> u128;
}

/// One command for one shard.
#[derive(Debug, Clone)]
pub struct Part {
    /// The first slot of the shard.
    pub shard: u16,
    /// The command.
    pub args: Vec<Bytes>,
    /// The keys to lock, each with its database.
    pub keys: Vec<(u32, Bytes)>,
    /// Whether it may change data.
    pub writes: bool,
}

/// Parts that can be sent together. Those for one shard run in order.
pub struct Round {
    /// The parts.
    pub parts: Vec<Part>,
    /// Takes one reply for each part.
    pub then: Then,
}

/// Computes something from the replies of a round.
pub type Continuation<T> = Box<dyn FnOnce(Vec<Reply>) -> T + Send>;

/// What follows a round.
pub enum Then {
    /// The reply of the command. This cannot fail, so the transaction may commit with the round.
    Reply(Continuation<Reply>),
    /// Another round.
    Round(Continuation<Result<Round, Failure>>),
}

/// Why the whole transaction must abort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The command would copy more than this many bytes.
    TooLarge(u64),
    /// The shards gave replies that contradict each other or cannot be read.
    Inconsistent,
}

impl Round {
    fn last(parts: Vec<Part>, reply: impl FnOnce(Vec<Reply>) -> Reply + Send + 'static) -> Self {
        Self { parts, then: Then::Reply(Box::new(reply)) }
    }

    fn before(
        parts: Vec<Part>,
        next: impl FnOnce(Vec<Reply>) -> Result<Self, Failure> + Send + 'static,
    ) -> Self {
        Self { parts, then: Then::Round(Box::new(next)) }
    }

    /// The last round, whose first part gives the reply.
    fn plain(parts: Vec<Part>) -> Self {
        Self::last(parts, |replies| replies.into_iter().next().unwrap_or(Reply::Null))
    }

    /// A round without parts, for a reply that is already known.
    pub fn done(reply: Reply) -> Self {
        Self::last(Vec::new(), move |_| reply)
    }
}

/// A key argument.
struct Key {
    /// Its position in the request.
    at: usize,
    db: u32,
    name: Bytes,
    shard: u16,
    flags: crate::KeyFlags,
}

/// A request with its keys, in the order of the key specifications.
struct Call {
    command: &'static Command,
    request: Vec<Bytes>,
    keys: Vec<Key>,
}

impl Call {
    fn new(cluster: &dyn Cluster, db: u32, command: &'static Command, request: &[Bytes]) -> Self {
        let key = |(at, flags): (usize, crate::KeyFlags)| {
            let name = request[at].clone();
            Key { at, db, shard: cluster.shard(slot_of(&name)), name, flags }
        };
        let mut keys = Vec::from_iter(command.keys.positions(request).map(key));
        let other = other_database(command, request).filter(|db| *db < cluster.databases());
        match (other, &mut keys[..]) {
            (Some(db), [_, destination]) => destination.db = db,
            (Some(db), [key]) => {
                let moved = Key { db, name: key.name.clone(), ..*key };
                keys.push(moved);
            }
            _ => {}
        }
        Self { command, request: request.to_vec(), keys }
    }

    fn keys_in(&self, shard: u16) -> Vec<(u32, Bytes)> {
        let own = self.keys.iter().filter(|key| key.shard == shard);
        own.map(|key| (key.db, key.name.clone())).collect()
    }

    /// The unchanged request.
    fn whole(&self, shard: u16) -> Part {
        let writes = self.command.is_write();
        Part { shard, args: self.request.clone(), keys: self.keys_in(shard), writes }
    }
}

/// The database into which MOVE or COPY writes.
fn other_database(command: &Command, request: &[Bytes]) -> Option<u32> {
    let word = match command.name {
        "move" => request.get(2)?,
        "copy" => &request.get(3..)?.windows(2).rfind(|it| it[0].eq_ignore_ascii_case(b"DB"))?[1],
        _ => return None,
    };
    u32::try_from(number::parse_i64(word)?).ok()
}

/// The keys that a request locks, each with its database.
pub fn keys(
    cluster: &dyn Cluster,
    db: u32,
    command: &'static Command,
    request: &[Bytes],
) -> Vec<(u32, Bytes)> {
    Call::new(cluster, db, command, request).keys.into_iter().map(|it| (it.db, it.name)).collect()
}

/// Checks that a command can be part of a cross-shard transaction.
pub fn admit(command: &Command) -> Result<(), ReplyError> {
    if command.stays_with_keys() || matches!(command.name, "keys" | "scan" | "dbsize" | "randomkey")
    {
        return Ok(());
    }
    Err(needs_one_shard(&format!("'{}' in a transaction", command.name)))
}

/// The first round of a request with a valid arity. The caller runs scripts, and tracks SELECT.
pub fn plan(cluster: &dyn Cluster, db: u32, command: &'static Command, request: &[Bytes]) -> Round {
    first_round(cluster, Call::new(cluster, db, command, request))
        .unwrap_or_else(|error| Round::done(error.into()))
}

fn first_round(cluster: &dyn Cluster, call: Call) -> Result<Round, ReplyError> {
    let command = call.command;
    admit(command)?;
    let is_spanning = call.keys.iter().any(|key| key.shard != call.keys[0].shard);
    let mut args = Args::new(command, &call.request);
    if command.names_database() {
        args.limit_databases(cluster.databases());
    }
    match command.handler {
        Handler::Local(answer) => return answer(&mut args).map(Round::done),
        Handler::Session(verb) => {
            if let SessionVerb::Select(_) = verb.parse(&mut args)? {
                return Ok(Round::done(Reply::OK));
            }
        }
        // Only a valid request can be divided, or tells which databases it needs.
        Handler::Read { check, .. } | Handler::Write { check, .. }
            if is_spanning || command.names_database() =>
        {
            check(&mut args)?;
        }
        _ => {}
    }
    if let Reach::All(merge) = command.reach() {
        let parts = cluster.shards().into_iter().map(|shard| call.whole(shard)).collect();
        let seed = cluster.random() as usize;
        return Ok(Round::last(parts, move |replies| {
            first_error(&replies).unwrap_or_else(|| merge.of(replies, seed))
        }));
    }
    if !is_spanning {
        let slot = command.slots_of(&call.request).next();
        let shard = slot.map_or_else(|| cluster.default_shard(), |slot| cluster.shard(slot));
        return Ok(Round::plain(vec![call.whole(shard)]));
    }
    Ok(divide::plan(&call).unwrap_or_else(|| gather::plan(cluster, call)))
}

fn first_error(replies: &[Reply]) -> Option<Reply> {
    replies.iter().find(|reply| reply.is_error()).cloned()
}

fn word(number: impl ToString) -> Bytes {
    number.to_string().into()
}
