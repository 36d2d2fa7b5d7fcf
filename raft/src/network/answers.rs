//! The replies to a stream of appends, and when the stream is given up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::StreamAppendResult;
use parking_lot::Mutex;
use proto::node::v1::AppendReply;
use tokio::time::{Instant, sleep, sleep_until};

use super::{append_result, failed, unreachable};
use crate::machine::StateMachine;
use crate::observe::Growth;
use crate::stage::{OnStage, Stage};
use crate::types::Types;

/// The slowest link that entries of any size cross. One that is dead is noticed sooner, by its keepalive.
const BYTES_PER_MS_MIN: usize = 64;

pub(super) type Answers<S> =
    BoxStream<'static, Result<StreamAppendResult<Types<S>>, RPCError<Types<S>>>>;

/// Of each append in flight, when it was sent and how long it may travel. A cheap handle.
#[derive(Clone, Default)]
pub(super) struct Unanswered(Arc<Mutex<VecDeque<(Instant, Duration)>>>);

impl Unanswered {
    pub fn push(&self, bytes: usize) {
        let travel = Duration::from_millis((bytes / BYTES_PER_MS_MIN) as u64);
        self.0.lock().push_back((Instant::now(), travel));
    }

    /// Returns when the oldest is overdue. Its time runs from now, or from when it is sent.
    async fn overdue(&self, patience: Duration) {
        let begun = Instant::now();
        loop {
            let oldest = self.0.lock().front().copied();
            match oldest {
                Some((sent, travel)) => {
                    return sleep_until(sent.max(begun) + travel + patience).await;
                }
                None => sleep(patience).await,
            }
        }
    }
}

/// Replies as openraft wants them. The stream ends with an error if an append is not answered for
/// too long; while there is nothing to answer, it waits as long as it takes.
pub(super) fn answers<S: StateMachine>(
    replies: tonic::Streaming<AppendReply>,
    unanswered: Unanswered,
    patience: Duration,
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
                () = unanswered.overdue(patience) => Err(unreachable::<S>(&"an append was not answered")),
            };
            unanswered.0.lock().pop_front();
            let result = reply.and_then(append_result::<S>);
            let has_matched = matches!(result, Ok(Ok(_)));
            if is_first && has_matched {
                on_stage(Stage::LogTakenUp, opened.elapsed());
            }
            Some((result, has_matched.then_some((replies, false))))
        }
    }))
}

/// The same, until the member turns out to be too far behind. While log is on its way to a member, openraft
/// purges none of it: one that is slow, and answers all the same, would have the log grow without end.
/// After an error openraft purges and sends a snapshot; a stream that merely ends is resumed.
pub(super) fn unless_given_up<S: StateMachine>(
    answers: Answers<S>,
    unanswered: Unanswered,
    growth: Arc<Growth>,
) -> Answers<S> {
    Box::pin(answers.map(move |answer| {
        let Ok(Ok(matched)) = &answer else { return answer };
        // Who is sent a snapshot hears what is committed as well, with no log to follow.
        let is_sent_more = !unanswered.0.lock().is_empty();
        match is_sent_more && growth.has_given_up(matched.map_or(0, |id| id.index)) {
            true => Err(unreachable::<S>(&"too far behind for the log, it needs a snapshot")),
            false => answer,
        }
    }))
}
