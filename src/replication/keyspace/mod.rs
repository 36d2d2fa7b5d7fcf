//! The keyspace: what the log is applied to.
//!
//! Entries are applied one after another, never two at once. Only cross-shard transactions take locks.
//! Readers see the state between two applies, through [`storage::View`].
//!
//! Invariants
//! * The effects of entries and the record of the last applied one are committed together.
//! * Replies depend on the entry and on the state before it, on nothing else of this node.
//! * A batch of a session is applied at most once, and only after the one it names as `after`.
//! * A fault stops the process; it never becomes a reply.
//! * A request leaves all of its effects behind, or none: none if it fails or is too much work.
//! * What this version does not understand is a fault, found before anything is applied (`level`).

mod broken;
mod budget;
mod client_sessions;
#[doc(hidden)]
pub mod flushes;
#[doc(hidden)]
pub mod format1;
pub mod founding;
mod held_back;
mod home;
mod items;
pub mod level;
mod observer;
#[doc(hidden)]
pub mod participant;
pub mod placement;
#[doc(hidden)]
pub mod recovery;
mod sessions;
pub mod shard;
pub mod split;
#[cfg(test)]
mod tests;
pub(crate) mod uploads;
pub mod users;

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use bytes::{Bytes, BytesMut};
use proto::log::EntryDecoder;
use proto::log::v1::{Batch, Entry, Item, Origin};
use raft::{Committed, Mutant, NodeId, Records, StateMachine};
use resp::{Protocol, Reply, ReplyError};
use storage::transactions::KeyScope;
use storage::{PREFETCHED_MAX, Restrictions, Store, Txn};

use crate::transaction::{Message, TxnId};
use budget::{Budget, Hurry};
use held_back::HeldBack;
pub use home::Home;
use items::{apply_item, is_deferral};
pub use items::{read_item, watches_hold};
pub use observer::{Attempt, Observer};
use participant::Participant;
pub use sessions::last_incarnation;
use sessions::{Admission, Sessions};
use talus_base::identity::Roster;
use talus_commands::acl::{Caller, Users};
use talus_commands::effects::Recorder;
use talus_commands::{COMPATIBILITY_LEVEL, SESSIONS_LEVEL, follow};

/// So many changes are worth a commit of their own: their clients are answered, and ask again, while the next
/// entries are applied.
const ENOUGH_CHANGES: usize = 64;

thread_local! {
    /// Not a shard's own: its spare lists stay warm from one shard to the next, and an idle one keeps none.
    static DECODER: RefCell<EntryDecoder> = RefCell::default();
}

/// What became of one batch of an entry.
#[derive(Debug, Clone, PartialEq)]
pub enum BatchOutcome {
    /// One reply per item. If there are fewer, the entry ended early and the other items were not applied.
    Applied(Vec<Reply>),
    /// A retry: the replies of the first time, in the encoding of [`Protocol::Node`].
    Repeated(Bytes),
    /// A retry whose replies are no longer kept.
    Forgotten,
    /// Not applied: the batch it must follow has not been applied.
    Gap,
}

/// The answer to one log entry: one outcome per batch, in order.
pub type Outcome = Vec<BatchOutcome>;

/// The store that readers use; replaced as a whole when a snapshot is installed.
pub type Current = Arc<ArcSwap<Store>>;

/// The replicated state of one shard.
pub struct Keyspace {
    current: Current,
    sessions: Sessions,
    /// As their rows have them, those of the open transaction included.
    users: Arc<Users>,
    /// Whether a migration runs, as its row says.
    is_following: bool,
    home: Home,
    observer: Option<Arc<dyn Observer>>,
    /// Those of the entries that are being applied.
    attempts: Vec<Attempt>,
    /// Their users, as far as those are restricted.
    callers: Vec<(Origin, Arc<Caller>)>,
    flushes: Vec<flushes::ScriptFlush>,
    /// See [`Observer::commit_differed`].
    differed: Vec<TxnId>,
    /// As the committed state has it, so that no entry has to look.
    has_backlog: bool,
    recorder: Recorder,
    /// Where its children are listed, and its own id among the members.
    roster: Option<(Arc<Roster>, NodeId)>,
}

fn fault(error: storage::Error) -> io::Error {
    io::Error::other(error)
}

