//! `talus migrate`: a cluster follows a real Redis or Valkey, whatever happens to its leader, and takes over.

use std::time::Duration;

use needs::needs;
use resp::Reply;
use serde_json::Value;

use super::sources::{Source, assert_same, expect, redis, run, valkey};
use crate::processes::{Cluster, Node, free_port, until};

pub fn status(node: &Node) -> Value {
    let answer = ureq::get(crate::processes::url_at(node.port, "/v1/migration")).call();
    answer.ok().and_then(|mut answer| answer.body_mut().read_json().ok()).unwrap_or_default()
}

pub fn await_no_lag(node: &Node) {
    until("the lag to go", || status(node)["lag_bytes"] == 0);
}

/// Kills the leader, starts it again when another has taken over, and returns a node that has lived through it.
pub fn replace_leader(cluster: &mut Cluster) -> usize {
    let leader = cluster.await_leader();
    cluster.nodes[leader].kill();
    cluster.await_leader();
    cluster.nodes[leader].restart();
    cluster.await_health();
    (leader + 1) % cluster.nodes.len()
}

/// Writes what would show if it were applied twice or never, until that is refused. Returns how often.
fn write_until_refused(source: &Source) -> i64 {
    let lines = "MULTI; INCR count; RPUSH log x; XADD events MAXLEN ~ 50 * a b; SADD pool a b c; SPOP pool; \
                 SET brief 1 PX 5; SELECT 2; INCR count; SELECT 0; PUBLISH news x; EXEC";
    let requests = Vec::from_iter(lines.split("; ").map(|line| Vec::from_iter(line.split(' '))));
    let (mut client, mut count) = (source.client(), 0);
    while let Ok(Some(Reply::Array(_))) =
        client.pipeline(&requests).map(|mut replies| replies.pop())
    {
        count += 1;
        std::thread::sleep(Duration::from_millis(2));
    }
    count
}

/// Ends the writes to a source, also when a test fails.
struct Stopper<'s>(&'s Source);

impl Drop for Stopper<'_> {
    fn drop(&mut self) {
        self.0.say("CLIENT KILL TYPE normal");
    }
}

#[needs(redis, valkey)]
#[test]
fn every_write_arrives_once_while_leaders_die() {
    for (program, diskless) in [(redis(), "no"), (valkey(), "yes")] {
        let options = format!("--repl-diskless-sync {diskless} --repl-backlog-size 64mb");
        let (source, mut cluster) = (Source::start(&program, &options), Cluster::start(3));
        source.fill();
        let count = std::thread::scope(|scope| {
            let (writer, _stopper) =
                (scope.spawn(|| write_until_refused(&source)), Stopper(&source));
            expect(&cluster.nodes[1], &format!("migrate start {}", source.url()), 0, &["follows"]);
            expect(&cluster.nodes[2], "migrate status --wait", 0, &["following 127.0.0.1"]);
            let (copies, mut other) = (status(&cluster.nodes[2])["copies"].clone(), 0);
            for _ in 0..2 {
                other = replace_leader(&mut cluster);
                let seen = source.say("GET count").parse::<u64>().unwrap();
                until("more writes", || {
                    cluster.nodes[other].say("GET count").parse().is_ok_and(|it: u64| it > seen)
                });
            }
            assert_eq!(status(&cluster.nodes[other])["copies"], copies, "all was copied again");
            assert!(cluster.nodes[other].say("SET a b").starts_with("READONLY"));
            expect(&cluster.nodes[other], "migrate cutover", 0, &["clients may turn"]);
            writer.join().unwrap()
        });
        assert_eq!(cluster.nodes[0].say("GET count"), count.to_string());
        assert!(source.say("SET a b").starts_with("NOREPLICAS"));
        assert_same(&source, &cluster.nodes[0]);
        assert_eq!(cluster.nodes[0].say("SET a b"), "OK");
        expect(&cluster.nodes[0], "migrate status", 0, &["no migration"]);
        cluster.assert_equal_digests();
    }
}

