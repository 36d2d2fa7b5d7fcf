//! One shard as a participant of cross-shard transactions. It has the keys `b`, `c`, `f`, `g` and `k`, but not `a`.

mod commits;
mod locks;
mod previews;
mod votes;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use proto::Message as _;
use proto::log::v1::{Batch, Entry, Item};
use raft::{Committed, StateMachine, detached_record};
use resp::{Reply, ReplyError};
use storage::{Options, Shared, Store};

use super::budgets::{request, single, transaction};
use super::replica::directory;
use crate::keyspace::{BatchOutcome, Home, Keyspace, participant, users};
use crate::transaction::{Commit, Decide, Message, Pause, Prepare, Step, TxnId, Verb, Vote, rows};

const END: u16 = 8192;
const OWN_ID: u32 = 1;
const OTHER_ID: u32 = END as u32 + 1;
const START_MS: u64 = 1_700_000_000_000;

struct Shard {
    keyspace: Keyspace,
    /// The time, limits and restrictions of the next entries.
    entry: Entry,
    index: u64,
    dir: tempfile::TempDir,
}

fn open(dir: &Path) -> Keyspace {
    let options = Options { background: false, ..Options::default() };
    Keyspace::open(Home::new(dir.to_owned(), options, Shared::new(8 << 20))).unwrap()
}

impl Shard {
    fn new() -> Self {
        Self::ending_at(END)
    }

    fn ending_at(end: u16) -> Self {
        let dir = directory();
        let keyspace = open(&dir.path().join("home"));
        let store = keyspace.current().load_full();
        let mut txn = store.begin();
        txn.narrow(0..end);
        txn.settle(&[]).unwrap();
        store.commit(txn, detached_record(1)).unwrap();
        let limits = Entry { work_max: 100_000_000, memory_max: 64 << 20, ..Entry::default() };
        let entry = Entry { level: 5, now_ms: START_MS, seed: 1, ..limits };
        Self { keyspace, entry, index: 1, dir }
    }

    /// Another replica, which has installed a snapshot of this one.
    fn replicate(&mut self) -> Self {
        let mut copy = Self { entry: self.entry.clone(), index: self.index, ..Self::new() };
        let checkpoint = copy.dir.path().join("checkpoint");
        self.keyspace.checkpointer().unwrap()(&checkpoint).unwrap();
        copy.keyspace.install(&checkpoint).unwrap();
        copy
    }

    fn store(&self) -> Arc<Store> {
        self.keyspace.current().load_full()
    }

    fn next_entry(&self, items: Vec<Item>) -> [Committed; 1] {
        let entry = Entry { batches: vec![Batch { origin: None, items }], ..self.entry.clone() };
        [Committed { index: self.index + 1, term: 1, command: Some(entry.encode_to_vec().into()) }]
    }

    fn apply(&mut self, items: Vec<Item>) -> Vec<Reply> {
        let entry = self.next_entry(items);
        self.index += 1;
        let record = detached_record(self.index);
        match self.keyspace.apply(&entry, &|_| record.clone()).unwrap().remove(0).remove(0) {
            BatchOutcome::Applied(replies) => replies,
            other => panic!("{other:?}"),
        }
    }

    fn submit(&mut self, item: Item) -> Reply {
        self.apply(vec![item]).remove(0)
    }

    fn run(&mut self, line: &str) -> Reply {
        self.submit(users::own_item(request(line).args))
    }

    /// Reads without regard to locks.
    fn read(&self, line: &str) -> Reply {
        talus_commands::read(&self.store().view(0, 0), &request(line).args, 1).unwrap()
    }

    fn send(&mut self, verb: Verb) -> Vote {
        Vote::of(self.submit(message(verb))).unwrap()
    }

    fn prepare(&mut self, round: Prepare) -> Vote {
        self.send(Verb::Prepare(round))
    }

    fn decide(&mut self, last: Prepare) -> Vote {
        self.send(Verb::Decide(decision(last)))
    }

    fn commit(&mut self, counter: u64) {
        let vote = self.send(commit(counter));
        assert_eq!(vote, Vote::Done { index: self.index });
        assert!(self.keyspace.differed.is_empty(), "the commit gave other replies");
    }

    fn pause(&mut self, is_renewal: bool) -> Vote {
        self.send(Verb::Pause(Pause { id: 7, lease_ms: 1000, is_renewal }))
    }

    #[track_caller]
    fn assert_no_rows(&self) {
        let (store, mut names) = (self.store(), Vec::new());
        let listed = store.view(0, 0).for_each_system(storage::transactions::ROWS, |name, _| {
            names.push(Bytes::copy_from_slice(name));
            std::ops::ControlFlow::Continue(())
        });
        assert!(listed.is_ok() && names.is_empty() && !store.has_transactions(), "{names:?}");
    }
}

fn id(counter: u64) -> TxnId {
    TxnId { node: 1, incarnation: 1, counter }
}

fn message(verb: Verb) -> Item {
    Message::new(verb, Vec::new()).item()
}

fn commit(counter: u64) -> Verb {
    Verb::Commit(Commit { id: id(counter), parts: 2 })
}

fn step_of(args: Vec<Bytes>) -> Step {
    Step { seed: 1, ..Step::of(0, talus_commands::resolve(&args).unwrap(), args) }
}

fn step(line: &str) -> Step {
    step_of(request(line).args)
}

/// A round of the transaction whose ID and ticket are `counter`.
fn round(counter: u64, round: u32, lines: &[&str]) -> Prepare {
    Prepare {
        id: id(counter),
        primary: OWN_ID,
        round,
        ticket: counter,
        end: END.into(),
        steps: lines.iter().map(|line| step(line)).collect(),
        ..Prepare::default()
    }
}

fn decision(last: Prepare) -> Decide {
    Decide { last, others: vec![OTHER_ID], parts: 1, ..Decide::default() }
}

#[track_caller]
fn accepted(vote: Vote) -> Vec<Reply> {
    match vote {
        Vote::Accepted(it) => it.replies,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn assert_refused(vote: Vote, text: &str) {
    assert!(matches!(&vote, Vote::Refused(it) if it.to_string().contains(text)), "{vote:?}");
}

fn is_locked(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(ReplyError::Locked))
}