/// A fault, unless it is for want of room: consensus outlives that where checkpoints are made or installed.
fn unless_full(error: storage::Error) -> io::Error {
    if error.lacks_room() {
        io::Error::new(io::ErrorKind::StorageFull, error)
    } else {
        fault(error)
    }
}

impl Keyspace {
    /// Opens the state of a shard as the last run left it.
    ///
    /// # Errors
    /// When the store cannot be opened or is damaged.
    pub fn open(home: Home) -> io::Result<Self> {
        let store = home.open()?;
        let sessions = Sessions::load(&store)?;
        let users = Arc::new(users::load(&store.view(0, 0))?);
        let is_following = follow::is_on(&store.view(0, 0)).map_err(fault)?;
        let has_backlog = store.view(0, 0).has_backlog().map_err(fault)?;
        let current = Arc::new(ArcSwap::new(store));
        Ok(Self {
            current,
            sessions,
            users,
            is_following,
            home,
            observer: None,
            attempts: Vec::new(),
            callers: Vec::new(),
            flushes: Vec::new(),
            differed: Vec::new(),
            has_backlog,
            recorder: Recorder::default(),
            roster: None,
        })
    }

    /// Tells somebody of all that is applied from now on.
    pub fn observed_by(self, observer: Arc<dyn Observer>) -> Self {
        observer.users_changed(Arc::clone(&self.users));
        Self { observer: Some(observer), ..self }
    }

    /// It is the replica of this member, and lists those of its children there.
    #[must_use]
    pub fn listed_in(self, roster: Arc<Roster>, member: NodeId) -> Self {
        Self { roster: Some((roster, member)), ..self }
    }

    /// The store that readers use.
    pub fn current(&self) -> Current {
        Arc::clone(&self.current)
    }

