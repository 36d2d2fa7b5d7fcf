//! The stream features of level 5: expiry, large groups, and their absence at level 4.

use std::time::Duration;

use bytes::Bytes;
use resp::Reply;
use storage::StreamId;

use super::Keyspace;
use crate::rdb;

fn set_level(keyspace: &mut Keyspace, level: u32) {
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
}

fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => Vec::from_iter(parts.iter().map(flat)).join(" "),
        Reply::Map(pairs) | Reply::ByKey(pairs) => {
            Vec::from_iter(pairs.iter().flat_map(|(name, it)| [flat(name), flat(it)])).join(" ")
        }
        Reply::Bulk(text) => text.escape_ascii().to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Error(error) => error.to_string(),
        other => format!("{other:?}"),
    }
}

/// Applies a request as a log entry.
fn say(keyspace: &mut Keyspace, line: &str) -> String {
    flat(&keyspace.touched(line).0)
}

/// A stream at level 4 whose group has read some entries.
fn stream(entries: u64, read: u64) -> Keyspace {
    let mut keyspace = Keyspace::new();
    set_level(&mut keyspace, 4);
    for id in 1..=entries {
        keyspace.ask(&format!("XADD s {id} f v"));
    }
    keyspace.ask("XGROUP CREATE s g 0");
    keyspace.ask(&format!("XREADGROUP GROUP g a COUNT {read} STREAMS s >"));
    keyspace
}

fn group_rows(keyspace: &mut Keyspace) -> Reply {
    keyspace.commit(|txn| Ok(Reply::count(txn.stream(b"s")?.read().group_rows()))).0
}

#[test]
fn level_4_keeps_its_replies() {
    let keyspace = &mut stream(5, 1);
    for (line, expected) in [
        ("XADD s KEEPREF 9 f v", "ERR Invalid stream ID"),
        ("XADD s IDMP p i * f v", "ERR Invalid stream ID"),
        ("XTRIM s MAXLEN 0 ACKED", "ERR syntax error"),
        ("XREADGROUP GROUP g a CLAIM 0 STREAMS s >", "ERR syntax error"),
        ("XNACK s g FAIL IDS 1 1", "ERR unknown command"),
    ] {
        assert!(say(keyspace, line).starts_with(expected), "{line}");
    }
    keyspace.ask("XTRIM s MAXLEN 1");
    for (level, lag, read) in [(4, "lag 4", "entries-read 7"), (5, "lag 1", "entries-read 0")] {
        set_level(keyspace, level);
        assert!(say(keyspace, "XINFO GROUPS s").ends_with(lag));
        keyspace.ask(&format!("XGROUP CREATE e{level} g 0 MKSTREAM ENTRIESREAD 7"));
        assert!(say(keyspace, &format!("XINFO GROUPS e{level}")).contains(read));
    }
}

#[test]
fn the_idle_index_covers_earlier_deliveries_and_leaves_no_rows() {
    let keyspace = &mut stream(1200, 1200);
    keyspace.advance(Duration::from_millis(100));
    keyspace.ask("XCLAIM s g a 0 1");
    keyspace.ask("XCLAIM s g a 0 1100 IDLE 500");
    set_level(keyspace, 5);
    assert_eq!(keyspace.ask("XREADGROUP GROUP g b CLAIM 501 STREAMS s >"), Reply::NullArray);
    assert_eq!(say(keyspace, "TALUS.CLAIMABLE s g 530"), "30");
    let claimed = say(keyspace, "XREADGROUP GROUP g b COUNT 2 CLAIM 100 STREAMS s >");
    assert_eq!(claimed, "s 1100-0 f v 500 2 2-0 f v 100 1");
    assert_eq!(say(keyspace, "XNACK s g FAIL IDS 1 7"), "1");
    assert!(say(keyspace, "XINFO STREAM s FULL").contains("pel-count 1200 nacked-count 1"));
    assert_eq!(say(keyspace, "XGROUP DELCONSUMER s g a"), "1197");
    assert_eq!(say(keyspace, "XTRIM s MAXLEN ~ 0 LIMIT 200 ACKED"), "198");
    assert_eq!(say(keyspace, "XTRIM s MINID 2000 ACKED"), "999");
    assert_eq!(say(keyspace, "XRANGE s - +"), "2-0 f v 7-0 f v 1100-0 f v");
    assert_eq!(say(keyspace, "XTRIM s MAXLEN 0 DELREF"), "3");
    assert_eq!(say(keyspace, "XGROUP DELCONSUMER s g b"), "0");
    assert_eq!(group_rows(keyspace), Reply::Integer(1));
}

