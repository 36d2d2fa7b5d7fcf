//! Runs a request as a transaction, with as many attempts as it needs.
//!
//! Invariants
//! * All attempts share a ticket, so a request eventually becomes the oldest and wins its conflicts.
//! * The only reply that makes a caller resend the request is `OutdatedUser`, after which nothing was written.

use std::collections::BTreeSet;
use std::pin::pin;
use std::slice::from_ref;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use proto::log::v1::Item;
use resp::{Reply, ReplyError};
use tokio::time::timeout;

use super::attempt::Setback;
use super::delivery::{is_uncertain, post};
use super::{Attempt, LockWait, Stop, named_keys, program};
use crate::Client;
use crate::shards::Shards;
use talus_replication::transaction::{Message, Verb, errors};

/// A slow transaction holds up this node's queue for at most this long.
const TURN_MAX: Duration = Duration::from_millis(500);
/// A request fails when this many attempts have stalled beyond `shards.transaction_timeout_ms`.
const OVERRUNS_MAX: u32 = 3;
/// The low bits of a ticket are random, to order requests of the same millisecond.
const TICKET_RANDOM_BITS: u32 = 20;

impl Shards {
    /// Runs an item as a cross-shard transaction. If the client tracks keys, its invalidations are queued first.
    pub(crate) fn transact<'a>(
        &'a self,
        client: Option<&'a Client>,
        item: &'a Item,
    ) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let mut wait = LockWait::default();
            let mut driver = Driver::new(self, client, item, &mut wait);
            let result = driver.run_in_turn().await;
            let counters = &self.observers.telemetry.counters;
            counters.cross_shard_commits.add(u64::from(driver.has_committed));
            counters.cross_shard_failures.add(u64::from(result.is_err()));
            counters.cross_shard_retries.add(driver.retries);
            driver.reply(result).await
        })
    }

    /// Runs a single-shard item as a transaction, so that it can reserve its keys. Returns `None`, with nothing done,
    /// if it meets a pause or a limit that applies only to transactions.
    pub(crate) fn escalate<'a>(
        &'a self,
        client: Option<&'a Client>,
        item: &'a Item,
        wait: &'a mut LockWait,
    ) -> BoxFuture<'a, Option<Reply>> {
        Box::pin(async move {
            let mut driver = Driver::new(self, client, item, wait);
            driver.waits_for_pauses = false;
            match driver.run_in_turn().await {
                Err(Stop::Retry) => None,
                Err(Stop::Fail(error)) if error.code() == "CROSSSLOT" => None,
                result => Some(driver.reply(result).await),
            }
        })
    }
}

/// A reply and the log index of its decision.
type Outcome = Result<(Reply, u64), Stop>;

/// One request.
struct Driver<'a> {
    shards: &'a Shards,
    tracking: Option<&'a Client>,
    item: &'a Item,
    wait: &'a mut LockWait,
    ticket: u64,
    /// If not, a pause ends the request with [`Stop::Retry`].
    waits_for_pauses: bool,
    has_committed: bool,
    retries: u64,
    /// The first slots of the shards that may have reservations for the ticket.
    reserving: BTreeSet<u16>,
}

impl<'a> Driver<'a> {
    fn new(
        shards: &'a Shards,
        client: Option<&'a Client>,
        item: &'a Item,
        wait: &'a mut LockWait,
    ) -> Self {
        let random = rand::random::<u64>() >> (u64::BITS - TICKET_RANDOM_BITS);
        Self {
            shards,
            tracking: client.filter(|client| client.tracking.is_on()),
            item,
            wait,
            ticket: (shards.system.consensus.agreed_time_ms() << TICKET_RANDOM_BITS) | random,
            waits_for_pauses: true,
            has_committed: false,
            retries: 0,
            reserving: BTreeSet::new(),
        }
    }

    async fn run_in_turn(&mut self) -> Outcome {
        let shards = self.shards;
        let mut turn = shards.coordinator.queue.join(named_keys(self.item));
        self.wait.await_turn(shards, &mut turn).await;
        let mut running = pin!(self.run_and_withdraw());
        if let Ok(outcome) = timeout(TURN_MAX, running.as_mut()).await {
            return outcome;
        }
        drop(turn);
        running.await
    }

    /// Locking a key ends its reservation. A request that fails first withdraws it, or others would wait for its expiry.
    async fn run_and_withdraw(&mut self) -> Outcome {
        let outcome = self.run(None).await;
        if !self.has_committed {
            let message = Message::new(Verb::Withdraw(self.ticket), Vec::new());
            for first in &self.reserving {
                post(&self.shards.route_of(*first).router, &message);
            }
        }
        outcome
    }

