//! Searches one shard for cross-shard transactions that a recovery may tear.
//!
//! The search runs backwards, through the replica's log and then the log archive. It therefore meets a message that depends
//! on a lost entry before the `Prepare` with the keys of that transaction, and it covers the latest entries if time runs out.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use proto::Message as _;
use proto::log::v1::Entry;
use raft::{Committed, ShardId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use talus_backup::messages_in;
use talus_base::identity::Roster;
use talus_base::telemetry::shown;
use talus_replication::transaction::rows::{self, Gate, Intent};
use talus_replication::transaction::{Key, Message, Position, Prepare, TxnId, Verb};
use talus_server::{Replica, Server};

/// The transactions that one search reports, and the keys of each.
const SUSPECTS_MAX: usize = 500;
const KEYS_MAX: usize = 8;
/// The number of log entries that are read at a time.
const WINDOW: u64 = 1024;
/// How much earlier than the last kept write the search ends, because the shards have different clocks.
const SKEW_MS: u64 = 5 * 60 * 1000;

/// A [`TxnId`] in an order.
pub(super) type Id = [u8; 24];

/// A shard that is recovered.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Loss {
    pub slots: Range<u16>,
    /// The last entry of its log that is kept.
    pub index: u64,
    /// No earlier write is lost.
    pub time_ms: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Search {
    pub first: u16,
    /// If false, only the archive is searched.
    pub uses_replica: bool,
    pub losses: Vec<Loss>,
    pub limit: Duration,
}

/// A transaction that may be torn.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Suspect {
    /// The first slots of its known participants.
    pub shards: BTreeSet<u16>,
    pub keys: BTreeSet<String>,
    /// If false, only its outcome is in doubt, which a surviving record settles.
    pub lacks_entries: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Evidence {
    pub suspects: Vec<(Id, Suspect)>,
    /// The transactions for which this shard has a record.
    pub records: Vec<Id>,
    /// The highest ID of each node that has been seen.
    pub fences: Vec<Id>,
    /// The time of the oldest searched entry, if older ones could matter.
    pub since_ms: Option<u64>,
}

/// The log time and the messages of an entry.
type Messages = (u64, Vec<Message>);

/// A search in progress.
struct Scan {
    search: Search,
    suspects: BTreeMap<TxnId, Suspect>,
    records: BTreeSet<TxnId>,
    /// Transactions whose record was deleted, in a batch that depends on a lost `Commit`.
    forgotten: BTreeSet<TxnId>,
    gate: Gate,
    oldest_ms: u64,
    /// No older entry can depend on a lost one.
    is_complete: bool,
}

impl Search {
    pub async fn run(self, server: &Server) -> io::Result<Evidence> {
        let (shard, deadline) = (ShardId::from_slot(self.first), Instant::now() + self.limit);
        let replica = server.shards.load().replica(shard).filter(|_| self.uses_replica);
        let mut last = self.loss_of(shard.0).map_or(u64::MAX, |loss| loss.index);
        let mut scan = Scan::new(self);
        if let Some(replica) = replica {
            scan.read_rows(&replica).map_err(io::Error::other)?;
            last = scan.read_log(&replica, deadline).await?;
        }
        let repository = crate::backup::repository(server).ok().filter(|_| !scan.is_done());
        if let Some(repository) = repository {
            let archive = repository.failing_fast().archive(shard);
            let visit = |entry: Committed| {
                scan.visit_all(Vec::from_iter(messages_of(&entry)));
                if scan.is_done() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            // The location may be down too. The evidence states how far the search went.
            let _ = timeout_at(deadline, archive.read_backwards(last, visit)).await;
        }
        Ok(scan.finish())
    }

    fn loss_of(&self, shard: u32) -> Option<&Loss> {
        let first = ShardId(shard).first_slot()?;
        self.losses.iter().find(|loss| loss.slots.contains(&first))
    }

    /// A shard that begins within a recovered range came from a split that is lost.
    fn is_lost(&self, position: &Position) -> bool {
        self.loss_of(position.shard).is_some_and(|loss| {
            position.index > loss.index || position.shard != ShardId::from_slot(loss.slots.start).0
        })
    }
}

impl Scan {
    fn new(search: Search) -> Self {
        Self {
            search,
            suspects: BTreeMap::new(),
            records: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            gate: Gate::default(),
            oldest_ms: talus_base::clock::wall_clock_ms(),
            is_complete: false,
        }
    }

    fn is_done(&self) -> bool {
        self.is_complete || self.suspects.len() >= SUSPECTS_MAX
    }

    fn read_rows(&mut self, replica: &Replica) -> storage::Result<()> {
        let store = replica.current.load_full();
        let (slots, time_ms) = (store.slots(), store.log_time());
        let view = store.view(0, 0);
        self.records.extend(rows::records(&view)?.iter().map(|record| record.id));
        for intent in rows::intents(&view)? {
            self.visit_intent(&intent, &slots);
        }
        self.reach(time_ms);
        Ok(())
    }

    /// Returns the last entry that it has not searched.
    async fn read_log(&mut self, replica: &Replica, deadline: Instant) -> io::Result<u64> {
        let Replica { consensus, wal, .. } = replica;
        let log = || wal.shard(Roster::log_of(consensus.shard(), consensus.node()), None);
        self.visit_all(consensus.scan_unapplied(log().reader(), messages_of).await?);
        let (mut last, purged) = (consensus.applied(), consensus.status().purged);
        while last > purged && !self.is_done() {
            let start = last.saturating_sub(WINDOW).max(purged);
            let (mut reached, mut window) = (start, Vec::new());
            while reached < last {
                let entries = consensus.applied_after(log(), reached, 1).await?;
                // The log has been purged meanwhile.
                let Some(newest) = entries.last() else { return Ok(last) };
                reached = newest.index;
                window.extend(entries.iter().filter(|it| it.index <= last).filter_map(messages_of));
            }
            self.visit_all(window);
            last = start;
            if Instant::now() >= deadline {
                break;
            }
        }
        self.is_complete |= consensus.birth() == Some(last);
        Ok(last)
    }

    /// `slots` are those of the store. A recovery that narrows it discards its intents.
    fn visit_intent(&mut self, intent: &Intent, slots: &Range<u16>) {
        self.gate.fence(intent.id);
        let own = self.search.losses.iter().find(|loss| slots.contains(&loss.slots.start));
        let is_discarded = own.is_some_and(|loss| loss.slots != *slots);
        let is_affected = own.is_some() || self.search.loss_of(intent.primary).is_some();
        if intent.changes && is_affected {
            let suspect = self.suspect(intent.id, &[intent.primary]);
            suspect.lacks_entries |= is_discarded;
            suspect.add_keys(intent.keys.iter());
        }
    }

    /// The entries are in log order, and precede those that have been visited.
    fn visit_all(&mut self, entries: Vec<Messages>) {
        for (time_ms, messages) in entries.into_iter().rev() {
            if self.suspects.len() < SUSPECTS_MAX {
                self.reach(time_ms);
            }
            messages.into_iter().rev().for_each(|message| self.visit(message));
        }
    }

    fn reach(&mut self, time_ms: u64) {
        self.oldest_ms = self.oldest_ms.min(time_ms);
        self.is_complete |= self.search.losses.iter().all(|it| time_ms + SKEW_MS < it.time_ms);
    }

    fn visit(&mut self, Message { verb, after }: Message) {
        let has_room = self.suspects.len() < SUSPECTS_MAX;
        let lacks_entries = has_room && after.iter().any(|it| self.search.is_lost(it));
        match verb {
            Some(Verb::Forget(forget)) if lacks_entries => self.forgotten.extend(forget.ids),
            Some(Verb::Commit(commit)) if lacks_entries => {
                let primary = Vec::from_iter(after.iter().map(|it| it.shard));
                self.suspect(commit.id, &primary).lacks_entries = true;
            }
            Some(Verb::Decide(decide)) => {
                let (id, others) = (decide.last.id, &decide.others);
                let is_forgotten = self.forgotten.remove(&id) && has_room;
                let is_affected = others.iter().any(|it| self.search.loss_of(*it).is_some());
                if is_affected && (lacks_entries || is_forgotten) {
                    self.suspect(id, others).lacks_entries = true;
                }
                self.visit_round(&decide.last);
            }
            Some(Verb::Prepare(prepare)) => self.visit_round(&prepare),
            _ => {}
        }
    }

    fn visit_round(&mut self, round: &Prepare) {
        self.gate.fence(round.id);
        if let Some(suspect) = self.suspects.get_mut(&round.id) {
            suspect.add_keys(round.steps.iter().flat_map(|step| &step.keys));
        }
    }

    fn suspect(&mut self, id: TxnId, others: &[u32]) -> &mut Suspect {
        self.gate.fence(id);
        let suspect = self.suspects.entry(id).or_default();
        suspect.shards.insert(self.search.first);
        suspect.shards.extend(others.iter().filter_map(|it| ShardId(*it).first_slot()));
        suspect
    }

    fn finish(self) -> Evidence {
        Evidence {
            suspects: self.suspects.into_iter().map(|(id, it)| (id.to_bytes(), it)).collect(),
            records: self.records.into_iter().map(TxnId::to_bytes).collect(),
            fences: self.gate.fences.into_iter().map(TxnId::to_bytes).collect(),
            since_ms: (!self.is_complete).then_some(self.oldest_ms),
        }
    }
}

impl Suspect {
    fn add_keys<'a>(&mut self, keys: impl Iterator<Item = &'a Key>) {
        let text = |key: &Key| match key.db {
            0 => format!("\"{}\"", shown(&key.name)),
            db => format!("\"{}\" (db {db})", shown(&key.name)),
        };
        let room = KEYS_MAX.saturating_sub(self.keys.len());
        self.keys.extend(keys.take(room).map(text));
    }
}

fn messages_of(committed: &Committed) -> Option<Messages> {
    let entry = Entry::decode(committed.command.clone()?).ok().filter(|it| it.now_ms > 0)?;
    Some((entry.now_ms, messages_in(&entry).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use talus_replication::transaction::{Commit, Decide, Forget, Step};

    /// The shard from slot 100, which keeps its log up to index 10.
    const LOST: u32 = 101;

    fn scan() -> Scan {
        let losses = vec![Loss { slots: 100..200, index: 10, time_ms: 2 * SKEW_MS }];
        Scan::new(Search { first: 0, uses_replica: true, losses, limit: Duration::ZERO })
    }

    fn id(counter: u64) -> TxnId {
        TxnId { node: 1, incarnation: 1, counter }
    }

    fn round(counter: u64) -> Prepare {
        let steps = vec![Step::lock(Key { db: 3, name: format!("k\n{counter}").into() })];
        Prepare { id: id(counter), steps, ..Prepare::default() }
    }

    #[test]
    fn only_messages_that_depend_on_lost_entries_are_suspect() {
        let after = |verb, shard, index| Message::new(verb, vec![Position { shard, index }]);
        let commit = |counter| Verb::Commit(Commit { id: id(counter), parts: 2 });
        let decide = |counter, others: &[u32]| {
            Verb::Decide(Decide {
                last: round(counter),
                others: others.into(),
                ..Decide::default()
            })
        };
        let messages = vec![
            Message::new(Verb::Prepare(round(1)), vec![]),
            after(commit(1), LOST, 11),
            after(commit(2), LOST, 10),
            after(commit(3), LOST + 50, 2),
            after(decide(4, &[LOST]), LOST, 11),
            after(decide(5, &[]), LOST, 11),
            after(decide(6, &[LOST]), LOST, 9),
            after(decide(7, &[LOST]), LOST, 9),
            after(decide(8, &[201]), 201, 99),
            after(Verb::Forget(Forget { ids: vec![id(7), id(8)] }), LOST, 12),
        ];
        let mut scan = scan();
        scan.visit_all(vec![(SKEW_MS, messages)]);
        assert_eq!(Vec::from_iter(scan.suspects.keys().map(|id| id.counter)), [1, 3, 4, 7]);
        let (shards, keys) = ([0, 100].into(), [r#""k\n1" (db 3)"#.to_owned()].into());
        assert_eq!(scan.suspects[&id(1)], Suspect { shards, keys, lacks_entries: true });
        let evidence = scan.finish();
        assert_eq!((evidence.fences, evidence.since_ms), (vec![id(8).to_bytes()], Some(SKEW_MS)));
    }

    #[test]
    fn an_intent_is_suspect_if_its_shard_or_its_primary_is_recovered() {
        let verdict = |primary, slots: Range<u16>| {
            let intent = Intent { id: id(1), primary, changes: true, ..Intent::default() };
            let mut scan = scan();
            scan.visit_intent(&intent, &slots);
            scan.suspects.get(&id(1)).map(|it| it.lacks_entries)
        };
        assert_eq!(verdict(201, 0..100), None);
        assert_eq!([verdict(LOST, 0..100), verdict(201, 100..200)], [Some(false); 2]);
        assert_eq!([verdict(401, 0..200), verdict(401, 100..300)], [Some(true); 2]);
    }
}
