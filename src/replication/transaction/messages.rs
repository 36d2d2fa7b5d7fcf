//! What coordinators and resolvers send to a shard. Each message is one log item, `TALUS.TXN protobuf`.
//!
//! Shards are named by the number in their [`raft::ShardId`], which a split does not change.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use proto::log::v1::{Item, Watch};
use resp::ReplyError;
use talus_commands::Command;

use crate::keyspace::users;

/// It is not in the command table, so clients and scripts cannot send it.
const NAME: &str = "TALUS.TXN";

/// One attempt of a transaction. A retry has a higher counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct TxnId {
    /// The coordinator.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The run of its process, as in router sessions.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    #[prost(uint64, tag = "3")]
    pub counter: u64,
}

impl TxnId {
    /// A fixed-size form with the same order, for row names and lock holders.
    pub fn to_bytes(self) -> [u8; 24] {
        let parts = [self.node, self.incarnation, self.counter].map(u64::to_be_bytes);
        std::array::from_fn(|at| parts[at / 8][at % 8])
    }

    pub fn from_bytes(bytes: [u8; 24]) -> Self {
        let part = |start: usize| u64::from_be_bytes(std::array::from_fn(|at| bytes[start + at]));
        Self { node: part(0), incarnation: part(8), counter: part(16) }
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.node, self.incarnation, self.counter)
    }
}

/// The unit of locking. The key need not exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Key {
    #[prost(uint32, tag = "1")]
    pub db: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub name: Bytes,
}

impl Key {
    pub fn slot(&self) -> u16 {
        storage::slot_of(&self.name)
    }
}

/// An entry in the log of a shard.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Position {
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// One command that runs in one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Step {
    #[prost(uint32, tag = "1")]
    pub db: u32,
    /// The command. A step without one only takes its locks, and replies `OK`.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub args: Vec<Bytes>,
    /// Every key that the command may read or write. A command that lists keys has none.
    #[prost(message, repeated, tag = "3")]
    pub keys: Vec<Key>,
    /// The only source of its randomness.
    #[prost(uint64, tag = "4")]
    pub seed: u64,
    /// Whether it is stored, and runs again at the commit.
    #[prost(bool, tag = "5")]
    pub writes: bool,
    /// Whether a full disk or `storage.data_bytes_max` refuses it.
    #[prost(bool, tag = "6")]
    pub may_grow: bool,
}

impl Step {
    /// The step for a request. The caller adds keys in other databases, as for `MOVE` and `COPY`.
    pub fn of(db: u32, command: &Command, args: Vec<Bytes>) -> Self {
        let keys = command.keys_of(&args).map(|(name, _)| Key { db, name: name.clone() }).collect();
        let writes = command.is_write();
        let may_grow = writes && command.is_denied_on_oom();
        Self { db, args, keys, seed: rand::random(), writes, may_grow }
    }

    pub fn lock(key: Key) -> Self {
        Self { db: key.db, keys: vec![key], ..Self::default() }
    }
}

/// Locks keys, runs steps without keeping their effects, and promises that a commit will repeat them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prepare {
    #[prost(message, required, tag = "1")]
    pub id: TxnId,
    /// The shard that decides the outcome.
    #[prost(uint32, tag = "2")]
    pub primary: u32,
    /// The number of earlier `Prepare` messages of this attempt that this shard has accepted.
    #[prost(uint32, tag = "3")]
    pub round: u32,
    /// Orders conflicting transactions; the lower one is older. All attempts of a request share it.
    #[prost(uint64, tag = "4")]
    pub ticket: u64,
    /// The slot at which the coordinator expects the shard's range to end.
    #[prost(uint32, tag = "5")]
    pub end: u32,
    /// See [`Item::user`].
    #[prost(uint64, tag = "6")]
    pub user: u64,
    /// See [`Item::author`].
    #[prost(uint64, tag = "7")]
    pub author: u64,
    /// Checked and locked in round 0.
    #[prost(message, repeated, tag = "8")]
    pub watches: Vec<Watch>,
    #[prost(message, repeated, tag = "9")]
    pub steps: Vec<Step>,
}

