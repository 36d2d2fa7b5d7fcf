//! Accepts HTTP connections, and closes those that are evicted or stay silent.

use super::slots::{Lease, Slot, Slots};
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use futures::FutureExt;
use raft::Wire;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use talus_base::tls::{self, Tls};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep};

const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// A listener with a connection limit.
pub struct Limited {
    accepted: mpsc::Receiver<(Box<dyn Wire>, Lease)>,
    accepting: JoinHandle<()>,
    address: SocketAddr,
    idle_max: Duration,
}

impl Limited {
    /// At most `connections_max` at a time, each closed when nothing was read or written for `idle_max`.
    pub fn new(
        mut listener: TcpListener,
        tls: Option<Arc<Tls>>,
        connections_max: u32,
        idle_max: Duration,
    ) -> io::Result<Limited> {
        let address = listener.local_addr()?;
        let (sender, accepted) = mpsc::channel(1);
        let slots = Slots::new(connections_max as usize);
        let accepting = tokio::spawn(async move {
            loop {
                let (stream, address) = Listener::accept(&mut listener).await;
                let mut lease = slots.acquire(address).await;
                let (tls, sender) = (tls.clone(), sender.clone());
                tokio::spawn(async move {
                    if let Some(stream) = handshake(tls, stream, &mut lease).await {
                        // This fails only during shutdown.
                        let _ = sender.send((stream, lease)).await;
                    }
                });
            }
        });
        Ok(Limited { accepted, accepting, address, idle_max })
    }
}

async fn handshake(
    tls: Option<Arc<Tls>>,
    stream: TcpStream,
    lease: &mut Lease,
) -> Option<Box<dyn Wire>> {
    // This fails only if the connection is gone, which the first read notices.
    let _ = stream.set_nodelay(true);
    let Some(tls) = tls else { return Some(Box::new(stream)) };
    let outcome = tokio::select! {
        outcome = tls.accept_http(stream) => outcome,
        () = sleep(HANDSHAKE_MAX) => Err(io::ErrorKind::TimedOut.into()),
        _ = &mut lease.evicted => return None,
    };
    let client = lease.slot.address.ip();
    let log = |why: &io::Error| match tls::is_refusal(why) {
        true => tracing::warn!("rejected a connection from an HTTP client at {client}: {why}"),
        false => tracing::debug!(error = %why, %client, "no handshake with an HTTP client"),
    };
    outcome.inspect_err(log).ok()
}

impl Drop for Limited {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Listener for Limited {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        // The accept loop ends only with the process.
        let Some((stream, lease)) = self.accepted.recv().await else {
            return std::future::pending().await;
        };
        let (idle, address) = (Box::pin(sleep(self.idle_max)), lease.slot.address);
        (Connection { stream, idle, idle_max: self.idle_max, lease }, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// Where a request comes from.
#[derive(Clone)]
pub struct Peer(pub SocketAddr);

impl Connected<IncomingStream<'_, Limited>> for Slot {
    fn connect_info(stream: IncomingStream<'_, Limited>) -> Self {
        stream.io().lease.slot.clone()
    }
}

/// A connection that holds a slot.
pub struct Connection {
    stream: Box<dyn Wire>,
    idle: Pin<Box<Sleep>>,
    idle_max: Duration,
    lease: Lease,
}

impl Connection {
    /// Fails an operation that would wait for the client of an evicted or silent connection.
    fn limit<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let is_over = poll.is_pending()
            && (self.lease.evicted.poll_unpin(context).is_ready()
                || self.idle.poll_unpin(context).is_ready());
        if is_over { Poll::Ready(Err(io::ErrorKind::TimedOut.into())) } else { poll }
    }

    /// The same for a read or write, whose progress restarts the idle timer.
    fn transfer<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            self.idle.as_mut().reset(Instant::now() + self.idle_max);
        }
        self.limit(context, poll)
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.transfer(context, poll)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.transfer(context, poll)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(context);
        self.limit(context, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(context);
        self.limit(context, poll)
    }
}
