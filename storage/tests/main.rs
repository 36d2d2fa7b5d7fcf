//! The integration tests of this crate, linked as one binary.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod crowded;
mod field_deadlines;
mod golden;
mod model;
mod scan;
mod snapshot;
mod split;
mod store;