/// The commit point. The primary accepts `last`, applies all its steps and records the outcome, or does nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Decide {
    /// The primary's last round. It may be the first, and may have no steps.
    #[prost(message, required, tag = "1")]
    pub last: Prepare,
    /// The other participants. It is empty if they only read; then no record is stored.
    #[prost(uint32, repeated, tag = "2")]
    pub others: Vec<u32>,
    /// How many of them change data.
    #[prost(uint32, tag = "3")]
    pub parts: u32,
    #[prost(message, optional, tag = "4")]
    pub numbered: Option<Numbered>,
}

/// The session entry of a numbered write, which is stored atomically with the decision.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Numbered {
    #[prost(uint64, tag = "1")]
    pub session: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The hash of the client's request.
    #[prost(uint64, tag = "3")]
    pub hash: u64,
    /// The client's reply, in [`resp::Protocol::Node`].
    #[prost(bytes = "bytes", tag = "4")]
    pub reply: Bytes,
}

/// Applies the steps of a decided transaction, and releases its locks. An unknown ID changes nothing.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Commit {
    #[prost(message, required, tag = "1")]
    pub id: TxnId,
    /// The number of shards in which the transaction changes data, for the change feed.
    #[prost(uint32, tag = "2")]
    pub parts: u32,
}

/// Deletes the records of transactions that all participants have committed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Forget {
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<TxnId>,
}

/// Keeps new transactions out of a shard. Those that hold locks there continue.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Pause {
    /// A random number that is used for one pause only.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// After this time, the next transaction ends the pause.
    #[prost(uint64, tag = "2")]
    pub lease_ms: u64,
    /// A renewal never restarts a pause that has ended.
    #[prost(bool, tag = "3")]
    pub is_renewal: bool,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Verb {
    #[prost(message, tag = "1")]
    Prepare(Prepare),
    #[prost(message, tag = "2")]
    Decide(Decide),
    #[prost(message, tag = "3")]
    Commit(Commit),
    /// Discards an intent and releases its locks. An unknown ID changes nothing.
    #[prost(message, tag = "4")]
    Abort(TxnId),
    /// Asks the primary for the outcome. An undecided transaction is aborted.
    #[prost(message, tag = "5")]
    Resolve(TxnId),
    #[prost(message, tag = "6")]
    Forget(Forget),
    #[prost(message, tag = "7")]
    Pause(Pause),
    /// Ends the pause with this ID.
    #[prost(uint64, tag = "8")]
    Resume(u64),
    /// Removes the reservations of this ticket, whose request has ended.
    #[prost(uint64, tag = "9")]
    Withdraw(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    #[prost(oneof = "Verb", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub verb: Option<Verb>,
    /// A restore may include this message only if it includes these entries. Apply ignores them.
    #[prost(message, repeated, tag = "15")]
    pub after: Vec<Position>,
}

impl Message {
    pub fn new(verb: Verb, after: Vec<Position>) -> Self {
        Self { verb: Some(verb), after }
    }

    pub fn item(&self) -> Item {
        users::own_item(vec![NAME.into(), self.encode_to_vec().into()])
    }

    /// Whether an item is a message. For a client's item, this is one comparison.
    #[inline]
    pub fn is_in(item: &Item) -> bool {
        payload(item).is_some()
    }

    /// The message in an item. The caller checks the feature level.
    #[inline]
    pub fn of(item: &Item) -> Option<Result<Self, ReplyError>> {
        Some(Self::decode(payload(item)?.clone()).map_err(|_| ReplyError::Syntax))
    }
}

#[inline]
fn payload(item: &Item) -> Option<&Bytes> {
    if item.user != users::SERVER {
        return None;
    }
    match &item.requests.first()?.args[..] {
        [name, payload] if *name == NAME => Some(payload),
        _ => None,
    }
}
