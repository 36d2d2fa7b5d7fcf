//! `import scan` and `migrate verify` from one address of a real Redis Cluster.

use needs::needs;

use super::redis_cluster::RedisCluster;
use super::sources::{Source, expect, redis, run};
use crate::processes::{Cluster, until};

fn load(master: &Source, name: &str, result: u32) {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
    );
    assert!(!master.client().request(&["FUNCTION", "LOAD", &code]).unwrap().is_error());
}

#[needs(redis)]
#[test]
fn one_address_covers_all_masters() {
    let (source, cluster) = (RedisCluster::start(&redis(), 3, 1, ""), Cluster::start(1));
    source.fill(300);
    source.masters.iter().for_each(|master| load(master, "common", 1));
    load(&source.masters[2], "last", 2);
    let node = &cluster.nodes[0];
    let import = format!("import scan {}", source.replicas[0].url());
    let verify = format!("migrate verify {}", source.url());
    expect(node, &format!("{import} --on-conflict fail"), 0, &["300 keys and 2 libraries"]);
    assert_eq!([node.say("DBSIZE"), node.say("FCALL last 0")], ["300", "2"]);
    expect(node, &verify, 0, &["300 keys were compared"]);
    expect(
        node,
        &format!("migrate verify redis://{} {}", node.address(), source.url()),
        0,
        &["300 keys"],
    );

    source.masters[2].say(&format!("SET {} 1", source.key_in(2, "new")));
    node.say(&format!("SET {} 1", source.key_in(1, "extra")));
    node.say("COPY key:1 key:1 DB 4");
    expect(
        node,
        &verify,
        1,
        &["differences: 3\n", "missing on", "db 0: exists only", "db 4: exists only"],
    );
    load(&source.masters[1], "last", 3);
    expect(node, &import, 2, &["library last: its code differs"]);

    source.open_slot(&source.key_in(1, "moving"), 2);
    for command in [import, verify] {
        expect(node, &command, 1, &["being resharded"]);
    }
}

/// Imports into a Redis whose writes are paused, so that `event` happens after the first page has been read.
fn import_around(url: &str, event: impl FnOnce()) -> (Source, i32, String) {
    let target = Source::start(&redis(), "");
    assert_eq!(target.say("CLIENT PAUSE 3600000 WRITE"), "OK");
    let command = format!("import scan {url} --parallel 1 --url {}", target.url());
    let import = std::thread::spawn(move || run(&command));
    until("the first write", || target.say("INFO clients").contains("blocked_clients:1"));
    event();
    target.say("CLIENT UNPAUSE");
    let (code, text) = import.join().unwrap();
    (target, code, text)
}

#[needs(redis)]
#[test]
fn a_scan_follows_failovers_and_stops_at_a_resharding() {
    let mut source = RedisCluster::start(&redis(), 3, 1, "");
    source.fill(4000);
    for event in [RedisCluster::fail_over, RedisCluster::kill_master] {
        source.await_replica(0);
        let (target, code, text) = import_around(&source.url(), || event(&mut source, 0));
        assert!(
            code == 0 && text.starts_with("4000 keys") && text.contains("failed over"),
            "{text}"
        );
        assert_eq!(target.say("DBSIZE"), "4000");
    }
    let key = source.key_in(2, "moving");
    source.masters[2].say(&format!("SET {key} 1"));
    let (_, code, text) = import_around(&source.url(), || source.move_slot(&key, 1));
    assert!(code == 1 && text.contains("resharded"), "{text}");
}

#[needs(redis)]
#[test]
fn a_scan_resumes_at_its_master_unless_slots_have_moved() {
    let (source, cluster) = (RedisCluster::start(&redis(), 2, 0, ""), Cluster::start(1));
    let (node, place) = (&cluster.nodes[0], cluster.dir().join("place"));
    let keys = [0, 1].map(|shard| source.key_in(shard, "key"));
    for (master, key) in source.masters.iter().zip(&keys) {
        master.say(&format!("SET {key} source"));
    }
    node.say(&format!("SET {} target", keys[1]));
    let import = format!("import scan {} --resume {} --on-conflict", source.url(), place.display());
    expect(node, &format!("{import} fail"), 1, &["already exists"]);
    expect(node, &format!("{import} replace"), 0, &["1 keys"]);
    assert_eq!(node.say(&format!("MGET {}", keys.join(" "))), "source source");

    expect(node, &format!("{import} fail"), 1, &["already exists"]);
    source.move_slot(&keys[1], 0);
    expect(node, &format!("{import} replace"), 1, &["another scan", "slot layout"]);
}
