//! Who gets through the port for other nodes. All services are behind this one gate.
//!
//! A node that has a secret or `tls.cluster` lets in whoever passes the handshake of [`talus_base::tls`]. One
//! that has neither goes by addresses: its own machine and those of its members, or with
//! `server.protected_mode` off, all. With `raft.allow_plain` it does both.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raft::{Node, Wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

use talus_base::config::Config;
use talus_base::members::RAFT_PORT_ERROR;
use talus_base::tls::{self, refusal};
use talus_server::Server;

/// Handshakes at a time at one address. A member needs six connections.
const HANDSHAKES_MAX: usize = 32;
/// The first byte that a client of TLS sends.
const TLS_HANDSHAKE: u8 = 22;
/// The first byte of a Redis request.
const RESP_ARRAY: u8 = b'*';
/// How long somebody who is refused is told why; less than any handshake may take.
const FAREWELL_MAX: Duration = Duration::from_millis(500);

const NEEDS_PROOF: &str =
    "neither a cluster secret (raft.secret_file) nor a certificate (tls.cluster)";
const PROTECTED: &str = "in protected mode, a node on another machine needs a cluster secret \
     (raft.secret_file) or a certificate (tls.cluster); configure it on both nodes";

/// The connections that are let in.
pub(crate) fn admitted(
    server: Arc<Server>,
    listener: TcpListener,
) -> impl Stream<Item = io::Result<Box<dyn Wire>>> {
    let admit = move |stream| admit(Arc::clone(&server), stream);
    let accepted = tls::accept(listener, HANDSHAKES_MAX, "a node", admit);
    ReceiverStream::new(accepted).map(|accepted| Ok(accepted.stream))
}

async fn admit(server: Arc<Server>, mut stream: TcpStream) -> io::Result<Box<dyn Wire>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if first == [RESP_ARRAY] {
        // Closing with an unread request would reset the connection and discard the reply.
        let _request = stream.read(&mut [0; 1024]).await?;
        stream.write_all(format!("-{RAFT_PORT_ERROR}\r\n").as_bytes()).await?;
        return Err(refusal("the peer sent a Redis request to the Raft port"));
    }
    let config = server.config.config();
    if first == [TLS_HANDSHAKE] {
        if config.nodes_use_tls() {
            return server.tls.accept_node(stream).await;
        }
        // Anything but TLS tells it; silence might be a crash.
        stream.write_all(b"no TLS here\n").await?;
        return Err(refusal(format!("the peer uses TLS, but this node has {NEEDS_PROOF}")));
    }
    let (from, to) = (stream.peer_addr()?.ip(), stream.local_addr()?.ip());
    let members = server.replica.load().consensus.status().members.into_values();
    let Err(why) = judge_plain(&config, from, to, members).await else {
        return Ok(Box::new(stream));
    };
    // Whether it listens is its own affair.
    let _ = timeout(FAREWELL_MAX, turn_away(stream, why)).await;
    Err(refusal(why))
}

/// Whether a connection without TLS is let in.
async fn judge_plain(
    config: &Config,
    from: IpAddr,
    to: IpAddr,
    members: impl IntoIterator<Item = Node>,
) -> Result<(), &'static str> {
    if config.nodes_use_tls() && !config.raft.allow_plain {
        return Err(NEEDS_PROOF);
    }
    if !config.server.protected_mode || from.is_loopback() || from == to {
        return Ok(());
    }
    let found = join_all(members.into_iter().map(|member| is_at(member.rpc, from))).await;
    if found.contains(&true) { Ok(()) } else { Err(PROTECTED) }
}

async fn is_at(address: String, ip: IpAddr) -> bool {
    lookup_host(address).await.is_ok_and(|mut all| all.any(|it| it.ip() == ip))
}

/// Answers calls with the reason, in a way that every version understands.
async fn turn_away(stream: TcpStream, why: &str) -> Result<(), h2::Error> {
    let mut builder = h2::server::Builder::new();
    builder.max_concurrent_streams(16).max_header_list_size(16 << 10);
    let mut connection = builder.handshake::<_, &[u8]>(stream).await?;
    while let Some((_, mut answer)) = connection.accept().await.transpose()? {
        let status = Status::unauthenticated(format!("it refuses this node: {why}"));
        answer.send_response(status.into_http(), true)?;
        connection.graceful_shutdown();
    }
    Ok(())
}

/// What an operator should know about this node's gate and certificate.
pub(crate) fn warnings(server: &Server, node: raft::NodeId) -> impl Iterator<Item = String> {
    let config = server.config.config();
    let is_exposed = config.rpc_bindings().iter().any(|it| !it.address.ip().is_loopback());
    let plain = match config.nodes_use_tls() {
        true => {
            config.raft.allow_plain.then_some("turn raft.allow_plain off once all nodes use TLS")
        }
        false => is_exposed.then_some("set raft.secret_file or tls.cluster"),
    };
    let plain =
        plain.map(|help| format!("node {node} allows peer connections without TLS; {help}"));
    let expiry = server.tls.expires_soon().then(|| {
        format!("the certificate of node {node} has expired, or will within two weeks; replace it")
    });
    plain.into_iter().chain(expiry)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What this machine by its two addresses, that of a member, and a stranger hear.
    async fn verdicts(config: &Config) -> Vec<Result<(), &'static str>> {
        let (own, member) =
            ([10, 0, 0, 1], Node { rpc: "10.0.0.2:16379".into(), ..Node::default() });
        let judge = |from: [u8; 4]| judge_plain(config, from.into(), own.into(), [member.clone()]);
        join_all([[127, 0, 0, 1], own, [10, 0, 0, 2], [10, 0, 0, 3]].map(judge)).await
    }

    #[tokio::test]
    async fn without_tls_addresses_count_unless_a_proof_is_needed() {
        let (mut config, all_but_strangers) =
            (Config::default(), [Ok(()), Ok(()), Ok(()), Err(PROTECTED)]);
        assert_eq!(verdicts(&config).await, all_but_strangers);
        (config.tls.cluster, config.raft.allow_plain) = (true, true);
        assert_eq!(verdicts(&config).await, all_but_strangers);
        config.server.protected_mode = false;
        assert_eq!(verdicts(&config).await, [Ok(()); 4]);
        config.raft.allow_plain = false;
        assert_eq!(verdicts(&config).await, [Err(NEEDS_PROOF); 4]);
    }
}
