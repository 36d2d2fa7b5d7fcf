//! The ways in: from files of Redis, from any server that knows SCAN, and live from one that knows PSYNC.
//!
//! ```text
//! RDB ─────────────────────────┐           ┌→ remote: a running cluster, as its client
//! AOF → a store of its own ─┬→ records → import ─→ local: a store from which one is founded
//! SCAN ─────────────────────┘
//! PSYNC → records, then commands → follow → the log, with the offset that they reach
//! ```
//! All of it blocks, and runs in the command line; `follow` alone on threads of the leader. `verify` reads two servers
//! as `scan` reads one.
//!
//! Invariants
//! * No more is held than a batch, a string or a transaction, however large the data is.
//! * What does not arrive is counted and named, or ends the work with an error.
//! * An error of the kind `InvalidData` would be the same at another try.

/// A request of words of any of the types that are a [`Word`].
macro_rules! request {
    ($($word:expr),+ $(,)?) => {
        vec![$($crate::Word::word(&$word)),+]
    };
}

pub mod aof;
mod commands;
mod connection;
mod credentials;
pub mod dataset;
mod endpoint;
pub mod follow;
mod import;
pub mod input;
mod local;
mod omissions;
mod pika;
mod plan;
mod progress;
mod remote;
mod requests;
pub mod scan;
mod server;
pub mod source;
#[cfg(test)]
mod tests;
pub mod topology;
mod values;
pub mod verify;

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[doc(hidden)]
pub use commands::Commands;
pub use connection::Connection;
pub use credentials::Keyring;
pub use endpoint::Endpoint;
pub use import::{DryRun, Import, OnConflict, Report, Selection, Target, Throttle};
pub use local::Local;
pub use omissions::Omissions;
pub use plan::{Cluster, Plan, Stage};
pub use progress::{Cutover, Phase, Progress, Source, Status, Stream, Transition};
pub use remote::Remote;

/// What can be a word of a request.
trait Word {
    fn word(&self) -> Bytes;
}

impl Word for Bytes {
    fn word(&self) -> Bytes {
        self.clone()
    }
}

impl Word for &'static str {
    fn word(&self) -> Bytes {
        Bytes::from(*self)
    }
}

impl Word for &Bytes {
    fn word(&self) -> Bytes {
        Bytes::clone(self)
    }
}

macro_rules! words_as_displayed {
    ($($type:ty),*) => {$(
        impl Word for $type {
            fn word(&self) -> Bytes {
                self.to_string().into()
            }
        }
    )*};
}

words_as_displayed!(String, u32, u64, usize, storage::StreamId);

/// A count of items, with the first few as examples.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tally {
    /// The total number of items.
    pub count: u64,
    /// One-line descriptions of the first items.
    pub first: Vec<String>,
}

impl Tally {
    const NAMED_MAX: usize = 10;

    /// Counts one more.
    pub fn note(&mut self, what: impl Display) {
        self.count += 1;
        if self.first.len() < Self::NAMED_MAX {
            self.first.push(what.to_string());
        }
    }

    /// Counts those of another one, too.
    pub fn add(&mut self, other: Self) {
        self.count += other.count;
        self.first.extend(other.first);
        self.first.truncate(Self::NAMED_MAX);
    }

    /// Lines under a heading; none if there is nothing to tell.
    pub fn lines(&self, heading: &str) -> String {
        if self.count == 0 {
            return String::new();
        }
        let named: String = self.first.iter().map(|line| format!("  {line}\n")).collect();
        let more = if self.count > self.first.len() as u64 { "  …\n" } else { "" };
        format!("{heading}: {}\n{named}{more}", self.count)
    }
}

/// An error that another try would meet again.
fn invalid(why: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

/// Says what an error is about.
pub fn about(subject: impl Display) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{subject}: {error}"))
}
