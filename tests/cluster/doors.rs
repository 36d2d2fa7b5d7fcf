//! What clients of Redis Cluster and of Sentinel are told. `../clients/doors.rs` has the libraries.

use std::process::Command;

use needs::needs;
use resp::client::Client;

use crate::processes::{Cluster, Node, PATIENCE, flat, free_port};

const REDIRECT: [&str; 2] = ["--set", "server.routing=redirect"];

/// Sends each line, and demands that its reply begins so.
#[track_caller]
fn converse(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, expected) in lines {
        let reply = flat(&client.request(&Vec::from_iter(line.split(' '))).unwrap());
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
}

#[test]
fn who_does_not_lead_redirects_and_does_nothing() {
    let cluster = Cluster::start_with(2, &REDIRECT);
    let leader = cluster.await_leader();
    let (leader, follower) = (&cluster.nodes[leader], &cluster.nodes[1 - leader]);
    let moved: &str = &format!("MOVED 12182 {}", leader.address());
    let lines = [
        ("SET foo 1", "OK"),
        ("MSET foo 2 bar 2", "CROSSSLOT"),
        ("MULTI", "OK"),
        ("INCR foo", "QUEUED"),
        ("INCR bar", "QUEUED"),
        ("EXEC", "CROSSSLOT"),
        ("MGET foo {foo}a", "1 Null"),
        ("CONFIG GET cluster-enabled", "cluster-enabled yes"),
        ("CLUSTER FAILOVER", "ERR You should send CLUSTER FAILOVER to a replica"),
    ];
    converse(&mut leader.client().unwrap(), &lines);
    let lines = [
        ("INCR foo", moved),
        ("ASKING", "OK"),
        ("GET foo", moved),
        ("BLPOP foo 0", moved),
        ("MULTI", "OK"),
        ("INCR foo", moved),
        ("EXEC", "EXECABORT"),
        ("SPUBLISH foo hello", "0"),
        ("DBSIZE", "1"),
        ("READONLY", "OK"),
        ("INCR foo", moved),
        ("GET foo", "1"),
        ("READWRITE", "OK"),
        ("GET foo", moved),
        ("READONLY", "OK"),
        ("RESET", "RESET"),
        ("GET foo", moved),
    ];
    converse(&mut follower.client().unwrap(), &lines);
    assert!(follower.say("HELLO").contains("mode cluster"));
    assert_eq!(follower.info("cluster_enabled"), "1");

    let mut client = leader.client().unwrap();
    converse(&mut client, &[("MULTI", "OK"), ("INCR foo", "QUEUED")]);
    assert_eq!(follower.say("CLUSTER FAILOVER"), "OK");
    let moved: &str = &format!("MOVED 12182 {}", follower.address());
    cluster.wait_for("the redirect to turn", |_| leader.say("GET foo") == moved);
    converse(&mut client, &[("EXEC", moved), ("EXEC", "ERR EXEC without MULTI")]);
    assert_eq!(follower.say("GET foo"), "1");
    assert!(
        leader.say("CLUSTER SLOTS").starts_with(&format!("0 16383 127.0.0.1 {}", follower.port))
    );
}

/// Whether `redis-cli --cluster` succeeds, and what it says.
fn manage(line: &str) -> (bool, String) {
    let args = ["90", "redis-cli", "--cluster-yes", "--cluster"].into_iter().chain(line.split(' '));
    let output = Command::new("timeout").args(args).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[needs(redis_cli)]
#[test]
fn redis_cli_checks_a_cluster_and_is_told_how_to_change_one() {
    let cluster = Cluster::start_with(2, &REDIRECT);
    cluster.await_acquaintance();
    let fresh: Vec<Node> = (0..3).map(|_| Node::start(cluster.dir(), &REDIRECT)).collect();
    let [a, b, c] = [0, 1, 2].map(|at| fresh[at].address());
    let leader = cluster.await_leader();
    assert_eq!(cluster.nodes[leader].say("SET foo 1"), "OK");
    let (member, id) =
        (cluster.nodes[1 - leader].address(), cluster.nodes[1 - leader].say("CLUSTER MYID"));
    for (line, succeeds, expected) in [
        (format!("check {member}"), true, "[OK] All 16384 slots covered."),
        (format!("info {member}"), true, "1 keys | 16384 slots | 1 slaves."),
        (format!("create {a} {b} {c}"), false, "`talus serve --join"),
        (format!("add-node {a} {member}"), false, "`talus serve --join"),
        (format!("del-node {member} {id}"), false, "`talus cluster remove`"),
    ] {
        let (has_succeeded, text) = manage(&line);
        assert!(has_succeeded == succeeds && text.contains(expected), "{line}: {text}");
    }
}

#[test]
fn sentinel_names_the_next_leader_and_announces_it() {
    let (mut cluster, port) = (Cluster::start(2), free_port());
    cluster.join(&["--set", &format!("server.sentinel_port={port}")]);
    cluster.wait_for("three voters", |it| it.voters() == 3);
    cluster.await_acquaintance();
    let connect = || Client::connect(("127.0.0.1", port)).unwrap();
    let old = cluster.await_leader();
    assert_ne!(old, 2, "the founder leads, or after a stall the second");
    let at = |cluster: &Cluster, node: usize| format!("127.0.0.1 {}", cluster.nodes[node].port);
    let (mut sentinel, old_address) = (connect(), at(&cluster, old));
    let lines = [
        ("ROLE", "sentinel mymaster"),
        ("SET foo 1", "ERR unknown command 'SET'"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", &old_address),
        ("SENTINEL CKQUORUM mymaster", "OK 3 usable Sentinels"),
        ("INFO sentinel", "# Sentinel\r\nsentinel_masters:1"),
    ];
    converse(&mut sentinel, &lines);
    let [mut at_data, mut application] = [(); 2].map(|()| cluster.nodes[2].client().unwrap());
    let mut at_sentinel = connect();
    at_sentinel.set_timeout(Some(PATIENCE)).unwrap();
    converse(&mut at_data, &[("SUBSCRIBE +switch-master", "subscribe")]);
    converse(&mut at_sentinel, &[("PSUBSCRIBE *", "psubscribe")]);
    converse(&mut application, &[("PSUBSCRIBE *", "psubscribe")]);

    assert_eq!(cluster.nodes[2].say("CLUSTER FAILOVER"), "OK");
    let switch = format!("+switch-master mymaster {old_address} {}", at(&cluster, 2));
    assert_eq!(flat(&at_data.receive().unwrap()), format!("message {switch}"));
    while flat(&at_sentinel.receive().unwrap()) != format!("pmessage * {switch}") {}
    converse(&mut application, &[("PING", "pong")]);
    assert_eq!(cluster.nodes[old].say("SET foo 1"), "OK", "who has not heard of it is served");

    converse(&mut sentinel, &[("SENTINEL FAILOVER mymaster", "OK")]);
    let named =
        |cluster: &Cluster| cluster.nodes[2].say("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    cluster.wait_for("the failover", |it| (0..2).any(|node| at(it, node) == named(it)));
    let dead = (0..2).find(|node| at(&cluster, *node) == named(&cluster)).unwrap();
    cluster.nodes[dead].kill();
    cluster
        .wait_for("another master", |it| ![at(it, dead), "NullArray".into()].contains(&named(it)));
    let replicas = || cluster.nodes[2].say("SENTINEL REPLICAS mymaster");
    cluster.wait_for("it to be down", |_| replicas().matches("s_down,slave").count() == 1);
    let slots = cluster.nodes[2].say("CLUSTER SLOTS");
    assert!(!slots.contains(&at(&cluster, dead)), "{slots}");
}
