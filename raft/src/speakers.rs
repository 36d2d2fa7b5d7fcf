//! Which process speaks for each member, this one included.
//!
//! Two processes greet each other before anything else (see `greeting`); from then on every message
//! names both, and is refused if one of them is not the one that was greeted. So a promise counts
//! for the process that was asked for it, and for no copy of its files.
//!
//! The file keeps the last start that was heard of each other member: one byte of version, the CRC32
//! of the rest, then id and start of each, all little-endian.
//!
//! Invariants
//! * A start is in the file before anything of it is accepted.
//! * A process that learns of a later start of its own node is silent from then on, for good.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use proto::node::v1::Route;
use tokio::sync::watch;

use crate::beside::blocking;
use crate::snapshot::files::replace_file;
use crate::starts::Starts;
use crate::types::{ClusterId, NodeId, node_of};

const VERSION: u8 = 1;

/// Members whose starts are kept. Of those over it the ones that were not started for longest are
/// forgotten: they are gone, or taken for new.
const KEPT_MAX: usize = 1024;

/// Why this process should serve nobody, as others have let it know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Objection {
    /// A member has heard of a later start of this node, which did not happen on these files. It
    /// takes part in nothing any more.
    Superseded {
        /// That member.
        by: NodeId,
    },
    /// Another cluster counts this address as that of a member it has heard before.
    Claimed(Claim),
}

/// Another cluster's belief about this address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// That cluster.
    pub cluster: ClusterId,
    /// Which of its members should be here.
    pub node: NodeId,
    /// Where the member that says so is reached by other nodes.
    pub from: String,
}

/// Who speaks for whom; clones share it. There is one for each node.
#[derive(Debug, Clone)]
pub struct Speakers(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    starts: Starts,
    /// The last of them, as long as it may speak; then 0.
    own: AtomicU64,
    path: PathBuf,
    heard: RwLock<BTreeMap<NodeId, Heard>>,
    /// Nodes that a recovery has excluded. No process speaks for them.
    expelled: RwLock<BTreeSet<NodeId>>,
    /// Members of which somebody was refused, and that somebody's start.
    doubles: Mutex<BTreeMap<NodeId, u64>>,
    /// Held while the file is written.
    writing: Mutex<()>,
    objection: watch::Sender<Option<Objection>>,
}

#[derive(Debug, Clone, Copy)]
struct Heard {
    start: u64,
    /// That process knows this one.
    is_greeted: bool,
}

/// What became of a start that was heard.
pub(crate) enum Verdict {
    /// It speaks for its member from now on.
    Accepted,
    /// Another one was heard last.
    Refused(u64),
}

