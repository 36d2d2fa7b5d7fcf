//! Replies that were made before a read began say nothing of who leads now.

use std::net::SocketAddr;
use std::time::Duration;

use raft::Options;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{Disk, info, leader};

/// Enough for an append and its reply. Where it is not, the test proves less, and passes.
const PAUSE: Duration = Duration::from_millis(150);

/// Replies that were made after this moment are held back.
type Horizon = Option<Instant>;

async fn hold_replies_of(node: SocketAddr, horizon: watch::Receiver<Horizon>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(relay(near, node, horizon.clone()));
        }
    });
    address
}

async fn relay(
    near: TcpStream,
    node: SocketAddr,
    mut horizon: watch::Receiver<Horizon>,
) -> Option<()> {
    let far = TcpStream::connect(node).await.ok()?;
    near.set_nodelay(true).and(far.set_nodelay(true)).ok()?;
    let ((mut requests, mut back), (mut replies, mut forth)) =
        (near.into_split(), far.into_split());
    tokio::spawn(async move { tokio::io::copy(&mut requests, &mut forth).await });
    let (hold, mut held) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = replies.read(&mut buffer).await {
            let _ = hold.send((Instant::now(), buffer[..count].to_vec()));
        }
    });
    loop {
        let (made, bytes) = held.recv().await?;
        horizon.wait_for(|it| it.is_none_or(|horizon| made <= horizon)).await.ok()?;
        back.write_all(&bytes).await.ok()?;
    }
}

#[tokio::test]
async fn late_replies_to_writes_confirm_no_read() {
    let options = Options { election_min_ms: 2000, election_max_ms: 3000, ..Options::default() };
    let (horizon, seen) = watch::channel(None);
    let mut far = Disk::new(2).await;
    far.advertised = hold_replies_of(far.address, seen).await;
    let second = info(far.advertised);
    let nodes = [Disk::new(1).await.start(options.clone()).await, far.start(options).await];
    let consensus = nodes[0].consensus.clone();
    consensus.initialize([(1, nodes[0].info()), (2, second)].into()).await.expect("founded");
    assert_eq!(leader(&nodes).await, 0);
    nodes[0].write("opens the stream").await.expect("written");
    sleep(PAUSE).await;

    horizon.send_replace(Some(Instant::now()));
    let mut replied = Vec::new();
    for command in ["first", "second"] {
        tokio::spawn(consensus.write(command.into()));
        sleep(PAUSE).await;
        replied.push(Instant::now());
    }
    let read = tokio::spawn(async move { consensus.read_index().await });
    // The first reply commits, which an empty append tells. The second looks like the reply to that.
    for moment in replied {
        sleep(PAUSE).await;
        horizon.send_replace(Some(moment));
    }
    let read = timeout(4 * PAUSE, read).await;
    assert!(!matches!(read, Ok(Ok(Ok(_)))), "nobody has answered since it began: {read:?}");
}