    /// Applies entries until they are worth a commit, or as much is held for them as for one request at most.
    /// Or, if somebody waits, all of them; or none if it takes too long: then the caller puts sessions and users back.
    fn apply_within(
        &mut self,
        hurry: Hurry,
        entries: &[Committed],
        records: Records<'_>,
    ) -> io::Result<Option<Vec<Outcome>>> {
        let store = self.current.load_full();
        let (mut txn, mut spent) = (store.begin(), 0.0);
        txn.hold_time(self.is_following);
        let mut outcomes = Vec::with_capacity(entries.len());
        self.attempts.clear();
        self.callers.clear();
        self.flushes.clear();
        self.differed.clear();
        self.recorder = Recorder::default();
        txn.record_effects(self.has_backlog);
        if self.observer.as_ref().is_some_and(|observer| observer.wants_fields()) {
            txn.record_fields();
        }
        if Mutant::WriteIgnoresLocks.is_on() {
            txn.set_key_scope(KeyScope::All);
        }
        let users_version = self.users.version;
        for entry in entries.iter().take_while(|entry| split::slot_in(entry).is_none()) {
            match self.apply_entry(&mut txn, entry, hurry) {
                Ok((outcome, part)) => {
                    outcomes.push(outcome);
                    spent += part;
                }
                Err(_) if txn.steps().is_cut_short() => return Ok(None),
                Err(slow) if hurry.is_some() && slow.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(None);
                }
                Err(fault) => return Err(fault),
            }
            let is_enough = spent >= 1.0 || txn.touched().changes().len() >= ENOUGH_CHANGES;
            if is_enough && hurry.is_none() {
                break;
            }
        }
        self.has_backlog = txn.records_effects();
        let touched = store.commit(txn, records(outcomes.len())).map_err(fault)?;
        if let Some(observer) = &self.observer {
            if self.users.version != users_version {
                observer.users_changed(Arc::clone(&self.users));
            }
            self.callers.drain(..).for_each(|(origin, caller)| observer.called(origin, &caller));
            self.flushes.iter().for_each(|flush| observer.script_flushed(flush));
            self.differed.iter().for_each(|id| observer.commit_differed(*id));
            observer.applied(&store, touched, std::mem::take(&mut self.attempts));
        }
        Ok(Some(outcomes))
    }

    /// Returns what part of the budget of a request it took, too.
    fn apply_entry(
        &mut self,
        txn: &mut Txn<'_>,
        entry: &Committed,
        hurry: Hurry,
    ) -> io::Result<(Outcome, f64)> {
        let Some(command) = &entry.command else { return Ok((Vec::new(), 0.0)) };
        let decoded = DECODER.with_borrow_mut(|it| it.decode(command)).map_err(io::Error::other)?;
        if format1::proposed(txn, &decoded) {
            return Ok((format1::apply(txn, &mut self.sessions, entry.index, &decoded)?, 1.0));
        }
        if hurry.is_some() && uploads::any_in(&decoded) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        level::rise(txn, decoded.level)?;
        txn.set_entry(entry.index, broken::log_time(&decoded), decoded.seed);
        let Entry { lacks_replicas, is_full, lacks_room, .. } = decoded;
        let is_following = self.is_following;
        txn.restrictions = Restrictions { lacks_replicas, is_full, lacks_room, is_following };
        if broken::skips(entry.index) {
            return Ok((decoded.batches.iter().map(broken::skipped).collect(), 0.0));
        }
        if hurry.is_none() {
            read_ahead(txn, &decoded);
        }
        let mut budget = Budget::of(&decoded, txn.steps(), hurry);
        let mut items_before = 0;
        let mut outcome = Vec::with_capacity(decoded.batches.len());
        for batch in &decoded.batches {
            outcome.push(self.apply_batch(txn, batch, &mut budget, items_before)?);
            items_before += batch.items.len() as u64;
        }
        DECODER.with_borrow_mut(|it| it.recycle(decoded));
        if txn.records_effects() {
            std::mem::take(&mut self.recorder).end_entry(txn).map_err(fault)?;
        }
        Ok((outcome, budget.spent()))
    }

    fn apply_batch(
        &mut self,
        txn: &mut Txn<'_>,
        batch: &Batch,
        budget: &mut Budget,
        items_before: u64,
    ) -> io::Result<BatchOutcome> {
        let Some(origin) = &batch.origin else {
            return self.apply_items(txn, batch, budget, items_before).map(BatchOutcome::Applied);
        };
        match self.sessions.admit(txn, origin)? {
            Admission::Fresh if origin.after == 0 => uploads::discard_abandoned(txn, origin)?,
            Admission::Fresh => {}
            Admission::Repeated(_) | Admission::Forgotten if broken::applies_again(txn) => {}
            Admission::Repeated(replies) => return Ok(BatchOutcome::Repeated(replies)),
            Admission::Forgotten => return Ok(BatchOutcome::Forgotten),
            Admission::Gap => return Ok(BatchOutcome::Gap),
        }
        let replies = self.apply_items(txn, batch, budget, items_before)?;
        if replies.len() < batch.items.len() {
            self.sessions.mark_partial(origin);
        }
        self.sessions.remember(txn, origin, &replies);
        Ok(BatchOutcome::Applied(replies))
    }

    fn apply_items(
        &mut self,
        txn: &mut Txn<'_>,
        batch: &Batch,
        budget: &mut Budget,
        before: u64,
    ) -> io::Result<Vec<Reply>> {
        let mut replies = Vec::with_capacity(batch.items.len());
        let (mut user, is_split) = (None, txn.is_split());
        let mut held_back: Option<HeldBack> = None;
        for (number, item) in batch.items.iter().enumerate() {
            if budget.is_used_up() && held_back.is_none() {
                break;
            }
            if number % PREFETCHED_MAX == 0 {
                prefetch(txn, &batch.items[number..]);
            }
            let step = uploads::apply(txn, batch, item)?;
            let item = match step {
                None => item,
                Some(uploads::Applied::Item(ref whole)) => whole,
                Some(uploads::Applied::Reply(reply)) => {
                    replies.push(reply);
                    continue;
                }
            };
            if held_back.as_mut().is_some_and(|it| it.refuses(item, budget.is_used_up())) {
                replies.push(Reply::Error(ReplyError::Locked));
                continue;
            }
            if Message::is_in(item) && txn.level() >= COMPATIBILITY_LEVEL {
                let (recorder, differed) = (&mut self.recorder, &mut self.differed);
                let mut shard = Participant { users: &self.users, budget, recorder, differed };
                replies.push(shard.apply(txn, item)?);
                user = None;
                continue;
            }
            let may_stray = is_split && !placement::is_plainly_in(txn.slots(), item);
            if may_stray
                && let Err(beyond) = placement::check_address(txn.slots().end, item)
                && placement::check_level(txn.level(), item).is_ok()
            {
                replies.push(Reply::Error(beyond));
                continue;
            }
            if !users::admit(&self.users, item) {
                replies.push(Reply::Error(ReplyError::OutdatedUser));
                continue;
            }
            if user.replace(item.user) != Some(item.user) {
                let caller = self.users.by_revision(item.user).and_then(Caller::of);
                self.callers.extend(batch.origin.zip(caller.clone()));
                txn.set_caller(caller);
            }
            txn.item(before + number as u64);
            let reply = self.apply_admitted(txn, batch, item, may_stray, budget)?;
            if matches!(&reply, Reply::Error(error) if is_deferral(error)) {
                held_back.get_or_insert_default().add(item);
            }
            replies.push(reply);
        }
        Ok(replies)
    }

    /// Applies an item whose shard and user are current, and notes what the observer and the backlog need.
    #[inline]
    fn apply_admitted(
        &mut self,
        txn: &mut Txn<'_>,
        batch: &Batch,
        item: &Item,
        may_stray: bool,
        budget: &mut Budget,
    ) -> io::Result<Reply> {
        txn.set_author(item.author);
        let first_change = txn.touched().changes().len();
        let mark = flushes::Mark::of(txn.touched());
        let (reply, index) = self.apply_once(txn, item, may_stray, budget)?;
        if matches!(&reply, Reply::Error(error) if is_deferral(error)) {
            return Ok(reply);
        }
        if let Some(flush) = mark.since(txn.touched(), batch, item, &self.users) {
            self.flushes.push(flush);
        }
        if item.requests.iter().any(|request| follow::is_step(&request.args)) {
            self.heed_migration(txn)?;
        }
        if txn.records_effects() {
            self.recorder.end_item(txn);
        }
        if let Some(origin) = batch.origin.filter(|_| item.waiter != 0) {
            let changes = first_change..txn.touched().changes().len();
            self.attempts.push(Attempt::new(origin, item, &reply, changes));
        }
        let reply = if item.is_part { self.end_part(txn, item, reply)? } else { reply };
        let tells_index = item.wants_index && txn.level() >= SESSIONS_LEVEL;
        Ok(if tells_index { reply.with_index(index) } else { reply })
    }

    /// A part may have brought other users.
    fn end_part(&mut self, txn: &Txn<'_>, item: &Item, reply: Reply) -> io::Result<Reply> {
        if shard::request_in(item).is_some() {
            self.users = Arc::new(users::load(&txn.view())?);
        }
        Ok(placement::answer_part(&txn.view(), item, reply))
    }

    /// Goes on by what the row of the migration says now; see [`follow`].
    fn heed_migration(&mut self, txn: &mut Txn<'_>) -> io::Result<()> {
        self.is_following = follow::is_on(&txn.view()).map_err(fault)?;
        txn.restrictions.is_following = self.is_following;
        txn.hold_time(self.is_following);
        Ok(())
    }

    /// The reply to an item, and the index at which it was applied: an earlier one if its client has sent it before.
    #[inline]
    fn apply_once(
        &mut self,
        txn: &mut Txn<'_>,
        item: &Item,
        may_stray: bool,
        budget: &mut Budget,
    ) -> io::Result<(Reply, u64)> {
        if item.session == 0 || txn.level() < SESSIONS_LEVEL {
            let reply = apply_item(txn, item, may_stray, &mut self.users, budget).map_err(fault)?;
            return Ok((reply, txn.log_index()));
        }
        let user = self.users.by_revision(item.user).map_or(users::SERVER, |user| user.id);
        let apply = |txn: &mut Txn<'_>| {
            apply_item(txn, item, may_stray, &mut self.users, budget).map_err(fault)
        };
        client_sessions::apply(txn, user, client_sessions::Number::of(item), apply)
    }
}

