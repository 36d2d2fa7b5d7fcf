//! Exports that span nodes, and the read replica that holds all shards.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use super::export::export;
use super::shards::{QUARTERS, await_steady, with_a_bystander};
use crate::processes::{Cluster, Node, PATIENCE, until, url_at};

/// More than the buffers between the source and the client can hold.
const LONG: u64 = 40_000_000;

fn download(node: &Node) -> impl Read + use<> {
    ureq::get(url_at(node.port, "/v1/export?format=rdb")).call().unwrap().into_body().into_reader()
}

/// Asks for a file as `redis-cli --rdb` does, and returns the connection with the end mark.
fn sync(node: &Node) -> (BufReader<TcpStream>, String) {
    let mut link = BufReader::new(TcpStream::connect(node.address()).unwrap());
    link.get_ref().set_read_timeout(Some(PATIENCE)).unwrap();
    link.get_mut().write_all(b"REPLCONF capa eof rdb-only 1\r\nSYNC\r\n").unwrap();
    let head = link.by_ref().lines().nth(1).unwrap().unwrap();
    (link, head.strip_prefix("$EOF:").expect(&head).to_owned())
}

#[test]
fn an_export_outlasts_a_move_and_a_split_but_fails_with_its_source() {
    let mut cluster = with_a_bystander();
    let (host, node) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert!(!host.ask(&["SETRANGE", "b", &LONG.to_string(), "old-b"]).is_error());
    assert_eq!(host.say("MSET c old-c d old-d a old-a"), "OK");
    let mut body = download(node);
    io::copy(&mut body.by_ref().take(1000), &mut io::sink()).unwrap();
    let [from, to] = [0, 1].map(|node| cluster.id(node).to_string());
    host.expect(&["move", "12288", "--from", &from, "--to", &to], 0, &[]);
    host.expect(&["split", "--at", "10000", "--no-wait"], 0, &[]);
    until("the split", || host.get("/v1/shards")["shards"].as_array().unwrap().len() == 5);
    assert_eq!(node.say("MSET c new d new a new"), "OK");
    io::copy(&mut body.by_ref().take(LONG - 1000), &mut io::sink()).unwrap();
    let mut tail = Vec::new();
    body.read_to_end(&mut tail).unwrap();
    let tail = String::from_utf8_lossy(&tail);
    assert_eq!(QUARTERS.map(|key| tail.matches(&format!("old-{key}")).count()), [1; 4]);

    await_steady(&cluster, 5);
    let (mut body, (mut link, mark)) = (download(node), sync(node));
    cluster.nodes[0].kill();
    assert!(io::copy(&mut body, &mut io::sink()).is_err());
    let mut file = Vec::new();
    link.read_to_end(&mut file).unwrap();
    assert!(!file.ends_with(mark.as_bytes()));
}

#[test]
fn a_read_replica_holds_every_shard_and_never_votes() {
    let mut cluster = Cluster::start_with(1, &["--shards", "2"]);
    await_steady(&cluster, 2);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2 c 3"), "OK");
    let replica = Node::start(cluster.dir(), &[]);
    assert_eq!(replica.say(&format!("REPLICAOF 127.0.0.1 {}", cluster.nodes[0].port)), "OK");
    cluster.nodes.push(replica);
    let (voter, replica) = (&cluster.nodes[0], &cluster.nodes[1]);
    let has_copies = |count: usize| {
        let view = voter.get("/v1/shards");
        let members = |role: &str| {
            let shards = view["shards"].as_array().unwrap().iter();
            shards.map(|shard| shard[role].as_array().unwrap().len()).sum::<usize>()
        };
        [members("voters"), members("learners")] == [count; 2]
    };
    until("two copies", || has_copies(2));
    voter.expect(&["split", "--shards", "3"], 0, &[]);
    until("three copies", || has_copies(3));
    assert_eq!(replica.say("SET d 4"), "OK");
    // Only a local replica answers this command.
    for key in QUARTERS {
        let slot = replica.say(&format!("CLUSTER KEYSLOT {key}"));
        until("a local copy", || replica.say(&format!("CLUSTER COUNTKEYSINSLOT {slot}")) == "1");
    }
    assert_eq!(std::fs::read_to_string(export(&cluster, &["json"])).unwrap().lines().count(), 4);
    assert!(replica.say("REPLICAOF NO ONE").contains("with shards"));
    cluster.nodes[1].kill();
    assert_eq!(cluster.nodes[0].say("MSET a 5 b 6 c 7 d 8"), "OK");
}
