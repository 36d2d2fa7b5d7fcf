//! Redis and Valkey as replicas of a cluster: they get all data once, and go on at any node whatever becomes of leaders.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use needs::needs;

use super::export::{export, fill, fill_streams_and_functions};
use super::redis_server::{Flavor, RedisServer};
use super::sources::expect;
use crate::load::Counting;
use crate::processes::{Cluster, Node, PATIENCE, until};

#[needs(redis, valkey)]
#[test]
fn replicas_stay_in_step_over_failovers_without_a_second_full_sync() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let [first, second] = [1, 2].map(|step| (leader + step) % 3);
    fill(&cluster.nodes[leader]);
    fill_streams_and_functions(&cluster.nodes[leader]);
    let counting = Counting::start(&[cluster.nodes[first].address()], "count");
    let replica = |flavor, at: usize| RedisServer::replica_of(flavor, &cluster.nodes[at]);
    let moves = replica(Flavor::Valkey, leader);
    let waits = replica(Flavor::Redis, leader);
    let stays = replica(Flavor::Redis, second);
    let line = cluster.nodes[second].info("redis_replica0");
    assert!(line.starts_with(&format!("ip=127.0.0.1,port={},", stays.port)), "{line}");
    assert_eq!(cluster.nodes[first].info("repl_backlog_replid"), moves.info("master_replid"));

    cluster.nodes[leader].kill();
    moves.follow(&cluster.nodes[second]);
    moves.catch_up(&cluster.nodes[second]);
    cluster.nodes[leader].restart();
    until("the replica to come back", || {
        cluster.nodes[leader].number("connected_redis_replicas") == 1
    });
    let counted = counting.stop().to_string();
    for replica in [moves, waits, stays] {
        replica.catch_up(&cluster.nodes[first]);
        assert_eq!((replica.say("GET count"), replica.full_syncs()), (counted.clone(), 1));
        replica.assert_equals(&cluster.nodes[first]);
    }
    cluster.await_health();
    cluster.assert_equal_digests();
}

/// The judge is the server's own digest at both ends.
#[needs(redis, valkey)]
#[test]
fn what_comes_from_a_redis_goes_back_to_one_unchanged() {
    for flavor in [Flavor::Redis, Flavor::Valkey] {
        let source = RedisServer::start(flavor, None);
        let cluster = Cluster::start(2);
        let node = &cluster.nodes[1];
        source.fill();
        expect(node, &format!("migrate start {}", source.url()), 0, &["follows"]);
        expect(node, "migrate status --wait", 0, &["following"]);
        let replica = RedisServer::replica_of(flavor, node);
        source.say("INCRBYFLOAT number 0.1; SPOP long-set 9; XADD stream * c 4; RENAME list moved");
        source.say("SUNIONSTORE both set integers; EXPIRE set 9000; COPY long-hash copied DB 4");
        expect(node, "migrate cutover", 0, &["clients may turn"]);
        replica.catch_up(node);
        let digest = source.say("DEBUG DIGEST");
        assert!(digest.len() == 40 && digest != "0".repeat(40), "{digest}");
        assert_eq!(replica.say("DEBUG DIGEST"), digest, "{flavor:?} as a replica");
        let file = export(&cluster, &["rdb", "--target", &format!("{flavor:?}").to_lowercase()]);
        let loaded = RedisServer::start(flavor, Some(&file));
        assert_eq!(loaded.say("DEBUG DIGEST"), digest, "{flavor:?} from a file");
    }
}

/// The connection of a replica that has sent a request, and the first line of the answer.
fn ask(node: &Node, request: &str) -> (BufReader<TcpStream>, String) {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(format!("{request}\r\n").as_bytes()).unwrap();
    let mut stream = BufReader::new(stream);
    let first = line(&mut stream);
    (stream, first)
}

/// The next one that is not empty.
fn line(stream: &mut BufReader<TcpStream>) -> String {
    stream.lines().map(Result::unwrap).find(|line| !line.is_empty()).unwrap()
}

#[test]
fn a_replica_is_sent_effects_from_any_offset_that_is_kept() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let (mut stream, begun) = ask(node, "PSYNC ? -1");
    let id = node.info("repl_backlog_replid");
    assert_eq!(begun, format!("+FULLRESYNC {id} 0"));
    let mut file = vec![0; line(&mut stream)[1..].parse().unwrap()];
    stream.read_exact(&mut file).unwrap();
    assert!(file.starts_with(b"REDIS0009"));
    for request in ["DEL a", "INCRBYFLOAT a 1.5", "SETNX a 2", "LPUSH a x", "MSET a 1 b 2"] {
        node.say(request);
    }
    let mut words = |count| {
        let lines =
            std::iter::repeat_with(|| line(&mut stream)).filter(|it| !it.starts_with(['*', '$']));
        lines.take(count).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(words(15), "SELECT 0 SET a 1.5 SELECT 0 MULTI SET a 1 SET b 2 EXEC");

    let (mut stream, begun) = ask(node, &format!("PSYNC {id} 9"));
    assert_eq!((begun, line(&mut stream)), (format!("+CONTINUE {id}"), "SELECT".into()));
    let is_full = |request: &str| ask(node, request).1.starts_with("+FULLRESYNC");
    assert!(
        is_full(&format!("PSYNC {id} 9000")) && is_full(&format!("PSYNC {} 9", "0".repeat(40)))
    );
    for request in ["TALUS BACKLOG 0", "SET a lost", "TALUS BACKLOG 100000"] {
        assert_eq!(node.say(request), "OK");
    }
    assert!(stream.read_to_end(&mut Vec::new()).is_ok(), "it is disconnected");
    assert!(is_full(&format!("PSYNC {id} 1")), "what has happened meanwhile is in no stream");
}

#[test]
fn a_replica_that_falls_out_of_the_backlog_is_disconnected() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.say("TALUS BACKLOG 3000000");
    let (mut stream, _) = ask(node, "SYNC");
    until("the changes to flow", || node.info("redis_replica0").contains("online"));
    let value = "x".repeat(1 << 20);
    (0..40).for_each(|_| drop(node.ask(&["SET", "key", &value])));
    assert!(node.number("repl_backlog_histlen") < 3_000_000);
    assert!(std::io::copy(&mut stream, &mut std::io::sink()).unwrap() < 30 << 20);
}

#[test]
fn a_replica_keeps_its_offset_without_a_quorum_but_not_in_another_cluster() {
    let mut cluster = Cluster::start(2);
    cluster.nodes[0].say("TALUS BACKLOG 100000");
    cluster.nodes[0].say("SET a 1");
    let request = format!("PSYNC {} 1", cluster.nodes[0].info("repl_backlog_replid"));
    assert!(ask(&cluster.nodes[1], &request).1.starts_with("+CONTINUE"));
    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    assert!(ask(node, &request).1.starts_with("-NOMASTERLINK"));
    until("the recovery", || node.cli(&["recover", "--unsafe"]).0 == 0);
    until("a full sync", || ask(node, &request).1.starts_with("+FULLRESYNC"));
}
