//! The messages, votes and stored state of cross-shard transactions; see `docs/design/transactions.md`.
//!
//! These formats are part of the log and the store from feature level 5. Fields may only be added.

pub mod errors;
mod messages;
pub mod rows;
#[cfg(test)]
mod tests;
mod vote;

pub use messages::{
    Commit, Decide, Forget, Key, Message, Numbered, Pause, Position, Prepare, Step, TxnId, Verb,
};
pub use vote::{Accepted, Vote};
