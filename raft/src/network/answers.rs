//! The replies to a stream of appends, and when the stream is given up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use proto::node::v1::AppendReply;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{append_result, failed, unreachable};
use crate::convert::entry_size;
use crate::machine::StateMachine;
use crate::observe::Growth;
use crate::stage::{OnStage, Stage};
use crate::types::{LogId, Types};

/// The slowest link that entries of any size cross. One that is dead is noticed sooner, by its keepalive.
const BYTES_PER_MS_MIN: usize = 64;

pub(super) type Answers<S> = BoxStream<'static, Result<AppendResult<Types<S>>, RPCError<Types<S>>>>;

/// How often a stream that waits is looked at.
const PERIOD: Duration = Duration::from_millis(250);

/// The appends in flight. A cheap handle.
#[derive(Clone)]
pub(super) struct Unanswered {
    state: Arc<Mutex<State>>,
    pushed: Arc<Notify>,
    growth: Arc<Growth>,
    /// How long a reply may take once its append has arrived, and how long the next append is waited for.
    patience: Duration,
}

#[derive(Default)]
struct State {
    /// The oldest first.
    appends: VecDeque<Append>,
    /// What the last one has told to be committed.
    committed: Option<LogId>,
    was_idle: bool,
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
        Self { state: Arc::default(), pushed: Arc::default(), growth, patience }
    }

    pub fn push<S: StateMachine>(&self, request: &AppendEntriesRequest<Types<S>>) {
        let after = request.prev_log_id.map_or(0, |id| id.index);
        let bytes = request.entries.iter().map(entry_size).sum();
        let mut state = self.state.lock();
        state.appends.push_back(Append { sent: Instant::now(), after, bytes });
        state.committed = request.leader_commit;
        self.pushed.notify_waiters();
    }

    /// Whether the stream was closed because all was answered, and nothing followed.
    pub fn was_idle(&self) -> bool {
        self.state.lock().was_idle
    }

    /// Whether a request has nothing but a commit that the last one had, too.
    pub fn has_told<S: StateMachine>(&self, request: &AppendEntriesRequest<Types<S>>) -> bool {
        request.entries.is_empty() && request.leader_commit == self.state.lock().committed
    }

    fn is_empty(&self) -> bool {
        self.state.lock().appends.is_empty()
    }

    /// The oldest has got its reply.
    fn pop(&self) {
        self.state.lock().appends.pop_front();
    }

    /// Returns why the next reply is waited for no longer.
    async fn give_up(&self) -> &'static str {
        let begun = Instant::now();
        loop {
            match self.reason_to_give_up(begun) {
                Some(reason) => return reason,
                None => sleep(PERIOD).await,
            }
            // Both ends of a stream keep buffers as large as its largest message, and most shards of a node may be idle.
            let pushed = self.pushed.notified();
            if self.is_empty() && timeout(self.patience, pushed).await.is_err() {
                let mut state = self.state.lock();
                state.was_idle = state.appends.is_empty();
                return "there is nothing to send";
            }
        }
    }

    fn reason_to_give_up(&self, last_reply: Instant) -> Option<&'static str> {
        let Append { sent, after, bytes, .. } = *self.state.lock().appends.front()?;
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
/// too long, and without one if there is nothing to answer for as long.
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
    use crate::types::Vote;

    /// An append that only tells what is committed.
    fn telling(index: u64) -> AppendEntriesRequest<Types<List>> {
        let vote = Vote::new_committed(1, 1);
        let last = Some(LogId { leader_id: vote.leader_id, index });
        AppendEntriesRequest { vote, prev_log_id: last, leader_commit: last, entries: Vec::new() }
    }

    fn matched() -> AppendReply {
        AppendReply { outcome: Some(Outcome::Matched(Matched::default())) }
    }

    /// Which answers are no errors, if a stream breaks after so many appends and replies.
    async fn broken_after(sent: u64, answered: usize) -> Vec<bool> {
        let unanswered = Unanswered::new(Arc::default(), PERIOD);
        (0..sent).for_each(|_| unanswered.push(&telling(1)));
        let mut replies = vec![Ok(matched()); answered];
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

    #[tokio::test]
    async fn an_idle_stream_ends_without_an_error_and_knows_what_it_has_told() {
        let unanswered = Unanswered::new(Arc::default(), PERIOD);
        unanswered.push(&telling(1));
        let replies = futures::stream::iter([Ok(matched())]).chain(futures::stream::pending());
        let answers = answers::<List>(replies, unanswered.clone(), crate::unwatched());
        let answers =
            timeout(Duration::from_secs(60), answers.map(|it| it.is_ok()).collect::<Vec<_>>());
        assert_eq!(answers.await, Ok(vec![true]));
        assert!(unanswered.was_idle());
        assert_eq!([1, 2].map(|index| unanswered.has_told(&telling(index))), [true, false]);
    }
}
