//! A commit does what its votes have promised, on every replica.

use proptest::collection::vec;
use proptest::prelude::{Strategy, proptest};
use storage::SLOTS;

use super::*;
use crate::keyspace::encode_replies;
use crate::keyspace::tests::cases;
use crate::requests::{Times, requests};
use talus_commands::{Command, Handler, by_id, names};

/// Whether a command has keys in one database only, and its reply depends on neither chance nor the log index.
fn is_comparable(row: &Command) -> bool {
    matches!(row.handler, Handler::Read { .. } | Handler::Write { .. })
        && !(row.keys.is_empty() || row.is_script() || row.is_internal())
        && row.stays_with_keys()
        && !matches!(row.name, "spop" | "move" | "copy")
}

/// Transactions, each with the time until its commit.
fn programs() -> impl Strategy<Value = Vec<(Vec<Vec<Bytes>>, u64)>> {
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id)).filter(|it| is_comparable(it));
    let request = requests(rows, &Times { now: START_MS as i64, lives: 1..3000 });
    vec((vec(request, 1..8), 0..400_u64), 1..40)
}

fn compare(direct: &mut Shard, prepared: &mut Shard, mut program: Vec<Vec<Bytes>>, delay_ms: u64) {
    program.retain(|args| {
        talus_commands::resolve(args)
            .is_ok_and(|it| is_comparable(it) && it.keys.unnamed(args).is_none())
    });
    let (mut item, mut replies) = (transaction(&[]), Vec::new());
    for args in program {
        let (end, steps) = (SLOTS.into(), vec![step_of(args.clone())]);
        match prepared.prepare(Prepare { end, steps, ..round(1, replies.len() as u32, &[]) }) {
            Vote::Refused(error) if talus_commands::limits::is_exceeded(&error) => continue,
            vote => replies.extend(accepted(vote)),
        }
        item.requests.push(proto::log::v1::Request { args });
    }
    direct.index = prepared.index;
    // Encoded, because NaN is not equal to itself.
    assert_eq!(encode_replies(&[direct.submit(item)]), encode_replies(&[Reply::Array(replies)]));
    direct.entry.now_ms += delay_ms;
    prepared.entry.now_ms += delay_ms;
    prepared.commit(1);
    assert_eq!(direct.run("TALUS.SWEEP 9999"), prepared.run("TALUS.SWEEP 9999"));
}

proptest! {
    #![proptest_config(cases(12))]

    #[test]
    fn prepared_commands_equal_a_direct_multi(programs in programs()) {
        let [mut direct, mut prepared] = [SLOTS; 2].map(Shard::ending_at);
        direct.entry.work_max *= 8;
        direct.entry.memory_max *= 8;
        for (program, delay_ms) in programs {
            compare(&mut direct, &mut prepared, program, delay_ms);
        }
        assert_eq!(direct.store().digest().unwrap(), prepared.store().digest().unwrap());
    }
}

#[test]
fn a_commit_keeps_the_time_limits_and_randomness_of_its_prepare() {
    let mut shard = Shard::new();
    shard.run("SADD b 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16");
    accepted(shard.prepare(round(1, 0, &["SPOP b 8", "XADD c * x 1", "HSET f x 1 y 2"])));
    shard.entry.now_ms += 5000;
    shard.entry.seed += 2;
    let limit = single("TALUS.LIMITS hash-max-listpack-entries 1");
    assert!(!shard.submit(Item { is_part: true, ..limit }).is_error());
    let reads = ["SMEMBERS b", "XRANGE c - +", "OBJECT ENCODING f"];
    let promised = accepted(shard.prepare(round(1, 1, &reads)));
    assert_eq!(promised[2], Reply::bulk("listpack"));

    let change = users::change_request(&shard.keyspace.users, vec![users::databases_change(20)]);
    assert!(!shard.submit(Item { is_part: true, ..users::own_item(change) }).is_error());
    assert_eq!(shard.prepare(round(1, 2, &[])), Vote::Refused(ReplyError::OutdatedUser));
    (shard.entry.work_max, shard.entry.memory_max) = (1, 1);
    (shard.entry.lacks_room, shard.entry.lacks_replicas) = (true, true);
    shard.commit(1);
    assert_eq!(promised, reads.map(|line| shard.read(line)));
    let store = shard.store();
    assert_eq!(store.log_time(), shard.entry.now_ms);
    assert_eq!(store.limits().get(storage::Limit::HashFields), 1);
    assert_eq!(store.view(0, 0).version(b"f").unwrap(), shard.index);
}

#[test]
fn a_replica_from_a_snapshot_has_the_locks_and_sweeps_a_late_commit_alike() {
    let mut first = Shard::new();
    accepted(first.prepare(round(1, 0, &["SET b 1 PX 1", "INCR c"])));
    first.entry.now_ms += 100;
    first.run("TALUS.SWEEP 9");
    let mut second = first.replicate();
    for shard in [&mut first, &mut second] {
        assert!(is_locked(&shard.run("INCR c")));
        shard.commit(1);
        shard.commit(1);
        assert_eq!(shard.run("TALUS.SWEEP 9"), Reply::Integer(1));
        assert_eq!(shard.read("GET c"), Reply::bulk("1"));
    }
    assert_eq!(first.store().digest().unwrap(), second.store().digest().unwrap());
}

