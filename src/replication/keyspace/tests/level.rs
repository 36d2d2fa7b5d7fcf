//! Feature levels: what a version does about one that it does not know.

use std::io;
use std::path::Path;

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Request};
use raft::{Committed, StateMachine};
use storage::{Options, Shared, Store};

use super::replica::directory;
use crate::keyspace::{Home, Keyspace, level};
use talus_commands::{FEATURE_LEVEL, feature_level};

const LATER: u32 = FEATURE_LEVEL + 1;

fn open(dir: &Path) -> io::Result<Keyspace> {
    let options = Options { background: false, ..Options::default() };
    Keyspace::open(Home::new(dir.to_owned(), options, Shared::new(8 << 20)))
}

fn set(key: &'static str) -> Bytes {
    let args = ["SET", key, "v"].map(Bytes::from).to_vec();
    let item = Item { requests: vec![Request { args }], ..Item::default() };
    let batches = vec![Batch { origin: None, items: vec![item] }];
    Entry { batches, ..Entry::default() }.encode_to_vec().into()
}

/// Applies commands in one go, the first of them at `index`.
fn apply(keyspace: &mut Keyspace, index: u64, commands: &[Bytes]) -> io::Result<()> {
    let entry = |(index, command): (u64, &Bytes)| Committed {
        index,
        term: 1,
        command: Some(command.clone()),
    };
    let entries: Vec<_> = (index..).zip(commands).map(entry).collect();
    keyspace.apply(&entries, &|_| Bytes::from(index.to_string())).map(drop)
}

fn holds(keyspace: &Keyspace, key: &str) -> bool {
    keyspace.current().load().view(0, 0).exists(key.as_bytes()).unwrap()
}

/// A store as a later version leaves it.
fn raise(store: &Store) {
    let mut txn = store.begin();
    txn.set_level(LATER);
    store.commit(txn, Bytes::from_static(b"9")).unwrap();
    store.flush().unwrap();
}

fn assert_too_new<T>(outcome: io::Result<T>) {
    let why = outcome.err().expect("it does not know").to_string();
    let expected = format!("needs a newer talus: feature level {LATER}, this version knows");
    assert!(why.contains(&expected), "{why}");
}

#[test]
fn nothing_is_applied_with_an_entry_of_a_later_level() {
    let dir = directory();
    let mut keyspace = open(dir.path()).unwrap();
    apply(&mut keyspace, 1, &[set("before"), level::entry(feature_level())]).unwrap();
    assert_eq!(keyspace.current().load().level(), FEATURE_LEVEL);
    assert_too_new(apply(&mut keyspace, 3, &[set("beside"), level::entry(LATER)]));
    assert!(holds(&keyspace, "before") && !holds(&keyspace, "beside"));
    assert_eq!(keyspace.applied().unwrap(), Some(Bytes::from_static(b"1")));
}

#[test]
fn a_level_never_falls() {
    let dir = directory();
    let mut keyspace = open(dir.path()).unwrap();
    raise(&keyspace.current().load());
    // Its leader had not applied the rise yet.
    apply(&mut keyspace, 10, &[level::entry(FEATURE_LEVEL), set("after")]).unwrap();
    assert_eq!(keyspace.current().load().level(), LATER);
    drop(keyspace);
    assert_too_new(open(dir.path()));
}

#[test]
fn a_snapshot_of_a_later_level_is_not_installed() {
    let (ours, theirs) = (directory(), directory());
    let giver = open(theirs.path()).unwrap();
    raise(&giver.current().load());
    let checkpoint = theirs.path().join("checkpoint");
    giver.current().load().checkpoint(&checkpoint).unwrap();
    let mut keyspace = open(ours.path()).unwrap();
    apply(&mut keyspace, 1, &[set("own")]).unwrap();
    keyspace.current().load().flush().unwrap();
    assert_too_new(keyspace.install(&checkpoint));
    drop(keyspace);
    assert!(holds(&open(ours.path()).unwrap(), "own"), "the old state is still in use");
}
