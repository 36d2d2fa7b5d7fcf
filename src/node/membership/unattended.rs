//! Nodes that nobody looks after (`node.unattended`): all are started alike, with the addresses of all.
//!
//! An empty node cannot know whether the cluster is new or its own disk is. So it takes silence for nothing: the first
//! of the list founds a cluster when each of the others has said that it is empty, too. Until then all try to join.
//!
//! Invariants
//! * While a node of the list has data or does not answer, no cluster is founded, unless with a seed.
//! * Who says that it is empty names its address: a name may still lead to a machine that is another's by now.
//! * Data is dropped only by a node that was removed, once the same cluster has taken it again.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use raft::Wire;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use talus_base::config::Config;
use talus_base::members::{ANSWER_MAX, Caller, JoinError, ask_members, emptiness};
use talus_base::tls::Tls;
use talus_server::{Replica, Request, Server};

/// How long an empty node waits for the others. Whoever has started it starts it again.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(3600);
/// Between two rounds of asking, and after a connection that could not be accepted.
const PAUSE: Duration = Duration::from_millis(200);
/// Connections that are answered at a time while there is no server.
const CALLERS_MAX: usize = 32;

/// Whether this is the one node that may found the cluster.
pub(crate) fn is_first(config: &Config) -> bool {
    let node = &config.node;
    node.unattended && !node.replica && node.join.0.first() == Some(&config.advertised().resp)
}

/// Returns when all of these have said in one round that they are empty.
pub(crate) async fn await_all_empty(addresses: &[String], caller: Caller<'_>) {
    let round = || join_all(addresses.iter().map(|address| ask_members(address, caller)));
    while !round().await.iter().all(|answer| matches!(answer, Err(JoinError::Empty(_)))) {
        sleep(PAUSE).await;
    }
}

/// Answers every request at the ports for clients with that this node is empty.
pub(crate) async fn say_empty(
    config: &Config,
    tls: &Arc<Tls>,
    listeners: &[TcpListener],
) -> Infallible {
    let answer = format!("-{}\r\n", emptiness(&config.advertised().resp));
    let tls = config.advertises_tls().then_some(tls);
    let callers = listeners.iter().map(|it| Box::pin(stream::repeat(it).then(accept)));
    let answered = stream::select_all(callers).for_each_concurrent(CALLERS_MAX, async |stream| {
        // Who has not heard it asks again.
        let _ = timeout(ANSWER_MAX, say(&answer, stream, tls)).await;
    });
    answered.await;
    std::future::pending().await
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => sleep(PAUSE).await,
        }
    }
}

async fn say(answer: &str, stream: TcpStream, tls: Option<&Arc<Tls>>) -> io::Result<()> {
    let mut stream: Box<dyn Wire> = match tls {
        Some(tls) => Box::new(Arc::clone(tls).accept_client(stream).await?),
        None => Box::new(stream),
    };
    // A connection that is closed with an unread request is reset, and the answer lost.
    let _request = stream.read(&mut [0; 1024]).await?;
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}

/// Has a node that was removed join its cluster as a new member, if one of the others is in it.
pub(crate) async fn rejoin(server: &Server, removed: &Replica) {
    let (config, own) = (server.config.config(), removed.identity.cluster().to_string());
    for address in config.others() {
        let members = ask_members(&address, Caller { tls: &server.tls, live: &server.config });
        if members.await.is_ok_and(|it| it.cluster == own && it.leader.is_some()) {
            let votes = !removed.identity.replica;
            match server.control.ask(|answer| Request::Rejoin(address, votes, answer)).await {
                Ok(()) => return,
                Err(why) => tracing::warn!("this node failed to rejoin the cluster: {why}"),
            }
        }
    }
}
