//! What locks do to other requests, expiry and splits.

use super::*;
use crate::keyspace::read_item;

#[test]
fn no_ordinary_write_uses_a_locked_key() {
    let mut shard = Shard::new();
    shard.run("MSET b 1 c 1");
    let version = shard.index;
    accepted(shard.prepare(round(1, 0, &["MGET b f"])));
    let before = shard.store().digest().unwrap();
    for item in [
        single("SET b 2"),
        single("RENAME c f"),
        transaction(&["SET c 2", "EXISTS f"]),
        single("EVAL redis.call('set','c',2)redis.pcall('del','b') 0"),
        Item { is_part: true, ..single("FLUSHALL") },
    ] {
        assert!(is_locked(&shard.submit(item.clone())), "{item:?}");
    }
    assert_eq!(shard.store().digest().unwrap(), before);
    assert_eq!(shard.submit(Item { db: 1, ..single("SET b 2") }), Reply::OK);
    assert_eq!(shard.run(&format!("TALUS.EVICT 0 b {version} 0 c {version}")), Reply::Integer(1));
    assert_eq!(shard.read("GET b"), Reply::bulk("1"));
}

#[test]
fn a_lock_refuses_a_whole_read_only_multi() {
    let mut shard = Shard::new();
    shard.run("RPUSH c b");
    accepted(shard.prepare(round(1, 0, &["SET b 1"])));
    let (store, item) = (shard.store(), transaction(&["LLEN c", "SORT_RO c BY *"]));
    let mut view = store.view(0, 0);
    assert!(read_item(&mut view, &item, 1).is_ok());
    view.respect_locks(true);
    let refused = read_item(&mut view, &item, 1);
    assert!(matches!(refused, Err(talus_commands::Error::Reply(ReplyError::Locked))));
}

#[test]
fn a_refused_write_holds_back_its_successors_in_the_batch() {
    let mut shard = Shard::new();
    let prepare = message(Verb::Prepare(round(1, 0, &["SET b 1"])));
    let mut items = vec![prepare, single("SET b 2"), message(commit(1))];
    items.extend(["MSET b 3 c 3", "SET c 4", "SET f 5", "EVAL return 0", "SET g 6"].map(single));
    items.push(users::own_item(request("TALUS.SWEEP 1").args));
    let locked = Vec::from_iter(shard.apply(items).iter().map(is_locked));
    assert_eq!(locked, [false, true, false, true, true, false, true, true, false]);
    assert_eq!(shard.read("GET b"), Reply::bulk("1"));

    // The copy uses up the entry.
    shard.entry.memory_max = 1 << 20;
    let lines = ["RENAME b a", "SETRANGE c 199999 x", "COPY c g", "SET k 1"];
    let locked = Vec::from_iter(shard.apply(lines.map(single).into()).iter().map(is_locked));
    assert_eq!(locked, [false, false, false, true]);
}

#[test]
fn locked_keys_and_fields_do_not_expire() {
    let mut shard = Shard::new();
    for line in ["SET b 1 PX 10", "SET c 1 PX 10", "HSET f x 1", "HPEXPIRE f 10 FIELDS 1 x"] {
        shard.run(line);
    }
    accepted(shard.prepare(round(1, 0, &["PERSIST b", "HPERSIST f FIELDS 1 x"])));
    accepted(shard.prepare(round(2, 0, &["PERSIST c"])));
    shard.entry.now_ms += 100;
    assert_eq!(shard.run("TALUS.SWEEP 9"), Reply::Integer(0));
    assert_eq!(shard.store().next_deadline().unwrap(), None);
    assert!(matches!(shard.read("KEYS *"), Reply::Array(keys) if keys.len() == 3));
    assert_eq!(shard.read("HGET f x"), Reply::bulk("1"));
    shard.commit(1);
    shard.send(Verb::Abort(id(2)));
    assert_eq!(shard.run("TALUS.SWEEP 9"), Reply::Integer(1));
    assert_eq!(shard.read("EXISTS b f"), Reply::Integer(2));
}

#[test]
fn a_later_round_does_not_revive_what_has_expired_since_the_first() {
    let mut shard = Shard::new();
    shard.submit(Item { is_part: true, ..single("TALUS BACKLOG 100000") });
    for line in ["SET b 1 PX 10", "HSET f x 1 y 2", "HPEXPIRE f 10 FIELDS 1 x"] {
        shard.run(line);
    }
    accepted(shard.prepare(round(1, 0, &["SET c 1"])));
    let after = storage::After::Index(shard.index - 1);
    shard.entry.now_ms += 100;
    let replies = accepted(shard.decide(round(1, 1, &["EXISTS b", "HLEN f"])));
    assert_eq!(replies, [0, 1].map(Reply::Integer));

    let store = shard.store();
    let records = store.records(&store.backlog().unwrap().unwrap(), after, 9999).unwrap().unwrap();
    let stream = String::from_utf8_lossy(&records[0].stream);
    let words = Vec::from_iter(stream.lines().filter(|it| !it.starts_with(['*', '$'])));
    let expected = "SELECT 0 MULTI DEL b HDEL f x EXEC TALUS.PART 1-1-1 2 SET c 1 TALUS.PART";
    assert_eq!(words.join(" "), expected);
}

#[test]
fn a_shard_splits_only_without_intents() {
    let mut shard = Shard::new();
    let child = shard.dir.path().join("child");
    let split = |shard: &mut Shard| {
        shard.index += 1;
        shard.keyspace.split_into(4096, detached_record(shard.index), &child).unwrap()
    };
    accepted(shard.prepare(round(1, 0, &["SET c 1"])));
    shard.pause(false);
    assert!(!split(&mut shard));
    accepted(shard.decide(round(1, 1, &[])));
    assert!(split(&mut shard));
    let child = open(&child).current().load_full();
    assert!(shard.store().has_transactions() && !child.has_transactions());
    assert!(rows::gate(&child.view(0, 0)).unwrap().has_pause(7));
    assert!(child.view(0, 0).exists(b"c").unwrap());
}
