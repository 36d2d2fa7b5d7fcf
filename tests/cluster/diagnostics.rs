//! COMMANDLOG, HOTKEYS, CLUSTERSCAN, SCRIPT SHOW, subkey notifications and reports of unsupported types.

use needs::needs;

use super::shards::{play, with_a_bystander};
use super::sources::{Source, expect};
use crate::processes::{Cluster, flat, installed};

#[test]
fn a_node_without_replicas_serves_scans_scripts_and_field_events() {
    let cluster = with_a_bystander();
    let node = &cluster.nodes[1];
    // Each key is in another shard.
    assert_eq!(node.say("MSET a 1 b 1 c 1 d 1"), "OK");
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::<String>::new());
    for node in cluster.nodes.iter().cycle().take(20) {
        let page = node.say(&format!("CLUSTERSCAN {cursor} COUNT 1"));
        let mut words = page.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        keys.extend(words);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!([cursor, keys.join(" ")], ["0", "b c d a"]);

    let source = "return(server.call('INCR',KEYS[1]))";
    let show = format!("SCRIPT SHOW {}", node.say(&format!("SCRIPT LOAD {source}")));
    assert_eq!(node.say("SCRIPT FLUSH"), "OK");
    assert_eq!(node.say(&show), "NOSCRIPT No matching script.");
    assert_eq!(node.say(&format!("EVAL {source} 1 d")), "2");
    assert_eq!(node.say(&show), source);

    for node in &cluster.nodes {
        assert_eq!(node.say("CONFIG SET notify-keyspace-events hS"), "OK");
    }
    let mut subscriber = node.client().unwrap();
    play(&mut subscriber, "SUBSCRIBE __subkeyspace@0__:h → subscribe");
    std::thread::scope(|scope| {
        let message = scope.spawn(move || flat(&subscriber.receive().unwrap()));
        // The change stream from the other node may start after the subscription.
        cluster.wait_for("an event", |_| {
            node.say("HSET h a 1 bb 2");
            message.is_finished()
        });
        assert_eq!(message.join().unwrap(), "message __subkeyspace@0__:h hset|1:a,2:bb");
    });
}

#[test]
fn sizes_belong_to_their_requests_in_pipelines_and_streamed_replies() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let value = "x".repeat(2_000_000);
    let requests = [
        vec!["HOTKEYS", "START", "METRICS", "1", "NET", "SLOTS", "3", "15495", "2", "1"],
        vec!["SET", "b", "1"],
        vec!["SET", "a", value.as_str()],
        vec!["GET", "a"],
        vec!["GET", "b"],
        vec!["DEL", "b"],
        vec!["GETDEL", "a"],
        vec!["HOTKEYS", "STOP"],
    ];
    let replies = node.client().unwrap().pipeline(&requests).unwrap();
    assert_eq!(flat(&replies[7]), "OK");
    let lengths = ["request", "reply"].map(|it| node.say(&format!("COMMANDLOG LEN large-{it}")));
    assert_eq!(lengths, ["1", "2"]);
    for (request, expected) in [
        ("COMMANDLOG GET -1 large-request", " 2000032 SET a x"),
        ("COMMANDLOG GET -1 large-reply", " 2000012 GET a "),
        ("COMMANDLOG GET -1 large-reply", " 2000012 GETDEL a "),
        ("HOTKEYS GET", " selected-slots 1 2 15495 "),
        ("HOTKEYS GET", " total-net-bytes 6000104 by-net-bytes a 6000104"),
    ] {
        let reply = node.say(request);
        assert!(reply.contains(expected), "{reply}");
    }
    assert_eq!(node.say("HOTKEYS START METRICS 1 CPU DURATION 1"), "OK");
    cluster.wait_for("the session to end", |_| {
        node.say("HOTKEYS GET").starts_with("tracking-active 0")
    });

    let script = "
        ACL SETUSER app on nopass ~* +@all -@admin -@keyspace -script|show → OK
        AUTH app any → OK
        HOTKEYS GET → NOPERM
        COMMANDLOG GET 1 large-request → NOPERM
        CLUSTERSCAN 0 → NOPERM
        SCRIPT SHOW digest → NOPERM
        CLIENT CAPA redirect → OK";
    play(&mut node.client().unwrap(), script);
}

#[test]
fn keys_with_blocked_group_readers_are_counted() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("XGROUP CREATE s g 0 MKSTREAM"), "OK");
    let _blocked = ["BLPOP l 0", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"].map(|line| {
        let mut client = node.client().unwrap();
        client.send(&Vec::from_iter(line.split(' '))).unwrap();
        client.flush().unwrap();
        client
    });
    cluster.wait_for("both to block", |_| node.number("total_blocking_keys") == 2);
    assert_eq!(node.number("total_blocking_keys_on_nokey"), 1);
}

#[needs(redis8)]
#[test]
fn imports_list_arrays_and_vector_sets() {
    let (source, cluster) =
        (Source::start(&installed("TALUS_REDIS8"), "--dir ."), Cluster::start(1));
    source.say("SET plain 1; ARSET array 0 a 1; VADD vectors VALUES 2 1 2 e; SAVE");
    let node = &cluster.nodes[0];
    for from in [format!("scan {}", source.url()), format!("rdb {}", source.path("dump.rdb"))] {
        let listed = ["left out: 2", "\"array\" in db 0", "\"vectors\" in db 0"];
        expect(node, &format!("import {from}"), 2, &listed);
        assert_eq!(node.say("GETDEL plain"), "1");
    }
}
