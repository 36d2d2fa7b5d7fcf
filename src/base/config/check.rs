//! What must hold between settings.

use super::address::{HTTP_ABOVE, RPC_ABOVE, binding, host_and_port};
use super::problem::Problem;
use super::settings::Config;
use super::value::{ClientCertificates, Listen};

/// Everything about `config` that cannot work, though each value alone could.
pub fn check(config: &Config) -> Vec<Problem> {
    CHECKS.iter().filter_map(|check| check(config)).collect()
}

const CHECKS: &[fn(&Config) -> Option<Problem>] = &[
    binds,
    ports,
    tls_port,
    sentinel,
    advertise,
    join,
    replica,
    unattended,
    zones,
    elections,
    batches,
    memory,
    certificates,
    tls_policy,
    renamed_commands,
    trace,
];

fn problem(wrong: bool, message: impl Into<String>, help: impl Into<String>) -> Option<Problem> {
    wrong.then(|| Problem::new(message, help))
}

fn binds(config: &Config) -> Option<Problem> {
    let help = "server.bind takes IP addresses, '*' and '::*', each with an optional '-' before it";
    if config.server.bind.0.is_empty() {
        return problem(true, "server.bind is empty", help);
    }
    let wrong = config.server.bind.0.iter().find(|word| binding(word, 0).is_none())?;
    problem(true, format!("server.bind: '{wrong}' is not an address"), help)
}

fn ports(config: &Config) -> Option<Problem> {
    let resp = config.client_port();
    if resp == 0 {
        return problem(
            true,
            "server.port is 0, and so is tls.port",
            "set at least one of them so that clients can connect",
        );
    }
    let is_too_high = |above: u16| resp.checked_add(above).is_none();
    let message =
        |above: u16, whom: &str| format!("no port {above} above server.port {resp} for {whom}");
    if config.raft.port == 0 && is_too_high(RPC_ABOVE) {
        return problem(true, message(RPC_ABOVE, "other nodes"), "set raft.port");
    }
    if config.admin.listen == Listen::Auto && is_too_high(HTTP_ABOVE) {
        return problem(true, message(HTTP_ABOVE, "HTTP"), "set admin.listen");
    }
    let rpc = config.rpc_port();
    let http = config.http_address().map_or(0, |address| address.port());
    let message = "Redis clients, HTTP and other nodes need a port each";
    let twice = resp == rpc || resp == http || rpc == http;
    problem(twice, message, format!("they are {resp} (server), {http} (admin), {rpc} (raft)"))
}

fn tls_port(config: &Config) -> Option<Problem> {
    let port = config.tls.port;
    let http = config.http_address().map_or(0, |address| address.port());
    let is_taken = port != 0
        && [config.server.port, config.server.sentinel_port, config.rpc_port(), http]
            .contains(&port);
    let help = "choose another one, or serve TLS alone with server.port = 0";
    problem(is_taken, format!("tls.port {port} conflicts with another port of this node"), help)
}

fn sentinel(config: &Config) -> Option<Problem> {
    let (name, port) = (&config.server.sentinel_name, config.server.sentinel_port);
    if name.is_empty() || name.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return problem(true, "server.sentinel_name must be one word", "as in mymaster");
    }
    let http = config.http_address().map(|address| address.port());
    let is_taken = [Some(config.server.port), Some(config.rpc_port()), http].contains(&Some(port));
    let message = format!("server.sentinel_port {port} conflicts with another port of this node");
    problem(
        port != 0 && is_taken,
        message,
        "choose another port, or set it to 0 and point Sentinel clients at server.port",
    )
}

fn advertise(config: &Config) -> Option<Problem> {
    let text = &config.node.advertise;
    let right = text.is_empty() || host_and_port(text, config.server.port).is_some();
    problem(
        !right,
        format!("node.advertise: '{text}' is not HOST or HOST:PORT"),
        "as in 10.0.0.1:6379",
    )
}

fn join(config: &Config) -> Option<Problem> {
    let wrong = config.node.join.0.iter().find(|text| host_and_port(text, 6379).is_none())?;
    problem(true, format!("node.join: '{wrong}' is not HOST:PORT"), "as in 10.0.0.1:6379")
}

