//! Recognizes requests that come directly from a process on this host.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::extract::Request;
use axum::http::{HeaderValue, header};
use talus_base::config::address::host_and_port;

/// Prefixes of the headers that proxies, tunnels and service meshes add.
const PROXY_HEADERS: &[&str] = &[
    "cf-connecting-ip",
    "forwarded",
    "l5d-",
    "true-client-ip",
    "via",
    "x-client-ip",
    "x-envoy-",
    "x-forwarded",
    "x-original-",
    "x-real-ip",
];

/// Istio's sidecar connects from this address, and adds no headers to traffic that it treats as plain TCP.
const SIDECAR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);

/// Whether a request shows signs of a proxy. Not every proxy leaves any.
fn is_forwarded(address: SocketAddr, request: &Request) -> bool {
    let is_from_proxy = |name: &str| PROXY_HEADERS.iter().any(|prefix| name.starts_with(prefix));
    address.ip().to_canonical() == SIDECAR
        || request.headers().keys().any(|name| is_from_proxy(name.as_str()))
}

/// `Host` must be `localhost` or an IP address, because DNS rebinding can point any other name at this host.
pub fn is_local(address: SocketAddr, request: &Request) -> bool {
    let is_own = |(host, _): (String, u16)| host == "localhost" || host.parse::<IpAddr>().is_ok();
    let names_own = |host: &HeaderValue| {
        host.to_str().ok().and_then(|host| host_and_port(host, 0)).is_some_and(is_own)
    };
    address.ip().to_canonical().is_loopback()
        && request.headers().get(header::HOST).is_none_or(names_own)
        && !is_forwarded(address, request)
}

/// The caller's address for protected mode. It is unspecified behind a local proxy.
pub fn caller(address: SocketAddr, request: &Request) -> SocketAddr {
    match address.ip().to_canonical().is_loopback() && is_forwarded(address, request) {
        true => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
        false => address,
    }
}