    /// Makes attempts until one has a final result. Given a `refusal`, they run nothing and decide with that reply.
    async fn run(&mut self, refusal: Option<&Reply>) -> Outcome {
        let (mut trusts_previews, mut overruns) = (true, 0);
        loop {
            let (outcome, setback) = self.attempt(refusal, trusts_previews).await;
            if !matches!(outcome, Err(Stop::Retry)) {
                return outcome;
            }
            let limit = self.shards.live.now().shards.transaction_timeout_ms.duration();
            match setback {
                Some(Setback::Split) => {}
                Some(Setback::WrongPreview) => trusts_previews = false,
                Some(Setback::Conflict(key)) => self.wait.wait(self.shards, from_ref(&key)).await?,
                Some(Setback::Paused) if !self.waits_for_pauses => return outcome,
                Some(Setback::Stalled) => overruns += 1,
                Some(Setback::TooLong) => overruns = OVERRUNS_MAX,
                _ => self.wait.wait(self.shards, &[]).await?,
            }
            if overruns == OVERRUNS_MAX {
                let limit = limit.as_millis() as u64;
                return Err(errors::exceeded("shards.transaction_timeout_ms", limit).into());
            }
            self.retries += 1;
        }
    }

    async fn attempt(
        &mut self,
        refusal: Option<&Reply>,
        trusts_previews: bool,
    ) -> (Outcome, Option<Setback>) {
        let mut attempt = Attempt::new(self.shards, self.item, self.ticket, self.wait);
        attempt.trusts_previews = trusts_previews;
        let result = match refusal {
            Some(reply) => Ok(reply.clone()),
            None => {
                attempt.watch();
                program::execute(&mut attempt).boxed().await
            }
        };
        let outcome = attempt.conclude(result, self.tracking).await;
        self.has_committed = attempt.has_committed();
        self.reserving.extend(attempt.reserving_shards());
        (outcome, attempt.setback.take())
    }

    /// The client's reply. The refusal of a numbered write passes its session, which may know an earlier success.
    async fn reply(&mut self, outcome: Outcome) -> Reply {
        let outcome = match outcome {
            Err(stop) if self.item.session != 0 && is_final(&stop) => {
                let reply = refusal_of(self.item, stop);
                self.waits_for_pauses = true;
                Box::pin(self.run(Some(&reply))).await
            }
            outcome => outcome,
        };
        match outcome {
            Ok((reply, index)) if self.item.wants_index => without_resend(reply).with_index(index),
            Ok((reply, _)) => without_resend(reply),
            Err(stop) => {
                if let (Some(client), Stop::Fail(error)) = (self.tracking, &stop)
                    && is_uncertain(error)
                {
                    self.shards.observers.tracking.invalidate_all_for(client);
                }
                refusal_of(self.item, stop)
            }
        }
    }
}

/// Whether a failure uses up the number of a write. After the others, the client may send that number again.
fn is_final(stop: &Stop) -> bool {
    match stop {
        Stop::Retry => false,
        Stop::WatchFailed => true,
        Stop::Fail(error) => {
            !matches!(&*error.code(), "TRYAGAIN" | "BUSY" | "CLUSTERDOWN" | "UNCERTAIN")
        }
    }
}

fn refusal_of(item: &Item, stop: Stop) -> Reply {
    let is_restriction =
        |it: &ReplyError| matches!(&*it.code(), "READONLY" | "OOM" | "MISCONF" | "NOREPLICAS");
    match stop {
        Stop::WatchFailed => Reply::NullArray,
        Stop::Retry => errors::lock_timeout().into(),
        Stop::Fail(ReplyError::OutdatedUser) => ReplyError::OutdatedUser.into(),
        Stop::Fail(error) if item.transaction && is_restriction(&error) => {
            ReplyError::ExecAbortBecause(error.to_string()).into()
        }
        Stop::Fail(error) => without_resend(error.into()),
    }
}

/// Turns the errors that cause a resend into plain text.
fn without_resend(reply: Reply) -> Reply {
    use ReplyError::{Beyond, Locked, OutdatedUser, Raw, SpansShards};
    match reply {
        Reply::Error(error @ (Beyond { .. } | Locked | SpansShards | OutdatedUser)) => {
            Raw(error.to_string()).into()
        }
        reply => reply,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_failure_does_not_use_up_a_number() {
        for error in [
            errors::lock_timeout(),
            errors::no_vote(),
            errors::undecided(),
            ReplyError::OutdatedUser,
        ] {
            assert!(!is_final(&error.into()));
        }
        assert!(is_final(&Stop::WatchFailed) && is_final(&ReplyError::OutOfMemory.into()));
    }

    #[test]
    fn refusals_look_like_those_of_one_shard() {
        let exec = Item { transaction: true, ..Item::default() };
        let full = ReplyError::OutOfMemory.to_string();
        let remote = || Stop::Fail(ReplyError::Raw(full.clone()));
        assert_eq!(refusal_of(&Item::default(), remote()), Reply::Error(ReplyError::OutOfMemory));
        assert_eq!(
            refusal_of(&exec, remote()),
            Reply::Error(ReplyError::ExecAbortBecause(full.clone()))
        );
        let refused = |error| refusal_of(&exec, Stop::Fail(error));
        assert!(matches!(
            refused(ReplyError::OutdatedUser),
            Reply::Error(ReplyError::OutdatedUser)
        ));
        assert!(matches!(refused(ReplyError::SpansShards), Reply::Error(ReplyError::Raw(_))));
    }
}