#[needs(redis)]
#[test]
fn a_copy_is_begun_again_if_its_leader_dies_or_the_backlog_does_not_reach() {
    let program = redis();
    let source = Source::start(&program, "--rdb-key-save-delay 3000 --repl-backlog-size 16kb");
    let mut cluster = Cluster::start(3);
    let fill = "for i = 1, 20000 do redis.call('RPUSH', i, string.rep(i, 3)) end";
    source.client().request(&["EVAL", fill, "0"]).unwrap();
    expect(&cluster.nodes[0], &format!("migrate start {}", source.url()), 0, &[]);
    until("a part of the copy", || status(&cluster.nodes[0])["keys_copied"].as_u64() > Some(0));
    expect(&cluster.nodes[0], "migrate cutover --source-gone", 3, &["not complete"]);
    // The copy that is on its way has all of them, and goes on slowly.
    source.say("CONFIG SET rdb-key-save-delay 0; FLUSHDB; RPUSH list a");
    let other = replace_leader(&mut cluster);
    let node = &cluster.nodes[other];
    await_no_lag(node);
    assert_eq!(node.say("KEYS *"), "list");
    let copies = status(node)["copies"].as_u64().unwrap();

    source.say("ACL SETUSER default -psync; CLIENT KILL TYPE replica");
    until("a refusal", || status(node)["problem"].as_str().is_some_and(|it| it.contains("NOPERM")));
    let long = "x".repeat(100_000);
    source.say(&format!("SET long {long}; SET longer {long}; ACL SETUSER default +psync"));
    await_no_lag(node);
    expect(node, "migrate status", 0, &[&format!("started {} times", copies + 1)]);
    assert_same(&source, node);
}

#[needs(redis)]
#[test]
fn a_key_lives_until_the_source_deletes_it() {
    let program = redis();
    let (source, mut cluster) = (Source::start(&program, ""), Cluster::start(1));
    expect(&cluster.nodes[0], &format!("migrate start {}", source.url()), 0, &[]);
    await_no_lag(&cluster.nodes[0]);
    // The cluster hears of all this when the first deadline has long passed, and after a restart.
    cluster.nodes[0].stop();
    source
        .say("MULTI; SET renewed 1 PX 100; INCR renewed; PERSIST renewed; SET over 1 PX 100; EXEC");
    until("the deadline", || source.say("EXISTS over") == "0");
    cluster.nodes[0].restart();
    let node = &cluster.nodes[0];
    await_no_lag(node);
    assert_eq!(node.say("MGET renewed over"), "2 Null");
    assert_eq!(status(node)["copies"], 1);
}

#[needs(redis)]
#[test]
fn when_the_source_is_gone_time_goes_on_with_the_cut_over() {
    let program = redis();
    let (mut source, cluster) =
        (Source::start(&program, "--enable-debug-command yes"), Cluster::start(1));
    let node = &cluster.nodes[0];
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    await_no_lag(node);
    source.say("DEBUG SET-ACTIVE-EXPIRE 0; SET kept 1; SET due 1 PX 50");
    await_no_lag(node);
    source.kill();
    expect(node, "migrate status", 1, &["problem: "]);
    expect(node, "migrate cutover", 3, &["--source-gone"]);
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!(node.say("GET due"), "1");
    expect(node, "migrate cutover --source-gone", 0, &[]);
    assert_eq!(node.say("MGET kept due"), "1 Null");
}

#[needs(redis)]
#[test]
fn a_command_that_is_not_known_stops_it_unless_that_is_allowed() {
    let program = redis();
    let (source, cluster) =
        (Source::start(&program, "--rename-command APPEND GLUE"), Cluster::start(1));
    let (node, start) = (&cluster.nodes[0], format!("migrate start {}", source.url()));
    node.say("SET own 1");
    expect(node, &start, 3, &["has keys"]);
    node.say("DEL own");
    expect(node, &start, 0, &[]);
    expect(node, &start, 0, &["already"]);
    await_no_lag(node);
    source.say("SET before 1; GLUE a b; SET after 1");
    until("it to stop", || status(node)["phase"] == "stopped");
    assert_eq!(node.say("MGET before after"), "1 Null");
    expect(node, "migrate cutover", 3, &["unsupported command `GLUE a`"]);
    // As a cut-over leaves it whose node has died.
    source.say("CONFIG SET min-replicas-to-write 1000000");
    expect(node, "migrate status", 1, &["the source refuses writes"]);
    expect(node, "migrate abort", 0, &["accepts writes again"]);
    assert_eq!(node.say("DBSIZE"), "0");

    expect(node, &format!("{start} --skip-unknown-commands"), 0, &[]);
    await_no_lag(node);
    source.say("GLUE a c; SET last 1");
    expect(node, "migrate cutover --source-stopped", 0, &["left out: 1", "GLUE a"]);
    assert_eq!(node.say("MGET a last"), "b 1");
}

