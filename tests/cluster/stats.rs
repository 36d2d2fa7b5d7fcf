//! What INFO counts, as Redis counts it.

use resp::Reply;

use crate::processes::{Cluster, Node};

/// calls, rejected_calls and failed_calls of a command.
fn calls(node: &Node, command: &str) -> [u64; 3] {
    let line = node.info(&format!("cmdstat_{command}"));
    let fields = ["calls", "rejected_calls", "failed_calls"];
    fields.map(|name| {
        let value = line.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_else(|| panic!("no {name} in {line}")).parse().unwrap()
    })
}

#[test]
fn calls_are_counted_where_they_are_carried_out() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut client = node.client().unwrap();
    let mut ask = |args: &[&str]| client.request(args).unwrap();
    ask(&["SET", "k", "text"]);
    ask(&["MULTI"]);
    ask(&["SET", "k", "text"]);
    ask(&["INCR", "k"]);
    ask(&["ECHO", "hello"]);
    assert_eq!(calls(node, "set"), [1, 0, 0], "queued is not called");
    assert!(matches!(ask(&["EXEC"]), Reply::Array(replies) if replies.len() == 3));
    assert_eq!(calls(node, "set"), [2, 0, 0]);
    assert_eq!(calls(node, "incr"), [1, 0, 1]);
    assert_eq!(calls(node, "echo"), [1, 0, 0]);
    assert_eq!(calls(node, "exec"), [1, 0, 0]);
    ask(&["SET", "k"]);
    ask(&["SET", "k", "v", "NO"]);
    assert_eq!(calls(node, "set"), [3, 1, 1], "too few words, then wrong ones");
    ask(&["MULTI"]);
    ask(&["WATCH", "k"]);
    ask(&["DISCARD"]);
    assert_eq!(calls(node, "watch")[2], 1);
}

#[test]
fn a_reset_is_seen_in_info_and_not_in_the_metrics() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for _ in 0..50 {
        node.ask(&["INCR", "k"]);
    }
    let series = [
        "talus_commands_processed_total",
        "talus_command_seconds_count{command=\"incr\"}",
        "talus_write_stage_seconds_count{stage=\"total\"}",
    ];
    let before = series.map(|name| node.metric(name).unwrap());
    assert_eq!(calls(node, "incr")[0], 50);
    node.ask(&["CONFIG", "RESETSTAT"]);
    node.ask(&["INCR", "k"]);
    assert_eq!(calls(node, "incr")[0], 1);
    assert!(node.number("total_commands_processed") < 50);
    assert!(node.number("entries_proposed") < 50);
    for (name, before) in series.into_iter().zip(before) {
        assert!(node.metric(name) > Some(before), "{name} was {before}");
    }
}

#[test]
fn a_key_is_looked_up_once_however_often_that_is_tried() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.ask(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    node.ask(&["SETRANGE", "long", "9999999", "x"]);
    node.ask(&["SET", "due", "v", "PX", "10"]);
    std::thread::sleep(std::time::Duration::from_millis(30));
    node.ask(&["CONFIG", "RESETSTAT"]);
    // It turns out to take long.
    let mut client = node.client().unwrap();
    assert!(!client.request(&["GET", "long"]).unwrap().is_error());
    // A streamed reply is counted after its last byte, but before the connection's next request.
    assert!(!client.request(&["PING"]).unwrap().is_error());
    assert_eq!((node.number("keyspace_hits"), node.number("keyspace_misses")), (1, 0));
    // Log time has to be pushed past its deadline first.
    assert_eq!(node.ask(&["GET", "due"]), Reply::Null);
    assert_eq!((node.number("keyspace_hits"), node.number("keyspace_misses")), (1, 1));
}

/// The microseconds that all calls of a command took.
fn micros(node: &Node, command: &str) -> u64 {
    let line = node.info(&format!("cmdstat_{command}"));
    line.split(',').find_map(|field| field.strip_prefix("usec=")).unwrap().parse().unwrap()
}

#[test]
fn a_request_is_charged_with_its_own_time() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    // The session answers it, and all of its time goes into finding nothing.
    let pattern = format!("*[{}]", "~".repeat(20_000));
    node.ask(&["COMMAND", "LIST", "FILTERBY", "PATTERN", &pattern]);
    assert!(micros(node, "command|list") > 500);
    let requests = [vec!["SETRANGE", "k", "9999999", "x"], vec!["ECHO", "behind it"]];
    node.client().unwrap().pipeline(&requests).unwrap();
    assert!(micros(node, "echo") < micros(node, "setrange"));
}

#[test]
fn the_average_time_to_live_follows_the_keys_and_outlasts_a_restart() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    for line in ["SET a v EX 1000", "SET b v EX 50", "EXPIRE b 3000", "SET c v EX 9000", "SET c v"]
    {
        node.ask(&Vec::from_iter(line.split(' ')));
    }
    node.stop();
    node.restart();
    let line = node.info("db0");
    let ttl_ms: u64 = line.strip_prefix("keys=3,expires=2,avg_ttl=").unwrap().parse().unwrap();
    assert!((1_900_000..=2_000_000).contains(&ttl_ms), "{line}");
}

#[test]
fn large_values_are_counted_until_their_rows_are_deleted() {
    let cluster = Cluster::start(1);
    let (node, long) = (&cluster.nodes[0], "x".repeat(100_000));
    node.ask(&["SET", "string", &long]);
    node.ask(&["SADD", "set", &long]);
    node.ask(&["XADD", "short", "*", "f", "v"]);
    node.ask(&["SPOP", "set"]);
    let requests = [vec!["DEL", "string", "short"], vec!["INFO", "memory"]];
    let replies = format!("{:?}", node.client().unwrap().pipeline(&requests));
    assert!(!replies.contains("lazyfree_pending_objects:0"), "a drain comes first");
    cluster.wait_for("their deletion", |_| node.number("lazyfree_pending_objects") == 0);
    assert_eq!(node.number("lazyfreed_objects"), 2);
}

#[test]
fn bytes_of_replication_are_counted_at_both_ends() {
    let cluster = Cluster::start(2);
    let leader = cluster.await_leader();
    cluster.nodes[leader].ask(&["SET", "k", &"x".repeat(1_000_000)]);
    for (node, way) in [(leader, "output"), (1 - leader, "input")] {
        let (node, rate) = (&cluster.nodes[node], format!("instantaneous_{way}_repl_kbps"));
        assert_eq!(node.number(&format!("total_net_repl_{way}_bytes")) / 1_000_000, 1);
        cluster.wait_for("a rate", |_| node.info(&rate) != "0.00");
    }
}
