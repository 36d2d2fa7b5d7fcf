//! Accepting connections that begin with a handshake: so many at a time, and none for long.
//!
//! Invariants
//! * No handshake waits for another one that has begun.
//! * While there is no room for another one, a handshake is given up after a second.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// How long a handshake may take while there is no room for the next …
const TURN: Duration = Duration::from_secs(1);
/// … and how many times as long otherwise.
const TURNS_MAX: u32 = 10;

/// A connection whose handshake is done.
pub struct Accepted<T> {
    /// What the handshake has made of it.
    pub stream: T,
    /// The other end.
    pub address: SocketAddr,
    /// It counts among those that are accepted at a time until this is dropped.
    pub place: OwnedSemaphorePermit,
}

/// Accepts connections, `at_once` at a time, until the receiver is dropped. Refusals are logged, as of
/// `whom`.
pub fn accept<T: Send + 'static, F: Future<Output = io::Result<T>> + Send + 'static>(
    mut listener: TcpListener,
    at_once: usize,
    whom: &'static str,
    handshake: impl Fn(TcpStream) -> F + Send + 'static,
) -> mpsc::Receiver<Accepted<T>> {
    let (sender, receiver) = mpsc::channel(1);
    let (room, done) = (Arc::new(Semaphore::new(at_once)), sender.clone());
    let accepting = async move {
        while let Ok(place) = Arc::clone(&room).acquire_owned().await {
            let (stream, address) = Listener::accept(&mut listener).await;
            // It fails only if the connection is gone, which the handshake notices.
            let _ = stream.set_nodelay(true);
            let (shaken, done) = (in_time(Arc::clone(&room), handshake(stream)), done.clone());
            tokio::spawn(async move {
                match shaken.await {
                    Ok(stream) => drop(done.send(Accepted { stream, address, place }).await),
                    // Without the port, so that the log can count repetitions.
                    Err(why) if super::is_refusal(&why) => {
                        tracing::warn!(
                            "rejected a connection from {whom} at {}: {why}",
                            address.ip()
                        );
                    }
                    Err(error) => tracing::debug!(%error, %address, "no handshake with {whom}"),
                }
            });
        }
    };
    tokio::spawn(async move {
        tokio::select! {
            () = accepting => {}
            () = sender.closed() => {}
        }
    });
    receiver
}

async fn in_time<T>(
    room: Arc<Semaphore>,
    handshake: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut handshake = std::pin::pin!(handshake);
    for _ in 0..TURNS_MAX {
        match tokio::time::timeout(TURN, &mut handshake).await {
            Ok(outcome) => return outcome,
            Err(_) if room.available_permits() == 0 => break,
            Err(_) => {}
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
