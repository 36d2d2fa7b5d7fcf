//! A connection that can be cut, be slow or hold replies back, and counts what went through it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

#[derive(Clone)]
pub struct Proxy {
    pub address: SocketAddr,
    connections: Arc<Mutex<Vec<AbortHandle>>>,
    forwarded: Arc<AtomicU64>,
    /// How long each megabyte takes, in milliseconds.
    pace_ms: Arc<AtomicU64>,
    /// Replies that were made after this moment are held back.
    horizon: watch::Sender<Option<Instant>>,
}

impl Proxy {
    pub async fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("bound");
        let (connections, forwarded, pace_ms, horizon) = Default::default();
        let proxy = Self { address, connections, forwarded, pace_ms, horizon };
        let shared = proxy.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let task = tokio::spawn(shared.clone().relay(client, target));
                shared.connections.lock().push(task.abort_handle());
            }
        });
        proxy
    }

    async fn relay(self, mut client: TcpStream, target: SocketAddr) {
        let Ok(mut server) = TcpStream::connect(target).await else { return };
        client.set_nodelay(true).and(server.set_nodelay(true)).ok();
        let ((client_in, client_out), (server_in, server_out)) = (client.split(), server.split());
        tokio::select! {
            () = self.pass_requests(client_in, server_out) => {}
            () = self.pass_replies(server_in, client_out) => {}
        }
    }

    async fn pass_requests(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            self.forwarded.fetch_add(count as u64, Ordering::Relaxed);
            to.write_all(&buffer[..count]).await.ok();
            let pause = (count as u64 * self.pace_ms.load(Ordering::Relaxed)) >> 20;
            if pause > 0 {
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
        }
    }

    /// Reads on while it holds some back, to know when each was made.
    async fn pass_replies(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) {
        let (hold, mut held) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
        let read = async move {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(count @ 1..) = from.read(&mut buffer).await {
                hold.send((Instant::now(), buffer[..count].to_vec())).ok();
            }
        };
        let mut horizon = self.horizon.subscribe();
        let write = async move {
            while let Some((made, bytes)) = held.recv().await {
                horizon.wait_for(|it| it.is_none_or(|horizon| made <= horizon)).await.ok();
                to.write_all(&bytes).await.ok();
            }
        };
        tokio::join!(read, write);
    }

    /// Lets through only the replies that were made up to this moment.
    pub fn hold_replies_after(&self, moment: Instant) {
        self.horizon.send_replace(Some(moment));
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
