//! What the server of Redis clients, and this node as a client of others, ask the configuration for.

use super::live::Live;
use std::time::Duration;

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

    /// What a request may be.
    pub fn resp_limits(&self) -> resp::Limits {
        let config = self.now();
        resp::Limits {
            bulk_bytes_max: config.server.bulk_bytes_max.as_usize(),
            request_bytes_max: config.server.query_buffer_bytes_max.as_usize(),
            ..resp::Limits::default()
        }
    }
}
