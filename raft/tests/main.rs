//! The integration tests of this crate, linked as one binary.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod log_crash;
mod log_damage;
mod log_disk;
mod log_model;
mod log_suite;
mod shard;
