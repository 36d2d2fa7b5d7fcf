//! Accepts connections.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use super::Connection;
use super::socket::Socket;
use crate::Server;
use talus_base::config::files::HANDSHAKES_MAX;

/// Binds one address for clients.
///
/// # Errors
/// When the address is taken or not this machine's.
pub fn bind(address: SocketAddr, backlog: u32) -> io::Result<std::net::TcpListener> {
    let socket = socket2::Socket::new(
        socket2::Domain::for_address(address),
        socket2::Type::STREAM,
        Some(socket2::Protocol::TCP),
    )?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Serves the connections that a listener accepts, for as long as the process runs.
pub async fn serve(server: Arc<Server>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => welcome(&server, stream.into(), address),
            Err(error) => {
                // Out of descriptors, mostly: closing connections will help, a busy loop will not.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// The same for clients that speak TLS.
pub async fn serve_tls(server: Arc<Server>, listener: TcpListener) {
    let tls = Arc::clone(&server.tls);
    let handshake = move |stream| Arc::clone(&tls).accept_client(stream);
    let mut clients = talus_base::tls::accept(listener, HANDSHAKES_MAX, "a client", handshake);
    while let Some(client) = clients.recv().await {
        welcome(&server, client.stream.into(), client.address);
    }
}

fn welcome(server: &Arc<Server>, socket: Socket, address: SocketAddr) {
    server.telemetry.counters.connections_received.increment();
    if let Some(reason) = refusal(server, address) {
        server.telemetry.counters.connections_rejected.increment();
        tokio::spawn(refuse(socket, reason));
        return;
    }
    let stream = socket.tcp();
    if let Err(error) = configure(server, stream) {
        tracing::debug!(%error, %address, "cannot configure a connection");
        return;
    }
    let Ok(local_address) = stream.local_addr() else { return };
    let client = server.clients.add(address, local_address, stream.as_raw_fd());
    tokio::spawn(Connection::new(Arc::clone(server), socket, client).run());
}

const PROTECTED: &str = "-DENIED Talus is running in protected mode because protected mode is \
     enabled and no password is set for the default user. In this mode connections are only \
     accepted from the loopback interface. Set server.password, or server.protected_mode = \
     false if the network is trusted.\r\n";

/// The error for a client at an address, as it is written, if that is not let in.
pub(crate) fn refusal(server: &Server, address: SocketAddr) -> Option<&'static str> {
    let config = server.config.config();
    if server.clients.len() >= config.server.clients_max as usize {
        return Some("-ERR max number of clients reached\r\n");
    }
    (!address.ip().to_canonical().is_loopback() && server.is_protected()).then_some(PROTECTED)
}

async fn refuse(mut socket: Socket, reason: &'static str) {
    // The client may be gone already. If not, a new socket takes so little at once.
    let _ = socket.pass(None, reason.as_bytes()).await;
    socket.close();
}

fn configure(server: &Server, stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let idle = server.config.config().server.keepalive_s.duration().min(KEEPALIVE_MAX);
    if !idle.is_zero() {
        let keepalive = TcpKeepalive::new().with_time(idle).with_interval(idle / 3 + MINIMUM);
        SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    }
    Ok(())
}

/// The longest time that Linux takes; Redis's setting takes longer ones.
const KEEPALIVE_MAX: Duration = Duration::from_secs(32_767);
/// Keeps the probes' interval above zero.
const MINIMUM: Duration = Duration::from_secs(1);
