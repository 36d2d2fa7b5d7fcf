//! Small calls that follow each other share one stream.
//!
//! Every linearizable read waits for heartbeats, and at a follower for a read index. As gRPC calls of their own, their
//! headers, trailers and tasks cost more than consensus does.
//!
//! Invariants
//! * A reply belongs to the request that was just sent. An older one would vouch for a leader that may be none any more.
//!   So a call owns the stream while it waits: if it fails or is dropped, the stream ends with it.
//! * A stream that is not used is closed: both its ends hold buffers and tasks, and most shards of a node may be idle.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::channel::mpsc;
use futures::{Stream, TryStreamExt};
use parking_lot::Mutex;
use tonic::{Response, Status};

use crate::types::NodeId;

/// A stream is closed after one or two such times without a call.
const IDLE: Duration = Duration::from_secs(2);

/// See the module.
pub(crate) struct Calls<Q, S>(Arc<Mutex<State<Q, S>>>);

struct State<Q, S> {
    /// The stream of the last call, if that was answered.
    open: Option<Open<Q, S>>,
    /// Since the last look of [`close_when_idle`].
    was_used: bool,
    /// Whether that runs.
    is_watched: bool,
}

struct Open<Q, S> {
    target: NodeId,
    requests: mpsc::Sender<Q>,
    replies: S,
}

impl<Q, S> Default for Calls<Q, S> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State { open: None, was_used: false, is_watched: false })))
    }
}

impl<Q: Send + 'static, R, S: Stream<Item = Result<R, Status>> + Send + Unpin + 'static>
    Calls<Q, S>
{
    /// Sends a request and waits for its reply. `open` begins a stream to `target` if there is none.
    pub async fn call<F: Future<Output = Result<Response<S>, Status>>>(
        &self,
        target: NodeId,
        request: Q,
        open: impl FnOnce(mpsc::Receiver<Q>) -> F,
    ) -> Result<R, Status> {
        let ended = || Status::unavailable("the stream has ended");
        let usable = |it: &Open<Q, S>| it.target == target && !it.requests.is_closed();
        let last = self.0.lock().open.take();
        let mut stream = match last.filter(usable) {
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
        let reply = stream.replies.try_next().await?.ok_or_else(ended)?;
        self.keep(stream);
        Ok(reply)
    }

    /// The next call begins another stream.
    pub fn close(&self) {
        self.0.lock().open = None;
    }

    fn keep(&self, stream: Open<Q, S>) {
        let mut state = self.0.lock();
        (state.open, state.was_used) = (Some(stream), true);
        if !std::mem::replace(&mut state.is_watched, true) {
            tokio::spawn(close_when_idle(Arc::downgrade(&self.0)));
        }
    }
}

async fn close_when_idle<Q, S>(state: Weak<Mutex<State<Q, S>>>) {
    while state.upgrade().is_some_and(|state| state.lock().keep_if_used()) {
        tokio::time::sleep(IDLE).await;
    }
}

impl<Q, S> State<Q, S> {
    fn keep_if_used(&mut self) -> bool {
        self.is_watched = std::mem::take(&mut self.was_used);
        self.open.take_if(|_| !self.is_watched);
        self.is_watched
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    type Replies = mpsc::UnboundedReceiver<Result<u8, Status>>;

    /// A call that is given up unless its reply is there; a new stream would bring `replies`.
    fn call(calls: &Calls<(), Replies>, to: NodeId, replies: Replies) -> Option<u8> {
        let open = |requests| {
            // Nobody reads them, but the stream stays open.
            std::mem::forget(requests);
            async { Ok(Response::new(replies)) }
        };
        calls.call(to, (), open).now_or_never().map(|reply| reply.expect("nothing fails"))
    }

    fn stream_of(replies: &[u8]) -> (mpsc::UnboundedSender<Result<u8, Status>>, Replies) {
        let (far, near) = mpsc::unbounded();
        replies.iter().for_each(|reply| far.unbounded_send(Ok(*reply)).expect("it is open"));
        (far, near)
    }

    #[tokio::test]
    async fn a_late_reply_is_not_taken_for_that_to_the_next_call() {
        let (calls, (far, first)) = (Calls::default(), stream_of(&[1]));
        assert_eq!(call(&calls, 7, first), Some(1));
        assert_eq!(call(&calls, 7, stream_of(&[9]).1), None, "it waits on the same stream");
        let _ = far.unbounded_send(Ok(2));
        assert_eq!(call(&calls, 7, stream_of(&[3]).1), Some(3));
    }

    #[tokio::test]
    async fn another_member_is_asked_on_another_stream() {
        let calls = Calls::default();
        assert_eq!(call(&calls, 7, stream_of(&[1, 2]).1), Some(1));
        assert_eq!(call(&calls, 8, stream_of(&[3]).1), Some(3));
    }

    #[tokio::test]
    async fn a_stream_is_kept_while_it_is_used_and_closed_afterwards() {
        let (calls, (far, replies)) = (Calls::default(), stream_of(&[1, 2]));
        assert_eq!(call(&calls, 7, replies), Some(1));
        assert!(calls.0.lock().keep_if_used());
        assert_eq!(call(&calls, 7, stream_of(&[9]).1), Some(2));
        assert!(calls.0.lock().keep_if_used());
        assert!(!far.is_closed());
        let closed = async {
            while !far.is_closed() {
                tokio::time::sleep(IDLE / 10).await;
            }
        };
        tokio::time::timeout(60 * IDLE, closed).await.expect("the idle stream is closed");
    }
}
