//! Recovery of individual shards that have lost their quorum.

use openraft::storage::RaftLogStorageExt;
use raft::ShardId;
use raft::log::{Wal, WalOptions};
use raft::types::{Entry, LogId, Payload, Types};
use talus_replication::keyspace::{Keyspace, split};

use super::backup::Backups;
use super::backup_archives::await_archives;
use super::backup_shards::start;
use super::shards::{await_steady, await_votes, play, replicas_in, with_a_bystander};
use super::shards_faults::{of_shard, with_a_spare};
use crate::processes::{Cluster, Node, until};

fn move_replica(cluster: &Cluster, shard: &str, from: usize, to: usize) {
    let [from, to] = [from, to].map(|at| cluster.id(at).to_string());
    let args = ["move", shard, "--from", &from, "--to", &to];
    cluster.wait_for("the move", |it| it.nodes[0].cli(&args).0 == 0);
}

fn await_reply(node: &Node, request: &str, reply: &str) {
    until(request, || node.say(request).contains(reply));
}

fn bring_back(lost: &mut [Node]) {
    lost.iter_mut().for_each(Node::restart);
    lost.iter().for_each(|node| await_reply(node, "GET b", "was removed"));
}

#[test]
fn one_shard_is_recovered_from_a_lagging_replica_and_its_old_majority_stays_out() {
    let mut cluster = with_a_spare(&[]);
    cluster.join(&[]);
    await_votes(&cluster);
    move_replica(&cluster, "0", 0, 3);
    move_replica(&cluster, "0", 1, 4);
    cluster.wait_for("the old replicas to go", |it| {
        it.nodes[..2].iter().all(|it| replicas_in(it) == 1)
    });
    cluster.nodes[0].expect(&["recover", "--unsafe"], 3, &["not needed"]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 1"), "OK");
    assert_eq!(cluster.nodes[2].say("GET b"), "1");
    let (id, removed) = (cluster.nodes[0].get("/v1/cluster")["cluster"].take(), cluster.id(4));

    // The survivor misses a write of the first node, whose later writes must not wait for it.
    cluster.nodes[2].kill();
    await_reply(&cluster.nodes[0], "SET b 50", "OK");
    let mut lost = cluster.nodes.split_off(3);
    lost.iter_mut().for_each(Node::kill);
    cluster.nodes[2].restart();
    let node = &cluster.nodes[0];
    until("the removal", || node.cli(&["remove", &removed.to_string(), "--force"]).0 == 0);
    cluster.wait_for("the survivors", |it| it.nodes.iter().all(|it| it.say("GET a") == "1"));

    let (code, preview) = node.cli(&["recover"]);
    assert!(code == 3 && preview.starts_with("preview: "), "{preview}");
    for words in ["shard 0 (slots 0-8191)", "fencing tokens may repeat", lost[0].address().as_str()]
    {
        assert!(preview.contains(words), "{preview}");
    }
    assert!(!preview.contains("shard 8192") && !preview.contains("system shard"), "{preview}");
    node.expect(&["recover", "--unsafe", "--discard", "8192"], 3, &["no shard without a quorum"]);
    node.expect(&["recover", "--unsafe"], 0, &["has given up"]);
    play(&mut node.client().unwrap(), "INCR a → 2 \n INCR b → 2");

    bring_back(&mut lost);
    cluster.wait_for("full replication", |it| it.nodes.iter().all(|it| replicas_in(it) == 2));
    await_steady(&cluster, 2);
    cluster.await_health();
    cluster.assert_equal_digests();
    cluster.nodes.iter().for_each(|it| assert_eq!(it.say("MGET a b"), "2 2"));
    assert_eq!(node.get("/v1/cluster")["cluster"], id);
    node.expect(&["recover", "--unsafe"], 3, &["not needed"]);
}

#[test]
fn an_interrupted_recovery_of_the_system_shard_and_from_a_backup_is_repeated() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 1, &["shards.voters=1", "shards.count=4"]);
    await_steady(&cluster, 4);
    for _ in 0..3 {
        cluster.join(&["--backup-location", &backups.location, "--set=shards.voters=1"]);
    }
    await_votes(&cluster);
    move_replica(&cluster, "4096", 0, 1);
    move_replica(&cluster, "8192", 0, 2);
    cluster.wait_for("the old replicas to go", |it| replicas_in(&it.nodes[0]) == 2);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 1 c 1 d 1"), "OK");
    backups.create(&cluster.nodes[0]);
    let mut lost = cluster.nodes.split_off(2);
    lost.iter_mut().for_each(Node::kill);
    play(&mut cluster.nodes[0].client().unwrap(), "INCR b → 2 \n INCR c → 2");
    cluster.nodes[0].expect(&["recover"], 3, &["system shard", "shard 8192", "from backup"]);

    // A file in place of the scratch directory fails the recovery after the lost nodes are expelled.
    let obstacles = Vec::from_iter(cluster.nodes.iter().map(|it| it.dir().join("life-1/recovery")));
    obstacles.iter().for_each(|path| std::fs::write(path, "").unwrap());
    cluster.nodes[0].expect(&["recover", "--unsafe"], 3, &["incomplete"]);
    obstacles.iter().for_each(|path| std::fs::remove_file(path).unwrap());
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    bring_back(&mut lost);
    await_reply(&cluster.nodes[1], "GET b", "2");

    cluster.nodes[1].expect(&["recover", "--unsafe"], 0, &["system shard", "from backup"]);
    await_steady(&cluster, 4);
    let script = "INCR d → 2 \n MGET a b c d → 1 2 2 2 \n DBSIZE → 4 \n ACL SETUSER ann on → OK";
    play(&mut cluster.nodes[1].client().unwrap(), script);
    assert_eq!(cluster.members(), 2);
    backups.create(&cluster.nodes[0]);
    drop(cluster);
    await_reply(&backups.found("restored", &[]).nodes[0], "MGET a b c d", "1 2 2 2");
}

