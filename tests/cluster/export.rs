//! `talus export`, `redis-cli --rdb` and BGSAVE: Redis and Valkey load what is written, and have the same then.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use needs::needs;
use serde_json::{Value, json};

use super::redis_server::{Flavor, RedisServer};
use super::shards::with_a_bystander;
use crate::processes::{Cluster, Node, url_at};

fn try_export(node: &Node, args: &[&str], file: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
    command
        .arg("export")
        .args(args)
        .arg(file)
        .args(["--url", &url_at(node.port, "")])
        .output()
        .unwrap()
}

/// The file that `talus export ARGS` writes from the last node.
pub fn export(cluster: &Cluster, args: &[&str]) -> PathBuf {
    let file = cluster.dir().join("exported");
    let output = try_export(cluster.nodes.last().unwrap(), args, &file);
    assert!(output.status.success(), "{output:?}");
    file
}

fn say_all(node: &Node, lines: &[&str]) {
    for line in lines {
        assert!(!node.ask(&Vec::from_iter(line.split(' '))).is_error(), "{line}");
    }
}

/// Values of the five oldest types: small ones, and some that take several pieces.
pub fn fill(node: &Node) {
    const LARGE: &str = "for i = 1, 1500 do local name = i .. string.rep('x', 100) \
        redis.call('RPUSH', 'lists', name) redis.call('SADD', 'sets', name) \
        redis.call('ZADD', 'zsets', i / 7, name) redis.call('HSET', 'hashes', name, i) end";
    say_all(
        node,
        &[
            "SET text word EX 9000",
            "SET number -17",
            "SETRANGE long 1500000 end",
            "EXPIRE long 9000",
        ],
    );
    say_all(
        node,
        &[
            "RPUSH list a 2",
            "SADD set 1 2",
            "ZADD zset -inf a 0.1 b",
            "HSET hash a 1",
            "COPY hash hash DB 9",
        ],
    );
    assert!(!node.ask(&["EVAL", LARGE, "0"]).is_error());
}

/// What takes Redis 7.
pub fn fill_streams_and_functions(node: &Node) {
    const ENTRIES: &str = "for i = 1, 1100 do redis.call('XADD', 'stream', i, 'field', i) end";
    assert!(!node.ask(&["EVAL", ENTRIES, "0"]).is_error());
    say_all(
        node,
        &[
            "XGROUP CREATE stream g 0",
            "XREADGROUP GROUP g ann COUNT 1050 STREAMS stream >",
            "XDEL stream 5",
        ],
    );
    say_all(
        node,
        &["XREADGROUP GROUP g bob COUNT 3 STREAMS stream >", "XGROUP CREATE empty g $ MKSTREAM"],
    );
    let library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    assert!(!node.ask(&["FUNCTION", "LOAD", library]).is_error());
}

fn magic(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap()[..9]).into()
}

fn assert_loaded(flavor: Flavor, file: &Path, node: &Node) {
    RedisServer::start(flavor, Some(file)).assert_equals(node);
}

#[needs(redis, valkey)]
#[test]
fn a_file_has_the_lowest_version_that_holds_the_data() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    fill(node);
    let file = export(&cluster, &["rdb"]);
    assert_eq!(magic(&file), "REDIS0009");
    assert_loaded(Flavor::Redis, &file, node);

    fill_streams_and_functions(node);
    assert_eq!(magic(&export(&cluster, &["rdb", "--target", "valkey"])), "REDIS0010");
    assert_loaded(Flavor::Redis, &file, node);
    let checked = Command::new("redis-check-rdb").arg(&file).output().unwrap();
    assert!(checked.status.success(), "{checked:?}");

    say_all(node, &["HSETEX hash EX 9000 FIELDS 1 b 2", "HSETEX hashes EX 8000 FIELDS 1 b 2"]);
    assert_eq!(magic(&export(&cluster, &["rdb"])), "REDIS0012");
    // No Redis that reads it is at hand; the value is as DUMP has it, but for version and checksum.
    let resp::Reply::Bulk(dumped) = node.ask(&["DUMP", "hash"]) else { panic!("no payload") };
    let named = [&dumped[..1], b"\x04hash", &dumped[1..dumped.len() - 10]].concat();
    assert!(fs::read(&file).unwrap().windows(named.len()).any(|part| part == named));
    assert_eq!(magic(&export(&cluster, &["rdb", "--target", "valkey"])), "VALKEY080");
    assert_loaded(Flavor::Valkey, &file, node);
}