fn replica(config: &Config) -> Option<Problem> {
    let alone = config.node.replica && config.node.join.0.is_empty();
    problem(alone, "a replica needs a cluster to join", "set node.join (--join HOST:PORT)")
}

fn unattended(config: &Config) -> Option<Problem> {
    let alone = config.node.unattended && config.node.join.0.is_empty();
    problem(
        alone,
        "node.unattended needs node.join",
        "list all nodes in node.join, including this one",
    )
}

fn zones(config: &Config) -> Option<Problem> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let zones = [("node.zone", &config.node.zone), ("node.leader_zone", &config.node.leader_zone)];
    let (setting, zone) =
        zones.into_iter().find(|(_, zone)| zone.len() > 63 || !zone.chars().all(is_allowed))?;
    let message = format!("{setting}: '{}' is not a zone name", zone.escape_debug());
    problem(true, message, "use up to 63 letters, digits, '-', '_' and '.', as in eu-west-1a")
}

fn elections(config: &Config) -> Option<Problem> {
    let raft = &config.raft;
    let (min, max) = (raft.election_timeout_min_ms.0, raft.election_timeout_max_ms.0);
    let message = "raft.election_timeout_min_ms must be below raft.election_timeout_max_ms";
    problem(min >= max, message, format!("they are {min} and {max}")).or_else(|| {
        let beat = raft.heartbeat_ms.0;
        let message = "raft.election_timeout_min_ms must be at least twice raft.heartbeat_ms";
        problem(min < 2 * beat, message, format!("they are {min} and {beat}"))
    })
}

fn batches(config: &Config) -> Option<Problem> {
    let raft = &config.raft;
    let message = "raft.batch_bytes_max must not exceed raft.entry_bytes_max";
    problem(
        raft.batch_bytes_max > raft.entry_bytes_max,
        message,
        "each batch must fit into one log entry",
    )
}

fn memory(config: &Config) -> Option<Problem> {
    let bytes = config.storage.memory_bytes.0;
    let message = "storage.memory_bytes must be at least 32mb, or 0";
    problem((1..MEMORY_BYTES_MIN).contains(&bytes), message, "0 uses 25% of the available memory")
}

/// With less, not even the write buffers find room.
const MEMORY_BYTES_MIN: u64 = 32 << 20;

fn trace(config: &Config) -> Option<Problem> {
    let is_http = |url: url::Url| ["http", "https"].contains(&url.scheme());
    let is_wrong = !url::Url::parse(&config.trace.url()?).is_ok_and(is_http);
    let message = format!("trace.endpoint: '{}' is not an HTTP URL", config.trace.endpoint);
    problem(is_wrong, message, "as in http://localhost:4318")
}

fn certificates(config: &Config) -> Option<Problem> {
    const HELP: &str = "`talus tls init` makes a CA and certificates";
    let tls = &config.tls;
    let files = [&tls.cert_file, &tls.key_file].map(|file| !file.is_empty());
    let shows = tls.port != 0 || tls.cluster || tls.http || files.contains(&true);
    let asks_clients = tls.port != 0 && tls.auth_clients != ClientCertificates::Ignored;
    let checks = asks_clients || tls.cluster || tls.replication;
    let lacks_own = shows && files.contains(&false);
    problem(lacks_own, "TLS needs both tls.cert_file and tls.key_file", HELP).or_else(|| {
        let message = "tls.auth_clients, tls.cluster and tls.replication need tls.ca_cert_file";
        problem(checks && tls.ca_cert_file.is_empty() && tls.ca_cert_dir.is_empty(), message, HELP)
    })
}

fn tls_policy(config: &Config) -> Option<Problem> {
    let message = crate::tls::Policy::of(config).err()?;
    problem(true, message, "an empty value allows everything that Talus supports")
}

fn renamed_commands(config: &Config) -> Option<Problem> {
    let entry = config.server.renamed_commands.0.iter().position(|words| words.len() != 2)? + 1;
    let message = format!(
        "entry {entry} of server.renamed_commands (rename-command) must be a command and its new name"
    );
    problem(true, message, "the new name \"\" disables the command")
}
