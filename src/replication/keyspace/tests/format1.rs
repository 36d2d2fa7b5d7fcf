//! Replay of log entries from the release with store format 1.

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Origin, Request};
use raft::{Committed, StateMachine};
use storage::{Options, Shared};

use super::replica::directory;
use crate::keyspace::format1::ENTRY_VERSION;
use crate::keyspace::{Home, Keyspace};

/// Applies one entry with a batch for each `(sequence, after, request)`. Returns the value of `k` and the digest.
fn apply(level: u32, seed: u64, batches: &[(u64, u64, &'static str)]) -> (Bytes, [u8; 16]) {
    let (dir, options) = (directory(), Options { background: false, ..Options::default() });
    let home = Home::new(dir.path().into(), options, Shared::new(8 << 20));
    let mut keyspace = Keyspace::open(home).unwrap();
    let batch = |&(sequence, after, request): &(u64, u64, &'static str)| {
        let requests = vec![Request { args: request.split(' ').map(Bytes::from).collect() }];
        let origin = Origin { node: 1, incarnation: 1, sequence, after, acknowledged: 0 };
        Batch { origin: Some(origin), items: vec![Item { requests, ..Item::default() }] }
    };
    let batches = batches.iter().map(batch).collect();
    let entry = Entry { level, now_ms: 1000, seed, batches, ..Entry::default() };
    let entry = Committed { index: 1, term: 1, command: Some(entry.encode_to_vec().into()) };
    keyspace.apply(&[entry], &|_| Bytes::new()).unwrap();
    let store = keyspace.current().load_full();
    assert_eq!(store.log_time(), 1000);
    let value = store.view(0, 0).string(b"k").unwrap().unwrap();
    (value, store.digest().unwrap())
}

#[test]
fn retried_and_out_of_order_batches_are_skipped() {
    let (first, second) = ((1, 0, "APPEND k a"), (2, 1, "APPEND k b"));
    assert_eq!(apply(ENTRY_VERSION, 1, &[second, first, first, second, first]).0, "ab");
}

#[test]
fn commands_that_have_changed_keep_their_effects() {
    for (request, old, current) in [
        ("SET k b VX a", b'a', b'b'),
        ("SET k vx", b'v', b'v'),
        ("BITFIELD k OVERFLOW SAT SET i8 0 -9223372036854775807", 0x80, 0x7f),
        ("BITFIELD k OVERFLOW SAT OVERFLOW WRAP SET i8 0 -9223372036854775807", 1, 1),
    ] {
        let first_byte = |level| apply(level, 1, &[(1, 0, "SET k a"), (2, 1, request)]).0[0];
        assert_eq!([ENTRY_VERSION, 0].map(first_byte), [old, current], "{request}");
    }
}

#[test]
fn seeds_and_replies_stay_out_of_the_state() {
    assert_eq!(
        apply(ENTRY_VERSION, 10, &[(1, 0, "SET k a")]),
        apply(ENTRY_VERSION, 20, &[(1, 0, "SETNX k a")])
    );
}
