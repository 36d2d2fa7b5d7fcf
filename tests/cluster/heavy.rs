//! What is dear costs the one who asks for it: the cluster goes on, and so do all others.

use needs::needs;
use resp::Reply;

use super::following::status;
use super::sources::{Source, expect, redis};
use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, flat, until};

/// Two strings whose comparison takes 200 million steps.
fn set_long_strings(node: &Node) {
    let long = "ab".repeat(2500);
    for key in ["a", "b"] {
        assert_eq!(node.ask(&["SET", key, &long]), Reply::OK);
    }
}

/// A transaction that compares them so many times, after another request.
fn compare(node: &Node, first: &[&str], times: usize) -> Reply {
    let mut client = node.client().unwrap();
    client.send(&["MULTI"]).unwrap();
    client.send(first).unwrap();
    (0..times).for_each(|_| client.send(&["LCS", "a", "b", "LEN"]).unwrap());
    client.send(&["EXEC"]).unwrap();
    client.flush().unwrap();
    let replies = (0..times + 3).map(|_| client.receive().unwrap());
    replies.last().unwrap()
}

#[test]
fn a_transaction_without_end_ends_and_costs_nobody_the_lead() {
    // The test build needs several times longer to use up the budget.
    let cluster = Cluster::start_with(
        3,
        &[
            "--set=raft.write_timeout_ms=60000",
            "--set=raft.read_timeout_ms=60000",
            "--set=limits.request_steps_max=1000000000",
        ],
    );
    let leader = &cluster.nodes[cluster.await_leader()];
    set_long_strings(leader);
    let term = leader.get("/v1/cluster")["term"].clone();
    let load = Load::start(&cluster.addresses(), "k");
    for _ in 0..3 {
        let refused = compare(leader, &["SET", "x", "2"], 300);
        assert!(matches!(&refused, Reply::Error(error) if error.to_string().contains("steps")));
    }
    let tallies = load.stop();
    assert!(tallies.iter().all(|tally| tally.uncertain == 0 && tally.refused.is_empty()));
    assert_eq!(leader.get("/v1/cluster")["term"], term, "there was an election");
    assert_eq!(leader.ask(&["EXISTS", "x"]), Reply::Integer(0), "half a transaction");
    assert_found(&leader.address(), &tallies);
    cluster.assert_equal_digests();
}

#[test]
fn a_transaction_that_only_reads_is_not_in_the_log() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    set_long_strings(node);
    let applied = || node.get("/v1/cluster")["members"][0]["applied"].clone();
    let before = applied();
    let Reply::Array(replies) = compare(node, &["STRLEN", "a"], 30) else { panic!("no replies") };
    assert_eq!(
        (replies.len(), &replies[0], &replies[30]),
        (31, &Reply::Integer(5000), &replies[1])
    );
    assert_eq!(replies[1], Reply::Integer(5000));
    assert_eq!(applied(), before);
}

#[test]
fn a_write_looks_up_fewer_keys_once_they_do_not_fit_into_memory() {
    let cluster = Cluster::start_with(1, &["--set", "storage.memory_bytes=32mb"]);
    let mut client = cluster.nodes[0].client().unwrap();
    let keys: Vec<_> = (0..100_000).map(|key| format!("absent {key}")).collect();
    let delete: Vec<_> = ["DEL"].into_iter().chain(keys.iter().map(|key| &**key)).collect();
    client.request(&["SET", "k", "v"]).unwrap();
    assert_eq!(client.request(&delete).unwrap(), Reply::Integer(0));
    let value: Vec<u8> = rand::random_iter().take(1 << 20).collect();
    for key in 0..80_u8 {
        assert_eq!(client.request(&[&b"SET"[..], &[key], &value]).unwrap(), Reply::OK);
    }
    client.request(&["SAVE"]).unwrap();
    assert_eq!(cluster.nodes[0].say("CONFIG SET limits.request_disk_reads_max 20000"), "OK");
    let is_refusal = |reply: Reply| format!("{reply:?}").contains("request_disk_reads_max");
    cluster.wait_for("it is refused", |it| is_refusal(it.nodes[0].ask(&delete)));
    assert_eq!(cluster.nodes[0].say("CONFIG SET limits.request_disk_reads_max 1000000"), "OK");
    assert_eq!(client.request(&delete).unwrap(), Reply::Integer(0));
}

