//! Sends the large replies of forwarded writes in pieces, each of which counts as progress for the write timeout.
//!
//! A node asks for pieces with a request header, which earlier versions neither send nor read. All pieces but the last
//! have sequence number 0, which no batch uses.

use futures::{StreamExt, TryStreamExt, stream};
use proto::codec::without_stalling;
use proto::node::v1::ForwardReply;
use proto::node::v1::forward_reply::Outcome;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::ForwardStream;

const HEADER: &str = "talus-reply-pieces";
const PIECE_BYTES: usize = 1 << 20;

/// A request whose sender accepts pieces.
pub(super) fn request<T>(batches: T) -> Request<T> {
    let mut request = Request::new(batches);
    request.metadata_mut().insert(HEADER, MetadataValue::from_static("1"));
    request
}

/// Divides large replies if the request's headers allow it.
pub fn in_pieces(headers: &MetadataMap, replies: ForwardStream) -> ForwardStream {
    if !headers.contains_key(HEADER) {
        return replies;
    }
    Box::pin(
        replies
            .map_ok(|reply| stream::iter(divide(reply)).map(Ok::<_, tonic::Status>))
            .try_flatten(),
    )
}

fn divide(reply: ForwardReply) -> impl Iterator<Item = ForwardReply> {
    let mut rest = Some(reply);
    std::iter::from_fn(move || match &mut rest.as_mut()?.outcome {
        Some(Outcome::Replies(bytes)) if bytes.len() > PIECE_BYTES => {
            let outcome = Some(Outcome::Replies(bytes.split_to(PIECE_BYTES)));
            Some(ForwardReply { sequence: 0, outcome })
        }
        _ => rest.take(),
    })
}

/// The pieces received so far.
#[derive(Default)]
pub(super) struct Pieces(Vec<u8>);

impl Pieces {
    /// Returns the whole reply, or `None` if more pieces follow.
    pub fn join(&mut self, mut reply: ForwardReply) -> Option<ForwardReply> {
        if let Some(Outcome::Replies(bytes)) = &mut reply.outcome
            && (reply.sequence == 0 || !self.0.is_empty())
        {
            if self.0.capacity() - self.0.len() < bytes.len() {
                without_stalling(self.0.len(), || self.0.reserve(bytes.len()));
            }
            self.0.extend_from_slice(bytes);
            if reply.sequence == 0 {
                return None;
            }
            *bytes = std::mem::take(&mut self.0).into();
        }
        Some(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_node_that_asks_receives_pieces_and_they_join_to_the_replies() {
        let replies = [2 * PIECE_BYTES + 1, 5, PIECE_BYTES].map(|length| {
            let bytes = (0..length).map(|at| (at % 251) as u8).collect();
            ForwardReply { sequence: length as u64, outcome: Some(Outcome::Replies(bytes)) }
        });
        for (asked, messages) in [(request(()), 5), (Request::new(()), 3)] {
            let sent = in_pieces(asked.metadata(), Box::pin(stream::iter(replies.clone()).map(Ok)));
            let sent: Vec<_> = sent.try_collect().await.expect("nothing fails");
            assert_eq!(sent.len(), messages);
            let mut pieces = Pieces::default();
            assert!(sent.into_iter().filter_map(|it| pieces.join(it)).eq(replies.clone()));
        }
    }
}
