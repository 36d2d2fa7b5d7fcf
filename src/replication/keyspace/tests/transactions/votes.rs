//! When a shard accepts or refuses each message.

use proto::log::v1::Watch;

use super::*;
use crate::keyspace::encode_replies;
use crate::transaction::{Forget, Key, Numbered};

fn conflict(may_wait: bool) -> Vote {
    Vote::Conflict { key: Key { db: 0, name: "b".into() }, may_wait }
}

#[test]
fn a_decision_applies_all_rounds_once_and_stays_until_it_is_forgotten() {
    let mut shard = Shard::new();
    accepted(shard.prepare(round(1, 0, &["INCR b"])));
    assert_eq!(shard.read("GET b"), Reply::Null);
    let replies = accepted(shard.decide(round(1, 1, &["LPOP b", "INCR b"])));
    assert_eq!(replies, [ReplyError::WrongType.into(), Reply::Integer(2)]);
    let index = shard.index;
    assert_eq!(shard.send(Verb::Resolve(id(1))), Vote::Committed { index, parts: 2 });
    assert_eq!(shard.run("INCR b"), Reply::Integer(3));
    assert!(shard.store().has_transactions());
    shard.send(Verb::Forget(Forget { ids: vec![id(1)] }));
    let alone = Decide { last: round(2, 0, &["GET b"]), ..Decide::default() };
    assert!(matches!(shard.send(Verb::Decide(alone)), Vote::Accepted(it) if it.parts == 0));
    shard.assert_no_rows();
}

#[test]
fn a_resolved_intent_cannot_be_decided() {
    let mut shard = Shard::new();
    accepted(shard.prepare(round(1, 0, &["SET b 1"])));
    assert_eq!(shard.send(Verb::Resolve(id(1))), Vote::Aborted);
    assert_eq!(shard.decide(round(1, 1, &["SET c 1"])), Vote::Aborted);
    shard.commit(1);
    assert_eq!(shard.read("EXISTS b c"), Reply::Integer(0));
    shard.assert_no_rows();
}

#[test]
fn a_resolve_fences_the_first_message_that_it_overtakes() {
    let mut shard = Shard::new();
    assert_eq!(shard.send(Verb::Resolve(id(2))), Vote::Aborted);
    assert_eq!(shard.decide(round(2, 0, &["SET b 1"])), Vote::Aborted);
    assert_eq!(shard.prepare(round(2, 0, &["SET b 1"])), Vote::Aborted);
    accepted(shard.prepare(Prepare { primary: OTHER_ID, ..round(1, 0, &["SET c 1"]) }));
    accepted(shard.decide(round(3, 0, &["SET b 1"])));
}

#[test]
fn only_the_oldest_contender_waits_and_it_gets_the_key_next() {
    let mut shard = Shard::new();
    let wish = |counter| round(counter, 0, &["INCR b"]);
    accepted(shard.prepare(wish(5)));
    for (counter, may_wait) in [(6, false), (3, true), (4, false), (3, true)] {
        assert_eq!(shard.prepare(wish(counter)), conflict(may_wait), "{counter}");
    }
    shard.commit(5);
    assert_eq!(shard.decide(wish(4)), conflict(false));
    assert_eq!(accepted(shard.prepare(wish(3))), [Reply::Integer(2)]);
    assert_eq!(shard.prepare(wish(4)), conflict(false));
    shard.send(Verb::Abort(id(3)));
    assert_eq!(shard.prepare(wish(6)), conflict(false));
    shard.entry.now_ms += 200;
    assert_eq!(accepted(shard.prepare(wish(6))), [Reply::Integer(2)], "the reservation has ended");
    shard.commit(6);
    shard.assert_no_rows();
}

#[test]
fn a_withdrawn_reservation_delays_nobody() {
    let mut shard = Shard::new();
    let increment = |counter| round(counter, 0, &["INCR b"]);
    accepted(shard.prepare(increment(1)));
    assert_eq!(shard.prepare(increment(2)), conflict(false));
    shard.commit(1);
    shard.send(Verb::Withdraw(9));
    assert_eq!(shard.prepare(increment(3)), conflict(false));
    shard.send(Verb::Withdraw(2));
    assert_eq!(accepted(shard.prepare(increment(3))), [Reply::Integer(2)]);
}

#[test]
fn watched_keys_are_checked_and_locked() {
    let mut shard = Shard::new();
    shard.run("SET b 1");
    let (version, key) = (shard.index, Bytes::from("b"));
    let watching = |version| Prepare {
        watches: vec![Watch { db: 0, key: key.clone(), version }],
        ..round(1, 0, &[])
    };
    assert_eq!(shard.prepare(watching(0)), Vote::WatchFailed);
    shard.assert_no_rows();
    accepted(shard.prepare(watching(version)));
    assert!(is_locked(&shard.run("DEL b")));
}

#[test]
fn a_refused_round_leaves_only_the_earlier_ones() {
    let mut shard = Shard::new();
    shard.entry.memory_max = 1 << 20;
    shard.run("SETRANGE g 9999999 x");
    accepted(shard.prepare(round(1, 0, &["RPUSH b f"])));
    let before = shard.store().digest().unwrap();
    let next = |line: &str| round(1, 1, &["SET c 1", line]);
    for (round, text) in [
        (next("GET a"), ReplyError::Beyond { end: END }.to_string()),
        (Prepare { end: 16384, ..next("GET b") }, ReplyError::Beyond { end: END }.to_string()),
        (Prepare { user: 99, ..next("GET b") }, ReplyError::OutdatedUser.to_string()),
        (next("SORT b BY *"), "'sort' with a key pattern".into()),
        (next("BITOP NOT k g"), "limits.request_memory_max".into()),
    ] {
        assert_refused(shard.prepare(round.clone()), &text);
        assert_refused(shard.decide(round), &text);
    }
    shard.entry.lacks_room = true;
    assert_refused(shard.prepare(next("GET b")), "the disk is full");
    assert_eq!(shard.store().digest().unwrap(), before);
    assert_eq!(accepted(shard.decide(round(1, 1, &["LPOP b"]))), [Reply::bulk("f")]);
}

