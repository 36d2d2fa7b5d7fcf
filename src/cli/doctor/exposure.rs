//! What other users and processes on this host can reach.

use std::os::unix::fs::PermissionsExt;

use super::Finding;
use talus_base::config::Config;

/// These findings are acceptable on a single-user host, so they do not affect the exit code.
pub const TOPIC: &str = "access";

pub fn examine(config: &Config) -> impl Iterator<Item = Finding> {
    config.http_address().map(|_| local_trust(config)).into_iter().chain(data_directory(config))
}

fn local_trust(config: &Config) -> Finding {
    let (text, fix) = match (config.admin.token.is_empty(), config.admin.trust_local) {
        (false, _) => return Finding::ok(TOPIC, "HTTP requires credentials, also from this host"),
        (true, true) => (
            "any local process, including a proxy or sidecar, can administer the cluster over HTTP",
            "set admin.trust_local = false, and set admin.token",
        ),
        (true, false) => (
            "HTTP accepts only ACL users, who cannot authorize a recovery from quorum loss",
            "set admin.token",
        ),
    };
    Finding::warning(TOPIC, text, Some(fix.into()))
}

/// Group access is not reported: the packages and Kubernetes grant it to a dedicated group.
fn data_directory(config: &Config) -> Option<Finding> {
    let dir = &config.node.data_dir;
    let mode = std::fs::metadata(dir).ok()?.permissions().mode() & 0o777;
    let text = format!("the data directory is open to all local users (mode {mode:03o})");
    let fix = format!("chmod 700 '{}'", dir.replace('\'', r"'\''"));
    (mode & 0o007 != 0).then(|| Finding::warning(TOPIC, text, Some(fix)))
}
