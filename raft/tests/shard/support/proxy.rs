//! A connection that can be cut or slow, and counts what went through it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;

#[derive(Clone)]
pub struct Proxy {
    pub address: SocketAddr,
    connections: Arc<Mutex<Vec<AbortHandle>>>,
    forwarded: Arc<AtomicU64>,
    /// How long each megabyte takes, in milliseconds.
    pace_ms: Arc<AtomicU64>,
}

impl Proxy {
    pub async fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("bound");
        let (connections, forwarded, pace_ms) = Default::default();
        let proxy = Self { address, connections, forwarded, pace_ms };
        let (connections, forwarded) = (proxy.connections.clone(), proxy.forwarded.clone());
        let pace_ms = proxy.pace_ms.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (forwarded, pace_ms) = (forwarded.clone(), pace_ms.clone());
                let task = tokio::spawn(async move {
                    let Ok(server) = TcpStream::connect(target).await else { return };
                    let (mut client_in, mut client_out) = client.into_split();
                    let (mut server_in, mut server_out) = server.into_split();
                    let back = tokio::io::copy(&mut server_in, &mut client_out);
                    let there = async {
                        let mut buffer = vec![0; 64 << 10];
                        while let Ok(count @ 1..) = client_in.read(&mut buffer).await {
                            forwarded.fetch_add(count as u64, Ordering::Relaxed);
                            server_out.write_all(&buffer[..count]).await.ok();
                            let pause = (count as u64 * pace_ms.load(Ordering::Relaxed)) >> 20;
                            if pause > 0 {
                                tokio::time::sleep(Duration::from_millis(pause)).await;
                            }
                        }
                    };
                    tokio::select! { _ = back => {}, () = there => {} }
                });
                connections.lock().push(task.abort_handle());
            }
        });
        proxy
    }

    /// Breaks every connection. New ones are let through.
    pub fn cut(&self) {
        self.connections.lock().drain(..).for_each(|connection| connection.abort());
    }

    /// How many connections are open.
    pub fn open(&self) -> usize {
        self.connections.lock().iter().filter(|connection| !connection.is_finished()).count()
    }

    /// From now on each connection takes so long over a megabyte towards the target.
    pub fn slow_down(&self, pace_ms: u64) {
        self.pace_ms.store(pace_ms, Ordering::Relaxed);
    }

    /// Bytes towards the target.
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Ordering::Relaxed)
    }
}
