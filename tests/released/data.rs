//! Released data directories open, and released backups restore, with all their content.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::{talus_in, unpack};
use crate::processes::{Cluster, Node, flat};

/// The key suffix and the length of each hash, list, set and sorted set.
const COLLECTIONS: [(&str, usize); 2] = [("small", 5), ("large", 3000)];

#[test]
fn a_format_5_directory_opens() {
    open("format-5");
}

#[test]
fn a_sharded_format_5_directory_opens() {
    open("format-5-shards");
}

#[test]
fn a_format_5_backup_restores() {
    restore("format-5");
}

#[test]
fn a_sharded_format_5_backup_restores() {
    restore("format-5-shards");
}

#[test]
fn a_sharded_format_5_backup_restores_in_parts() {
    let dir = unpack("format-5-shards");
    let parts = [1, 2].map(|part| {
        talus_in(dir.path(), &format!("backup restore backups --part {part}/2 --data-dir r{part}"));
        dir.path().join(format!("r{part}"))
    });
    let mut cluster = Cluster::empty();
    let setting = "--set=shards.voters=1";
    cluster.nodes.push(Node::start_in(parts[0].clone(), &[setting]));
    let address = cluster.nodes[0].address();
    cluster.nodes.push(Node::start_in(parts[1].clone(), &[setting, "--join", &address]));
    cluster.wait_for("both parts", |_| parts.iter().all(|it| !it.join("SEED").exists()));
    check(&cluster, 0);
}

fn open(archive: &str) {
    let dir = unpack(archive);
    read_write_and_restart(dir.path().join("data"), &["--original-is-gone"]);
}

fn restore(archive: &str) {
    let dir = unpack(archive);
    talus_in(dir.path(), "backup restore backups --data-dir restored");
    read_write_and_restart(dir.path().join("restored"), &[]);
}

/// Checks the content, extends it, and checks it again after a crash and after a clean shutdown.
fn read_write_and_restart(dir: PathBuf, args: &[&str]) {
    let mut cluster = Cluster::empty();
    cluster.nodes.push(Node::start_in(dir, args));
    check(&cluster, 0);

    extend(&cluster.nodes[0], 0);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    check(&cluster, 1);

    extend(&cluster.nodes[0], 1);
    assert_eq!(cluster.nodes[0].stop(), Some(0));
    cluster.nodes[0].restart();
    check(&cluster, 2);
}

/// Adds one to the counter, the stream and each collection, which have grown by `added` so far.
fn extend(node: &Node, added: usize) {
    expect(node, "INCR n", 43 + added);
    let id = 301 + added;
    expect(node, &format!("XADD stream {id}-1 f {id}"), format!("{id}-1"));
    for (size, count) in COLLECTIONS {
        let i = count + added;
        expect(node, &format!("HSET hash:{size} f{i} {i}"), 1);
        expect(node, &format!("RPUSH list:{size} {i}"), i + 1);
        expect(node, &format!("SADD set:{size} m{i}"), 1);
        expect(node, &format!("ZADD zset:{size} {i} m{i}"), 1);
    }
}

/// Checks all content after `added` calls of [`extend`].
fn check(cluster: &Cluster, added: usize) {
    let node = &cluster.nodes[0];
    cluster.wait_for("every shard to serve reads", |_| node.say("DBSIZE").parse::<u64>().is_ok());
    expect(node, "DBSIZE", 218);
    for i in 0..200 {
        expect(node, &format!("GET k:{i}"), format!("v{i}"));
    }
    expect(node, "GET big", "abcdefgh".repeat(20_000));
    expect(node, "GET n", 42 + added);
    for (request, reply) in [
        ("GET tail", "only-in-log"),
        ("GETBIT bits 1000000", "1"),
        ("BITCOUNT bits", "1"),
        ("GET ttl", "x"),
        ("EXPIRETIME ttl", "4102444800"),
        ("HEXPIRETIME hash:small FIELDS 2 f0 f1", "-1 4102444800"),
        ("XPENDING stream g", "7 1-1 7-1 c 7"),
        ("JSON.GET json", r#"{"a":[1,2,{"b":"c"}]}"#),
        ("PFCOUNT hll", "10"),
        ("BF.MEXISTS bloom x y", "1 0"),
        ("CMS.QUERY cms x", "9"),
        ("FCALL seven 0", "7"),
    ] {
        expect(node, request, reply);
    }
    expect(node, "XRANGE stream - +", joined((1..=300 + added).map(|i| format!("{i}-1 f {i}"))));
    for (size, count) in COLLECTIONS {
        check_collections(node, size, count + added);
    }

    let mut client = node.client().unwrap();
    let mut say = |args: &[&str]| flat(&client.request(args).unwrap());
    assert_eq!(say(&["SELECT", "3"]), "OK");
    assert_eq!(say(&["DBSIZE"]), "1");
    assert_eq!(say(&["AUTH", "reader", "example"]), "OK");
    assert_eq!(say(&["GET", "other"]), "db3");
    assert!(say(&["DEL", "other"]).starts_with("NOPERM"));
}

fn check_collections(node: &Node, size: &str, count: usize) {
    let each = |element: fn(usize) -> String| (0..count).map(element);
    let unordered = |request: String, width: usize| {
        let reply = node.say(&request);
        let words = Vec::from_iter(reply.split(' '));
        assert_eq!(words.len(), count * width, "{request}");
        BTreeSet::from_iter(words.chunks(width).map(|element| element.join(" ")))
    };
    let fields = BTreeSet::from_iter(each(|i| format!("f{i} {i}")));
    assert_eq!(unordered(format!("HGETALL hash:{size}"), 2), fields);
    let members = BTreeSet::from_iter(each(|i| format!("m{i}")));
    assert_eq!(unordered(format!("SMEMBERS set:{size}"), 1), members);
    expect(node, &format!("LRANGE list:{size} 0 -1"), joined(each(|i| i.to_string())));
    let scores = joined(each(|i| format!("m{i} {i}")));
    expect(node, &format!("ZRANGE zset:{size} 0 -1 WITHSCORES"), scores);
}

fn joined(elements: impl Iterator<Item = String>) -> String {
    Vec::from_iter(elements).join(" ")
}

#[track_caller]
fn expect(node: &Node, request: &str, reply: impl ToString) {
    assert_eq!(node.say(request), reply.to_string(), "{request}");
}
