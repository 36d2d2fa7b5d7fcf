//! Cross-shard transactions in backups, exports, the change feed and unsafe recoveries.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use talus::backup::time_text;
use talus::clock::wall_clock_ms;

use super::backup::Backups;
use super::backup_archives::await_archives;
use super::backup_shards::start;
use super::changes::events;
use super::shards::{QUARTERS, await_steady, play, replicas_in, with_a_bystander};
use crate::processes::{Cluster, Node, flat, until, url_at};

fn transfer(node: &Node, from: &str, to: &str) -> String {
    let mut client = node.client().unwrap();
    play(&mut client, &format!("MULTI → OK \n DECR {from} → QUEUED \n INCR {to} → QUEUED"));
    flat(&client.request(&["EXEC"]).unwrap())
}

/// Runs `work` during transfers between the halves. They all have the same direction, so two torn ones cannot cancel out.
fn during_transfers<T: Send>(node: &Node, work: impl FnOnce() -> T + Send) -> T {
    assert_eq!([transfer(node, "b", "a"), transfer(node, "c", "d")], ["-1 1"; 2]);
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            // A transfer may time out during a pause, which changes no total.
            transfer(node, "b", "a");
            transfer(node, "c", "d");
            std::thread::sleep(Duration::from_millis(2));
        }
        work.join().unwrap()
    })
}

/// The accounts balance, and none is locked.
fn assert_balanced(node: &Node) {
    until("all shards", || node.say("EXISTS a b c d") == "4");
    let balances = QUARTERS.map(|key| node.say(&format!("GET {key}")).parse::<i64>().unwrap());
    assert_eq!(balances.iter().sum::<i64>(), 0, "{balances:?}");
    assert_eq!(node.say("MSET a 0 b 0 c 0 d 0"), "OK");
    assert_eq!(transfer(node, "b", "a"), "-1 1");
}

#[test]
fn exports_hold_no_half_of_a_transfer() {
    let cluster = with_a_bystander();
    during_transfers(&cluster.nodes[0], || {
        for node in cluster.nodes.iter().cycle().take(30) {
            let before = node.say("GET d");
            until("a transfer", || node.say("GET d") != before);
            let mut export = ureq::get(url_at(node.port, "/v1/export?format=json")).call().unwrap();
            let text = export.body_mut().read_to_string().unwrap();
            let balances = Vec::from_iter(text.lines().map(|line| {
                let row: Value = serde_json::from_str(line).unwrap();
                row["value"].as_str().unwrap().parse::<i64>().unwrap()
            }));
            assert_eq!((balances.len(), balances.iter().sum::<i64>()), (4, 0), "{text}");
        }
    });
}

#[test]
fn backups_and_restores_hold_no_half_of_a_transfer() {
    let backups = Backups::new();
    let cluster = start(&backups, 1, &["shards.count=2"]);
    await_steady(&cluster, 2);
    let node = &cluster.nodes[0];
    let time = during_transfers(node, || {
        backups.create(node);
        let (time, before) = (time_text(wall_clock_ms()), node.say("GET a"));
        until("a later transfer", || node.say("GET a") != before);
        time
    });
    let held = node.dir().join("life-1/checkpoints");
    until("the cleanup", || std::fs::read_dir(&held).unwrap().next().is_none());
    assert_eq!(transfer(node, "{b}late", "{a}late"), "-1 1");
    await_archives(&cluster);
    drop(cluster);

    assert_balanced(&backups.found("backup", &["--backup", &backups.verified()[0]]).nodes[0]);
    assert_balanced(&backups.found("time", &["--to-time", &time]).nodes[0]);
    let [first, second] = [1, 2].map(|number| {
        let (part, dir) = (format!("{number}/2"), backups.path(&format!("part{number}")));
        backups.read("restore", &["--to-time", &time, "--part", &part, "--data-dir", &dir], 0, &[]);
        dir
    });
    let alone = "--set=shards.voters=1";
    let first = Node::start_in(first.into(), &[alone]);
    let _second = Node::start_in(second.into(), &[alone, "--join", &first.address()]);
    assert_balanced(&first);

    std::fs::remove_dir_all(&backups.objects("shards")[1]).unwrap();
    backups.read("verify", &[], 0, &["shard 0: omitted", "because shard 8192 lacks its part"]);
    assert_balanced(&backups.found("shortened", &[]).nodes[0]);
}

#[test]
fn the_feed_marks_every_part_of_a_transaction() {
    let cluster = Cluster::start_with(1, &["--shards", "4"]);
    await_steady(&cluster, 4);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("TALUS BACKLOG 1000000"), "OK");
    let cursor = node.say("TALUS CHANGES").trim().to_owned();
    let script = "MULTI → OK \n SET a 1 → QUEUED \n SET {a}x 1 → QUEUED \n SET b 2 → QUEUED \n \
                  DEL c → QUEUED \n EXEC → OK OK OK 0 \n SET d 3 → OK";
    play(&mut node.client().unwrap(), script);

    let mut marks = BTreeMap::<String, Value>::new();
    for (_, _, entry) in events(node, "parts=all", Some(&cursor)).take(3) {
        for change in entry["changes"].as_array().unwrap() {
            marks.insert(change["key"].as_str().unwrap().into(), change["transaction"].clone());
        }
    }
    let id = marks["a"]["id"].as_str().unwrap();
    let mark = json!({ "id": id, "parts": 2 });
    assert_eq!(json!(marks), json!({ "a": mark, "{a}x": mark, "b": mark, "d": null }));

    let read = |options: &str| node.say(&format!("TALUS CHANGES AFTER {cursor} {options}"));
    let (visible, all) = (read("PREFIX b"), read("PREFIX b PARTS ALL"));
    assert!(visible.ends_with(&format!("SET b 2 {id} 2 0 4095")), "{visible}");
    assert_eq!([visible.matches(id).count(), all.matches(id).count()], [1, 2], "{all}");
    assert!(all.contains(" part ") && !all.contains("{a}x"), "{all}");
    assert_eq!(read("PARTS SOME"), "ERR syntax error");
}

#[test]
fn an_unsafe_recovery_lists_the_transactions_that_it_tears() {
    let mut cluster = with_a_bystander();
    let [from, to] = [0, 1].map(|node| cluster.id(node).to_string());
    let args = ["move", "12288", "--from", &from, "--to", &to];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&args).0 == 0);
    cluster.wait_for("the old replica to go", |it| replicas_in(&it.nodes[0]) == 3);
    for (from, to) in [("{a}1", "{b}credited"), ("{c}debited", "{a}2"), ("{b}whole", "{c}whole")] {
        assert_eq!(transfer(&cluster.nodes[0], from, to), "-1 1");
    }
    cluster.nodes[1].kill();

    let node = &cluster.nodes[0];
    let listed = [
        "that may be torn",
        r#"shards 0, 12288; known keys: "{b}credited""#,
        r#"shards 4096, 12288; known keys: "{c}debited""#,
    ];
    let (_, preview) = node.cli(&["recover", "--discard", "12288"]);
    assert!(listed.iter().all(|words| preview.contains(words)), "{preview}");
    assert!(!preview.contains("}whole"), "{preview}");
    node.expect(&["recover", "--unsafe", "--discard", "12288"], 0, &listed);
    until("the shard", || node.say("SET a 0") == "OK");
    assert_eq!(transfer(node, "a", "{b}credited"), "-1 2");
}