#[test]
fn idempotent_ids_expire_by_log_time_and_leave_no_rows() {
    let keyspace = &mut Keyspace::new();
    set_level(keyspace, 5);
    let first = say(keyspace, "XADD s IDMP p i * f v");
    let rows_of_one = group_rows(keyspace);
    keyspace.ask("XADD s IDMP q i * f v");
    keyspace.advance(Duration::from_millis(99_999));
    let (duplicate, touched) = keyspace.touched("XADD s IDMP p i * f v");
    assert_eq!(flat(&duplicate), first);
    assert!(touched.changes().all(|(_, change)| change.event.is_empty()));
    assert!(say(keyspace, "XINFO STREAM s").contains("pids-tracked 2 iids-tracked 2"));
    keyspace.advance(Duration::from_millis(1));
    let expired = "pids-tracked 0 iids-tracked 0 iids-added 2 iids-duplicates 1";
    assert!(say(keyspace, "XINFO STREAM s").contains(expired));
    assert_ne!(say(keyspace, "XADD s IDMP p i * f v"), first);
    assert_eq!(group_rows(keyspace), rows_of_one);
}

#[test]
fn a_trim_enters_only_nodes_that_fit_within_its_limit() {
    for policy in ["DELREF", "ACKED"] {
        let keyspace = &mut stream(250, 1);
        set_level(keyspace, 5);
        keyspace.ask("XGROUP DESTROY s g");
        for (length, limit, removed) in [(240, 99, "0"), (0, 199, "100"), (20, 150, "130")] {
            let line = format!("XTRIM s MAXLEN ~ {length} LIMIT {limit} {policy}");
            assert_eq!(say(keyspace, &line), removed, "{line}");
        }
    }
}

#[test]
fn the_idle_index_orders_the_greatest_delivery_times() {
    let keyspace = &mut stream(2, 2);
    set_level(keyspace, 5);
    keyspace.commit(|txn| {
        let mut stream = txn.stream(b"s")?;
        let group = stream.read().group(&Bytes::from("g"))?.unwrap();
        let consumer = stream.read().consumer(&group, &Bytes::from("a"))?.unwrap();
        for (ms, time) in [(1, u64::MAX), (2, u64::MAX - 1)] {
            stream.put_pending(&group, &consumer, StreamId { ms, seq: 0 }, (time, 1))?;
        }
        Ok(Reply::OK)
    });
    assert_eq!(keyspace.ask("XREADGROUP GROUP g a CLAIM 0 STREAMS s >"), Reply::NullArray);
    assert_eq!(say(keyspace, "XGROUP DELCONSUMER s g a"), "2");
    assert_eq!(group_rows(keyspace), Reply::Integer(1));
}

#[test]
fn a_dump_is_restored_whole_at_level_5_and_only_converted_at_level_4() {
    let (new, old) = (&mut stream(1, 1), &mut stream(1, 1));
    set_level(new, 5);
    new.ask("XNACK s g FAIL IDS 1 1");
    let original = say(new, "XADD s IDMPAUTO p * f v");
    let Reply::Bulk(payload) = new.ask("DUMP s") else { panic!("no payload") };
    let restore = |payload: Bytes| ["RESTORE".into(), "copy".into(), "0".into(), payload];
    assert_eq!(new.request(&restore(payload.clone())), Reply::OK);
    assert_eq!(say(new, "XADD copy IDMPAUTO p * f v"), original);
    assert_eq!(say(new, "XPENDING copy g - + 1"), "1-0  -1 1");
    assert!(old.request(&restore(payload.clone())).is_error());
    assert_eq!(old.request(&restore(rdb::portable(&payload))), Reply::OK);
    assert_eq!(say(old, "XPENDING copy g"), "1 1-0 1-0 released 1");
}
