//! Items that reach the log in fragments.

use std::ops::ControlFlow;

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Origin, Request};
use raft::Committed;
use resp::Reply;

use super::replica::Replica;
use crate::keyspace::BatchOutcome;
use crate::keyspace::uploads::{Step, interrupted};
use crate::upload::{commit, fragments};

struct Log {
    replica: Replica,
    /// The fields of the next entry.
    entry: Entry,
    origin: Origin,
}

impl Log {
    fn at_level(level: u32) -> Self {
        let origin = Origin { node: 1, incarnation: 1, ..Origin::default() };
        Self {
            replica: Replica::new(0),
            entry: Entry { level, now_ms: 1, ..Entry::default() },
            origin,
        }
    }

    fn resend(&mut self, item: &Item) -> BatchOutcome {
        let batches = vec![Batch { origin: Some(self.origin), items: vec![item.clone()] }];
        let command = Some(Entry { batches, ..self.entry.clone() }.encode_to_vec().into());
        let index = self.replica.applied() as u64 + 1;
        self.replica.apply(&[Committed { index, term: 1, command }]).remove(0).remove(0)
    }

    fn send(&mut self, item: &Item) -> Reply {
        self.origin.after = self.origin.sequence;
        self.origin.sequence += 1;
        match self.resend(item) {
            BatchOutcome::Applied(mut replies) => replies.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// Sends all fragments and returns the commit step.
    fn stage(&mut self, id: u64, item: &Item) -> Item {
        let steps = steps(id, item);
        steps.iter().for_each(|step| assert_eq!(self.send(step), Reply::OK));
        commit(id, steps.len() as u32, item)
    }

    fn value(&self) -> Option<Bytes> {
        self.replica.store().view(0, 0).string(b"k").unwrap()
    }

    /// Whether there is a list of uploads, or a fragment of this one.
    fn has_remains_of(&self, id: u64) -> bool {
        let (store, mut is_listed) = (self.replica.store(), false);
        let note = |_: &[u8], _: &[u8]| {
            is_listed = true;
            ControlFlow::Break(())
        };
        store.view(0, 0).for_each_system(b"uploads", note).unwrap();
        is_listed || store.begin().read_staged(id, 1, &mut Vec::new()).is_ok()
    }
}

fn item(line: &'static str) -> Item {
    let args = line.split(' ').map(Bytes::from).collect();
    Item { requests: vec![Request { args }], ..Item::default() }
}

fn steps(id: u64, item: &Item) -> Vec<Item> {
    let step = |(number, bytes)| Step {
        id,
        number,
        fragment: Some(bytes),
        commits: false,
        adds_data: true,
    };
    (0..).zip(fragments(item, 4)).map(step).map(|step| step.item()).collect()
}

#[test]
fn an_upload_takes_effect_once_at_its_commit() {
    let mut log = Log::at_level(5);
    let (first, second) =
        (log.stage(1, &item("APPEND k one")), log.stage(2, &item("APPEND k two")));
    log.replica.store().flush().unwrap();
    assert_eq!((log.value(), log.has_remains_of(1)), (None, true));
    assert_eq!([&second, &first].map(|it| log.send(it)), [3, 6].map(Reply::Integer));
    assert_eq!(log.resend(&first), BatchOutcome::Repeated(":6\r\n".into()));
    assert_eq!(log.send(&first), interrupted().into());
    assert_eq!(log.value().unwrap(), "twoone");
    assert!(!log.has_remains_of(1) && !log.has_remains_of(2));
}

#[test]
fn an_upload_that_lacks_any_fragment_writes_nothing() {
    let (mut log, set) = (Log::at_level(5), item("SET k value"));
    let steps = steps(1, &set);
    for lost in 0..steps.len() {
        steps[..lost].iter().chain(&steps[lost + 1..]).for_each(|step| drop(log.send(step)));
        assert_eq!(log.send(&commit(1, steps.len() as u32, &set)), interrupted().into());
        assert_eq!((log.value(), log.has_remains_of(1)), (None, false));
    }
}

#[test]
fn abandoned_uploads_are_discarded() {
    let cancel = |log: &mut Log| log.send(&Step { id: 1, ..Step::default() }.item());
    let restart = |log: &mut Log| {
        log.origin = Origin { node: 1, incarnation: 2, ..Origin::default() };
        log.send(&item("SET other 1"))
    };
    let idle = |log: &mut Log| {
        log.entry.now_ms += 2 * 60 * 60 * 1000;
        let commit = log.stage(2, &item("SET other 1"));
        log.send(&commit)
    };
    let cases: [fn(&mut Log) -> Reply; 3] = [cancel, restart, idle];
    for abandon in cases {
        let mut log = Log::at_level(5);
        let commit = log.stage(1, &item("SET k value"));
        assert_eq!(abandon(&mut log), Reply::OK);
        assert!(!log.has_remains_of(1));
        assert_eq!((log.send(&commit), log.value()), (interrupted().into(), None));
    }
}

#[test]
fn nothing_is_staged_at_level_4_on_a_full_disk_or_for_a_client() {
    let step = steps(1, &item("SET k value")).remove(0);
    let of_client = Item { user: 0, ..step.clone() };
    for (level, lacks_room, step, expected) in [
        (4, false, &step, "ERR unknown command"),
        (5, true, &step, "MISCONF"),
        (5, false, &of_client, "ERR unknown command"),
    ] {
        let mut log = Log::at_level(level);
        log.entry.lacks_room = lacks_room;
        let Reply::Error(error) = log.send(step) else { panic!("it was staged") };
        assert!(error.to_string().starts_with(expected), "{error}");
        assert!(!log.has_remains_of(1));
    }
}
