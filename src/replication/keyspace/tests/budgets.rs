//! Requests that are more work than they may be.

use bytes::Bytes;
use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Request};
use raft::{Committed, StateMachine};
use resp::Reply;

use super::replica::Replica;
use crate::keyspace::{BatchOutcome, Keyspace};

pub fn request(line: &str) -> Request {
    Request { args: line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect() }
}

pub fn single(line: &str) -> Item {
    Item { requests: vec![request(line)], ..Item::default() }
}

pub fn transaction(lines: &[&str]) -> Item {
    let requests = lines.iter().map(|line| request(line)).collect();
    Item { transaction: true, requests, ..Item::default() }
}

fn entry(index: u64, steps_max: u64, items: Vec<Item>) -> Committed {
    let batches = vec![Batch { origin: None, items }];
    let entry = Entry { now_ms: 1, seed: 1, batches, steps_max, ..Entry::default() };
    Committed { index, term: 1, command: Some(Bytes::from(entry.encode_to_vec())) }
}

fn replies(replica: &mut Replica, entry: Committed) -> Vec<Reply> {
    match replica.apply(&[entry]).pop().unwrap().pop() {
        Some(BatchOutcome::Applied(replies)) => replies,
        other => panic!("{other:?}"),
    }
}

/// Two strings whose comparison takes 200 million steps.
fn with_long_strings() -> Replica {
    let mut replica = Replica::new(0);
    let long = "ab".repeat(2500);
    let items = vec![single(&format!("SET a {long}")), single(&format!("SET b {long}"))];
    replies(&mut replica, entry(1, 0, items));
    replica
}

#[test]
fn a_transaction_that_is_too_much_work_leaves_nothing_behind() {
    let mut replica = with_long_strings();
    let dear = ["SET x 2", "LCS a b LEN", "LCS a b LEN"];
    let items = vec![transaction(&dear), single("SET y 1"), transaction(&dear[..2])];
    let mut replies = replies(&mut replica, entry(2, 260_000_000, items)).into_iter();
    let refused = replies.next().unwrap();
    assert!(matches!(&refused, Reply::Error(error) if error.to_string().contains("steps of work")));
    assert_eq!(replies.next(), Some(Reply::OK));
    assert!(matches!(replies.next(), Some(Reply::Array(replies)) if replies[0] == Reply::OK));
    let exists = |key: &[u8]| replica.store().view(0, 0).version(key).unwrap() > 0;
    assert!(exists(b"x") && exists(b"y"));
}

#[test]
fn replicas_that_keep_a_string_differently_charge_the_same() {
    let set = || entry(1, 0, vec![single(&format!("SET a {}", "x".repeat(50_000)))]);
    for (request, steps_max) in
        [("RENAME a b", 40_000), ("RENAME a b", 60_000), ("COPY a b", 40_000), ("COPY a b", 60_000)]
    {
        let [inline, in_chunks] = [0, 1].map(|number| {
            let mut replica = Replica::new(number);
            replies(&mut replica, set());
            replies(&mut replica, entry(2, steps_max, vec![single(request)]))
        });
        assert_eq!(inline, in_chunks, "{request} within {steps_max}");
        assert_eq!(matches!(inline[..], [Reply::Error(_)]), steps_max == 40_000);
    }
}

#[test]
fn entries_that_write_much_are_committed_one_by_one() {
    const STEPS: u64 = 1_000_000;
    let mut replica = Replica::new(0);
    replies(&mut replica, entry(1, 0, vec![single("SETRANGE a 699999 x")]));
    let entries: Vec<_> = (2..12)
        .map(|index| entry(index, STEPS, vec![single(&format!("COPY a {index}"))]))
        .collect();
    let records = |count: usize| Bytes::from(entries[count - 1].index.to_string());
    let outcomes = replica.keyspace().apply(&entries, &records).unwrap();
    assert_eq!(outcomes.len(), 2, "more would not fit into memory");
    assert_eq!(replica.applied(), 3);
    assert_eq!(replica.apply(&entries[2..]).len(), 8);
    assert_eq!(replica.store().view(0, 0).key_count(), 11);
}

#[test]
fn where_others_wait_long_work_is_not_begun_twice_by_halves() {
    let mut replica = with_long_strings();
    let long = entry(2, 0, vec![single("INCR n"), single("LCS a b LEN"), single("INCR n")]);
    let before = replica.store().digest().unwrap();
    let applied = Bytes::from_static(b"2");
    let keyspace: &mut Keyspace = replica.keyspace();
    assert_eq!(keyspace.apply_at_once(std::slice::from_ref(&long), &applied).unwrap(), None);
    assert_eq!(replica.store().digest().unwrap(), before);
    assert_eq!(
        replies(&mut replica, long),
        [Reply::Integer(1), Reply::Integer(5000), Reply::Integer(2)]
    );
}

#[test]
fn rows_have_the_price_that_the_entry_names_once_for_each_request() {
    let different: String = (0..1000).map(|key| format!(" {key}")).collect();
    let push = single(&format!("RPUSH list{different}"));
    let [many, one] = [different, " 0".repeat(1000)].map(|keys| single(&format!("DEL{keys}")));
    for (row_steps, is_refused) in [(0, false), (20_000, true)] {
        let items = vec![push.clone(), many.clone(), one.clone(), single("SORT list BY *")];
        let batches = vec![Batch { origin: None, items }];
        let entry = Entry { batches, steps_max: 10_000_000, row_steps, ..Entry::default() };
        let entry = Committed { index: 1, term: 1, command: Some(entry.encode_to_vec().into()) };
        let refused: Vec<_> =
            replies(&mut Replica::new(0), entry).iter().map(Reply::is_error).collect();
        assert_eq!(refused, [false, is_refused, false, is_refused]);
    }
}

#[test]
fn numbers_that_are_slow_to_round_are_charged_for_it() {
    let mut replica = Replica::new(0);
    let numbers =
        ["8.98846567431158e307", "8.988465674311580536567", "8.988465674311580536567e307"];
    for (index, number) in (1..).zip(numbers) {
        let many = |separator| [number; 100].join(separator);
        let requests = [
            format!("RPUSH {index} {}", many(" ")),
            format!("SORT {index}"),
            format!("ZADD z {} member", many(" member ")),
            format!("JSON.SET doc $ [{}]", many(",")),
        ];
        for (at, request) in (0..).zip(requests) {
            let entry = entry(4 * index + at, 1_000_000, vec![single(&request)]);
            let is_refused = replies(&mut replica, entry)[0].is_error();
            assert_eq!(is_refused, index == 3 && at > 0, "{request}");
        }
    }
}

#[test]
fn keys_that_are_kept_for_tracking_are_charged() {
    let script = "k=('x'):rep(50000);for\ti=1,20\tdo\tredis.call('exists',k)end";
    let plain = single(&format!("EVAL local\t{script} 0"));
    let items = vec![plain.clone(), Item { author: 1, ..plain }];
    let replies = replies(&mut Replica::new(0), entry(1, 20_000_000, items));
    assert_eq!(replies.iter().map(Reply::is_error).collect::<Vec<_>>(), [false, true]);
}
