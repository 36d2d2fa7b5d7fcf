//! Previews keep their state while the shard applies other entries.

use super::*;
use crate::keyspace::participant::Previewer;

#[test]
fn each_previewed_step_runs_once_and_matches_its_vote() {
    let (mut shard, mut previewer) = (Shard::new(), Previewer::default());
    shard.run("SET k 1");
    accepted(shard.prepare(round(1, 0, &["EXISTS b c"])));
    let push = format!("RPUSH b {}", "x".repeat(100));
    let lines = [push.as_str(), "INCR c", "LINDEX b 0"].repeat(500);
    let mut previews = Vec::new();
    for (number, line) in lines.iter().enumerate() {
        if number % 100 == 0 {
            shard.run(&format!("RPUSH {{b}}{number} {}", "y".repeat(20_000)));
        }
        previews.push(previewer.preview(&shard.store(), id(1), &step(line)).unwrap());
    }
    assert!(previewer.runs() < 1520, "only a fetch repeats a step: {}", previewer.runs());
    assert_eq!(accepted(shard.prepare(round(1, 1, &lines))), previews);
    shard.send(Verb::Abort(id(1)));
    assert_eq!(previewer.preview(&shard.store(), id(1), &step("GET c")), None);
    assert_eq!(shard.read("EXISTS b c"), Reply::Integer(0));
}

#[test]
fn previews_delete_their_own_keys_and_those_locked_later() {
    let (mut shard, mut previewer) = (Shard::new(), Previewer::default());
    accepted(shard.prepare(round(1, 0, &["EXISTS b"])));
    let store = shard.store();
    let mut preview = |line| previewer.preview(&store, id(1), &step(line));
    assert_eq!(preview("SET b 1 EX 1000"), Some(Reply::OK));
    shard.run("SADD c x");
    accepted(shard.prepare(round(1, 1, &["SET b 1 EX 1000", "EXISTS c"])));
    assert_eq!(preview("DEL b c"), Some(Reply::Integer(2)));
}

#[test]
fn a_draft_is_rebuilt_when_another_database_takes_its_space() {
    let (mut shard, mut previewer) = (Shard::new(), Previewer::default());
    accepted(shard.prepare(round(1, 0, &["EXISTS b"])));
    let store = shard.store();
    let mut increment = || previewer.preview(&store, id(1), &step("INCR b"));
    assert_eq!(increment(), Some(Reply::Integer(1)));
    let mut txn = store.begin();
    txn.select(1);
    txn.set_string(b"b", b"7", None).unwrap();
    store.commit(txn, detached_record(shard.index)).unwrap();
    assert_eq!([increment(), increment()], [None, Some(Reply::Integer(2))]);
}
