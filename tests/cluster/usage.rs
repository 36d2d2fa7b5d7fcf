//! When and how often keys were used, and eviction by that.

use resp::Reply;

use crate::processes::{Cluster, Node};

/// Makes a list that nobody has used for 1000 seconds.
fn restore_idle(node: &Node, key: &str) {
    node.ask(&["RPUSH", key, "element"]);
    let Reply::Bulk(payload) = node.ask(&["DUMP", key]) else { panic!("no payload") };
    let restore: [&[u8]; 7] =
        [b"RESTORE", key.as_bytes(), b"0", &payload, b"REPLACE", b"IDLETIME", b"1000"];
    assert_eq!(node.client().unwrap().request(&restore).unwrap(), Reply::OK);
}

fn is_idle(node: &Node, key: &str) -> bool {
    matches!(node.ask(&["OBJECT", "IDLETIME", key]), Reply::Integer(1000..))
}

/// Sends requests that are parted by commas in one go, and returns the last reply.
fn send(node: &Node, requests: &str) -> Reply {
    let requests: Vec<Vec<_>> = requests.split(", ").map(|it| it.split(' ').collect()).collect();
    node.client().unwrap().pipeline(&requests).unwrap().pop().unwrap()
}

#[test]
fn a_read_is_a_use_at_its_node_and_a_write_at_all() {
    let cluster = Cluster::start(2);
    let [here, there] = [0, 1].map(|node| &cluster.nodes[node]);
    for (requests, stays_idle) in [
        ("TYPE k, TTL k, EXISTS k, MEMORY USAGE k, SCAN 0, DEBUG DIGEST", [true, true]),
        ("CLIENT NO-TOUCH ON, MULTI, LLEN k, EXEC, LLEN k, CLIENT NO-TOUCH OFF", [true, true]),
        ("CLIENT NO-TOUCH ON, TOUCH k", [false, true]),
        ("CLIENT NO-TOUCH ON, RESET, LRANGE k 0 -1", [false, true]),
        ("MULTI, LLEN k, EXEC", [false, true]),
        ("RPUSH k more", [false, false]),
    ] {
        restore_idle(here, "k");
        send(here, requests);
        assert_eq!([is_idle(here, "k"), is_idle(there, "k")], stays_idle, "{requests}");
    }
    restore_idle(here, "k");
    let in_the_log = send(here, "MULTI, SET other v, OBJECT IDLETIME k, EXEC");
    assert_eq!(in_the_log, Reply::Array(vec![Reply::OK, Reply::Integer(0)]));
}

#[test]
fn whoever_leads_evicts_the_keys_that_are_used_least() {
    let options = "--set storage.evict_above_keys=50 --set storage.eviction_policy=allkeys-lfu";
    let mut cluster = Cluster::start_with(3, &options.split(' ').collect::<Vec<_>>());
    let fill = |cluster: &Cluster, node: usize| {
        let node = &cluster.nodes[node];
        send(node, &["GET hot"; 500].join(", "));
        let cold: Vec<_> = (0..300).map(|number| format!("SET cold:{number} v")).collect();
        send(node, &cold.join(", "));
        cluster.wait_for("eviction", |_| node.ask(&["DBSIZE"]) == Reply::Integer(50));
        assert_eq!(node.ask(&["GET", "hot"]), Reply::bulk("v"));
    };
    let first = cluster.await_leader();
    cluster.nodes[first].ask(&["SET", "hot", "v"]);
    fill(&cluster, first);
    cluster.assert_equal_digests();
    cluster.nodes[first].kill();
    fill(&cluster, cluster.await_leader());
}

#[test]
fn each_policy_evicts_its_own_keys_and_says_so() {
    let cluster = Cluster::start_with(1, &["--set", "server.keyspace_events=Ee"]);
    let node = &cluster.nodes[0];
    assert_eq!(node.info("maxmemory_policy"), "noeviction");
    let mut listener = node.client().unwrap();
    listener.request(&["SUBSCRIBE", "__keyevent@0__:evicted"]).unwrap();
    send(node, "SET late v EX 9000, SET soon v EX 1000, SELECT 1, SET kept v");
    restore_idle(node, "idle");
    let rounds =
        [(3, "volatile-ttl", "soon"), (2, "volatile-lru", "late"), (1, "allkeys-lru", "idle")];
    for (keys, policy, evicted) in rounds {
        send(
            node,
            &format!("CONFIG SET storage.evict_above_keys {keys} maxmemory-policy {policy}"),
        );
        let Reply::Array(message) = listener.receive().unwrap() else { panic!("no message") };
        assert_eq!(message[2], Reply::bulk(evicted), "{policy}");
    }
    cluster.wait_for("the count", |_| node.number("evicted_keys") == 3);
}

#[test]
fn the_last_keys_of_a_scan_are_no_sample_of_their_own() {
    let options = "--set storage.evict_above_keys=4000 --set storage.eviction_policy=volatile-ttl";
    let cluster = Cluster::start_with(1, &options.split(' ').collect::<Vec<_>>());
    let node = &cluster.nodes[0];
    let keys: Vec<_> = (0..3999).map(|number| format!("SET {{k}}{number} v EX 1000")).collect();
    send(node, &(keys.join(", ") + ", SET {k}last v EX 9000"));
    for number in 0..3 {
        send(node, &format!("SET {{k}}-{number} v EX 2000"));
        cluster.wait_for("eviction", |_| node.ask(&["DBSIZE"]) == Reply::Integer(4000));
    }
    assert_eq!(node.ask(&["GET", "{k}last"]), Reply::bulk("v"));
}

#[test]
fn only_policies_for_all_keys_evict_those_without_a_deadline() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    send(node, "MSET a v b v c v, SET hot v EX 1000, SET cold v EX 9000");
    send(node, &["GET hot"; 500].join(", "));
    for (policy, limit, left, gone) in [
        ("volatile-lfu", 4, 4, "cold"),
        ("volatile-random", 1, 3, "hot"),
        ("allkeys-random", 1, 1, "hot"),
    ] {
        send(
            node,
            &format!("CONFIG SET storage.evict_above_keys {limit} maxmemory-policy {policy}"),
        );
        cluster.wait_for(policy, |_| node.ask(&["DBSIZE"]) == Reply::Integer(left));
        assert_eq!(node.ask(&["GET", gone]), Reply::Null, "{policy}");
    }
}
