//! Detects mistakes in the addresses that a node advertises or joins.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::sleep;

use talus_base::config::Config;
use talus_base::tls;
use talus_server::Server;

/// A DNS record or a port mapping may appear shortly after the process starts.
const ATTEMPTS_BEFORE_WARNING: u32 = 4;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LATER_PAUSE: Duration = Duration::from_secs(10);

/// Warns if the advertised client address accepts no connection. This is no error, because a node behind NAT may be
/// unable to reach its own public address. Peers check the Raft address with their probes.
pub(crate) async fn check_advertised(server: Arc<Server>) {
    let config = server.config.config();
    if config.node.advertise.is_empty() {
        return;
    }
    let (address, mut failures) = (config.advertised().resp, 0);
    let port = if config.advertises_tls() { config.tls.port } else { config.server.port };
    while let Err(error) = tls::connect(&address).await {
        failures += 1;
        if failures == ATTEMPTS_BEFORE_WARNING {
            tracing::warn!(
                "cannot connect to the advertised address {address}: {error}; clients are sent \
                 there, so correct node.advertise (--advertise) or server.bind, or forward that \
                 address to port {port}"
            );
        }
        sleep(if failures < ATTEMPTS_BEFORE_WARNING { FIRST_PAUSE } else { LATER_PAUSE }).await;
    }
    if failures >= ATTEMPTS_BEFORE_WARNING {
        tracing::info!("the advertised address {address} now accepts connections");
    }
}

/// Whether `address` leads to a port of this node, and to no other host.
pub(crate) async fn is_own(address: &str, config: &Config) -> bool {
    let Ok(targets) = lookup_host(address).await.map(Vec::from_iter) else { return false };
    let bindings = [config.resp_bindings(), config.tls_bindings(), config.rpc_bindings()].concat();
    let bound = Vec::from_iter(bindings.iter().map(|it| it.address).chain(config.http_address()));
    let is_bound = |target: &SocketAddr| bound.iter().any(|it| accepts(*it, *target));
    targets.iter().any(is_bound) && targets.iter().all(|it| is_bound(it) || it.ip().is_loopback())
}

/// Whether a listener on `bound` receives the connections to `target`.
fn accepts(bound: SocketAddr, target: SocketAddr) -> bool {
    // Only an address of this host can be bound.
    let is_local = || std::net::UdpSocket::bind((target.ip(), 0)).is_ok();
    let is_wildcard = bound.ip().is_unspecified() && bound.is_ipv4() == target.is_ipv4();
    bound == target || (bound.port() == target.port() && is_wildcard && is_local())
}
