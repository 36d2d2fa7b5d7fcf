//! The stream features of Redis 8: random sessions against Redis 8.8, transfers in both directions, blocking and shards.

use bytes::Bytes;
use needs::needs;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use resp::Reply;
use resp::client::Client;
use serde_json::json;

use super::changes::{Watcher, events};
use super::export::export;
use super::redis_server::{Flavor, RedisServer};
use super::shards::{self, with_a_bystander};
use super::sources::{Source, assert_same, expect};
use crate::processes::{Cluster, flat, installed, until};

/// A time in the future. After it, all servers generate the same IDs, and idempotent IDs do not expire.
const FUTURE: u64 = 99_999_999_999_999;

/// `K` is the key, `#` an ID, and `|` separates alternatives.
const SETUP: &[&str] = &[
    "XADD K 99999999999999-0 f v",
    "XGROUP CREATE K g 0",
    "XGROUP CREATE K h 0",
    "XCFGSET K IDMP-MAXSIZE 3",
    "XREADGROUP GROUP g a CLAIM 0 STREAMS K >",
    "XREADGROUP GROUP h a CLAIM 0 STREAMS K >",
];
const STEPS: &[&str] = &[
    "XADD K * f v",
    "XADD K IDMP p|q 1|2|3|4|5 * f v",
    "XADD K IDMPAUTO p * f|g 1|2 g|f 1|2",
    "XADD K KEEPREF|DELREF|ACKED MAXLEN 4|8|12 * f v",
    "XTRIM K MINID # KEEPREF|DELREF|ACKED|ACKED",
    "XREADGROUP GROUP g|h a|b COUNT 1|3 STREAMS K >|>|>|0",
    "XREADGROUP GROUP g|h a|b COUNT 1|2|9 CLAIM 0|9000000 STREAMS K >",
    "XREADGROUP GROUP g|h a|b CLAIM 0|9000000 NOACK STREAMS K >",
    "XACK K g|h # # #",
    "XACKDEL K g|h KEEPREF|DELREF|ACKED IDS 2 # #",
    "XDELEX K KEEPREF|DELREF|ACKED IDS 2 # #",
    "XNACK K g|h SILENT|FAIL|FATAL IDS 2 # #",
    "XNACK K g|h SILENT|FAIL|FATAL IDS 2 # # FORCE",
    "XCLAIM K g|h a|b 0|9000000 # #",
    "XAUTOCLAIM K g|h a|b 0|9000000 # COUNT 2",
    "XGROUP DELCONSUMER K g|h b",
];
const STATE: &[&str] =
    &["XRANGE K - +", "XINFO GROUPS K", "XPENDING K g - + 9999", "XPENDING K h - + 9999"];

fn redis8() -> Source {
    Source::start(&installed("TALUS_REDIS8"), "--sanitize-dump-payload yes")
}

/// Requests that mostly name existing entries, unlike those that are generated from the syntax.
pub fn session(runner: &mut TestRunner) -> Vec<String> {
    let steps = vec((select(STEPS), vec(0..720_720_usize, 16)), 120);
    let mut lines = Vec::from_iter(SETUP.iter().map(|line| line.to_string()));
    for (step, (template, picks)) in steps.new_tree(runner).unwrap().current().iter().enumerate() {
        let words = template.split(' ').zip(picks).map(|(word, pick)| match word {
            "#" => format!("{FUTURE}-{}", (step / 5).saturating_sub(pick % 8)),
            _ => word.split('|').nth(pick % word.split('|').count()).unwrap().to_owned(),
        });
        lines.push(Vec::from_iter(words).join(" "));
    }
    lines
}

/// The replies to requests on a key, without idle times.
pub fn play(client: &mut Client, key: &str, lines: &[impl AsRef<str>]) -> Vec<Reply> {
    let word = |word: &str| Bytes::from(if word == "K" { key.to_owned() } else { word.to_owned() });
    let requests = lines.iter().map(|line| Vec::from_iter(line.as_ref().split(' ').map(word)));
    let mut replies = client.pipeline(&Vec::from_iter(requests)).unwrap();
    replies.iter_mut().for_each(mask_idle_times);
    replies
}

fn mask_idle_times(reply: &mut Reply) {
    let Reply::Array(parts) = reply else { return };
    match &mut parts[..] {
        [Reply::Bulk(_), _, Reply::Integer(idle), Reply::Integer(_)] => *idle = (*idle).min(0),
        parts => parts.iter_mut().for_each(mask_idle_times),
    }
}

