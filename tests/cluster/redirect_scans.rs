//! With `redirect` routing and shards, each master lists and counts only its own keys.

use std::process::Command;

use needs::needs;
use resp::Reply;
use storage::slot_of;

use super::shards::{await_steady, await_votes, play};
use crate::processes::{Cluster, Node, flat, url_at};

const KEYS: usize = 200;

/// Two nodes, of which the first has all four shards.
fn start() -> Cluster {
    let args = ["--shards=4", "--set=shards.voters=1", "--set=server.routing=redirect"];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 4);
    let keys = keys_in(&[0, 1, 2, 3]);
    let writes = Vec::from_iter(keys.iter().map(|key| vec!["SET", key, "v"]));
    assert_eq!(
        cluster.nodes[0].client().unwrap().pipeline(&writes).unwrap(),
        vec![Reply::OK; KEYS]
    );
    cluster.join(&args);
    await_votes(&cluster);
    cluster.wait_for("the slot map", |it| it.nodes[1].say("DBSIZE") == "0");
    cluster
}

/// Moves shard 2, which has the key `d`, to the second node.
fn move_shard(cluster: &Cluster) {
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let args = ["move", "8192", "--from", "1", "--to", &cluster.id(1).to_string()];
    cluster.wait_for("the move to start", |_| old.cli(&args).0 == 0);
    await_steady(cluster, 4);
    cluster.wait_for("the new master", |_| {
        old.say("EXISTS d").starts_with("MOVED") && new.say("EXISTS d") == "0"
    });
}

fn sorted(keys: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut keys = Vec::from_iter(keys);
    keys.sort();
    keys
}

fn keys_in(shards: &[u16]) -> Vec<String> {
    let all = (0..KEYS).map(|number| format!("key{number}"));
    sorted(all.filter(|key| shards.contains(&(slot_of(key.as_bytes()) / 4096))))
}

/// The next cursor and the keys. Each page uses a new connection, as with a connection pool.
fn page(node: &Node, cursor: &str) -> (String, Vec<String>) {
    let reply = node.say(&format!("SCAN {cursor}"));
    let mut words = reply.split_whitespace().map(str::to_owned);
    (words.next().filter(|it| it.parse::<u64>().is_ok()).expect(&reply), words.collect())
}

fn finish(node: &Node, (mut cursor, mut keys): (String, Vec<String>)) -> Vec<String> {
    while cursor != "0" {
        let (next, more) = page(node, &cursor);
        cursor = next;
        keys.extend(more);
    }
    sorted(keys)
}

#[test]
fn each_key_is_listed_by_one_master_even_if_its_shard_moves() {
    let cluster = start();
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(page(new, "0"), ("0".to_owned(), Vec::new()));
    assert_eq!(new.ask(&["RANDOMKEY"]), Reply::Null);
    play(&mut new.client().unwrap(), "SCAN 0 COUNT 0 → ERR syntax \n SCAN x → ERR invalid cursor");
    let started = page(old, "0");
    move_shard(&cluster);
    assert_eq!(finish(old, started.clone()), keys_in(&[0, 1, 2, 3]));
    // A node that does not know a cursor can repeat keys, but misses none.
    let mut resumed = finish(new, started);
    resumed.dedup();
    assert_eq!(resumed, keys_in(&[0, 1, 2, 3]));

    for (node, other, keys) in [(old, new, keys_in(&[0, 1, 3])), (new, old, keys_in(&[2]))] {
        // A node claims a shard while its leader seems unreachable, which overload can cause.
        cluster.wait_for("SCAN", |_| finish(node, page(node, "0")) == keys);
        cluster
            .wait_for("KEYS", |_| sorted(node.say("KEYS *").split(' ').map(str::to_owned)) == keys);
        cluster.wait_for("DBSIZE", |_| node.say("DBSIZE") == keys.len().to_string());
        cluster
            .wait_for("INFO", |_| node.info("db0").starts_with(&format!("keys={},", keys.len())));
        let count = format!("CLUSTER COUNTKEYSINSLOT {}", slot_of(keys[0].as_bytes()));
        cluster.wait_for(&count, |_| [node.say(&count), other.say(&count)] == ["1", "0"]);
    }
}

#[needs(redis)]
#[test]
fn tools_see_every_key_once() {
    let cluster = start();
    move_shard(&cluster);
    let node = &cluster.nodes[1];
    cluster.wait_for("redis-cli", |_| {
        let check =
            Command::new("redis-cli").args(["--cluster", "check", &node.address()]).output();
        String::from_utf8_lossy(&check.unwrap().stdout).contains("200 keys in 2 masters")
    });
    let mut client = node.client().unwrap();
    for end in ["CLIENT ROUTING DEFAULT → OK", "RESET → RESET"] {
        play(&mut client, "CLIENT ROUTING FORWARD → OK \n DBSIZE → 200 \n EXISTS a d → 0");
        assert!(flat(&client.request(&["INFO"]).unwrap()).contains("cluster_enabled:0"));
        play(&mut client, &format!("{end} \n EXISTS a d → CROSSSLOT"));
    }
    let copy = Cluster::start(1);
    let source = format!("redis://{}", node.address());
    let import = ["import", "scan", &source, "--url", &url_at(copy.nodes[0].port, "")];
    let output = Command::new(env!("CARGO_BIN_EXE_talus")).args(import).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(copy.nodes[0].say("DBSIZE"), "200");
}