#[test]
fn a_costly_pipeline_is_applied_once_and_in_order() {
    let cluster = Cluster::start_with(
        3,
        &["--set=limits.request_steps_max=1000000", "--set=raft.write_timeout_ms=60000"],
    );
    cluster.nodes[0].ask(&["SET", "a", &"a".repeat(300)]);
    // 720,000 steps each, so an entry ends after two.
    let costly = "redis.call('LCS', 'a', 'a') return redis.call('INCR', KEYS[1])";
    let sha = &flat(&cluster.nodes[0].ask(&["SCRIPT", "LOAD", costly]));
    std::thread::scope(|scope| {
        for node in &cluster.nodes {
            let (mut client, key) = (node.client().unwrap(), node.address());
            scope.spawn(move || {
                let pair = [vec!["EVALSHA", sha, "1", &key], vec!["INCR", &key]];
                let requests = Vec::from_iter(pair.into_iter().cycle().take(60));
                assert_eq!(
                    client.pipeline(&requests).unwrap(),
                    Vec::from_iter((1..=60).map(Reply::Integer))
                );
            });
        }
    });
    cluster.assert_equal_digests();
}

#[test]
fn the_memory_limit_is_live_and_covers_writes_and_reads() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("CONFIG SET limits.request_memory_max 1mb"), "OK");
    assert_eq!(node.ask(&["SET", "a", &"x".repeat(3 << 20)]), Reply::OK);
    let requests = [&["COPY", "a", "b"][..], &["EVAL_RO", "return #redis.call('GET', 'a')", "0"]];
    for reply in requests.map(|request| flat(&node.ask(request))) {
        assert!(reply.ends_with("see limits.request_memory_max"), "{reply}");
    }
    assert_eq!(node.say("CONFIG SET limits.request_memory_max 32mb"), "OK");
    assert_eq!(requests.map(|request| node.ask(request)), [1, 3 << 20].map(Reply::Integer));
}

#[needs(redis)]
#[test]
fn a_migration_pauses_at_a_limit_and_resumes_when_it_is_raised() {
    let source = Source::start(&redis(), "--repl-backlog-size 16mb");
    let cluster = Cluster::start_with(1, &["--set=limits.request_steps_max=1000000"]);
    let node = &cluster.nodes[0];
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    expect(node, "migrate status --wait", 0, &["following"]);
    source.say("INCR n; SETRANGE a 2000000 x; COPY a b; INCR n");
    let pause_at = |setting| {
        until(setting, || status(node)["problem"].as_str().is_some_and(|it| it.contains(setting)));
        expect(node, "migrate status", 1, &["paused", setting]);
        assert_eq!(node.say("GET n"), "1");
    };
    pause_at("limits.request_steps_max");
    node.say("CONFIG SET limits.request_steps_max 1000000000 limits.request_memory_max 1mb");
    pause_at("limits.request_memory_max");
    node.say("CONFIG SET limits.request_memory_max 64mb");
    until("the later write", || node.say("GET n") == "2");
    assert_eq!(
        (node.say("STRLEN b"), status(node)["copies"].as_u64()),
        ("2000001".into(), Some(1))
    );
    expect(node, "migrate status", 0, &["following"]);
}

#[needs(redis)]
#[test]
fn a_copy_pauses_at_a_string_that_is_too_long() {
    let (source, cluster) = (Source::start(&redis(), "--repl-backlog-size 1mb"), Cluster::start(1));
    let node = &cluster.nodes[0];
    source.say("SETRANGE a 2999999 x");
    node.say("CONFIG SET proto-max-bulk-len 1mb");
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    expect(node, "migrate status --wait", 1, &["paused", "proto-max-bulk-len"]);
    node.say("CONFIG SET proto-max-bulk-len 4mb");
    until("the string", || node.say("STRLEN a") == "3000000");
}