fn copy(from: &mut Client, to: &mut Client, key: &str) {
    let Reply::Bulk(payload) = from.request(&["DUMP", key]).unwrap() else { panic!("no {key}") };
    let restore = ["RESTORE".into(), "copy".into(), "0".into(), payload, "REPLACE".into()];
    assert_eq!(flat(&to.request(&restore).unwrap()), "OK");
}

#[needs(redis8)]
#[test]
fn random_sessions_agree_with_redis_8_in_replies_dumps_and_replication() {
    let (cluster, reference, replica) = (Cluster::start(1), redis8(), redis8());
    let (node, mut runner) = (&cluster.nodes[0], TestRunner::deterministic());
    let (mut ours, mut theirs) = (node.client().unwrap(), reference.client());
    let keys = Vec::from_iter((0..20).map(|number| format!("s{number}")));
    for key in &keys {
        // The earlier keys arrive in the snapshot, the others as commands.
        if key == "s5" {
            replica.say(&format!("REPLICAOF 127.0.0.1 {}", node.port));
            until("the link", || replica.say("INFO replication").contains("link_status:up"));
        }
        let lines = session(&mut runner);
        let (found, expected) = (play(&mut ours, key, &lines), play(&mut theirs, key, &lines));
        for (at, (found, expected)) in found.iter().zip(&expected).enumerate() {
            assert_eq!(found, expected, "{:#?}", &lines[..=at]);
        }
        copy(&mut ours, &mut theirs, key);
        copy(&mut theirs, &mut ours, key);
        let mut probes = STATE.to_vec();
        probes.push("XREADGROUP GROUP g c CLAIM 9000000 STREAMS K >");
        probes.extend(lines.iter().rev().map(String::as_str).filter(|it| it.contains("K IDMP ")));
        let expected = play(&mut theirs, key, &probes);
        assert_eq!(play(&mut ours, key, &probes), expected);
        assert_eq!(play(&mut ours, "copy", STATE), expected[..STATE.len()]);
        assert_eq!(play(&mut ours, "copy", &probes), play(&mut theirs, "copy", &probes));
    }
    node.say("SET done 1");
    until("the replica to catch up", || replica.say("GET done") == "1");
    for key in &keys {
        assert_eq!(play(&mut replica.client(), key, STATE), play(&mut ours, key, STATE), "{key}");
    }
}

#[needs(redis8, valkey)]
#[test]
fn released_entries_and_producers_are_imported_and_exported() {
    let (cluster, source) = (Cluster::start(1), redis8());
    let node = &cluster.nodes[0];
    for (key, bytes) in [("small", 1), ("large", 300_000)] {
        let value = "x".repeat(bytes);
        source.say(&format!(
            "XADD {key} {FUTURE}-0 f {value}; XCFGSET {key} IDMP-MAXSIZE 7; \
             XADD {key} IDMP p i * f v; XADD {key} IDMPAUTO p * f v; XDEL {key} {FUTURE}-1; \
             XGROUP CREATE {key} g $; XNACK {key} g FAIL IDS 1 {FUTURE}-2 RETRYCOUNT 4 FORCE; SAVE"
        ));
    }
    for from in [format!("scan {}", source.url()), format!("rdb {}", source.path("dump.rdb"))] {
        node.say("FLUSHALL");
        expect(node, &format!("import {from}"), 0, &[]);
        assert_same(&source, node);
        for key in ["small", "large"] {
            assert_eq!(node.say(&format!("XPENDING {key} g - + 9")), format!("{FUTURE}-2  -1 4"));
            assert!(node.say(&format!("XINFO STREAM {key}")).contains("idmp-maxsize 7"));
        }
    }
    for key in ["small", "large"] {
        // The automatic IDs in a Redis snapshot match no content, so the first retry adds an entry.
        for (option, id) in [("IDMP p i", 1), ("IDMPAUTO p", 3), ("IDMPAUTO p", 3)] {
            assert_eq!(node.say(&format!("XADD {key} {option} * f v")), format!("{FUTURE}-{id}"));
        }
    }
    let file = export(&cluster, &["rdb", "--target", "valkey"]);
    let valkey = RedisServer::start(Flavor::Valkey, Some(&file));
    assert_eq!(valkey.say("XPENDING small g"), format!("1 {FUTURE}-2 {FUTURE}-2 released 1"));
}

