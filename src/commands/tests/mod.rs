//! Commands on a store, without a server: the rows, and a few edges. The golden scripts are run in
//! this way by `tests/golden.rs`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod bloom;
mod bulk;
mod dumps;
mod effects;
mod field_events;
mod hashes;
mod hyperloglog;
mod json;
mod json_large;
mod keyspace;
mod lists;
mod new_options;
mod pieces;
mod pika;
mod redis_version;
mod rows;
mod scripting;
mod sets;
mod sketches;
mod sorted_sets;
mod spanning;
mod streams;
mod streams_level5;

use keyspace::Keyspace;
