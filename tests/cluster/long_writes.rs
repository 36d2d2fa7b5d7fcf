//! A long write delays its own shard and nothing else, and requests wait for it while it makes progress.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use resp::client::Client;

use super::shards::with_a_bystander;
use crate::processes::{Cluster, Node, PATIENCE, flat, until};

/// Longer than the default read and write timeouts.
const LONG: Duration = Duration::from_secs(7);
const ENDLESS: u64 = 1 << 50;
const AMPLE_STEPS: &str = "--set=limits.request_steps_max=1000000000000";

/// Sends inline requests on a new connection, without waiting for replies.
fn send(node: &Node, requests: &str) -> Client {
    let mut client = node.client().unwrap();
    client.send_raw(format!("{requests}\r\n").as_bytes());
    client.flush().unwrap();
    client
}

fn reply(client: &mut Client) -> String {
    flat(&client.receive().unwrap())
}

/// Starts a write that sets the key `a` to its number of loop iterations.
fn start_write(node: &Node, iterations: u64) -> Client {
    let script = "redis.call('SET', KEYS[1], ARGV[1]) for i = 1, tonumber(ARGV[1]) do end return 1";
    send(node, &format!("EVAL \"{script}\" 1 a {iterations}"))
}

fn is_applying(node: &Node) -> bool {
    node.get("/v1/cluster").to_string().contains("applying log entries")
}

/// Whether no reply arrives within a moment. A reply that does arrive is consumed.
fn is_waiting(client: &mut Client) -> bool {
    client.set_timeout(Some(Duration::from_millis(20))).unwrap();
    let error = client.receive().err().map(|error| error.kind());
    client.set_timeout(Some(PATIENCE)).unwrap();
    matches!(error, Some(ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

/// The number of iterations that take about [`LONG`] on this machine.
fn calibrate(node: &Node) -> u64 {
    let mut iterations = 1_000_000;
    loop {
        let begun = Instant::now();
        assert_eq!(reply(&mut start_write(node, iterations)), "1");
        if begun.elapsed() > LONG / 16 {
            return (iterations as f64 * LONG.div_duration_f64(begun.elapsed())) as u64;
        }
        iterations *= 2;
    }
}

#[test]
fn requests_on_all_nodes_succeed_behind_a_long_write() {
    let args = [
        AMPLE_STEPS,
        "--set=raft.election_timeout_max_ms=2000",
        "--set=limits.pending_bytes_max=1mb",
    ];
    let cluster = Cluster::start_with(3, &args);
    let leader = cluster.await_leader();
    let follower = &cluster.nodes[(leader + 1) % 3];
    let iterations = calibrate(follower);
    let term = follower.get("/v1/cluster")["term"].clone();
    let mut long = start_write(follower, iterations);
    // Places the other requests behind it. Their replies are the same in any order.
    std::thread::sleep(Duration::from_millis(300));
    let large = format!("*3\r\n$3\r\nSET\r\n$1\r\nv\r\n$600000\r\n{}", "x".repeat(600_000));
    let cases = [
        ("EXISTS a", &["1"][..]),
        ("MULTI\r\nSET t 1\r\nEXEC", &["OK", "QUEUED", "OK"]),
        ("BLMOVE from to LEFT LEFT 0", &["job"]),
        ("EVAL \"redis.call('RPUSH', KEYS[1], 'job') return 1\" 1 from", &["1"]),
        (&large, &["OK"]),
        (&large, &["OK"]),
        (&large, &["OK"]),
    ];
    let send_all = |node| cases.map(|(requests, expected)| (send(node, requests), expected));
    for (mut client, expected) in Vec::from_iter(cluster.nodes.iter().flat_map(send_all)) {
        expected.iter().for_each(|expected| assert_eq!(reply(&mut client), *expected));
    }
    assert_eq!(reply(&mut long), "1");
    assert_eq!(follower.say("GET a"), iterations.to_string());
    assert_eq!(follower.get("/v1/cluster")["term"], term);
}

#[test]
fn other_shards_work_while_requests_wait_up_to_the_busy_timeout() {
    let cluster = with_a_bystander();
    assert_eq!(cluster.nodes[0].say("CONFIG SET limits.request_steps_max 1000000000000"), "OK");
    let mut waiting = vec![start_write(&cluster.nodes[1], ENDLESS)];
    until("the long write", || is_applying(&cluster.nodes[0]));
    // It is on the stream of the long write, so it cannot overtake it.
    waiting.push(send(&cluster.nodes[1], "SET a 1"));
    let begun = Instant::now();
    while begun.elapsed() < LONG {
        for node in &cluster.nodes {
            assert_eq!(node.say("MSET b 1 c 1 d 1"), "OK");
            assert_eq!([node.say("GET b"), node.say("PING")], ["1", "PONG"]);
            assert!(node.number("connected_clients") > 0);
            until("readiness", || node.is_ready());
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    assert!(waiting.iter_mut().all(is_waiting));
    assert_eq!(cluster.nodes[1].say("CONFIG SET raft.busy_timeout_ms 6000"), "OK");
    waiting.iter_mut().for_each(|client| assert!(reply(client).starts_with("UNCERTAIN")));
}

#[test]
fn explicit_timeouts_and_a_lost_quorum_end_the_wait() {
    let mut cluster = Cluster::start_with(1, &[AMPLE_STEPS]);
    cluster.join(&["--set=raft.write_timeout_ms=1500", "--set=raft.read_timeout_ms=1500"]);
    cluster.await_voters(2);
    let mut long = start_write(&cluster.nodes[0], ENDLESS);
    until("the long write", || is_applying(&cluster.nodes[0]));
    let has_failed =
        |reply: String| reply.starts_with("UNCERTAIN") || reply.starts_with("CLUSTERDOWN");
    until("timeouts", || {
        let clients = ["GET a", "SET b 1"].map(|request| send(&cluster.nodes[1], request));
        clients.into_iter().all(|mut client| has_failed(reply(&mut client)))
    });
    cluster.nodes[1].kill();
    assert!(cluster.nodes[0].say("GET a").starts_with("CLUSTERDOWN"));
    assert!(has_failed(reply(&mut long)));
}