#[test]
fn votes_and_open_intents_do_not_depend_on_the_grouping_of_entries() {
    let prepare = |it: Prepare| message(Verb::Prepare(it));
    let (mut separate, mut log, mut outcomes) = (Shard::new(), Vec::<Committed>::new(), Vec::new());
    for item in [
        single("SET b 1 PX 15"),
        prepare(round(1, 0, &["INCR b", "SETRANGE c 20000 x"])),
        single("DEL c"),
        prepare(round(2, 0, &["GET b"])),
        users::own_item(request("TALUS.SWEEP 9").args),
        message(commit(1)),
        users::own_item(request("TALUS.SWEEP 9").args),
        prepare(round(2, 0, &["INCR b", "APPEND c y"])),
        prepare(round(2, 1, &["COPY c f"])),
    ] {
        log.extend(separate.next_entry(vec![item.clone()]));
        outcomes.push(vec![BatchOutcome::Applied(separate.apply(vec![item]))]);
        separate.entry.now_ms += 10;
    }
    let (mut grouped, record) = (Shard::new(), detached_record(separate.index));
    assert_eq!(grouped.keyspace.apply(&log, &|_| record.clone()).unwrap(), outcomes);
    assert!(grouped.store().has_transactions());
    assert_eq!(grouped.store().digest().unwrap(), separate.store().digest().unwrap());
}

#[test]
fn long_messages_restart_outside_the_consensus_thread() {
    let mut shard = Shard::new();
    shard.run("SETRANGE g 999999 x");
    let slow = |counter| round(counter, 0, &["INCR b", "COPY g k REPLACE"]);
    for verb in [Verb::Prepare(slow(1)), commit(1), Verb::Decide(decision(slow(2)))] {
        let (entry, record) = (shard.next_entry(vec![message(verb.clone())]), detached_record(9));
        assert_eq!(shard.keyspace.apply_at_once(&entry, &record).unwrap(), None);
        assert!(matches!(shard.send(verb), Vote::Accepted(_) | Vote::Done { .. }));
    }
    assert_eq!(shard.read("GET b"), Reply::bulk("2"));
}

#[test]
fn rounds_and_previews_see_the_writes_that_they_depend_on() {
    let mut shard = Shard::new();
    let first = ["SET b 1", "COPY b c", "INCR b", "RENAME c f", "SETRANGE g 999999 x"];
    accepted(shard.prepare(round(1, 0, &first)));
    assert_eq!(accepted(shard.prepare(round(1, 1, &["INCR f"]))), [Reply::Integer(2)]);
    assert_eq!(accepted(shard.prepare(round(1, 2, &["DBSIZE"]))), [Reply::Integer(3)]);
    let (store, mut previewer) = (shard.store(), participant::Previewer::default());
    first.into_iter().chain(["INCR f"]).for_each(|line| previewer.record(step(line)));
    let mut preview = |line| previewer.preview(&store, id(1), &step(line));
    assert_eq!(preview("INCR f"), Some(Reply::Integer(3)));
    assert_eq!(preview("INCR f"), Some(Reply::Integer(4)));
    for line in ["GET k", "DBSIZE", "COPY g c"] {
        assert_eq!(preview(line), None, "{line}");
    }
    shard.commit(1);
    assert_eq!(shard.read("GET f"), Reply::bulk("2"));
}

#[test]
fn a_different_reply_prevents_a_decision_and_is_reported_by_a_commit() {
    let mut shard = Shard::new();
    accepted(shard.prepare(round(1, 0, &["INCR b"])));
    let store = shard.store();
    let mut txn = store.begin();
    txn.set_key_scope(storage::transactions::KeyScope::All);
    txn.set_string(b"b", b"5", None).unwrap();
    store.commit(txn, detached_record(shard.index)).unwrap();
    assert_refused(shard.decide(round(1, 1, &[])), "did not reproduce");
    shard.send(commit(1));
    assert_eq!(shard.keyspace.differed, [id(1)]);
    assert_eq!(shard.read("GET b"), Reply::bulk("6"));
}

#[test]
fn settling_commits_the_listed_intents_and_removes_all_transaction_state() {
    let mut shard = Shard::new();
    shard.run("SET c old PX 50");
    accepted(shard.prepare(round(1, 0, &["SET b new"])));
    accepted(shard.prepare(round(2, 0, &["SET c new"])));
    accepted(shard.decide(round(3, 0, &["SET f new"])));
    shard.pause(false);
    participant::settle_all(&shard.store(), &[id(1)].into()).unwrap();
    shard.assert_no_rows();
    assert_eq!(shard.read("MGET b c"), Reply::Array(["new", "old"].map(Reply::bulk).into()));
    assert_eq!(shard.store().next_deadline().unwrap(), Some(START_MS + 50));
    assert_eq!(shard.store().applied(), Some(detached_record(shard.index)));
}