impl Speakers {
    /// What was heard before, from the file at `path` if there is one, by the last of `starts`.
    ///
    /// # Errors
    /// When the file cannot be read or is damaged.
    pub fn open(path: &Path, starts: Starts) -> io::Result<Self> {
        let heard = match std::fs::read(path) {
            Ok(record) => decode(&record)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let heard = heard.into_iter().map(|(id, start)| (id, Heard { start, is_greeted: false }));
        Ok(Self(Arc::new(Inner {
            own: AtomicU64::new(starts.last()),
            starts,
            path: path.into(),
            heard: RwLock::new(heard.collect()),
            expelled: RwLock::default(),
            doubles: Mutex::default(),
            writing: Mutex::default(),
            objection: watch::Sender::new(None),
        })))
    }

    /// Stops all exchange of messages with these nodes. The caller persists the list.
    #[doc(hidden)]
    pub fn expel(&self, nodes: &BTreeSet<NodeId>) {
        self.0.expelled.write().extend(nodes);
    }

    pub(crate) fn is_expelled(&self, member: NodeId) -> bool {
        self.0.expelled.read().contains(&node_of(member))
    }

    /// The starts of this node.
    pub(crate) fn starts(&self) -> &Starts {
        &self.0.starts
    }

    /// The start for which this process speaks, if it still may.
    pub(crate) fn own(&self) -> Option<u64> {
        Some(self.0.own.load(Ordering::Relaxed)).filter(|own| *own > 0)
    }

    /// The last start heard of a member; 0 if none.
    pub(crate) fn last(&self, member: NodeId) -> u64 {
        self.0.heard.read().get(&node_of(member)).map_or(0, |heard| heard.start)
    }

    /// The start to which a message to a member is to be addressed; none before it was greeted.
    pub(crate) fn greeted(&self, member: NodeId) -> Option<u64> {
        let heard = self.0.heard.read().get(&node_of(member)).copied();
        heard.filter(|heard| heard.is_greeted && !self.is_expelled(member)).map(|heard| heard.start)
    }

    /// A member has to be greeted again: somebody else may be there now.
    pub(crate) fn part(&self, member: NodeId) {
        if let Some(heard) = self.0.heard.write().get_mut(&node_of(member)) {
            heard.is_greeted = false;
        }
    }

    /// Whether a message is from one that was greeted, and for this one.
    pub(crate) fn check(&self, route: &Route) -> Result<(), String> {
        let known = self.last(route.source);
        if self.own() == Some(route.target_start) && route.source_start == known {
            return Ok(());
        }
        self.answer_to(route.target_start, route.source)?;
        Err("a peer handshake is required first".into())
    }

    /// Whether this process may speak for its node, as far as it knows.
    pub(crate) fn may_speak(&self) -> Result<(), String> {
        let superseded = || "another process has taken over this node's identity".to_owned();
        self.own().map(drop).ok_or_else(superseded)
    }

    /// The same after `by` has said which start it has heard last, if any.
    pub(crate) fn answer_to(&self, start: u64, by: NodeId) -> Result<(), String> {
        let inner = &self.0;
        if start > 0 && !inner.starts.knows(start) && inner.own.swap(0, Ordering::Relaxed) > 0 {
            inner.objection.send_replace(Some(Objection::Superseded { by: node_of(by) }));
        }
        self.may_speak()
    }

    /// Takes note of who speaks for a member, if `may` allows it in view of the last start heard.
    /// That is done even if the caller does not wait for it.
    pub(crate) async fn hear(
        &self,
        member: NodeId,
        start: u64,
        may: impl Fn(u64) -> bool + Send + 'static,
    ) -> io::Result<Verdict> {
        let member = node_of(member);
        if self.is_expelled(member) {
            return Err(io::Error::other(format!("a recovery has expelled node {member}")));
        }
        if self.0.greet_again(member, start) {
            return Ok(Verdict::Accepted);
        }
        let inner = Arc::clone(&self.0);
        blocking(move || inner.hear(member, start, may)).await
    }

    /// A process that was refused is there, and lives: there are two for one member.
    pub(crate) fn note_double(&self, member: NodeId, start: u64) {
        if self.0.doubles.lock().insert(member, start) != Some(start) {
            tracing::error!(
                member,
                "rejected a process with outdated state for this member: two data directories have the same identity"
            );
        }
    }

    /// Members for which more than one process has spoken since this one runs.
    pub(crate) fn doubles(&self) -> Vec<NodeId> {
        self.0.doubles.lock().keys().copied().collect()
    }

    /// Another cluster counts this address as its own.
    pub(crate) fn note_claim(&self, claim: Claim) {
        self.0.objection.send_if_modified(|objection| match objection {
            Some(Objection::Superseded { .. }) => false,
            other => other.replace(Objection::Claimed(claim.clone())) != *other,
        });
    }

    /// The other cluster does so no more.
    pub(crate) fn drop_claim(&self) {
        self.0.objection.send_if_modified(|objection| match objection {
            Some(Objection::Claimed(_)) => objection.take().is_some(),
            _ => false,
        });
    }

    pub(crate) fn objection(&self) -> watch::Receiver<Option<Objection>> {
        self.0.objection.subscribe()
    }
}

impl Inner {
    /// Whether this start is the last one heard already; then nothing has to be written.
    fn greet_again(&self, member: NodeId, start: u64) -> bool {
        match self.heard.write().get_mut(&member) {
            Some(heard) if heard.start == start => {
                heard.is_greeted = true;
                true
            }
            _ => false,
        }
    }