/// Fetches from their files what the requests of an entry are going to look up.
fn read_ahead(txn: &Txn<'_>, entry: &Entry) {
    let items = entry.batches.iter().flat_map(|batch| &batch.items);
    let requests =
        || items.clone().flat_map(|item| item.requests.iter().map(|it| (item.db, &it.args)));
    let count = requests().map(|(_, request)| request.len()).sum();
    txn.read_ahead(
        count,
        requests().flat_map(|(db, request)| talus_commands::lookups(db, request)),
    );
}

/// Has the processor fetch the rows that the next items are likely to change.
fn prefetch(txn: &Txn<'_>, items: &[Item]) {
    let [first, _, ..] = items else { return };
    let mut view = txn.view();
    view.select(first.db);
    let requests = items.iter().take(PREFETCHED_MAX).flat_map(|item| &item.requests);
    view.prefetch(requests.filter_map(|request| talus_commands::likely_key(&request.args)));
}

/// Replies one after the other, as nodes exchange and keep them.
pub fn encode_replies(replies: &[Reply]) -> Bytes {
    let mut out = BytesMut::with_capacity(replies.len() * 8);
    for reply in replies {
        let encode = || resp::encode(reply, Protocol::Node, &mut out);
        proto::codec::without_stalling(reply.held_bytes(), encode);
    }
    out.freeze()
}

