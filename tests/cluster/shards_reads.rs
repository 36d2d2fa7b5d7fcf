//! Reads behave the same whether their shard is the only one, one of several, or on another node.

use resp::Reply;

use super::shards::{QUARTERS, with_a_bystander};
use crate::processes::{Cluster, Node, flat};

/// Sends comma-separated requests as one pipeline, and returns the replies.
fn pipeline(node: &Node, requests: &str) -> Vec<String> {
    let requests: Vec<Vec<_>> = requests.split(", ").map(|it| it.split(' ').collect()).collect();
    node.client().unwrap().pipeline(&requests).unwrap().iter().map(flat).collect()
}

/// Calls `check` with the node to read from and the node that stores the keys.
fn in_each_layout(check: impl Fn(&Node, &Node)) {
    let (unsharded, sharded) = (Cluster::start(1), with_a_bystander());
    check(&unsharded.nodes[0], &unsharded.nodes[0]);
    check(&sharded.nodes[0], &sharded.nodes[0]);
    check(&sharded.nodes[1], &sharded.nodes[0]);
}

#[test]
fn every_read_is_counted_in_every_stage() {
    in_each_layout(|node, _| {
        let count =
            |stage| node.metric(&format!("talus_read_stage_seconds_count{{stage=\"{stage}\"}}"));
        assert_eq!(node.say("MSET a 1 b 2 c 3"), "OK");
        assert_eq!(node.say("GET a"), "1");
        let replies = pipeline(node, "GET a, GET b, GET b, GET a, MGET c a, GET c, DBSIZE");
        assert_eq!(replies, ["1", "2", "2", "1", "3 1", "3", "3"]);
        assert!(count("total") >= Some(2.0));
        assert_eq!([count("barrier"), count("read")], [count("total"); 2]);
    });
}

#[test]
fn no_touch_holds_wherever_a_key_is_read() {
    in_each_layout(|node, owner| {
        owner.say("SET a value");
        let Reply::Bulk(payload) = owner.ask(&["DUMP", "a"]) else { panic!("no payload") };
        let is_idle = || matches!(owner.ask(&["OBJECT", "IDLETIME", "a"]), Reply::Integer(1000..));
        for reads in ["GET a", "GET b, GET a", "MGET a b", "MULTI, GET a, EXEC"] {
            for key in QUARTERS.map(str::as_bytes) {
                let restore = [b"RESTORE", key, b"0", &payload, b"REPLACE", b"IDLETIME", b"1000"];
                assert_eq!(owner.client().unwrap().request(&restore).unwrap(), Reply::OK);
            }
            let replies = pipeline(node, &format!("CLIENT NO-TOUCH ON, {reads}"));
            assert!(replies.last().unwrap().starts_with("value"), "{reads}: {replies:?}");
            assert!(is_idle(), "{reads} touched the key");
            pipeline(node, reads);
            assert!(!is_idle(), "{reads} did not touch the key");
        }
    });
}
