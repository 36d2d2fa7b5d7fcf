//! Writes up to `proto-max-bulk-len`: replication in fragments, memory, rejection, and the paths into and out of a cluster.

use needs::needs;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use resp::Reply;
use resp::client::Client;

use super::backup::{Backups, await_archive};
use super::following::await_no_lag;
use super::shards::with_a_bystander;
use super::sources::{Source, expect, redis};
use crate::processes::{Cluster, Node, flat, until};

const MB: usize = 1 << 20;
/// Large enough to be replicated in fragments.
const LARGE: usize = 3 * MB;
const PATIENT: &str = "--set=raft.write_timeout_ms=80000";

/// Incompressible bytes.
fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    StdRng::seed_from_u64(bytes as u64).fill_bytes(&mut noise);
    noise
}

/// The words of a request, with `value` in place of each `?`.
fn words<'a>(line: &'a str, value: &'a [u8]) -> Vec<&'a [u8]> {
    line.split(' ').map(|word| if word == "?" { value } else { word.as_bytes() }).collect()
}

/// A reply as text, with `?` in place of `value`.
fn brief(reply: &Reply, value: &[u8]) -> String {
    match reply {
        Reply::Bulk(bytes) if bytes == value => "?".into(),
        Reply::Bulk(bytes) if bytes.len() > 1000 => format!("({} other bytes)", bytes.len()),
        Reply::Array(all) => Vec::from_iter(all.iter().map(|it| brief(it, value))).join(" "),
        other => flat(other),
    }
}

/// Sends requests, separated by semicolons, as one pipeline.
fn say(client: &mut Client, lines: &str, value: &[u8]) -> String {
    let requests = Vec::from_iter(lines.split("; ").map(|line| words(line, value)));
    brief(&Reply::Array(client.pipeline(&requests).unwrap()), value)
}

fn ask(node: &Node, lines: &str, value: &[u8]) -> String {
    say(&mut node.client().unwrap(), lines, value)
}

fn peak_memory(node: &Node) -> usize {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", node.pid().as_raw_nonzero())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().strip_suffix(" kB").unwrap().parse::<usize>().unwrap() << 10
}

fn applied(node: &Node) -> usize {
    node.number("raft_applied_index") as usize
}

