//! Digests of this replica's state, which a leader asks for at one log index and fetches when they are done.
//!
//! Invariants
//! * A digest is only given for the index that the hashed state itself names, for a replica is condemned by it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::{Digester, Store};

use crate::{Replica, damage};
use talus_base::clock::now;

/// How many digests are kept.
const KEPT: usize = 8;
/// For how long after it is done. Then it is computed anew: a disk may change while the log does not.
const FRESH: Duration = Duration::from_secs(10);
/// How long a replica may take to come to the index.
const REACH_MAX: Duration = Duration::from_secs(2);

/// Log index and slots.
type Part = (u64, Range<u16>);
/// What came of it, and when; empty while it is computed.
type Outcome = Arc<OnceLock<(Result<String, String>, Instant)>>;

/// The last few that were asked for.
#[derive(Default)]
pub(crate) struct Digests(Mutex<VecDeque<(Part, Outcome)>>);

impl Digests {
    fn find(&self, part: &Part) -> Option<Outcome> {
        let mut kept = self.0.lock();
        kept.retain(|(_, outcome)| outcome.get().is_none_or(|(_, done)| done.elapsed() < FRESH));
        kept.iter().find(|(known, _)| known == part).map(|(_, outcome)| Arc::clone(outcome))
    }

    fn compute(&self, part: Part, store: Arc<Store>, digester: Digester) {
        let (index, outcome) = (part.0, Outcome::default());
        let mut kept = self.0.lock();
        kept.truncate(KEPT - 1);
        kept.push_front((part, Arc::clone(&outcome)));
        tokio::task::spawn_blocking(move || {
            _ = outcome.set((finish(&store, digester, index), now()))
        });
    }
}

fn checked<T>(store: &Store, result: storage::Result<T>) -> Result<T, String> {
    damage::checked(store, result).map_err(|_| "is damaged".into())
}

fn finish(store: &Store, digester: Digester, index: u64) -> Result<String, String> {
    let digest = checked(store, digester.wait())?;
    let hashed = digest.applied.as_ref().map(raft::applied_index).transpose();
    if hashed.map_err(|error| error.to_string())? != Some(index) {
        return Err("has moved on".into());
    }
    Ok(digest.hash.iter().map(|byte| format!("{byte:02x}")).collect())
}

impl Replica {
    /// The digest of some slots of the state at `index`; none while it is being computed.
    ///
    /// # Errors
    /// When the state is not, or no longer, at that index.
    pub async fn digest(&self, index: u64, slots: Range<u16>) -> Result<Option<String>, String> {
        let part = (index, slots.clone());
        if let Some(outcome) = self.digests.find(&part) {
            return outcome.get().map(|(digest, _)| digest.clone()).transpose();
        }
        let mut applied = self.consensus.watch_applied();
        let reached = async { applied.wait_for(|applied| *applied >= index).await.map(|it| *it) };
        match tokio::time::timeout(REACH_MAX, reached).await {
            Ok(Ok(applied)) if applied == index => {}
            Ok(Ok(_)) => return Err("has moved on".into()),
            _ => return Err("is behind".into()),
        }
        let store = self.current.load_full();
        let begun = tokio::task::spawn_blocking(move || (store.digester(slots), store)).await;
        let (digester, store) = begun.map_err(|error| error.to_string())?;
        let digester = checked(&store, digester)?;
        self.digests.compute(part, store, digester);
        Ok(None)
    }
}