#[needs(valkey)]
#[test]
fn conditions_of_later_versions_have_held_at_the_source() {
    let program = valkey();
    let (source, cluster) = (Source::start(&program, ""), Cluster::start(1));
    expect(&cluster.nodes[0], &format!("migrate start {}", source.url()), 0, &[]);
    await_no_lag(&cluster.nodes[0]);
    source.say(
        "SET a 1 EX 1000; SET a 2 IFEQ 1 KEEPTTL; SET a 3 IFEQ 1; MSETEX 3 b 1 c 2 b 3 NX EX 1000; \
         MSETEX 2 a 4 d 4 XX; MSETEX 1 c 5 XX KEEPTTL; SET ifeq ifeq; DELIFEQ ifeq other",
    );
    expect(&cluster.nodes[0], "migrate cutover", 0, &[]);
    assert_same(&source, &cluster.nodes[0]);
}

#[needs(redis)]
#[test]
fn a_cluster_without_room_says_so_and_goes_on_when_it_has_some() {
    let program = redis();
    let (source, cluster) = (Source::start(&program, ""), Cluster::start(1));
    let node = &cluster.nodes[0];
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    await_no_lag(node);
    assert_eq!(node.say("CONFIG SET storage.disk_free_min 1000000gb"), "OK");
    until("a problem", || {
        source.say("INCR count");
        status(node)["problem"].as_str().is_some_and(|it| it.contains("the disk is full"))
    });
    assert_eq!(node.say("CONFIG SET storage.disk_free_min 1mb"), "OK");
    await_no_lag(node);
    assert_same(&source, node);
}

#[needs(redis)]
#[test]
fn an_abort_does_not_open_a_source_from_which_another_cluster_has_taken_over() {
    let program = redis();
    let (source, clusters) = (Source::start(&program, ""), [Cluster::start(1), Cluster::start(1)]);
    for cluster in &clusters {
        expect(&cluster.nodes[0], &format!("migrate start {}", source.url()), 0, &[]);
        await_no_lag(&cluster.nodes[0]);
    }
    expect(&clusters[0].nodes[0], "migrate cutover", 0, &[]);
    expect(&clusters[1].nodes[0], "migrate abort", 0, &[]);
    assert!(source.say("SET a b").starts_with("NOREPLICAS"));
}

#[needs(redis)]
#[test]
fn a_cut_over_from_a_replica_waits_for_what_only_its_master_has() {
    let program = redis();
    let (master, cluster) = (Source::start(&program, ""), Cluster::start(1));
    let replica = Source::start(&program, &format!("--replicaof 127.0.0.1 {}", master.port));
    until("the Redis replica", || replica.say("INFO replication").contains("link_status:up"));
    let node = &cluster.nodes[0];
    expect(node, &format!("migrate start {}", replica.url()), 0, &[]);
    await_no_lag(node);
    replica.say("CLIENT PAUSE 2000 WRITE");
    master.say("SET last 1");
    expect(node, "migrate cutover --source-stopped", 0, &[]);
    assert_eq!(node.say("GET last"), "1");
}

#[needs(redis)]
#[test]
fn a_source_may_ask_for_certificates_and_a_password_which_is_told_to_nobody() {
    let program = redis();
    let cluster = Cluster::start(1);
    let (node, dir, port) =
        (&cluster.nodes[0], cluster.dir().join("tls").display().to_string(), free_port());
    assert_eq!(run(&format!("tls init 127.0.0.1 --dir {dir}")).0, 0);
    let files = format!("--tls-cert-file {dir}/127.0.0.1.crt --tls-key-file {dir}/127.0.0.1.key");
    let source = Source::start(
        &program,
        &format!("--tls-port {port} {files} --tls-ca-cert-file {dir}/ca.crt"),
    );
    source.say("SET a 1; ACL SETUSER mover on >s3cr@t ~* +@all");
    let url = |password: &str| {
        let files = format!(
            "ca-cert-file={dir}/ca.crt&cert-file={dir}/client.crt&key-file={dir}/client.key"
        );
        format!("rediss://mover:{password}@127.0.0.1:{port}?{files}")
    };
    expect(node, &format!("migrate start rediss://127.0.0.1:{port}"), 3, &["certificate"]);
    expect(node, &format!("migrate start {}", url("wrong")), 3, &["WRONGPASS"]);
    expect(node, &format!("migrate start {}", url("s3cr%40t")), 0, &[]);
    await_no_lag(node);
    source.say("INCR a");
    let told = format!("{} {}", status(node), node.say("INFO everything"));
    expect(node, "migrate cutover", 0, &[]);
    expect(node, &format!("migrate verify {}", url("s3cr%40t")), 0, &["1 keys were compared"]);
    assert!(!told.contains("s3cr") && !node.log().contains("s3cr"));
}
