//! Carries the [vote checks](super::votes) of all shards to a peer in one message.
//!
//! Invariants
//! * An answer comes from a request that was sent after the question was asked.
//! * Each peer has its own task and one request in flight. It answers from memory, so no shard delays another.
//! * A question that cannot be answered is dropped, and its shard uses heartbeats.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use proto::node::v1::{CheckVotesReply, CheckVotesRequest, Route, VoteState};
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tonic::{Code, Streaming};

use super::PAUSE;
use crate::network::Calls;
use crate::peers::{Peers, Purpose};
use crate::types::node_of;

/// The length of a peer's queue, which holds several questions of every shard.
const QUESTIONS_MAX: usize = 4096;
/// A peer's task ends after this long without a question.
const IDLE: Duration = Duration::from_secs(10);
/// Scheduler turns before a request, in which the other ready shards ask.
const GATHER_TURNS: usize = 3;

type Question = (Route, oneshot::Sender<VoteState>);

/// The queues of this node, by peer address.
#[derive(Default)]
pub(crate) struct Exchanges(Mutex<BTreeMap<String, mpsc::Sender<Question>>>);

impl Exchanges {
    /// Asks for the vote of the replica that `route` names. `limit` is the timeout of a request.
    pub fn ask(
        &self,
        peers: &Peers,
        address: String,
        route: Route,
        limit: Duration,
    ) -> oneshot::Receiver<VoteState> {
        let (reply, answer) = oneshot::channel();
        let mut queues = self.0.lock();
        if queues.get(&address).is_none_or(|queue| queue.is_closed()) {
            queues.retain(|_, queue| !queue.is_closed());
            let (queue, questions) = mpsc::channel(QUESTIONS_MAX);
            peers.handle().spawn(run(peers.clone(), address.clone(), questions, limit));
            queues.insert(address.clone(), queue);
        }
        let _ = queues[&address].try_send((route, reply));
        answer
    }
}

async fn run(peers: Peers, address: String, mut queue: mpsc::Receiver<Question>, limit: Duration) {
    let Ok(mut client) = peers.consensus(&address, Purpose::Control) else { return };
    let calls = Calls::<CheckVotesRequest, Streaming<CheckVotesReply>>::default();
    // The start of a peer process whose version has no vote checks.
    let mut unsupported = None;
    while let Ok(Some(first)) = timeout(IDLE, queue.recv()).await {
        let (node, start) = (node_of(first.0.target), first.0.target_start);
        if unsupported == Some(start) {
            continue;
        }
        for _ in 0..GATHER_TURNS {
            yield_now().await;
        }
        let (routes, replies) = gather(first, &mut queue);
        if routes.is_empty() {
            continue;
        }
        let request = CheckVotesRequest { routes };
        let call = calls.call(node, request, |requests| client.check_votes(requests));
        let result = timeout(limit, call).await;
        match result {
            Ok(Ok(CheckVotesReply { states })) if states.len() == replies.len() => {
                for (reply, state) in replies.into_iter().zip(states) {
                    let _ = reply.send(state);
                }
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => unsupported = Some(start),
            _ => {
                drop(replies);
                sleep(PAUSE).await;
            }
        }
    }
}

/// Takes the queued questions, except those whose shard has found a majority elsewhere.
fn gather(
    first: Question,
    queue: &mut mpsc::Receiver<Question>,
) -> (Vec<Route>, Vec<oneshot::Sender<VoteState>>) {
    let rest = std::iter::from_fn(|| queue.try_recv().ok()).take(QUESTIONS_MAX);
    std::iter::once(first).chain(rest).filter(|(_, reply)| !reply.is_closed()).unzip()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::runtime::Handle;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::service::Routes;

    use super::*;
    use crate::peers::PeerOptions;
    use crate::tests::support::LONG;

    #[tokio::test]
    async fn a_peer_without_vote_checks_leaves_no_question_waiting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("bound").to_string();
        let server = crate::server().add_routes(Routes::default());
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let peers = Peers::new(Handle::current(), PeerOptions::default());
        let exchanges = Exchanges::default();
        for _ in 0..2 {
            let answer = exchanges.ask(&peers, address.clone(), Route::default(), 2 * LONG);
            assert!(timeout(LONG, answer).await.expect("no timeout is awaited").is_err());
        }
    }
}