#[test]
fn an_outdated_survivor_supplies_a_missed_child_unless_the_newer_archive_is_chosen() {
    let backups = Backups::new();
    let mut cluster = with_a_spare(&["--backup-location", &backups.location]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 1 c 1"), "OK");
    backups.create(&cluster.nodes[0]);
    play(&mut cluster.nodes[2].client().unwrap(), "MGET a b c → 1 1 1 \n SAVE → OK");
    cluster.nodes[2].kill();
    cluster.wait_for("the split", |it| it.nodes[3].cli(&["split", "--at", "4096"]).0 == 0);
    await_reply(&cluster.nodes[3], "MSET a 2 b 2 c 2", "OK");
    await_archives(&cluster);
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    cluster.nodes[2].restart();

    let node = &cluster.nodes[3];
    until("the preview", || {
        let preview = node.cli(&["recover"]).1;
        preview.contains("missed the split") && preview.contains("--from-backup 8192 loses less")
    });
    node.expect(&["recover", "--unsafe", "--from-backup", "8192"], 0, &["from backup"]);
    play(&mut node.client().unwrap(), "MGET a b c → 2 1 1 \n DBSIZE → 3 \n INCR c → 2");
}

/// Appends an uncommitted split to a stopped node's log of shard 0, at an index that the other nodes do not reach.
fn append_split(node: &Node, at: u16) {
    let (wal, found) = Wal::open(&node.dir().join("life-1/log"), WalOptions::default()).unwrap();
    let shard = ShardId::from_slot(0);
    let LogId { leader_id, index: last } = found[&shard].last.unwrap();
    let blank = |index| Entry { log_id: LogId { leader_id, index }, payload: Payload::Blank };
    let mut entries = Vec::from_iter((last + 1..last + 5000).map(blank));
    entries.last_mut().unwrap().payload = Payload::Normal(split::entry(at).into());
    let mut log = wal.shard(shard, None);
    let append = RaftLogStorageExt::<Types<Keyspace>>::blocking_append(&mut log, entries);
    tokio::runtime::Runtime::new().unwrap().block_on(append).unwrap();
    wal.close();
}

/// The survivor of shard 0 has logged a split at slot `at`. The shard really split at 4096, and that child is healthy.
fn recover_with_an_overwritten_split(at: u16) {
    let mut cluster = with_a_spare(&[]);
    cluster.join(&[]);
    await_votes(&cluster);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 1 c 1"), "OK");
    play(&mut cluster.nodes[2].client().unwrap(), "MGET a b c → 1 1 1 \n SAVE → OK");
    cluster.nodes[2].kill();
    append_split(&cluster.nodes[2], at);
    cluster.wait_for("the split", |it| it.nodes[0].cli(&["split", "--at", "4096"]).0 == 0);
    move_replica(&cluster, "4096", 2, 4);
    move_replica(&cluster, "0", 1, 3);
    cluster.wait_for("the old replica to go", |it| replicas_in(&it.nodes[1]) == 2);
    await_reply(&cluster.nodes[0], "SET c 2", "OK");
    [3, 0].into_iter().for_each(|lost| cluster.nodes.remove(lost).kill());
    cluster.nodes[1].restart();
    cluster.wait_for("the survivors", |it| it.nodes.iter().all(|it| it.say("GET a") == "1"));

    cluster.nodes[0].expect(&["recover", "--unsafe"], 0, &["shard 0 (slots 0-4095)"]);
    let votes = |node: &Node| [0, 4096, 8192].map(|first| of_shard(node, "votes", first));
    cluster.wait_for("full replication", |it| {
        it.nodes.iter().all(|it| votes(it) == [Some(1.0); 3] && replicas_in(it) == 3)
    });
    await_steady(&cluster, 3);
    cluster.assert_equal_digests();
    cluster.nodes.iter().for_each(|it| assert_eq!(it.say("MGET a b c"), "1 1 2"));
}

#[test]
fn an_overwritten_split_creates_no_outdated_replica_of_a_healthy_child() {
    recover_with_an_overwritten_split(4096);
}

#[test]
fn an_overwritten_split_creates_no_shard_inside_a_healthy_child() {
    recover_with_an_overwritten_split(6000);
}

#[test]
fn shards_without_any_source_are_discarded_only_on_request() {
    let mut cluster = with_a_bystander();
    assert_eq!(cluster.nodes[1].say("MSET a 5 b 5"), "OK");
    cluster.nodes.remove(0).kill();
    let (node, all) = (&mut cluster.nodes[0], "0,4096,8192,12288");
    node.expect(&["recover", "--unsafe"], 3, &["needs a backup", all]);
    node.expect(&["recover", "--unsafe", "--discard", all], 0, &["starts empty"]);
    play(&mut node.client().unwrap(), "DBSIZE → 0 \n INCR a → 1 \n INCR b → 1");
    node.kill();
    node.restart();
    await_reply(node, "MGET a b", "1 1");
}
