//! Open files: what a node needs, and what the operating system lets it have.
//!
//! Clients must never take what the log and the data need: a log that cannot open its next file
//! stops the node. So the limit is raised before anything is opened, and where it cannot be raised,
//! fewer clients are admitted.

use super::settings::Config;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Sockets of other nodes, files of a snapshot that is made or sent, and what libraries open.
const SUNDRY: u64 = 128;
/// Handshakes of TLS with Redis clients at a time, at one address.
pub const HANDSHAKES_MAX: usize = 128;
/// A node that admits fewer clients is not worth starting.
pub const CLIENTS_MIN: u32 = 16;

impl Config {
    /// Files that a node opens beside its clients' sockets.
    pub fn own_files(&self) -> u64 {
        let raft = &self.raft;
        // A snapshot is due at this size; while it is made, as much again may be written.
        let log_bytes = 2 * (raft.snapshot_log_bytes.0 + raft.log_keep_bytes.0);
        let log_files = log_bytes.div_ceil(raft.log_segment_bytes.0);
        // A backup is opened as a store, too.
        let backup_files =
            if self.backup.location.is_empty() { 0 } else { storage::OPEN_FILES_MAX };
        let data_files = self.reserved_store_files() + backup_files as u64;
        let handshakes = (self.tls_bindings().len() * HANDSHAKES_MAX) as u64;
        log_files + data_files + handshakes + u64::from(self.admin.connections_max) + SUNDRY
    }

    /// Clients give way to this many SST files. More are opened only if the hard limit allows both.
    fn reserved_store_files(&self) -> u64 {
        u64::from(self.storage.open_files_max).min(storage::OPEN_FILES_MAX as u64)
    }

    /// The limit at which all clients and the files of `stores` stores fit.
    fn wanted_files(&self, stores: u64) -> u64 {
        let others = self.own_files() - self.reserved_store_files();
        others
            + u64::from(self.server.clients_max)
            + stores * u64::from(self.storage.open_files_max)
    }

    /// Raises this process's limit of open files to what is needed, as far as that is allowed;
    /// how many clients fit then, at most `server.clients_max`.
    pub fn provide_files(&self) -> u32 {
        self.provide_files_with(0)
    }

    /// As [`Self::provide_files`], once the stores have been granted `store_files` in total.
    pub(super) fn provide_files_with(&self, store_files: u64) -> u32 {
        let own = self.own_files() + store_files.saturating_sub(self.reserved_store_files());
        let clients = self.server.clients_max;
        let limit = raise_limit(self.wanted_files(1).max(own + u64::from(clients)));
        u32::try_from(limit.saturating_sub(own)).map_or(clients, |fit| fit.min(clients))
    }

    /// The open files that the hard limit leaves for each of `stores` stores.
    pub(super) fn files_per_store(&self, stores: u64) -> u64 {
        let hard_limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        let total =
            hard_limit.saturating_sub(self.wanted_files(0)).max(self.reserved_store_files());
        (total / stores).min(self.storage.open_files_max.into())
    }
}

/// Raises the limit of a node that has so many stores more, as far as that is allowed.
pub fn provide_for_stores(config: &Config, stores: usize) {
    raise_limit(config.wanted_files(1 + stores as u64));
}

/// Raises the limit of a process that opens one store and serves nobody, as far as that is allowed.
pub fn provide_store_files() {
    raise_limit(storage::OPEN_FILES_MAX as u64 + SUNDRY);
}

/// Makes the soft limit `wanted`, or what the hard limit allows; what it is then.
fn raise_limit(wanted: u64) -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let soft = current.unwrap_or(u64::MAX);
    let target = maximum.unwrap_or(u64::MAX).min(wanted);
    if soft >= target {
        return soft;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: Some(target), maximum }) {
        Ok(()) => target,
        Err(_) => soft,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_covers_a_large_shard_without_displacing_clients() {
        let (default, mut small) = (Config::default(), Config::default());
        small.storage.open_files_max = 512;
        assert_eq!(default.own_files(), small.own_files());
        let files = default.wanted_files(1) - default.wanted_files(0);
        assert!(files * (32 << 20) >= 100 << 30, "{files} files do not hold 100 GiB");
    }
}
