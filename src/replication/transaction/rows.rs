//! The system rows in which a shard keeps its transactions. Values are protobuf.
//!
//! | Row | Value |
//! |---|---|
//! | `txn/intent/`, ID | [`Intent`] |
//! | `txn/record/`, ID | [`Record`] |
//! | `txn/gate` | [`Gate`] |
//! | `txn/load` | [`Load`] |

use std::ops::ControlFlow;

use bytes::Bytes;
pub use storage::transactions::{INTENTS, RECORDS};
use storage::{Fault, Result, Txn, View};

use super::{Key, Step, TxnId};

pub const GATE: &[u8] = b"txn/gate";
pub const LOAD: &[u8] = b"txn/load";

/// A shard's prepared part of a transaction. It exists exactly as long as the locks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Intent {
    #[prost(message, required, tag = "1")]
    pub id: TxnId,
    #[prost(uint32, tag = "2")]
    pub primary: u32,
    /// The number of accepted `Prepare` messages.
    #[prost(uint32, tag = "3")]
    pub rounds: u32,
    #[prost(uint64, tag = "4")]
    pub ticket: u64,
    #[prost(uint64, tag = "5")]
    pub author: u64,
    /// The log time of round 0. All steps run at this time, with the level and limits of that moment.
    #[prost(uint64, tag = "6")]
    pub time_ms: u64,
    #[prost(uint32, tag = "7")]
    pub level: u32,
    /// In the order of [`storage::Limit::ALL`].
    #[prost(int64, repeated, tag = "8")]
    pub limits: Vec<i64>,
    /// The locked keys.
    #[prost(message, repeated, tag = "9")]
    pub keys: Vec<Key>,
    /// The steps that write.
    #[prost(message, repeated, tag = "10")]
    pub steps: Vec<Step>,
    /// A hash of each step's reply, against which the commit is verified.
    #[prost(uint64, repeated, tag = "11")]
    pub reply_hashes: Vec<u64>,
    /// The work and memory that the commit will need.
    #[prost(uint64, tag = "12")]
    pub work: u64,
    #[prost(uint64, tag = "13")]
    pub memory: u64,
    /// Whether any step changes data.
    #[prost(bool, tag = "14")]
    pub changes: bool,
}

/// The work and memory of all intents of a shard.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Load {
    #[prost(uint64, tag = "1")]
    pub work: u64,
    #[prost(uint64, tag = "2")]
    pub memory: u64,
}

/// The primary's proof that a transaction has committed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    #[prost(message, required, tag = "1")]
    pub id: TxnId,
    /// The other participants.
    #[prost(uint32, repeated, tag = "2")]
    pub others: Vec<u32>,
    /// See [`super::Commit::parts`].
    #[prost(uint32, tag = "3")]
    pub parts: u32,
    /// The log index and log time of the decision.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    #[prost(uint64, tag = "5")]
    pub time_ms: u64,
}

/// What keeps transactions from taking locks in a shard, apart from other locks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Gate {
    /// For each node, the highest ID that was resolved here without being known.
    #[prost(message, repeated, tag = "1")]
    pub fences: Vec<TxnId>,
    #[prost(message, repeated, tag = "2")]
    pub pauses: Vec<Lease>,
    #[prost(message, repeated, tag = "3")]
    pub reservations: Vec<Reservation>,
}

/// A pause. No transaction has begun in the shard for as long as it has been listed, even after `until_ms`.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Lease {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

/// Keeps younger transactions away from a key that an older one is waiting for.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Reservation {
    #[prost(uint64, tag = "1")]
    pub key_hash: u64,
    #[prost(uint64, tag = "2")]
    pub ticket: u64,
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
}

impl Gate {
    /// Whether an attempt may no longer begin with this shard as its primary.
    pub fn is_fenced(&self, id: TxnId) -> bool {
        self.fences.iter().any(|fence| fence.node == id.node && id <= *fence)
    }

    /// Excludes an attempt, and all earlier ones of its node.
    pub fn fence(&mut self, id: TxnId) {
        match self.fences.iter_mut().find(|fence| fence.node == id.node) {
            Some(fence) => *fence = id.max(*fence),
            None => self.fences.push(id),
        }
    }

    pub fn has_pause(&self, id: u64) -> bool {
        self.pauses.iter().any(|pause| pause.id == id)
    }
}

/// The name of a row under [`INTENTS`] or [`RECORDS`].
pub fn name(prefix: &[u8], id: TxnId) -> Vec<u8> {
    [prefix, &id.to_bytes()[..]].concat()
}

pub fn intent(view: &View<'_>, id: TxnId) -> Result<Option<Intent>> {
    view.system(&name(INTENTS, id))?.map(decode).transpose()
}

pub fn record(view: &View<'_>, id: TxnId) -> Result<Option<Record>> {
    view.system(&name(RECORDS, id))?.map(decode).transpose()
}

pub fn gate(view: &View<'_>) -> Result<Gate> {
    decode(view.system(GATE)?.unwrap_or_default())
}

pub fn load(view: &View<'_>) -> Result<Load> {
    decode(view.system(LOAD)?.unwrap_or_default())
}

/// Writes a row, or deletes it if its value is empty.
pub fn put(txn: &mut Txn<'_>, name: &[u8], value: &impl prost::Message) {
    match &value.encode_to_vec()[..] {
        [] => txn.delete_system(name),
        value => txn.put_system(name, value),
    }
}

pub fn intent_count(view: &View<'_>) -> Result<u64> {
    let mut count = 0;
    view.for_each_system(INTENTS, |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    Ok(count)
}

pub fn intents(view: &View<'_>) -> Result<Vec<Intent>> {
    all(view, INTENTS)
}

pub fn records(view: &View<'_>) -> Result<Vec<Record>> {
    all(view, RECORDS)
}

fn all<T: prost::Message + Default>(view: &View<'_>, prefix: &[u8]) -> Result<Vec<T>> {
    let mut values = Vec::new();
    view.for_each_system(prefix, |_, value| {
        values.push(Bytes::copy_from_slice(value));
        ControlFlow::Continue(())
    })?;
    values.into_iter().map(decode).collect()
}

fn decode<T: prost::Message + Default>(value: Bytes) -> Result<T> {
    T::decode(value)
        .map_err(|why| Fault::Damaged { what: "transaction row", detail: why.to_string() }.into())
}
