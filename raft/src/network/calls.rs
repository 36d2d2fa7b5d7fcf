//! Small calls that follow each other share one stream.
//!
//! Every linearizable read waits for heartbeats, and at a follower for a read index. As gRPC calls of their own, their
//! headers, trailers and tasks cost more than consensus does.
//!
//! Invariants
//! * A reply belongs to the request that was just sent. An older one would vouch for a leader that may be none any more.
//!   So a call owns the stream while it waits: if it fails or is dropped, the stream ends with it.

use futures::channel::mpsc;
use futures::{Stream, TryStreamExt};
use tonic::{Response, Status};

use crate::types::NodeId;

/// The stream of the last call, if that was answered.
pub(crate) struct Calls<Q, S>(Option<Open<Q, S>>);

struct Open<Q, S> {
    target: NodeId,
    requests: mpsc::Sender<Q>,
    replies: S,
}

impl<Q, S> Default for Calls<Q, S> {
    fn default() -> Self {
        Self(None)
    }
}

impl<Q, R, S: Stream<Item = Result<R, Status>> + Unpin> Calls<Q, S> {
    /// Sends a request and waits for its reply. `open` begins a stream to `target` if there is none.
    pub async fn call<F: Future<Output = Result<Response<S>, Status>>>(
        &mut self,
        target: NodeId,
        request: Q,
        open: impl FnOnce(mpsc::Receiver<Q>) -> F,
    ) -> Result<R, Status> {
        let ended = || Status::unavailable("the stream has ended");
        let usable = |it: &Open<Q, S>| it.target == target && !it.requests.is_closed();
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
        let reply = stream.replies.try_next().await?.ok_or_else(ended)?;
        self.0 = Some(stream);
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    type Replies = mpsc::UnboundedReceiver<Result<u8, Status>>;

    /// A call that is given up unless its reply is there; a new stream would bring `replies`.
    fn call(calls: &mut Calls<(), Replies>, to: NodeId, replies: Replies) -> Option<u8> {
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

    #[test]
    fn a_late_reply_is_not_taken_for_that_to_the_next_call() {
        let (mut calls, (far, first)) = (Calls::default(), stream_of(&[1]));
        assert_eq!(call(&mut calls, 7, first), Some(1));
        assert_eq!(call(&mut calls, 7, stream_of(&[9]).1), None, "it waits on the same stream");
        let _ = far.unbounded_send(Ok(2));
        assert_eq!(call(&mut calls, 7, stream_of(&[3]).1), Some(3));
    }

    #[test]
    fn another_member_is_asked_on_another_stream() {
        let mut calls = Calls::default();
        assert_eq!(call(&mut calls, 7, stream_of(&[1, 2]).1), Some(1));
        assert_eq!(call(&mut calls, 8, stream_of(&[3]).1), Some(3));
    }
}
