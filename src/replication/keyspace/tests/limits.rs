//! The separate limits of feature level 5, and entries that end early.

use proto::Message;
use proto::log::v1::{Batch, Entry, Item, Origin};
use raft::Committed;
use resp::{Reply, ReplyError};

use super::budgets::{single, transaction};
use super::replica::Replica;
use crate::keyspace::sessions::{Admission, Sessions};
use crate::keyspace::{BatchOutcome, Outcome, encode_replies};

fn apply(replica: &mut Replica, level: u32, batches: Vec<Batch>) -> Outcome {
    let limits =
        Entry { work_max: 50_000_000, memory_max: 1 << 20, rows_max: 1000, ..Entry::default() };
    let entry = Entry { level, batches, steps_max: 1_000_000, ..limits };
    let (index, command) = (replica.applied() as u64 + 1, Some(entry.encode_to_vec().into()));
    replica.apply(&[Committed { index, term: 1, command }]).remove(0)
}

fn replies(replica: &mut Replica, level: u32, items: Vec<Item>) -> Vec<Reply> {
    match apply(replica, level, vec![Batch { origin: None, items }]).remove(0) {
        BatchOutcome::Applied(replies) => replies,
        other => panic!("{other:?}"),
    }
}

/// A script that runs `body` this many times.
fn repeat(times: u64, body: &str) -> String {
    format!("EVAL for\ti=1,{times}\tdo\t{body}\tend 0")
}

#[test]
fn each_limit_rolls_back_and_names_its_setting() {
    let mut replica = Replica::new(0);
    replies(&mut replica, 5, vec![single("SETRANGE sparse 9999999 x")]);
    let endless = |body| repeat(u64::MAX, body);
    for (request, setting) in [
        (endless(""), "steps"),
        (endless("redis.pcall('exists',i)"), "disk_reads"),
        (endless("redis.pcall('set',i,('x'):rep(9999))"), "memory"),
        (endless("redis.pcall('set','k',('x'):rep(99999))"), "memory"),
        (endless("redis.pcall('rpush','l',('x'):rep(9999))"), "memory"),
        (endless("redis.pcall('setbit','k',i*99999,1)"), "memory"),
        (endless("redis.pcall('publish','c',('x'):rep(9999))"), "memory"),
        ("BITOP NOT k sparse".into(), "memory"),
        ("DUMP sparse".into(), "memory"),
    ] {
        let reply = replies(&mut replica, 5, vec![transaction(&["SET first 1", &request])]);
        let expected = format!("was not carried out; see limits.request_{setting}_max");
        assert!(format!("{reply:?}").contains(&expected), "{request}: {reply:?}");
        assert_eq!(replica.store().view(0, 0).key_count(), 1);
    }
}

#[test]
fn memory_that_is_reused_counts_once() {
    let mut replica = Replica::new(1);
    for body in ["set','k',('x'):rep(9999)", "get','k'", "setbit','b',999999+i,1", "hset','h',i,i"]
    {
        let script = single(&repeat(600, &format!("redis.call('{body})")));
        assert_eq!(replies(&mut replica, 5, vec![script]), [Reply::Null], "{body}");
    }
}

#[test]
fn level_4_ignores_the_separate_limits_and_applies_whole_entries() {
    let mut items = vec![single("COPY a b REPLACE"); 4];
    items[0] = single("SETRANGE a 899999 x");
    let replies = replies(&mut Replica::new(0), 4, items);
    assert_eq!(replies[1..], [Reply::Integer(1), Reply::Integer(1), ReplyError::CrowdedOut.into()]);
}

#[test]
fn no_batch_overtakes_the_rest_of_one_that_was_applied_in_part() {
    let origin = |node, sequence, after, acknowledged| Origin {
        node,
        incarnation: 1,
        sequence,
        after,
        acknowledged,
    };
    let batch = |origin, lines: &[&str]| Batch {
        origin: Some(origin),
        items: lines.iter().map(|it| single(it)).collect(),
    };
    let first = batch(origin(1, 1, 0, 0), &["SETRANGE a 199999 x", "COPY a b", "INCR n"]);
    let [later, other] = [origin(1, 2, 1, 0), origin(2, 1, 0, 0)].map(|it| batch(it, &["INCR n"]));
    let (replica, part) = (&mut Replica::new(0), [200_000, 1].map(Reply::Integer));
    assert_eq!(
        apply(replica, 5, vec![first.clone(), later.clone(), other]),
        [
            BatchOutcome::Applied(part.to_vec()),
            BatchOutcome::Gap,
            BatchOutcome::Applied(Vec::new())
        ]
    );
    let store = replica.store();
    let mut restarted = Sessions::load(&store).unwrap();
    assert_eq!(restarted.admit(&mut store.begin(), &origin(1, 2, 1, 0)).unwrap(), Admission::Gap);

    let [rest, renumbered] =
        [origin(1, 3, 1, 2), origin(1, 4, 3, 2)].map(|it| batch(it, &["INCR n"]));
    let count = |count| BatchOutcome::Applied(vec![Reply::Integer(count)]);
    assert_eq!(
        apply(replica, 5, vec![first, later.clone(), rest, later, renumbered]),
        [
            BatchOutcome::Repeated(encode_replies(&part)),
            BatchOutcome::Gap,
            count(1),
            BatchOutcome::Forgotten,
            count(2)
        ]
    );
}
