//! Backups of clusters with shards, and the clusters that are founded with them.

use super::backup::{Backups, fill};
use super::shards::{QUARTERS, await_steady, await_votes, play, replicas_in};
use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, flat, until};

pub fn start(backups: &Backups, nodes: usize, settings: &[&str]) -> Cluster {
    let settings = settings.iter().flat_map(|it| ["--set", it]);
    let args = ["--backup-location", &backups.location].into_iter().chain(settings);
    Cluster::start_with(nodes, &Vec::from_iter(args))
}

/// Gives each quarter of the slots so many values of 100 kB.
fn fill_quarters(node: &Node, count: usize) {
    QUARTERS.iter().for_each(|tag| fill(node, &format!("{{{tag}}}"), count));
}

fn set_rate(cluster: &Cluster, rate: &str) {
    for node in cluster.nodes.iter().filter(|node| node.is_ready()) {
        assert_eq!(node.say(&format!("CONFIG SET backup.bytes_per_s {rate}")), "OK");
    }
}

/// Whether it has taken a checkpoint of a shard that was filled, and is not done with it.
fn writes_a_shard(node: &Node) -> bool {
    let files = std::fs::read_dir(node.dir().join("life-1/backup")).into_iter().flatten();
    files.flatten().any(|file| file.metadata().is_ok_and(|it| it.len() > 500_000))
}

/// The outcome of the job at a node.
fn await_job(node: &Node) -> String {
    let outcome = || node.get("/v1/backup/jobs")[0]["outcome"].as_str().map(str::to_owned);
    until("the job to end", || outcome().is_some());
    outcome().unwrap()
}

fn begin_job(node: &Node) -> u64 {
    let mut begun = ureq::post(crate::processes::url_at(node.port, "/v1/backup/jobs"));
    begun = begun.header("content-type", "application/json");
    let job = begun.send_empty().unwrap().body_mut().read_to_string().unwrap();
    serde_json::from_str::<serde_json::Value>(&job).unwrap()["node"].as_u64().unwrap()
}

#[test]
fn shards_that_no_node_has_all_of_are_backed_up_and_found_a_cluster_that_spreads_again() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 3, &["shards.voters=1", "backup.keep=1"]);
    let node = &cluster.nodes[0];
    node.expect(&["split", "--shards", "4"], 0, &[]);
    node.expect(&["balance", "--start"], 0, &[]);
    cluster.wait_for("shards to spread", |it| it.nodes.iter().all(|it| replicas_in(it) <= 2));
    fill_quarters(node, 5);
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    assert_eq!(flat(&node.ask(&["FUNCTION", "LOAD", library])), "l");
    let script =
        "ACL SETUSER ann on nopass ~* +@all -del → OK \n CONFIG SET set-max-intset-entries 1 → OK";
    play(&mut node.client().unwrap(), script);
    let whole = backups.create(node);
    assert_eq!(cluster.nodes[1].say("MSET a 1 b 1 c 1 d 1"), "OK");
    assert!(whole > 2_000_000 && backups.create(node) < whole / 4, "files are stored again");
    assert_eq!(backups.verified().len(), 1);

    let listed = backups.objects("backups");
    let lost = (1..3).rev().find(|at| replicas_in(&cluster.nodes[*at]) > 0).unwrap();
    cluster.nodes[lost].kill();
    cluster.await_leader();
    backups.ask(&cluster.nodes[0], &["create"], 1, &["no backup was taken: the shard from slot"]);
    assert_eq!(backups.objects("backups"), listed);
    drop(cluster);
    backups.read("verify", &[], 0, &["4 shards", " 24 keys"]);

    let mut cluster = backups.found("restored", &[]);
    cluster.join(&[]);
    await_votes(&cluster);
    cluster.wait_for("replicas", |it| replicas_in(&it.nodes[1]) == 4);
    await_steady(&cluster, 4);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    cluster.await_health();
    let mut ann = cluster.nodes[1].client().unwrap();
    play(&mut ann, "AUTH ann x → OK \n DBSIZE → 24");
    for key in QUARTERS {
        play(&mut ann, &format!("INCR {key} → 2 \n DEL {key} → NOPERM \n FCALL f 1 {key} → 7"));
        play(
            &mut ann,
            &format!("SADD {{{key}}}s 1 2 → 2 \n OBJECT ENCODING {{{key}}}s → listpack"),
        );
    }
    cluster.assert_equal_digests();

    let largest =
        backups.objects("files").into_iter().max_by_key(|it| it.metadata().unwrap().len());
    std::fs::remove_file(largest.unwrap()).unwrap();
    backups.read("verify", &[], 1, &["missing"]);
    backups.read("list", &[], 0, &["damaged"]);
}

#[test]
fn shards_split_and_users_change_while_a_backup_is_taken() {
    let backups = Backups::new();
    let cluster = start(&backups, 1, &["shards.count=2", "backup.bytes_per_s=100kb"]);
    let node = &cluster.nodes[0];
    await_steady(&cluster, 2);
    fill_quarters(node, 15);
    assert_eq!(node.say("ACL SETUSER ann on nopass ~* +@all"), "OK");
    begin_job(node);
    until("the first shard", || writes_a_shard(node));
    node.expect(&["split", "--shards", "4"], 0, &[]);
    (0..50).for_each(|at| assert_eq!(node.say(&format!("ACL SETUSER late{at}")), "OK"));
    backups.read("list", &[], 1, &["has no backups"]);
    set_rate(&cluster, "0");
    assert!(await_job(node).contains("of 2 shards"), "{}", await_job(node));
    drop(cluster);

    let cluster = backups.found("restored", &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("ACL SETUSER ann -incr"), "OK");
    let mut ann = node.client().unwrap();
    play(&mut ann, "AUTH ann x → OK \n DBSIZE → 60");
    for key in QUARTERS {
        play(&mut ann, &format!("INCR {key} → NOPERM \n DECR {key} → -1"));
    }
    node.expect(&["split", "--shards", "5"], 0, &[]);
    assert_eq!(node.say("DBSIZE"), "64");
}

#[test]
fn a_backup_outlasts_a_move_and_the_node_that_writes_a_shard() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 3, &[]);
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    fill_quarters(&cluster.nodes[0], 15);
    cluster.join(&["--backup-location", &backups.location]);
    await_votes(&cluster);
    let load = Load::paced(&cluster.addresses(), "w", std::time::Duration::from_millis(10));
    set_rate(&cluster, "50kb");
    let tallies = load.stop();
    cluster.await_health();
    let in_charge = begin_job(&cluster.nodes[0]);
    cluster.wait_for("a part", |it| it.nodes.iter().any(writes_a_shard));
    cluster.nodes[0].expect(&["balance", "--start"], 0, &[]);
    let others = (0..3).filter(|at| cluster.id(*at) != in_charge);
    let writer = others.max_by_key(|at| writes_a_shard(&cluster.nodes[*at])).unwrap();
    cluster.nodes[writer].kill();
    cluster.await_leader();
    set_rate(&cluster, "0");
    let outcome = await_job(&cluster.nodes[3]);
    assert!(outcome.ends_with("is verified"), "{outcome}");
    drop(cluster);

    let cluster = backups.found("restored", &[]);
    assert_found(&cluster.nodes[0].address(), &tallies);
    let written: usize = tallies.iter().map(|it| it.acknowledged.len()).sum();
    assert_eq!(cluster.nodes[0].say("DBSIZE"), (60 + written).to_string());
}