#[test]
fn elements_of_every_type_pass_through_a_follower_in_small_entries() {
    let (mut cluster, value) = (Cluster::start_with(3, &[PATIENT]), noise(LARGE));
    let leader = cluster.await_leader();
    let (follower, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[absent].kill();
    let (node, before) = (&cluster.nodes[follower], applied(&cluster.nodes[follower]));
    let writes = "SET s old; SET s ? GET; HSET h f ?; RPUSH l a; RPUSH l ?; RPUSH l b; \
                  MULTI; SADD m ?; ZADD z 1 ?; XADD x 1-1 f ?; EXEC";
    assert_eq!(ask(node, writes, &value), "OK old 1 1 2 3 OK QUEUED QUEUED QUEUED 1 1 1-1");
    // This reply returns from the leader in pieces.
    assert_eq!(
        ask(node, "MULTI; INCR n; MGET s s s; EXEC; INCR n", &value),
        "OK QUEUED QUEUED 1 ? ? ? 2"
    );
    let reads = "GET s; HGET h f; LRANGE l 0 -1; SMEMBERS m; ZRANGE z 0 -1; XRANGE x - +";
    assert_eq!(ask(node, reads, &value), "? ? a ? b ? ? 1-1 f ?");
    assert!(applied(node) - before > 6 * LARGE / MB);
    cluster.nodes[absent].restart();
    cluster.await_health();
    cluster.assert_equal_digests();
}

#[test]
fn inserting_next_to_a_large_element_does_not_rewrite_it() {
    let (cluster, value) = (Cluster::start_with(1, &[PATIENT]), noise(LARGE));
    let node = &cluster.nodes[0];
    let setup = "RPUSH l ?; ZADD z 2 ?; CONFIG SET limits.request_memory_max 4mb";
    assert_eq!(ask(node, setup, &value), "1 1 OK");
    assert_eq!(ask(node, "LPUSH l b a; RPUSH l c d; ZADD z 1 a; ZADD z 3 c", &value), "3 5 1 1");
    let reads = "LRANGE l 0 -1; ZRANGE z 0 -1; ZRANK z a; ZRANK z ?; ZRANK z c";
    assert_eq!(ask(node, reads, &value), "a b ? c d a ? c 0 1 2");
}

#[test]
fn a_node_without_replicas_sends_large_writes_to_their_shards() {
    let (cluster, value) = (with_a_bystander(), noise(LARGE));
    let lines = "SET a 1; SET b ?; MSET c ? d 2; CLIENT TRACKING on; SET e ?; MGET a b c d e";
    assert_eq!(ask(&cluster.nodes[1], lines, &value), "OK OK OK OK OK 1 ? ? 2 ?");
}

#[test]
fn a_write_above_64_mib_is_stored_and_survives_a_crash() {
    let mut cluster = Cluster::start_with(1, &[PATIENT, "--set=server.bulk_bytes_max=65mb"]);
    let (node, value) = (&mut cluster.nodes[0], noise(MB).repeat(65));
    assert_eq!(ask(node, "SET k ?", &value), "OK");
    let refused = ask(node, "MSET a ? b ?", &value[..34 * MB]);
    assert!(refused.starts_with("ERR") && refused.contains("proto-max-bulk-len"), "{refused}");
    node.kill();
    node.restart();
    until("recovery", || node.say("DBSIZE") == "1");
    assert_eq!(ask(node, "GET k", &value), "?");
}

#[test]
fn a_write_above_an_explicit_entry_limit_is_not_buffered() {
    let limits = [
        "--set=raft.entry_bytes_max=2mb",
        "--set=server.bulk_bytes_max=512mb",
        "--set=server.query_buffer_bytes_max=1gb",
    ];
    let cluster = Cluster::start_with(1, &limits);
    let (node, value) = (&cluster.nodes[0], vec![b'x'; 100 * MB]);
    let before = peak_memory(node);
    let refusal = "ERR the request is too large for the log: the limit is 2097152 bytes; split it or raise \
                   raft.entry_bytes_max";
    assert_eq!(ask(node, "SET k ? EX 100; EXISTS k", &value), format!("{refusal} 0"));
    assert!(peak_memory(node) < before + value.len() / 2);
    let aborted = ask(node, "MULTI; SET k ?; EXEC", &value[..LARGE]);
    assert!(aborted.starts_with(&format!("OK {refusal} EXECABORT")), "{aborted}");
    assert_eq!(ask(node, "ECHO ?", &value[..LARGE]), "?");
}

#[test]
fn level_4_writes_no_fragments() {
    let cluster = Cluster::start_with(1, &[PATIENT, "--set=node.feature_level_max=4"]);
    let (node, value) = (&cluster.nodes[0], vec![b'x'; 16 * MB]);
    let before = applied(node);
    assert_eq!(ask(node, "SET k ?; GET k", &value), "OK ?");
    assert!(applied(node) - before < 16);
    let refused = ask(node, "RPUSH l ? ? ? ? ?", &value);
    assert!(refused.starts_with("ERR") && refused.contains("finalize the upgrade"), "{refused}");
    let refused = ask(node, "MULTI; RPUSH l ? ? ?; RPUSH l ? ?; EXEC", &value);
    assert!(refused.starts_with("OK QUEUED ERR") && refused.contains("EXECABORT"), "{refused}");
}

#[test]
fn the_archive_has_small_segments_and_finds_a_flush_in_a_large_transaction() {
    let (backups, value) = (Backups::new(), noise(12 * MB));
    let node = backups.start_node(&[PATIENT]);
    until("the node to be ready", || node.is_ready());
    backups.create(&node);
    assert_eq!(ask(&node, "SET old ?", &value), "OK");
    assert_eq!(
        ask(&node, "MULTI; SET new ?; FLUSHALL; EXEC", &value[..LARGE]),
        "OK QUEUED QUEUED OK OK"
    );
    await_archive(&node);
    let sizes = backups.objects("log").into_iter().filter_map(|it| Some(it.metadata().ok()?.len()));
    assert!(sizes.max().unwrap() < 10 * MB as u64);
    let restored = backups.found("restored", &["--before-flush"]);
    assert_eq!(ask(&restored.nodes[0], "GET old; DBSIZE", &value), "? 1");
}

#[test]
fn the_change_feed_shows_a_large_write_as_one_command() {
    let (cluster, value) = (Cluster::start_with(1, &[PATIENT]), noise(LARGE));
    let node = &cluster.nodes[0];
    assert_eq!(node.say("TALUS BACKLOG 10000000"), "OK");
    let changes = format!("TALUS CHANGES AFTER {}", node.say("TALUS CHANGES").trim());
    assert_eq!(ask(node, "SET k ?", &value), "OK");
    let changes = ask(node, &changes, &value);
    assert!(changes.matches("SET k ?").count() == 1 && !changes.contains("UPLOAD"), "{changes}");
}

fn migrate(value: &[u8]) {
    let source = Source::start(&redis(), "--rdbcompression no");
    assert_eq!(say(&mut source.client(), "HSET copied f ?; SAVE", value), "1 OK");
    // The small queue makes the migration's uploads wait for admission.
    let cluster = Cluster::start_with(1, &[PATIENT, "--set=limits.pending_bytes_max=1mb"]);
    let node = &cluster.nodes[0];
    expect(node, &format!("import rdb {}", source.path("dump.rdb")), 0, &[]);
    assert_eq!(ask(node, "HGET copied f; FLUSHALL", value), "? OK");
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    await_no_lag(node);
    assert_eq!(say(&mut source.client(), "SET streamed ?", value), "OK");
    until("both keys", || node.say("DBSIZE") == "2");
    assert_eq!(ask(node, "HGET copied f; GET streamed", value), "? ?");
}

#[needs(redis)]
#[test]
fn large_values_are_imported_and_migrated() {
    migrate(&noise(LARGE));
}

#[needs(redis)]
#[test]
fn full_size_values_are_imported_and_migrated() {
    migrate(&noise(100 * MB));
}

#[test]
fn full_size_value_at_the_advertised_limit_needs_no_election_and_bounded_memory() {
    let cluster = Cluster::start_with(3, &["--set=storage.memory_bytes=256mb"]);
    let follower = &cluster.nodes[(cluster.await_leader() + 1) % 3];
    let limit = follower.say("CONFIG GET proto-max-bulk-len");
    let value = noise(limit.rsplit(' ').next().unwrap().parse().unwrap());
    let term = follower.get("/v1/cluster")["term"].clone();
    assert_eq!(ask(follower, "SET k ?; GET k", &value), "OK ?");
    assert_eq!(follower.get("/v1/cluster")["term"], term);
    let peaks = Vec::from_iter(cluster.nodes.iter().map(peak_memory));
    assert!(peaks.iter().all(|peak| *peak < value.len() * 7 / 2 + 512 * MB), "{peaks:?}");
    assert_eq!(ask(follower, "GETDEL k", &value), "?");
}
