//! Accepting HTTP connections: so many at a time, and none that stays silent for ever.

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use raft::Wire;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use talus_base::tls::{self, Accepted, Tls};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, Sleep};

/// A listener that accepts while there is room.
pub struct Limited {
    accepted: mpsc::Receiver<Accepted<Box<dyn Wire>>>,
    address: SocketAddr,
    idle_max: Duration,
}

impl Limited {
    /// At most `connections_max` at a time, each closed when nothing was read or written for `idle_max`.
    pub fn new(
        listener: TcpListener,
        tls: Option<Arc<Tls>>,
        connections_max: u32,
        idle_max: Duration,
    ) -> io::Result<Limited> {
        let address = listener.local_addr()?;
        let handshake = move |stream| {
            let tls = tls.clone();
            async move {
                match tls {
                    Some(tls) => tls.accept_http(stream).await,
                    None => Ok(Box::new(stream) as Box<dyn Wire>),
                }
            }
        };
        let accepted = tls::accept(listener, connections_max as usize, "an HTTP client", handshake);
        Ok(Limited { accepted, address, idle_max })
    }
}

impl Listener for Limited {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        // Nobody accepts any more only while the process ends.
        let Some(Accepted { stream, address, place }) = self.accepted.recv().await else {
            return std::future::pending().await;
        };
        let idle = Box::pin(tokio::time::sleep(self.idle_max));
        (Connection { stream, idle, idle_max: self.idle_max, _place: place }, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// Where a request comes from.
#[derive(Clone)]
pub struct Peer(pub SocketAddr);

impl Connected<IncomingStream<'_, Limited>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Limited>) -> Self {
        Peer(*stream.remote_addr())
    }
}

/// A connection that holds its place and watches how long it has been silent.
pub struct Connection {
    stream: Box<dyn Wire>,
    idle: Pin<Box<Sleep>>,
    idle_max: Duration,
    _place: OwnedSemaphorePermit,
}

impl Connection {
    fn note_use(&mut self) {
        self.idle.as_mut().reset(Instant::now() + self.idle_max);
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(context, buffer) {
            self.note_use();
            return Poll::Ready(read);
        }
        ready!(self.idle.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(context, bytes) {
            self.note_use();
            return Poll::Ready(written);
        }
        ready!(self.idle.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
