//! Notices that an attempt has exceeded `shards.transaction_timeout_ms`, and whether another one could be faster.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Attempt, Setback, Stop};

impl Attempt<'_> {
    /// Ends an attempt that has exceeded the timeout, without waiting for a resolver.
    pub fn check_timeout(&mut self) -> Result<(), Stop> {
        let Some(setback) = self.overrun() else { return Ok(()) };
        self.setback = Some(setback);
        Err(Stop::Retry)
    }

    /// Sends the primary a round, which fails if a resolver has aborted the attempt.
    pub async fn probe(&mut self) -> Result<(), Stop> {
        self.prepare(BTreeSet::from([self.primary])).await
    }

    /// The time counts from the first round, without waits for locks.
    pub(super) fn overrun(&self) -> Option<Setback> {
        let (begun, waited) = self.first_round?;
        let ran = begun.elapsed().saturating_sub(self.wait.total() - waited);
        let limit = self.shards.live.now().shards.transaction_timeout_ms.duration();
        classify(ran, self.slowest_vote, limit)
    }
}

/// One slow vote may be due to an election or a stalled disk. Time spent otherwise is the request's own work.
fn classify(ran: Duration, slowest_vote: Duration, limit: Duration) -> Option<Setback> {
    let setback = if slowest_vote > ran / 3 { Setback::Stalled } else { Setback::TooLong };
    (ran >= limit).then_some(setback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_overrun_with_a_slow_vote_is_worth_a_retry() {
        let [short, slow, limit] = [1, 4, 5].map(Duration::from_secs);
        assert!(classify(slow, short, limit).is_none());
        assert!(matches!(classify(limit, short, limit), Some(Setback::TooLong)));
        assert!(matches!(classify(limit, slow, limit), Some(Setback::Stalled)));
    }
}