#[test]
fn prepared_work_is_limited_for_each_intent_and_for_the_shard() {
    let mut shard = Shard::new();
    let copy = |counter: u64, number: u32| {
        let key = format!("{{b}}{counter}.{number}");
        let lines = [format!("SETRANGE {key} 399999 x"), format!("COPY {key} {key}:copy")];
        round(counter, number, &lines.each_ref().map(String::as_str))
    };
    // Each of these rounds is charged about 800 kB.
    shard.entry.memory_max = 1 << 20;
    accepted(shard.prepare(copy(1, 0)));
    assert_refused(shard.prepare(copy(1, 1)), "limits.request_memory_max");
    accepted(shard.prepare(copy(2, 0)));
    accepted(shard.prepare(copy(3, 0)));
    assert_eq!(shard.prepare(copy(4, 0)), Vote::Paused);
    let replies = shard.apply([1, 2].map(commit).map(message).into());
    assert_eq!(replies.len(), 1, "a commit counts towards its entry");
    accepted(shard.prepare(copy(4, 0)));
}

#[test]
fn a_pause_excludes_new_transactions_until_one_outlives_its_lease() {
    let mut shard = Shard::new();
    accepted(shard.prepare(round(1, 0, &["SET b 1"])));
    assert_eq!(shard.pause(false), Vote::Status { end: END, intents: 1 });
    assert_eq!(shard.decide(round(2, 0, &["SET c 1"])), Vote::Paused);
    assert_eq!(shard.run("SET c 1"), Reply::OK);
    accepted(shard.decide(round(1, 1, &["SET f 1"])));
    shard.entry.now_ms += 1000;
    assert_eq!(shard.pause(true), Vote::Status { end: END, intents: 0 });
    assert_eq!(shard.prepare(round(3, 0, &[])), Vote::Paused);
    shard.entry.now_ms += 1000;
    accepted(shard.prepare(round(4, 0, &[])));
    assert_eq!(shard.pause(true), Vote::Aborted);
    shard.pause(false);
    assert_eq!(shard.send(Verb::Resume(7)), Vote::Status { end: END, intents: 1 });
    accepted(shard.prepare(round(5, 0, &[])));
}

#[test]
fn only_a_decision_uses_up_the_number_of_a_write() {
    let mut shard = Shard::new();
    let item = Item { session: 9, sequence: 1, ..single("INCR b") };
    let (hash, reply) = (participant::request_hash(&item), Reply::bulk("whole"));
    let encoded = encode_replies(std::slice::from_ref(&reply));
    let numbered = Some(Numbered { session: 9, sequence: 1, hash, reply: encoded });
    let decide = |counter| {
        let last = Prepare { ticket: 2, ..round(counter, 0, &["INCR b"]) };
        Verb::Decide(Decide { numbered: numbered.clone(), ..decision(last) })
    };
    assert!(format!("{:?}", shard.send(decide(2))).contains("NOSESSION"));
    shard.submit(Item { session: 9, is_part: true, ..Item::default() });
    accepted(shard.prepare(round(1, 0, &["GET b"])));
    assert!(is_locked(&shard.submit(Item { wants_index: true, ..item.clone() })));
    assert_eq!(shard.send(decide(3)), conflict(false));
    shard.commit(1);
    accepted(shard.send(decide(4)));
    let index = shard.index;
    assert_eq!(shard.submit(item), reply);
    assert_eq!(shard.send(decide(5)), Vote::Repeated { index, reply });
    assert_eq!(shard.read("GET b"), Reply::bulk("1"));
}

#[test]
fn transactions_exist_only_from_level_5() {
    let mut shard = Shard::new();
    shard.entry.level = 4;
    let error = Vote::of(shard.submit(message(Verb::Prepare(round(1, 0, &["SET b 1"])))));
    assert!(error.is_err_and(|it| it.to_string().starts_with("ERR unknown command")));
    let spanning = ["RENAME b a", "EVAL redis.call('set','b',1)redis.pcall('get','a') 0"];
    for line in spanning {
        let replies = shard.apply(vec![single(line), single("DEL b")]);
        assert!(matches!(replies[..], [Reply::Error(ReplyError::CrossSlot), Reply::Integer(0)]));
    }
    let refusal = talus_commands::needs_one_shard("'dbsize' in a transaction");
    assert_eq!(shard.submit(transaction(&["DBSIZE"])), Reply::Error(refusal));

    shard.entry.level = 5;
    for item in spanning.map(single).into_iter().chain([transaction(&["DBSIZE"])]) {
        assert!(matches!(shard.submit(item), Reply::Error(ReplyError::SpansShards)));
    }
    let refusal = talus_commands::needs_one_shard("'flushdb' in a transaction");
    assert_eq!(shard.submit(transaction(&["DBSIZE", "FLUSHDB"])), Reply::Error(refusal));
    let damaged = shard.run("TALUS.TXN garbage");
    assert_eq!(Vote::of(damaged), Ok(Vote::Refused(ReplyError::Syntax)));
    assert_eq!(shard.read("DBSIZE"), Reply::Integer(0));
    shard.assert_no_rows();
}