#[test]
fn a_blocked_reader_claims_entries_that_become_idle_or_are_released() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let setup = ["XADD K 1 f v", "XGROUP CREATE K g 0", "XREADGROUP GROUP g a STREAMS K >"];
    let mut client = node.client().unwrap();
    play(&mut client, "s", &setup);
    let mut claim = move |min_idle: u64| {
        let line = format!("XREADGROUP GROUP g b BLOCK 0 CLAIM {min_idle} STREAMS K >");
        flat(&play(&mut client, "s", &[line])[0])
    };
    assert_eq!(claim(300), "s 1-0 f v 0 1");
    let reader = std::thread::spawn(move || claim(9_000_000));
    until("the reader to block", || node.number("blocked_clients") == 1);
    assert_eq!(node.say("XNACK s g FAIL IDS 1 1"), "1");
    assert_eq!(reader.join().unwrap(), "s 1-0 f v 0 2");
}

#[test]
fn a_restricted_user_works_with_remote_shards_and_follows_the_change_feed() {
    let cluster = with_a_bystander();
    let (node, id) = (&cluster.nodes[1], format!("{FUTURE}-1"));
    let setup = format!(
        "TALUS BACKLOG 1000000 → OK
         ACL SETUSER ann on >secret ~a +@stream -xcfgset +talus|changes → OK
         XADD a {FUTURE}-0 f v → {FUTURE}-0
         XGROUP CREATE a g 0 → OK
         XREADGROUP GROUP g c STREAMS a > → a {FUTURE}-0"
    );
    shards::play(&mut node.client().unwrap(), &setup);
    let (_, cursor, _) = events(node, "prefix=a", None).next().unwrap();
    let mut ann = Watcher::new(node, "");
    assert!(node.say("XADD b IDMP p i * f v").ends_with("-0"));
    let requests = format!(
        "AUTH ann secret → OK
         XCFGSET a IDMP-MAXSIZE 1 → NOPERM
         XDELEX b IDS 1 1 → NOPERM
         XACKDEL b g IDS 1 1 → NOPERM
         XNACK b g FAIL IDS 1 1 → NOPERM
         TALUS.XIDMPRECORD b p i 1 → NOPERM
         XREADGROUP GROUP g c CLAIM 0 STREAMS b > → NOPERM
         XADD a IDMPAUTO p * f v → {id}
         XADD a IDMPAUTO p * f v → {id}
         XNACK a g FAIL IDS 1 {id} FORCE → 1
         XREADGROUP GROUP g c NOACK STREAMS a > → a {id}
         XDELEX a ACKED IDS 1 {id} → 2
         XACKDEL a g ACKED IDS 1 {id} → 1"
    );
    shards::play(&mut ann.client, &requests);
    let expected = [
        format!("0 a stream xadd XADD a {id} f v"),
        format!("0 a stream xnack XNACK a g FAIL IDS 1 {id} FORCE"),
        // NOACK leaves the entry released, so there is no XCLAIM.
        format!("0 a stream xreadgroup XGROUP SETID a g {id} ENTRIESREAD 2"),
        format!("0 a stream xdel XACK a g {id}, 0 a stream xdel XDEL a {id}"),
    ];
    let pages = std::iter::repeat_with(|| ann.next()).take_while(|page| !page.is_empty());
    assert_eq!(Vec::from_iter(pages.flatten().take(expected.len() + 1)), expected);
    let first = events(node, "prefix=a", Some(&cursor)).find(|(name, ..)| name != "bookmark");
    assert_eq!(first.unwrap().2["changes"][0]["command"], json!(["XADD", "a", id, "f", "v"]));

    let claim = ["XREADGROUP GROUP g d BLOCK 0 CLAIM 9000000 STREAMS K >"];
    let mut client = ann.client;
    let reader = std::thread::spawn(move || flat(&play(&mut client, "a", &claim)[0]));
    until("the reader to block", || node.number("blocked_clients") == 1);
    assert_eq!(cluster.nodes[0].say(&format!("XNACK a g FAIL IDS 1 {FUTURE}-0")), "1");
    assert_eq!(reader.join().unwrap(), format!("a {FUTURE}-0 f v 0 1"));
}
