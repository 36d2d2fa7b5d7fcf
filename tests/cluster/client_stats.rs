//! The statistics and connection filters that Redis 7.4 added.

use super::shards::play;
use crate::processes::{Cluster, flat};

#[test]
fn watched_keys_are_counted_until_they_are_released() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let counts = || ["watching_clients", "total_watched_keys"].map(|field| node.number(field));
    let [mut first, mut second] = [(); 2].map(|()| node.client().unwrap());
    play(&mut first, "WATCH a → OK \n WATCH a b → OK");
    assert!(node.say("CLIENT LIST").contains(" multi=-1 watch=2 qbuf="));
    for release in ["UNWATCH → OK", "MULTI → OK \n PING → QUEUED \n EXEC → PONG", "RESET → RESET"]
    {
        play(&mut second, "SELECT 0 → OK \n WATCH b → OK \n SELECT 1 → OK \n WATCH b → OK");
        assert_eq!(counts(), [2, 3]);
        play(&mut second, release);
        assert_eq!(counts(), [1, 2]);
    }
    drop(first);
    cluster.wait_for("the connection to close", |_| counts() == [0, 0]);
}

#[test]
fn maxage_kills_only_older_connections() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut client = node.client().unwrap();
    let id = flat(&client.request(&["CLIENT", "ID"]).unwrap());
    let kill = |age: u32| node.say(&format!("CLIENT KILL ID {id} MAXAGE {age}"));
    assert_eq!(kill(100_000), "0");
    cluster.wait_for("the connection to age", |_| kill(1) == "1");
    cluster.wait_for("it to close", |_| !node.say(&format!("CLIENT LIST ID {id}")).contains("id="));
    assert!(client.request(&["PING"]).is_err());
}

#[test]
fn expired_fields_and_evicted_scripts_are_counted() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let script = "
        HSET some a 1 b 2 c 3 → 3
        HSET all a 1 b 2 c 3 → 3
        HSET key a 1 → 1
        PEXPIRE key 1 → 1
        HPEXPIRE some 1 FIELDS 2 a b → 1 1
        HPEXPIRE all 1 FIELDS 3 a b c → 1 1 1";
    play(&mut node.client().unwrap(), script);
    cluster.wait_for("the sweep", |_| {
        node.say("DBSIZE") == "1" && node.number("expired_subkeys") == 5
    });
    // The cache holds 500 scripts of this size.
    for number in 0..503 {
        let script = format!("return {number}, '{}'", " ".repeat(4000));
        assert!(!node.ask(&["EVAL", &script, "0"]).is_error());
    }
    assert_eq!(node.number("evicted_scripts"), 3);
}
