//! The keyspace on disk and in memory: what log entries change and commands read.
//!
//! A [`Store`] is one replica of one shard: a RocksDB with a tier of memory in front of it. A
//! committed entry is published in memory at once; RocksDB follows behind, in sorted bulk
//! ([`Store::drain`]). That is safe because the log of consensus is the write-ahead log: after a
//! crash the store is in the state after some entry, says which ([`Store::applied`]), and the
//! entries after it are applied again.
//!
//! ```text
//!   View, Txn       what commands see
//!   Snapshot        the same for a reader who takes long
//!   overlay         changes of the one open transaction
//!   dirty tables    committed, not yet in RocksDB
//!   cache           clean rows, bounded, shared by the stores of a node
//!   RocksDB         column families meta, chunks, pages, system
//! ```
//!
//! Invariants
//! * Effects and applied record are in one write batch; all column families are flushed together.
//! * Replicas that applied the same entries answer alike and have the same [`Store::digest`],
//!   however the entries were batched and whenever they were drained.
//! * Whether a key has expired is decided by log time alone.
//! * An [`Error`] either answers a client and changed nothing, or ends this node.
//!
//! README.md describes the bytes on disk.

mod ahead;
mod backlog;
mod batches;
mod blob;
mod blocks;
mod cache;
mod calls;
mod checkpoint;
mod collect;
mod collections;
mod core;
mod cursors;
mod damage;
mod dead;
mod digest;
mod draft;
mod drain;
mod effects;
mod engine;
mod error;
mod expiry;
mod fetch;
mod filter;
mod foreign;
mod format1;
mod garbage;
mod header;
mod keys;
mod layout;
mod limits;
mod lineage;
mod load;
mod locks;
mod mirror;
mod options;
mod ordered;
mod overlay;
mod pace;
mod prefetch;
mod publish;
mod read_state;
mod replay;
mod retained;
mod rocks;
mod room;
mod root;
mod row;
mod sample;
mod scan;
mod share;
mod slot;
mod slots;
mod snapshot;
mod sorted;
mod staging;
mod stats;
mod steps;
mod store;
mod stored_keys;
mod strings;
mod suspend;
mod table;
mod temporary;
mod touched;
mod txn;
mod usage;
mod vacant;
mod view;
mod walk;

pub use ahead::Lookup;
pub use backlog::{After, Backlog, Record};
pub use batches::BATCHED_KEYS_MIN;
pub use blob::Blob;
pub use cache::CacheStats;
pub use calls::Calls;
pub use checkpoint::Checkpointer;
pub use collections::{
    Consumer, Fields, Group, Hash, HashMut, List, ListMut, Pending, Set, SetMut, SortedSet,
    SortedSetMut, Stream, StreamFacts, StreamId, StreamMut,
};
#[doc(hidden)]
pub use collections::{FieldEdit, FieldState, Idempotency};
#[doc(hidden)]
pub use damage::{damaged_stores, is_damage};
pub use digest::{Digest, Digester};
pub use effects::{Effect, ExpiredField};
pub use engine::{EngineStats, Level};
pub use error::{Error, Fault, Result};
#[doc(hidden)]
pub use fetch::Fetched;
#[doc(hidden)]
pub use format1::Format1Store;
pub use header::{Encoding, FieldDeadlines, Header, Kind};
pub use limits::{Limit, Limits};
pub use options::{Budget, INLINE_BYTES_MAX, OPEN_FILES_MAX, Options, Shared};
pub use prefetch::PREFETCHED_MAX;
pub use root::FIRST_LEVEL;
pub use scan::{Walk, cursor_of_slot, slot_of_cursor};
pub use slot::{SLOTS, slot_of, slots_between};
pub use snapshot::Snapshot;
pub use stats::{DbStats, Stats};
pub use steps::{Quota, Resource, RowInFile, Steps};
pub use store::Store;
pub use strings::LongString;
pub use touched::{Change, EXPIRED, Message, Touched};
pub use txn::{Restrictions, Savepoint, Txn, TxnRng};
pub use usage::Usage;
pub use view::{Lookups, Misses, View};

/// Large JSON documents.
#[doc(hidden)]
pub mod json {
    pub use crate::collections::document::{Branch, BranchMut, Child, Node, Shape, is_large};
}

/// Support for cross-shard transactions.
#[doc(hidden)]
pub mod transactions {
    pub use crate::draft::Draft;
    pub use crate::locks::{Holder, KeyScope};
    pub use crate::mirror::{INTENTS, RECORDS, ROWS};
    pub use crate::replay::Conditions;
}

/// Milliseconds since 1970, or a span of them.
pub type Millis = u64;

/// No string may be longer than this.
pub const STRING_BYTES_MAX: u64 = 512 << 20;
