//! What an attempt knows about one of its shards.

use std::collections::{BTreeSet, VecDeque};
use std::slice::from_ref;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;
use proto::log::v1::Watch;
use resp::Reply;
use xxhash_rust::xxh3::xxh3_128;

use talus_replication::keyspace::encode_replies;
use talus_replication::keyspace::participant::Previewer;
use talus_replication::transaction::{Accepted, Key, Step};
use talus_replication::upload::WHOLE_BYTES_MAX;

/// A shard may always have this many unverified steps, unless they and their replies exceed the size below.
const UNVERIFIED_STEPS_MIN: usize = 256;
const UNVERIFIED_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Participant {
    /// The contents of its next round.
    pub watches: Vec<Watch>,
    pub steps: Vec<Step>,
    /// Hashes of the previewed replies to the first of `steps`.
    previews: Vec<u128>,
    previewed_bytes: usize,
    pub previewer: Arc<Mutex<Previewer>>,
    accepted_steps: usize,
    /// The unclaimed replies to the other steps. They outlast a `Decide` that follows their round.
    pub replies: VecDeque<Reply>,
    pub locked: BTreeSet<Key>,
    /// The number of accepted rounds.
    pub rounds: u32,
    /// Whether a round has been sent, and its vote is unknown.
    pub is_voting: bool,
    /// Whether it has reported a conflict, and so reserved keys for the request.
    pub has_reserved: bool,
    /// Whether any step writes.
    pub writes: bool,
    /// From its last [`Accepted`].
    pub index: u64,
    pub time_ms: u64,
    pub parts: u32,
}

impl Participant {
    pub fn push(&mut self, step: Step) {
        self.writes |= step.writes;
        self.steps.push(step);
    }

    /// Adds a step whose reply has been used already. All earlier steps of the round are previewed, too.
    pub fn push_previewed(&mut self, step: Step, reply: &Reply) {
        self.previews.push(hash(reply));
        self.previewed_bytes += step.encoded_len() + reply.held_bytes();
        self.push(step);
    }

    /// Whether the next round can wait. A round may replay all earlier ones, so their sizes grow geometrically.
    pub fn may_preview(&self) -> bool {
        self.steps.len() < UNVERIFIED_STEPS_MIN.max(3 * self.accepted_steps)
            && self.previewed_bytes < UNVERIFIED_BYTES_MAX
    }

    pub fn needs_round(&self) -> bool {
        !self.steps.is_empty() || !self.watches.is_empty()
    }

    pub fn may_hold_locks(&self) -> bool {
        self.rounds > 0 || self.is_voting
    }

    /// Whether a step names keys, and all of them are locked.
    pub fn has_locks_for(&self, step: &Step) -> bool {
        !step.keys.is_empty() && step.keys.iter().all(|key| self.locked.contains(key))
    }

    /// Whether the next round may travel in `Decide`. Previews must be verified before that, and a restore cannot read
    /// the dependencies of a message that was uploaded in fragments.
    pub fn fits_in_decision(&self) -> bool {
        let steps = self.steps.iter().map(Step::encoded_len);
        let sizes = steps.chain(self.watches.iter().map(Watch::encoded_len));
        self.previews.is_empty() && sizes.map(|it| it + 4).sum::<usize>() <= WHOLE_BYTES_MAX / 2
    }

    /// Records an accepted round. Returns whether it confirms all previews.
    pub fn accept(&mut self, vote: Accepted) -> bool {
        self.rounds += 1;
        (self.index, self.time_ms, self.parts) = (vote.index, vote.time_ms, vote.parts);
        self.locked.extend(self.watches.drain(..).map(|it| Key { db: it.db, name: it.key }));
        self.locked.extend(self.steps.iter().flat_map(|step| &step.keys).cloned());
        self.accepted_steps += self.steps.len();
        self.previewed_bytes = 0;
        for step in self.steps.drain(..).skip(self.previews.len()) {
            self.previewer.lock().record(step);
        }
        let mut replies = vote.replies.into_iter();
        let mut previews = std::mem::take(&mut self.previews).into_iter();
        let is_confirmed = previews.all(|it| replies.next().is_some_and(|got| hash(&got) == it));
        self.replies.extend(replies);
        is_confirmed
    }

    /// What [`raft::Mutant::DecideWithoutAllVotes`] does with a refused round.
    pub fn skip_round(&mut self) {
        self.replies = self.steps.drain(..).map(|_| Reply::Integer(1)).collect();
        self.watches.clear();
        self.previews.clear();
    }
}

fn hash(reply: &Reply) -> u128 {
    xxh3_128(&encode_replies(from_ref(reply)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step() -> Step {
        Step::lock(Key { db: 0, name: "k".into() })
    }

    #[test]
    fn a_round_verifies_previews_and_returns_the_other_replies() {
        for (actual, is_confirmed) in [(1, true), (2, false)] {
            let mut participant = Participant::default();
            participant.push_previewed(step(), &Reply::Integer(1));
            participant.push(step());
            assert!(!participant.fits_in_decision() && !participant.has_locks_for(&step()));
            let replies = vec![Reply::Integer(actual), Reply::OK];
            let vote = Accepted { index: 7, time_ms: 8, parts: 1, replies };
            assert_eq!(participant.accept(vote), is_confirmed);
            assert_eq!(participant.replies, [Reply::OK]);
            assert!(participant.may_hold_locks() && !participant.needs_round());
            assert!(participant.has_locks_for(&step()));
            assert!(!participant.has_locks_for(&Step::default()), "a listing is never previewed");
        }
    }

    #[test]
    fn rounds_replay_a_linear_number_of_steps() {
        let (mut participant, mut replayed) = (Participant::default(), 0);
        for _ in 0..20_000 {
            participant.push_previewed(step(), &Reply::OK);
            if !participant.may_preview() {
                replayed += participant.accepted_steps;
                let replies = vec![Reply::OK; participant.steps.len()];
                assert!(participant.accept(Accepted { index: 7, time_ms: 8, parts: 1, replies }));
            }
        }
        assert_eq!((participant.rounds, replayed), (4, 256 + 1024 + 4096));
    }

    #[test]
    fn a_large_round_stays_out_of_the_decision() {
        let mut participant = Participant::default();
        participant.push(step());
        assert!(participant.fits_in_decision());
        participant.push(Step { args: vec![vec![0_u8; WHOLE_BYTES_MAX].into()], ..step() });
        assert!(!participant.fits_in_decision());
    }
}
