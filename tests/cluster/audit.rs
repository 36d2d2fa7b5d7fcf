//! Destructive and administrative Redis commands in the audit log.

use crate::processes::{Cluster, Node, flat, until};

/// The node's entries, oldest first.
fn entries(node: &Node) -> Vec<String> {
    let line = |entry: &serde_json::Value| {
        ["who", "from", "what", "subject", "outcome"]
            .map(|it| entry[it].as_str().unwrap_or("-"))
            .join("|")
    };
    node.get("/v1/audit").as_array().unwrap().iter().rev().map(line).collect()
}

/// Sends commands, separated by semicolons, as one pipeline.
fn pipeline(node: &Node, commands: &str) {
    let requests =
        Vec::from_iter(commands.split(';').map(|it| Vec::from_iter(it.split_whitespace())));
    node.client().unwrap().pipeline(&requests).unwrap();
}

#[test]
fn commands_are_audited_with_user_and_outcome_but_no_secret() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    pipeline(node, "SET k hunter2; CONFIG GET port; SELECT 2; FLUSHDB; SELECT 3; FLUSHALL hunter2");
    pipeline(node, "ACL SETUSER ann on >hunter2 +script; AUTH ann hunter2; FLUSHALL; SCRIPT FLUSH");
    pipeline(node, "CLIENT KILL ID 999999; CONFIG SET requirepass hunter2");
    pipeline(node, "FUNCTION FLUSH");
    let reset = [vec!["AUTH", "hunter2"], vec!["CONFIG", "SET", "requirepass", ""]];
    node.client().unwrap().pipeline(&reset).unwrap();
    let expected = [
        "user default|127.0.0.1|FLUSHDB|db 2|done",
        "user default|127.0.0.1|FLUSHALL||error: ERR",
        "user default|127.0.0.1|ACL SETUSER|ann|done",
        "user ann|127.0.0.1|FLUSHALL||error: NOPERM",
        "user ann|127.0.0.1|SCRIPT FLUSH||done",
        "user default|127.0.0.1|CLIENT KILL|ID 999999|done: 0",
        "user default|127.0.0.1|CONFIG SET|requirepass|done",
        "-|127.0.0.1|FUNCTION FLUSH||error: NOAUTH",
        "user default|127.0.0.1|CONFIG SET|requirepass|done",
    ];
    assert_eq!(entries(node), expected);

    assert!(node.client().unwrap().request(&["SHUTDOWN"]).is_err());
    until("the node to stop", || node.has_ended());
    let log = node.log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains(r#""message":"audit""#)));
    assert_eq!(lines.len(), expected.len() + 1, "{log}");
    assert!(["SHUTDOWN", "started"].iter().all(|it| lines[expected.len()].contains(it)), "{log}");
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn a_transaction_is_audited_when_it_runs() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    pipeline(node, "MULTI; FLUSHALL; DISCARD; WATCH k; SET k v; MULTI; FLUSHALL; EXEC");
    pipeline(node, "MULTI; PING; SELECT 4; SWAPDB 0 x; FLUSHDB; SELECT 5; SLOWLOG RESET; EXEC");
    let expected = ["SWAPDB||error: ERR", "FLUSHDB|db 4|done", "SLOWLOG RESET||done"];
    assert_eq!(entries(node), expected.map(|it| format!("user default|127.0.0.1|{it}")));
}

#[test]
fn a_script_is_audited_once_by_the_node_that_received_it() {
    let mut cluster = Cluster::start(2);
    let follower = 1 - cluster.await_leader();
    let node = &cluster.nodes[follower];
    let eval = |script| flat(&node.ask(&["EVAL", script, "0"]));
    assert_eq!(eval("redis.call('select', 7) return redis.call('flushdb')"), "OK");
    assert_eq!(eval("return redis.call('set', 'k', 'v')"), "OK");
    // Exceeding the memory limit rolls the script back.
    assert!(eval("redis.call('flushall') return string.rep('x', 2e9)").starts_with("ERR"));
    assert_eq!(node.say("GET k"), "v");
    let expected =
        ["user default|script|FLUSHDB|db 7|done", "user default|script|FLUSHALL||no effect"];
    assert_eq!(entries(node), expected);

    cluster.nodes[follower].kill();
    cluster.nodes[follower].restart();
    for node in &cluster.nodes {
        until("the log to be applied", || node.say("GET k") == "v");
        assert_eq!(entries(node), [""; 0]);
    }
}
