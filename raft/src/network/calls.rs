//! Small calls that follow each other share one stream.
//!
//! Every linearizable read waits for heartbeats, and at a follower for a read index. As gRPC calls of their own, their
//! headers, trailers and tasks cost more than consensus does.
//!
//! Invariants
//! * A reply belongs to the request that was just sent. An older one would vouch for a leader that may be none any more.
//!   So a call owns the stream while it waits: if it fails or is dropped, the stream ends with it.

use futures::channel::mpsc;
use tonic::{Response, Status, Streaming};

use crate::types::NodeId;

/// The stream of the last call, if that was answered.
pub(crate) struct Calls<Q, R>(Option<Open<Q, R>>);

struct Open<Q, R> {
    target: NodeId,
    requests: mpsc::Sender<Q>,
    replies: Streaming<R>,
}

impl<Q, R> Default for Calls<Q, R> {
    fn default() -> Self {
        Self(None)
    }
}

impl<Q, R> Calls<Q, R> {
    /// Sends a request and waits for its reply. `open` begins a stream to `target` if there is none.
    pub async fn call<F: Future<Output = Result<Response<Streaming<R>>, Status>>>(
        &mut self,
        target: NodeId,
        request: Q,
        open: impl FnOnce(mpsc::Receiver<Q>) -> F,
    ) -> Result<R, Status> {
        let ended = || Status::unavailable("the stream has ended");
        let usable = |it: &Open<Q, R>| it.target == target && !it.requests.is_closed();
        let mut stream = match self.0.take().filter(usable) {
            Some(mut stream) => {
                stream.requests.try_send(request).map_err(|_| ended())?;
                stream
            }
            None => {
                let (mut requests, sent) = mpsc::channel(1);
                requests.try_send(request).map_err(|_| ended())?;
                Open { target, requests, replies: open(sent).await?.into_inner() }
            }
        };
        let reply = stream.replies.message().await?.ok_or_else(ended)?;
        self.0 = Some(stream);
        Ok(reply)
    }
}
