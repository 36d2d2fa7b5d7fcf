//! What the last round of the read barrier still proves, so that a read may do without a new one.
//!
//! **Age.** Once the index of a round is applied here, the state holds every write that was
//! acknowledged before the round began.
//!
//! **Lease.** A round at the leader was answered by a quorum, of which nobody votes or stands for
//! `election_min_ms` from then: openraft sees to that, also after a restart.
//! So for nine tenths of that time from the beginning of
//! the round, which leaves room for clocks of different speed, nobody else leads. The exceptions all
//! begin at the leader, and end its lease first: it hands over, it votes, or members change.
//!
//! Invariants
//! * Times are those of the monotonic clock, which goes on while a process is stopped, and are taken
//!   before anything is sent.
//! * No member has been told of a later commit than `told`. A follower may have applied that, and shown
//!   it, before the leader has: a read under the lease waits for it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use crate::consensus::Consensus;
use crate::machine::StateMachine;
use crate::mutant::Mutant;
use crate::progress::Wait;
use crate::read::{ReadError, Votes};
use crate::record::Applied;

/// A time, in nanoseconds since the shard was opened.
pub(crate) type Moment = u64;

/// Before all moments.
const NEVER: Moment = 0;

/// What one shard on this node knows of its last rounds.
#[derive(Debug)]
pub(crate) struct Recency {
    opened: Instant,
    /// For so long a member that has answered a leader supports no other.
    promise: Duration,
    /// When the last round began whose index is applied here.
    confirmed: AtomicU64,
    /// The same of those that this node has led.
    led: AtomicU64,
    /// Rounds that began until then give no lease.
    revoked: AtomicU64,
    /// There is none while it is not 0.
    suspensions: AtomicU64,
    told: AtomicU64,
    pub votes: Votes,
}

/// There is no lease while this lives, nor afterwards by a round that began before.
pub(crate) struct Suspension<'a>(&'a Recency);

impl Recency {
    pub fn new(election_min_ms: u64) -> Self {
        Self {
            opened: Instant::now(),
            promise: Duration::from_millis(election_min_ms),
            confirmed: NEVER.into(),
            led: NEVER.into(),
            revoked: NEVER.into(),
            suspensions: 0.into(),
            told: 0.into(),
            votes: Votes::default(),
        }
    }

    pub fn now(&self) -> Moment {
        self.opened.elapsed().as_nanos() as u64 + 1
    }

    /// The index of a round is applied here.
    pub fn confirm(&self, begun: Moment, has_led: bool) {
        self.confirmed.fetch_max(begun, SeqCst);
        if has_led {
            self.led.fetch_max(begun, SeqCst);
        }
    }

    /// A member is about to be told that the log is committed up to `index`.
    pub fn tell(&self, index: u64) {
        self.told.fetch_max(index, SeqCst);
    }

    /// The highest commit index that was sent to a member.
    pub fn told(&self) -> u64 {
        self.told.load(SeqCst)
    }

    pub fn revoke_lease(&self) {
        self.revoked.fetch_max(self.now(), SeqCst);
    }

    pub fn suspend_lease(&self) -> Suspension<'_> {
        self.suspensions.fetch_add(1, SeqCst);
        Suspension(self)
    }

    fn leased_index(&self) -> Option<u64> {
        let led = self.led.load(SeqCst);
        // In this order: a suspension revokes before it ends.
        let stands = self.suspensions.load(SeqCst) == 0 && led > self.revoked.load(SeqCst);
        let stands = stands || Mutant::LeaseNotRevoked.is_on();
        let tenths = if Mutant::LeaseOutlivesPromise.is_on() { 1000 } else { 9 };
        (stands && self.is_within(led, self.promise * tenths / 10)).then(|| self.told())
    }

    fn is_within(&self, moment: Moment, age: Duration) -> bool {
        moment != NEVER && Duration::from_nanos(self.now().saturating_sub(moment)) < age
    }
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        self.0.revoke_lease();
        self.0.suspensions.fetch_sub(1, SeqCst);
    }
}

/// Reads that ask nobody.
impl<S: StateMachine> Consensus<S> {
    /// Whether the state here is known to hold every write that was acknowledged more than `age` ago.
    /// [`read_index`](Self::read_index) renews that knowledge.
    pub fn is_fresher_than(&self, age: Duration) -> bool {
        let recency = &self.sender().recency;
        recency.is_within(recency.confirmed.load(SeqCst), age)
    }

    /// While this node holds the lease: an index from which on a read is linearizable.
    /// [`read_index`](Self::read_index) renews the lease.
    pub fn leased_index(&self) -> Option<u64> {
        self.sender().recency.leased_index()
    }

    /// Waits until an index is applied here.
    ///
    /// # Errors
    /// When that takes longer than a read may.
    pub async fn reach(&self, index: u64) -> Result<(), ReadError> {
        if self.applied() >= index {
            return Ok(());
        }
        let deadline =
            self.progress().deadline(Wait::Read(self.shard()), self.options().read_timeout);
        Box::pin(crate::read::reach(self.watch_applied(), index, deadline)).await.map(drop)
    }
}

/// The index of the last entry in a state, by the record that it has stored. That may be ahead of
/// [`Consensus::applied`], which follows after the state can be read.
///
/// # Errors
/// When the record is damaged.
pub fn applied_index(record: &bytes::Bytes) -> std::io::Result<u64> {
    Applied::decode(record).map(|applied| applied.last.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Later than any that was taken before.
    fn next_moment(recency: &Recency) -> Moment {
        std::thread::sleep(Duration::from_micros(1));
        recency.now()
    }

    #[test]
    fn a_lease_comes_of_leading_and_covers_what_others_were_told() {
        let recency = Recency::new(HOUR_MS);
        recency.confirm(recency.now(), false);
        assert_eq!(recency.leased_index(), None);
        recency.confirm(recency.now(), true);
        recency.tell(7);
        recency.tell(5);
        assert_eq!(recency.leased_index(), Some(7));
    }

    #[test]
    fn a_lease_counts_from_the_beginning_of_its_round_and_ends_early() {
        let recency = Recency::new(20);
        let begun = recency.now();
        std::thread::sleep(Duration::from_millis(18));
        recency.confirm(begun, true);
        assert_eq!(recency.leased_index(), None);
    }

    #[test]
    fn no_round_that_began_before_a_transfer_gives_a_lease() {
        let recency = Recency::new(HOUR_MS);
        let suspension = recency.suspend_lease();
        let begun = next_moment(&recency);
        recency.confirm(begun, true);
        assert_eq!(recency.leased_index(), None);
        drop(suspension);
        recency.confirm(begun, true);
        assert_eq!(recency.leased_index(), None);
        recency.confirm(next_moment(&recency), true);
        assert_eq!(recency.leased_index(), Some(0));
    }
}
