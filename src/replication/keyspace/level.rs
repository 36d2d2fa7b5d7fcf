//! Feature level: by which rules the log is applied.
//!
//! It is a part of the replicated state, so that an entry means the same to every version that runs
//! in a cluster. It rises by an entry of its own, which the leader proposes once every member has
//! told that it knows the new rules (`src/node/maintenance/level.rs`). Should one go back to an older version
//! after that, it stops here.

use std::io;

use bytes::Bytes;
use prost::Message;
use proto::log::v1::Entry;
use storage::Txn;

use talus_commands::feature_level;

/// Whether this version knows the rules of a level.
///
/// # Errors
/// When it does not, and must stop.
pub fn check(level: u32) -> io::Result<()> {
    match feature_level() {
        known if level <= known => Ok(()),
        known => Err(io::Error::other(format!(
            "the data needs a newer talus: feature level {level}, this version knows {known}"
        ))),
    }
}

/// The entry from which on the rules of `level` hold.
pub fn entry(level: u32) -> Bytes {
    // It is the first entry of a new cluster, whose seed becomes that of its hashes.
    Entry { level, seed: rand::random(), ..Entry::default() }.encode_to_vec().into()
}

/// Goes on by the rules that an entry brings, if it does.
pub(super) fn rise(txn: &mut Txn<'_>, to: u32) -> io::Result<()> {
    if to > txn.level() {
        check(to)?;
        txn.set_level(to);
    }
    Ok(())
}
