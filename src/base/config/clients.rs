//! What the server of Redis clients, and this node as a client of others, ask the configuration for.

use super::live::Live;
use std::time::Duration;

/// What a write may contain in addition to one argument of the maximum size.
const WRITE_OVERHEAD_BYTES: usize = 1 << 20;
/// Memory for the bookkeeping of one decoded argument.
const ARGUMENT_BYTES: usize = 48;

impl Live {
    /// Connections at a time.
    pub fn maxclients(&self) -> usize {
        self.now().server.clients_max as usize
    }

    /// What all clients together may hold.
    pub fn clients_bytes_max(&self) -> usize {
        let config = self.now();
        let max = config.limits.clients_bytes_max;
        let portion = config.limits.clients_portion.of(config.storage.data_bytes_max);
        if portion.0 == 0 { max } else { max.min(portion) }.as_usize()
    }

    /// User and password for other nodes, if there is a password.
    pub fn peer_login(&self) -> Option<[String; 2]> {
        let config = self.now();
        let passwords = [&config.node.peer_password, &config.server.password];
        let password = passwords.into_iter().find(|password| !password.is_empty())?;
        let user =
            if config.node.peer_user.is_empty() { "default" } else { &config.node.peer_user };
        Some([user.to_owned(), password.clone()])
    }

    /// Whether clients from elsewhere are refused while there is no password.
    pub fn protected_mode(&self) -> bool {
        self.now().server.protected_mode
    }

    /// After how many idle seconds a connection is probed; 0 is never.
    pub fn tcp_keepalive_s(&self) -> u64 {
        self.now().server.keepalive_s.0
    }

    /// How long a client may be idle, if there is a limit.
    pub fn client_timeout(&self) -> Option<Duration> {
        let timeout = self.now().server.idle_timeout_s;
        (timeout.0 > 0).then(|| timeout.duration())
    }

    /// The maximum size of a write or transaction, depending on whether the feature level allows fragments.
    #[doc(hidden)]
    pub fn write_bytes_max(&self, has_fragments: bool) -> usize {
        let config = self.now();
        let entry = config.raft.entry_bytes_max.as_usize();
        if has_fragments && !self.has_explicit_entry_limit() {
            entry.max(config.server.bulk_bytes_max.as_usize() + WRITE_OVERHEAD_BYTES)
        } else {
            entry
        }
    }

    /// Fails if a write exceeds [`Self::write_bytes_max`].
    #[doc(hidden)]
    pub fn check_write_size(
        &self,
        has_fragments: bool,
        bytes: usize,
    ) -> Result<(), resp::ReplyError> {
        let limit = self.write_bytes_max(has_fragments);
        let remedy = match has_fragments {
            _ if bytes <= limit => return Ok(()),
            _ if self.has_explicit_entry_limit() => "raise raft.entry_bytes_max",
            true => "raise proto-max-bulk-len (at most 512mb)",
            false => "finalize the upgrade, until which raft.entry_bytes_max applies",
        };
        Err(resp::ReplyError::Raw(format!(
            "ERR the request is too large for the log: the limit is {limit} bytes; split it or {remedy}"
        )))
    }

    /// What a request may be.
    pub fn resp_limits(&self) -> resp::Limits {
        let config = self.now();
        let (bulk_bytes_max, defaults) =
            (config.server.bulk_bytes_max.as_usize(), resp::Limits::default());
        resp::Limits {
            bulk_bytes_max,
            args_max: defaults.args_max.max(bulk_bytes_max / ARGUMENT_BYTES),
            request_bytes_max: config.server.query_buffer_bytes_max.as_usize(),
            ..defaults
        }
    }
}
