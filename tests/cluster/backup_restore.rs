//! Restores onto several nodes, consistent restores, and locations that are not shared.

use std::path::PathBuf;

use super::backup::{Backups, warns};
use super::backup_archives::await_archives;
use super::backup_shards::start;
use super::shards::{QUARTERS, await_steady, await_votes, play, replicas_in};
use crate::processes::{Cluster, Node, until};

fn restore_part(backups: &Backups, name: &str, part: &str, args: &[&str]) -> PathBuf {
    let dir = backups.path(name);
    let args = [&["--part", part, "--data-dir", &dir], args].concat();
    backups.read("restore", &args, 0, &[&format!("restoring part {part} of restore")]);
    dir.into()
}

fn await_consistent(backups: &Backups, cluster: &Cluster, words: &str) {
    until("the watermarks", || {
        await_archives(cluster);
        backups.read("verify", &["--consistent"], 0, &[]).contains(words)
    });
}

#[track_caller]
fn assert_refused(dir: PathBuf, args: &[&str], reason: &str) {
    let mut node = Node::new(dir, args);
    node.spawn();
    until("the node to exit", || node.has_ended());
    assert!(node.log().contains(reason), "{}", node.log());
}

#[test]
fn parts_are_restored_on_separate_nodes_and_then_replicated() {
    let backups = Backups::new();
    let old = start(&backups, 1, &["shards.count=2"]);
    await_steady(&old, 2);
    let node = &old.nodes[0];
    assert_eq!(node.say("MSET a 1 b 1 c 1 d 1"), "OK");
    backups.create(node);
    node.expect(&["split", "--shards", "4"], 0, &[]);
    assert_eq!(node.say("ACL SETUSER ann on nopass ~* +@all -del"), "OK");
    QUARTERS.iter().for_each(|key| assert_eq!(node.say(&format!("INCR {key}")), "2"));
    await_archives(&old);
    drop(old);

    let unused = backups.path("unused");
    backups.read("restore", &["--part", "1/5", "--data-dir", &unused], 1, &["at most 4 parts"]);
    let [first, second, third] =
        [1, 2, 3].map(|it| restore_part(&backups, &format!("r{it}"), &format!("{it}/3"), &[]));
    assert_refused(second.clone(), &[], "--join");
    let mut cluster = Cluster::empty();
    cluster.nodes.push(Node::start_in(first, &["--set", "shards.voters=2"]));
    let address = cluster.nodes[0].address();
    let args = ["--join", &address, "--set", "shards.voters=2"];
    let older = restore_part(&backups, "older", "2/3", &["--backup", &backups.verified()[0]]);
    assert_refused(older, &args, "was not started from that restore");

    cluster.nodes.push(Node::start_in(second, &args));
    cluster.nodes[1].kill();
    cluster.nodes[1].restart();
    until("two parts", || warns(&cluster.nodes[0], "waiting for part 3/3,"));
    assert_ne!(cluster.nodes[0].get("/v1/cluster")["health"], "healthy");
    cluster.nodes.push(Node::start_in(third, &args));
    cluster.wait_for("all replicas", |it| it.nodes.iter().map(replicas_in).sum::<usize>() == 8);
    await_steady(&cluster, 4);
    cluster.await_health();
    until("no seeds", || cluster.nodes.iter().all(|it| !it.dir().join("SEED").exists()));
    let mut ann = cluster.nodes[2].client().unwrap();
    play(&mut ann, "AUTH ann x → OK \n DBSIZE → 4");
    for key in QUARTERS {
        play(&mut ann, &format!("INCR {key} → 3 \n DEL {key} → NOPERM"));
    }
    cluster.assert_equal_digests();
}

#[test]
fn a_part_that_was_restored_twice_starts_once() {
    let backups = Backups::new();
    let old = start(&backups, 1, &["shards.count=2"]);
    await_steady(&old, 2);
    backups.create(&old.nodes[0]);
    drop(old);
    let setting = ["--set", "shards.voters=1"];
    let first = Node::start_in(restore_part(&backups, "r1", "1/2", &[]), &setting);
    let address = first.address();
    let args = ["--join", &address, setting[0], setting[1]];
    let both = ["r2", "r3"].map(|it| Node::start_in(restore_part(&backups, it, "2/2", &[]), &args));
    until("no seeds", || both.iter().all(|it| !it.dir().join("SEED").exists()));
    assert_eq!(both.iter().filter(|it| it.log().contains("started the shards of")).count(), 1);
    until("both shards", || first.say("MSET a 1 b 1") == "OK");
}

#[test]
fn watermarks_of_idle_shards_decide_the_consistent_time() {
    let backups = Backups::new();
    let cluster = start(&backups, 1, &["shards.count=2"]);
    await_steady(&cluster, 2);
    let node = &cluster.nodes[0];
    backups.create(node);
    assert_eq!(node.say("SET a 1"), "OK");
    await_consistent(&backups, &cluster, " 1 keys");
    let said = backups.read("verify", &[], 0, &[" 1 keys"]);
    assert!(!said.contains("warning") && !said.contains("as of"), "{said}");

    // The location ends up as if the node had failed between a segment and its watermarks.
    let object = backups.objects("watermarks")[0].with_file_name("1");
    let earlier = std::fs::read(&object).unwrap();
    assert_eq!(node.say("SET d 1"), "OK");
    await_archives(&cluster);
    drop(cluster);
    std::fs::write(object, earlier).unwrap();
    backups.read("verify", &[], 0, &[" 2 keys", "different times", "slots 0 to 8191: as of"]);
    let omitted = "slots 8192 to 16383: omitted 1 archived";
    backups.read("verify", &["--consistent"], 0, &[" 1 keys", omitted]);
}

#[test]
fn another_voter_confirms_the_watermarks_of_an_idle_shard() {
    let backups = Backups::new();
    let cluster = start(&backups, 2, &[]);
    let node = &cluster.nodes[0];
    node.expect(&["split", "--shards", "2"], 0, &[]);
    await_steady(&cluster, 2);
    backups.create(node);
    assert_eq!(node.say("SET a 1"), "OK");
    await_consistent(&backups, &cluster, " 1 keys");
}

#[test]
fn a_location_that_is_not_shared_is_reported() {
    let (backups, other) = (Backups::new(), Backups::new());
    let mut cluster = start(&backups, 1, &[]);
    cluster.join(&["--backup-location", &other.location]);
    await_votes(&cluster);
    backups.ask(&cluster.nodes[0], &["create"], 0, &["is verified", "is not shared with node"]);
    until("a warning", || warns(&cluster.nodes[0], "is not shared"));
}
