//! The `databases` setting: every node serves as many databases as CONFIG GET reports.

use super::backup::Backups;
use super::export::export;
use super::seeding::{connect, restart_with, warnings};
use super::shards::{await_steady, play};
use super::sources::run;
use crate::processes::{Cluster, Node, until};

const MANY: &str = "--set=server.databases=300";

#[test]
fn a_node_without_the_setting_serves_all_databases() {
    let mut cluster = Cluster::start_with(1, &[MANY]);
    cluster.join(&[]);
    cluster.wait_for("its vote", |it| it.voters() == 2);
    let node = &cluster.nodes[1];
    let client = &mut connect(node);
    play(client, "TALUS BACKLOG 1000000 → OK");
    let cursor = node.say("TALUS CHANGES");
    play(
        client,
        "CONFIG GET databases → databases 300
         SELECT 300 → ERR DB index is out of range
         SELECT 299 → OK
         SET k v → OK
         MOVE k 300 → ERR DB index is out of range
         COPY k k DB 20 → 1
         MOVE k 21 → 1
         SWAPDB 21 300 → ERR DB index is out of range
         SWAPDB 21 22 → OK
         EVAL redis.call('select',300) 0 → ERR DB index is out of range
         EVAL redis.call('select',22)return(redis.call('move','k',23)) 0 → 1
         EVAL_RO redis.call('select',23)return(redis.call('get','k')) 0 → v
         MULTI → OK
         SELECT 20 → QUEUED
         SELECT 300 → QUEUED
         MOVE k 300 → QUEUED
         PEXPIRE k 1 → QUEUED
         EXEC → OK ERR DB index is out of range ERR DB index is out of range 1",
    );
    let changes = node.say(&format!("TALUS CHANGES AFTER {}", cursor.trim()));
    assert!(changes.contains(" 299 k string set "), "{changes}");
    until("the sweep", || !node.say("INFO keyspace").contains("db20:"));
    assert!(node.say("INFO keyspace").contains("db23:keys=1"));
    cluster.assert_equal_digests();
    play(client, "FLUSHALL → OK \n SELECT 23 → OK \n DBSIZE → 0");
}

#[test]
fn eviction_reaches_high_databases() {
    let eviction = "--set=storage.eviction_policy=allkeys-random";
    let cluster = Cluster::start_with(1, &[MANY, eviction, "--set=storage.evict_above_keys=2"]);
    let node = &cluster.nodes[0];
    play(&mut connect(node), "SELECT 299 → OK \n MSET a 1 b 1 c 1 d 1 e 1 → OK");
    until("eviction", || node.number("evicted_keys") >= 3);
}

#[test]
fn high_databases_survive_splits_backups_and_exports() {
    let (backups, mut cluster) = (Backups::new(), Cluster::empty());
    let node = backups.start_node(&["--shards=2"]);
    cluster.nodes.push(node);
    await_steady(&cluster, 2);
    let node =
        restart_with(cluster.nodes.remove(0), &[MANY, "--backup-location", &backups.location]);
    play(&mut connect(&node), "MSET a 1 b 2 → OK \n MOVE a 299 → 1 \n MOVE b 299 → 1");
    backups.create(&node);
    cluster.nodes.push(node);

    let (file, dir) = (export(&cluster, &["rdb"]), cluster.dir().join("imported"));
    let (code, said) = run(&format!("import rdb {} --data-dir {}", file.display(), dir.display()));
    assert_eq!(code, 0, "{said}");
    let imported = Cluster::start_in(&[dir, cluster.dir().join("joined")], &[]);
    let restored = backups.found("restored", &[]);
    let lowered = restart_with(cluster.nodes.remove(0), &["--set=server.reseed=databases"]);
    for node in [&imported.nodes[1], &restored.nodes[0], &lowered] {
        play(
            &mut connect(node),
            "CONFIG GET databases → databases 300 \n SELECT 299 → OK \n MGET a b → 1 2",
        );
    }
}

#[test]
fn lowering_the_count_never_hides_keys() {
    let mut cluster = Cluster::start(2);
    let client = &mut connect(&cluster.nodes[0]);
    play(client, "SELECT 5 → OK \n SET k v → OK \n SELECT 9 → OK");
    let count = |node: &Node, expected: u32| {
        play(&mut connect(node), &format!("CONFIG GET databases → databases {expected}"));
    };
    let node = restart_with(cluster.nodes.remove(1), &["--set=server.databases=2"]);
    count(&node, 6);
    assert!(warnings(&node).contains("configured for 2 databases, but the cluster has 6"));
    play(client, "SET k v → ERR DB index is out of range \n SELECT 5 → OK \n GETDEL k → v");
    let node = restart_with(node, &["--set=server.databases=2"]);
    count(&node, 6);
    let node = restart_with(node, &["--set=server.databases=2", "--set=server.reseed=databases"]);
    count(&node, 2);
    assert_eq!(node.say("SELECT 2"), "ERR DB index is out of range");
    count(&restart_with(node, &["--set=server.databases=40"]), 40);
}
