//! The replies to a stream of appends, and when the stream is given up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::AppendResult;
use parking_lot::Mutex;
use proto::node::v1::AppendReply;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{append_result, failed, unreachable};
use crate::machine::StateMachine;
use crate::observe::Growth;
use crate::stage::{OnStage, Stage};
use crate::types::Types;

/// The slowest link that entries of any size cross. One that is dead is noticed sooner, by its keepalive.
const BYTES_PER_MS_MIN: usize = 64;

pub(super) type Answers<S> = BoxStream<'static, Result<AppendResult<Types<S>>, RPCError<Types<S>>>>;

/// How often a stream that waits is looked at.
const PERIOD: Duration = Duration::from_millis(250);

/// The appends in flight, oldest first. A cheap handle.
#[derive(Clone)]
pub(super) struct Unanswered {
    appends: Arc<Mutex<VecDeque<Append>>>,
    pushed: Arc<Notify>,
    growth: Arc<Growth>,
    /// How long a reply may take once its append has arrived.
    patience: Duration,
}

#[derive(Clone, Copy)]
struct Append {
    sent: Instant,
    /// The index before its entries.
    after: u64,
    bytes: usize,
}

impl Unanswered {
    pub fn new(growth: Arc<Growth>, patience: Duration) -> Self {
        Self { appends: Arc::default(), pushed: Arc::default(), growth, patience }
    }

    pub fn push(&self, after: u64, bytes: usize) {
        self.appends.lock().push_back(Append { sent: Instant::now(), after, bytes });
        self.pushed.notify_waiters();
    }

    fn is_empty(&self) -> bool {
        self.appends.lock().is_empty()
    }

    /// The oldest has got its reply.
    fn pop(&self) {
        self.appends.lock().pop_front();
    }

    /// Returns why the next reply is waited for no longer.
    async fn give_up(&self) -> &'static str {
        let begun = Instant::now();
        loop {
            match self.reason_to_give_up(begun) {
                Some(reason) => return reason,
                None => sleep(PERIOD).await,
            }
            // The streams of shards that rest set no timers.
            let pushed = self.pushed.notified();
            if self.is_empty() {
                pushed.await;
            }
        }
    }

    fn reason_to_give_up(&self, last_reply: Instant) -> Option<&'static str> {
        let Append { sent, after, bytes, .. } = *self.appends.lock().front()?;
        // openraft purges no log that is on its way, so a slow member would have it grow without end. After an error
        // it purges, and sends a snapshot; meanwhile appends without entries tell what is committed.
        if bytes > 0 && self.growth.has_given_up(after) {
            return Some("too far behind for the log, it needs a snapshot");
        }
        let allowed = self.patience + Duration::from_millis((bytes / BYTES_PER_MS_MIN) as u64);
        (sent.max(last_reply).elapsed() > allowed).then_some("an append was not answered")
    }
}

/// Replies as openraft wants them. The stream ends with an error if an append is not answered for
/// too long; while there is nothing to answer, it waits as long as it takes.
pub(super) fn answers<S: StateMachine>(
    replies: impl Stream<Item = Result<AppendReply, Status>> + Send + Unpin + 'static,
    unanswered: Unanswered,
    on_stage: OnStage,
) -> Answers<S> {
    let (state, opened) = (Some((replies, true)), Instant::now());
    Box::pin(futures::stream::unfold(state, move |state| {
        let (unanswered, on_stage) = (unanswered.clone(), Arc::clone(&on_stage));
        async move {
            let (mut replies, is_first) = state?;
            let reply = tokio::select! {
                biased;
                reply = replies.next() => reply?.map_err(|status| failed::<S>(&status)),
                reason = unanswered.give_up() => Err(unreachable::<S>(&reason)),
            };
            // With all replies in nothing is lost, and the next stream need not wait.
            // A stream that was never answered has to fail, or the next would follow without a pause.
            if reply.is_err() && !is_first && unanswered.is_empty() {
                return None;
            }
            let result = reply.inspect(|_| unanswered.pop()).and_then(append_result::<S>);
            let has_matched = matches!(result, Ok(Ok(_)));
            if is_first && has_matched {
                on_stage(Stage::LogTakenUp, opened.elapsed());
            }
            Some((result, has_matched.then_some((replies, false))))
        }
    }))
}

#[cfg(test)]
mod tests {
    use proto::node::v1::Matched;
    use proto::node::v1::append_reply::Outcome;

    use super::*;
    use crate::tests::support::list::List;

    /// Which answers are no errors, if a stream breaks after so many appends and replies.
    async fn broken_after(sent: u64, answered: usize) -> Vec<bool> {
        let unanswered = Unanswered::new(Arc::default(), PERIOD);
        (0..sent).for_each(|after| unanswered.push(after, 0));
        let matched = AppendReply { outcome: Some(Outcome::Matched(Matched::default())) };
        let mut replies = vec![Ok(matched); answered];
        replies.push(Err(Status::unavailable("cut")));
        let replies = futures::stream::iter(replies);
        answers::<List>(replies, unanswered, crate::unwatched())
            .map(|it| it.is_ok())
            .collect()
            .await
    }

    #[tokio::test]
    async fn a_stream_that_breaks_after_its_last_reply_has_not_failed() {
        assert_eq!(broken_after(1, 1).await, [true]);
        assert_eq!(broken_after(2, 1).await, [true, false]);
        assert_eq!(broken_after(0, 0).await, [false]);
    }
}