impl StateMachine for Keyspace {
    type Reply = Outcome;

    fn applied(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.current.load().applied())
    }

    fn apply(&mut self, entries: &[Committed], records: Records<'_>) -> io::Result<Vec<Outcome>> {
        if let Some(at) = entries.first().and_then(split::slot_in) {
            return self.split(at, records(1)).map(|()| vec![Outcome::new()]);
        }
        let outcomes = self.apply_within(None, entries, records)?;
        outcomes.ok_or_else(|| io::Error::other("work without a limit was cut short"))
    }

    fn apply_at_once(
        &mut self,
        entries: &[Committed],
        applied: &Bytes,
    ) -> io::Result<Option<Vec<Outcome>>> {
        let store = self.current.load();
        let splits = entries.iter().any(|entry| split::slot_in(entry).is_some());
        if splits || !store.has_room() || store.reads_files() {
            return Ok(None);
        }
        drop(store);
        let before = (self.sessions.clone(), Arc::clone(&self.users), self.is_following);
        let outcomes = self.apply_within(Some(Instant::now()), entries, &|_| applied.clone())?;
        if outcomes.is_none() {
            (self.sessions, self.users, self.is_following) = before;
        }
        Ok(outcomes)
    }

    /// Damage is recorded in the store, where the node's control loops find it.
    fn fault_handler(&self, of_node: raft::OnFault) -> raft::OnFault {
        let current = Arc::downgrade(&self.current);
        Arc::new(move |fault: &str| {
            if !current.upgrade().is_some_and(|it| it.load().note_damage(&fault)) {
                of_node(fault);
            }
        })
    }

    fn checkpointer(&mut self) -> io::Result<raft::Checkpointer> {
        let store = self.current.load_full();
        Ok(Box::new(move |dir| checkpoint(&store, dir)))
    }

    fn applied_in(dir: &Path) -> io::Result<Option<Bytes>> {
        Store::applied_in(dir).map_err(fault)
    }

    fn install(&mut self, dir: &Path) -> io::Result<()> {
        let store = self.home.switch_to(dir)?;
        broken::spoil(&store)?;
        self.sessions = Sessions::load(&store)?;
        self.users = Arc::new(users::load(&store.view(0, 0))?);
        self.is_following = follow::is_on(&store.view(0, 0)).map_err(fault)?;
        self.has_backlog = store.view(0, 0).has_backlog().map_err(fault)?;
        self.observer.iter().for_each(|observer| observer.users_changed(Arc::clone(&self.users)));
        // Readers may hold the old store a moment longer; RocksDB needs its files until it is closed.
        self.current.swap(store).discard();
        self.observer.iter().for_each(|observer| observer.replaced());
        Ok(())
    }
}

/// No member may skip a split by a snapshot before the child has a quorum: it would not bear it. The checkpoint may be of
/// a later state than the one before it, so that is looked at afterwards, too.
fn checkpoint(store: &Store, dir: &Path) -> io::Result<()> {
    let check = || if store.is_new_parent() { Err(io::ErrorKind::WouldBlock) } else { Ok(()) };
    check()?;
    store.checkpoint(dir).map_err(unless_full)?;
    Ok(check()?)
}

/// What a client is told when the answers of an applied batch are gone.
pub fn forgotten() -> ReplyError {
    ReplyError::Uncertain("the write was applied, but its answer is no longer kept")
}