    fn hear(&self, member: NodeId, start: u64, may: impl Fn(u64) -> bool) -> io::Result<Verdict> {
        let _turn = self.writing.lock();
        let mut starts: BTreeMap<NodeId, u64> =
            self.heard.read().iter().map(|(id, heard)| (*id, heard.start)).collect();
        let last = starts.get(&member).copied().unwrap_or(0);
        if last != start && !may(last) {
            return Ok(Verdict::Refused(last));
        }
        starts.insert(member, start);
        while starts.len() > KEPT_MAX
            && let Some(oldest) = starts.iter().min_by_key(|(_, start)| **start)
        {
            let oldest = *oldest.0;
            starts.remove(&oldest);
        }
        replace_file(&self.path, &encode(&starts))?;
        let mut heard = self.heard.write();
        heard.insert(member, Heard { start, is_greeted: true });
        heard.retain(|id, _| starts.contains_key(id));
        Ok(Verdict::Accepted)
    }
}

fn encode(starts: &BTreeMap<NodeId, u64>) -> Vec<u8> {
    let pairs = starts.iter().flat_map(|(id, start)| [id.to_le_bytes(), start.to_le_bytes()]);
    let pairs: Vec<u8> = pairs.flatten().collect();
    [&[VERSION], crc32fast::hash(&pairs).to_le_bytes().as_slice(), &pairs].concat()
}

fn decode(record: &[u8]) -> io::Result<BTreeMap<NodeId, u64>> {
    let damaged = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    let (version, rest) = record.split_first().ok_or_else(|| damaged("empty"))?;
    if *version != VERSION {
        return Err(damaged(&format!("format version {version}, this build reads {VERSION}")));
    }
    let (crc, rest) = rest.split_first_chunk::<4>().ok_or_else(|| damaged("cut short"))?;
    let (numbers, cut) = rest.as_chunks::<8>();
    let numbers: Vec<u64> = numbers.iter().map(|number| u64::from_le_bytes(*number)).collect();
    let (pairs, odd) = numbers.as_chunks::<2>();
    if crc32fast::hash(rest) != u32::from_le_bytes(*crc) || !cut.is_empty() || !odd.is_empty() {
        return Err(damaged("damaged"));
    }
    Ok(pairs.iter().map(|[id, start]| (*id, *start)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(numbers: &[u64]) -> Starts {
        Starts::told(numbers.to_vec())
    }

    fn open(dir: &Path, numbers: &[u64]) -> Speakers {
        Speakers::open(&dir.join("PEERS"), starts(numbers)).expect("opens")
    }

    async fn hears(speakers: &Speakers, member: NodeId, numbers: &[u64]) -> bool {
        let told = starts(numbers);
        let heard = speakers.hear(member, told.last(), move |last| last == 0 || told.knows(last));
        matches!(heard.await.expect("written"), Verdict::Accepted)
    }

    fn route(source: (NodeId, u64), target_start: u64) -> Route {
        Route { source: source.0, source_start: source.1, target_start, ..Route::default() }
    }

    #[tokio::test]
    async fn what_was_heard_outlives_the_process() {
        let dir = tempfile::tempdir().expect("a directory");
        let speakers = open(dir.path(), &[5]);
        assert!(hears(&speakers, 2, &[10]).await && hears(&speakers, 3, &[7]).await);
        assert!(hears(&speakers, 2, &[10, 20]).await);
        let again = open(dir.path(), &[5, 6]);
        assert_eq!((again.last(2), again.last(3), again.last(4)), (20, 7, 0));
        assert_eq!(again.greeted(2), None, "nobody has greeted this process");
        assert!(!hears(&again, 2, &[10, 30]).await, "a copy of what was before 20");
        assert!(!hears(&again, 2, &[10]).await, "an earlier process");
        assert!(hears(&again, 2, &[10, 20, 25, 40]).await);
        assert_eq!(again.greeted(2), Some(40));
        again.part(2);
        assert_eq!((again.greeted(2), again.last(2)), (None, 40));
    }

    #[tokio::test]
    async fn messages_count_between_those_that_have_greeted() {
        let dir = tempfile::tempdir().expect("a directory");
        let speakers = open(dir.path(), &[5, 6]);
        assert!(speakers.check(&route((2, 10), 6)).is_err(), "never heard of");
        assert!(hears(&speakers, 2, &[10]).await);
        assert_eq!(speakers.check(&route((2, 10), 6)), Ok(()));
        assert!(speakers.check(&route((2, 11), 6)).is_err(), "another start");
        assert!(speakers.check(&route((2, 10), 5)).is_err(), "for the process before this one");
        assert!(speakers.check(&route((2, 10), 0)).is_err(), "for nobody");
        assert_eq!(*speakers.objection().borrow(), None);
        assert_eq!(speakers.check(&route((2, 10), 6)), Ok(()));
    }

    #[tokio::test]
    async fn who_hears_of_its_successor_is_silent() {
        let dir = tempfile::tempdir().expect("a directory");
        let speakers = open(dir.path(), &[5, 6]);
        assert!(hears(&speakers, 2, &[10]).await);
        assert!(speakers.check(&route((2, 10), 8)).is_err());
        assert_eq!(*speakers.objection().borrow(), Some(Objection::Superseded { by: 2 }));
        assert!(speakers.check(&route((2, 10), 6)).is_err(), "it speaks again");
        assert_eq!(speakers.own(), None);
        let claim = Claim { cluster: ClusterId([1; 16]), node: 3, from: String::new() };
        speakers.note_claim(claim);
        assert_eq!(*speakers.objection().borrow(), Some(Objection::Superseded { by: 2 }));
    }

    #[test]
    fn a_damaged_file_is_not_taken() {
        let whole = encode(&[(1, 2), (3, u64::MAX)].into());
        assert_eq!(decode(&whole).expect("whole"), [(1, 2), (3, u64::MAX)].into());
        for at in 0..whole.len() {
            let mut other = whole.clone();
            other[at] ^= 1;
            assert!(decode(&other).is_err(), "byte {at}");
            assert!(decode(&whole[..at]).is_err(), "cut at {at}");
        }
    }
}