#[needs(redis)]
#[test]
fn any_node_exports_all_shards_as_one() {
    let (mut cluster, model) = (with_a_bystander(), Cluster::start(1));
    for node in [&cluster.nodes[0], &model.nodes[0]] {
        say_all(node, &["MSET a 1 b 2 c 3 d 4", "COPY a a DB 9", "COPY b b DB 9", "XADD s 1 f v"]);
    }
    // First all shards are local, and then none.
    for _ in 0..2 {
        cluster.nodes.swap(0, 1);
        for format in ["json", "resp"] {
            let files = [&cluster, &model].map(|it| fs::read(export(it, &[format])).unwrap());
            assert_eq!(String::from_utf8_lossy(&files[0]), String::from_utf8_lossy(&files[1]));
        }
    }
    // Both nodes now have keys in both databases, and the stream is on the remote one.
    let [from, to] = [0, 1].map(|node| cluster.id(node).to_string());
    cluster.nodes[0].expect(&["move", "12288", "--from", &from, "--to", &to], 0, &[]);
    let file = export(&cluster, &["rdb"]);
    assert_eq!(magic(&file), "REDIS0010");
    assert_loaded(Flavor::Redis, &file, &model.nodes[0]);
    let (port, file) = (cluster.nodes[0].port.to_string(), cluster.dir().join("fetched.rdb"));
    let output =
        Command::new("redis-cli").args(["-p", &port, "--rdb"]).arg(&file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_loaded(Flavor::Redis, &file, &model.nodes[0]);
}

#[needs(redis, valkey)]
#[test]
fn requests_make_the_same_data_however_often_they_are_sent() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let valkey = RedisServer::start(Flavor::Valkey, None);
    fill(node);
    fill_streams_and_functions(node);
    say_all(node, &["HSETEX hash EX 9000 FIELDS 1 b 2", "EXPIRE lists 9000"]);
    let file = export(&cluster, &["resp"]);
    for _ in 0..2 {
        let mut pipe = Command::new("redis-cli");
        let piped = pipe
            .args(["-p", &valkey.port.to_string(), "--pipe"])
            .stdin(File::open(&file).unwrap())
            .output()
            .unwrap();
        assert!(piped.status.success(), "{piped:?}");
    }
    valkey.assert_equals(node);
}

#[test]
fn json_has_a_line_for_each_key() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    say_all(
        node,
        &[
            "SET a é PXAT 9000000000000",
            "SETBIT b 0 1",
            "RPUSH c 1 x",
            "ZADD d 1.5 m inf n",
            "XADD e 1-2 f v",
        ],
    );
    say_all(
        node,
        &[
            "HSET f x 1",
            "HSETEX f PXAT 9000000000000 FIELDS 1 y 2",
            r#"JSON.SET g $ {"a":[1]}"#,
            "MOVE g 3",
        ],
    );
    let text = fs::read_to_string(export(&cluster, &["json"])).unwrap();
    let mut lines: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    lines.sort_by_key(|line| line["key"].to_string());
    assert_eq!(
        lines[0],
        json!({"db": 0, "key": "a", "type": "string", "expires_at": 9_000_000_000_000_u64, "value": "é"})
    );
    let values = json!([
        {"base64": "gA=="},
        ["1", "x"],
        [["m", 1.5], ["n", "inf"]],
        [["1-2", ["f", "v"]]],
        [["x", "1"], ["y", "2", 9_000_000_000_000_u64]],
        {"a": [1]},
    ]);
    assert_eq!(Value::from_iter(lines[1..].iter().map(|line| line["value"].clone())), values);
    assert_eq!(lines[6]["db"], 3);
}

#[needs(redis)]
#[test]
fn tools_of_redis_get_their_file() {
    let dir = tempfile::tempdir().unwrap();
    let (saved, fetched) = (dir.path().join("dump.rdb"), dir.path().join("fetched.rdb"));
    let node =
        Node::start(dir.path(), &["--set", &format!("storage.rdb_file={}", saved.display())]);
    fill(&node);
    assert_eq!(node.say("SAVE"), "OK");
    assert_loaded(Flavor::Redis, &saved, &node);
    let mut cli = Command::new("redis-cli");
    let output = cli.args(["-p", &node.port.to_string(), "--rdb"]).arg(&fetched).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_loaded(Flavor::Redis, &fetched, &node);
    assert_eq!(node.info("repl_backlog_active"), "0", "it has asked for no changes");

    fs::remove_file(&saved).unwrap();
    fs::create_dir(&saved).unwrap();
    assert!(node.say("SAVE").starts_with("ERR cannot write"));
    assert!(!saved.with_added_extension("part").exists());
}

#[test]
fn an_export_needs_the_right_and_one_that_breaks_off_says_so() {
    let mut cluster = Cluster::start(1);
    let (file, password) = (cluster.dir().join("exported"), cluster.dir().join("password"));
    let node = &mut cluster.nodes[0];
    node.ask(&["SETRANGE", "long", "100000000", "end"]);
    let mut body = ureq::get(url_at(node.port, "/v1/export?format=rdb"))
        .call()
        .unwrap()
        .into_body()
        .into_reader();
    body.read_exact(&mut [0; 9]).unwrap();
    assert_eq!(node.say("DEL long"), "1", "nobody waits for an export");
    node.kill();
    assert!(std::io::copy(&mut body, &mut std::io::sink()).is_err());

    node.restart();
    say_all(
        node,
        &[
            "ACL SETUSER ann on >secret ~* +@read",
            "ACL SETUSER bob on >secret +sync",
            "ACL SETUSER default >other",
        ],
    );
    fs::write(&password, "secret").unwrap();
    let as_user = |user| {
        try_export(
            node,
            &["json", "--user", user, "--password-file", password.to_str().unwrap()],
            &file,
        )
    };
    assert!(
        !try_export(node, &["json"], &file).status.success(),
        "to be on this machine is not enough"
    );
    assert!(String::from_utf8_lossy(&as_user("ann").stderr).contains("NOPERM") && !file.exists());
    assert!(as_user("bob").status.success() && file.exists());
}
