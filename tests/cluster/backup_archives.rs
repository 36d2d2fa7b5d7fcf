//! The logs of shards are archived over splits, moves and failovers, and restored to any moment.

use std::time::{Duration, Instant};

use talus::backup::time_text;
use talus::clock::wall_clock_ms;

use super::backup::{Backups, fill, metric, state, warns};
use super::backup_shards::start;
use super::shards::{QUARTERS, await_steady, await_votes};
use crate::processes::{Cluster, Node, until};

/// Waits until all that the running nodes have applied is archived.
pub fn await_archives(cluster: &Cluster) {
    let begun = Instant::now();
    for node in cluster.nodes.iter().filter(|node| node.client().is_ok()) {
        until("the archives", || {
            let waited = begun.elapsed().as_secs_f64() - 0.01;
            metric(node, "backup_archive_age_seconds").is_some_and(|age| age < waited)
        });
    }
}

/// Counts in each quarter of the slots, so that an entry which is lost or applied twice shows. Returns a moment after it.
fn count(node: &Node, to: u32) -> String {
    for key in QUARTERS {
        assert_eq!(node.say(&format!("INCR {key}")), to.to_string());
    }
    moment()
}

/// One that is after all writes so far, and before all to come.
fn moment() -> String {
    std::thread::sleep(Duration::from_millis(20));
    let moment = time_text(wall_clock_ms());
    std::thread::sleep(Duration::from_millis(20));
    moment
}

/// The counters in a cluster that is founded with what these options restore.
fn restored(backups: &Backups, args: &[&str]) -> [String; 4] {
    let cluster = backups.found(&format!("restored{}", rand::random::<u32>()), args);
    QUARTERS.map(|key| cluster.nodes[0].say(&format!("GET {key}")))
}

#[test]
fn a_backup_from_before_all_splits_leads_to_any_moment_after_them() {
    let backups = Backups::new();
    let cluster = start(&backups, 1, &[]);
    let node = &cluster.nodes[0];
    backups.create(node);
    let unsplit = count(node, 1);
    let (index, digest) = state(node);
    node.expect(&["split", "--shards", "2"], 0, &[]);
    let halves = count(node, 2);
    node.expect(&["split", "--shards", "4"], 0, &[]);
    let quarters = count(node, 3);
    assert_eq!(node.say("ACL SETUSER late on"), "OK");
    count(node, 4);
    let before_one = moment();
    assert_eq!(node.say("INCR a"), "5");
    await_archives(&cluster);
    assert!(!warns(node, "archive"));

    assert_eq!(restored(&backups, &[]), ["4", "4", "4", "5"]);
    for (moment, all) in [(&unsplit, "1"), (&halves, "2"), (&quarters, "3"), (&before_one, "4")] {
        assert_eq!(restored(&backups, &["--to-time", moment]), [all; 4]);
    }
    let said = backups.read("verify", &["--to-time", &before_one], 0, &["4 shards", " 4 keys"]);
    assert!(!said.contains("slots 12288"), "{said}");
    let later = time_text(wall_clock_ms() + 3_600_000);
    backups.read("verify", &["--to-time", &later], 1, &["no entry that is later"]);

    backups.read("verify", &["--to-index", &index], 0, &[&digest]);
    let listed = backups.read("list", &[], 0, &["sharded cluster with --to-time"]);
    let last = listed.split(" can be restored").next().unwrap().rsplit(' ').next().unwrap();
    backups.read("verify", &["--to-index", last], 0, &[" 4 keys"]);
    let split = (last.parse::<u64>().unwrap() + 1).to_string();
    backups.read("verify", &["--to-index", &split], 1, &["each shard has its own log"]);

    assert_eq!(node.say("FLUSHALL"), "OK");
    await_archives(&cluster);
    backups.read("verify", &[], 0, &[" 0 keys"]);
    backups.read("verify", &["--before-flush"], 0, &["4 shards just before the flush", " 4 keys"]);
    let founded = backups.found("restored", &["--to-time", &before_one]);
    await_steady(&founded, 4);
    assert!(founded.nodes[0].say("ACL USERS").contains("late"));
}

#[test]
fn the_only_replica_of_a_shard_moves_and_leaves_no_gap() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 1, &["shards.voters=1", "shards.count=2"]);
    await_steady(&cluster, 2);
    cluster.join(&["--backup-location", &backups.location, "--set", "shards.voters=1"]);
    await_votes(&cluster);
    let (node, ids) = (&cluster.nodes[0], [0, 1].map(|at| cluster.id(at).to_string()));
    backups.create(node);
    node.expect(&["split", "--shards", "4"], 0, &[]);
    let mut moments = Vec::new();
    for (to, (slot, from)) in (1..).zip([("4096", 0), ("8192", 0), ("4096", 1)]) {
        moments.push(count(node, to));
        node.expect(&["move", slot, "--from", &ids[from], "--to", &ids[1 - from]], 0, &[]);
    }
    backups.fail_during(|| {
        count(node, 4);
        node.expect(&["move", "0", "--from", &ids[0], "--to", &ids[1], "--no-wait"], 0, &[]);
        // Longer than a move takes, but not as long as it waits for the archive.
        std::thread::sleep(Duration::from_secs(4));
    });
    await_steady(&cluster, 4);
    await_archives(&cluster);
    assert!(backups.objects("gaps").is_empty());
    drop(cluster);
    assert_eq!(restored(&backups, &[]), ["4"; 4]);
    assert_eq!(restored(&backups, &["--to-time", &moments[1]]), ["2"; 4]);
}

#[test]
fn archives_outlast_a_leader_are_pruned_and_a_missing_segment_is_refused() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 3, &["backup.keep=1"]);
    cluster.nodes[0].expect(&["split", "--shards", "4"], 0, &[]);
    backups.create(&cluster.nodes[0]);
    let pruned = count(&cluster.nodes[0], 1);
    await_archives(&cluster);
    let old = backups.objects("shards/8192/log");
    backups.create(&cluster.nodes[0]);
    assert!(!old.is_empty() && old.iter().all(|segment| !segment.exists()));
    backups.read("verify", &["--to-time", &pruned], 1, &["no backup is early enough"]);

    let early = count(&cluster.nodes[0], 2);
    let leader = cluster.await_leader();
    cluster.nodes[leader].kill();
    let node = &cluster.nodes[(leader + 1) % 3];
    for key in QUARTERS {
        until("a leader", || node.say(&format!("SET {{{key}}}other 1")) == "OK");
    }
    await_archives(&cluster);
    let (whole, late) = (backups.objects("shards/8192/log"), count(node, 3));
    count(node, 4);
    await_archives(&cluster);
    drop(cluster);
    assert_eq!(restored(&backups, &[]), ["4"; 4]);
    backups.read("verify", &["--to-index", "1000000"], 1, &["each shard has its own log"]);

    let lost = backups.objects("shards/8192/log").into_iter().filter(|it| !whole.contains(it));
    lost.for_each(|segment| std::fs::remove_file(segment).unwrap());
    for args in [&[][..], &["--to-time", &late]] {
        backups.read("verify", args, 1, &["the archive of the shard from slot 8192 reaches"]);
    }
    assert_eq!(restored(&backups, &["--to-time", &early]), ["2"; 4]);
    std::fs::remove_dir_all(whole[0].ancestors().nth(2).unwrap()).unwrap();
    backups.read("verify", &[], 0, &["slots 8192 to 12287: as of"]);
}

/// One node that keeps 4 MB of log for the archive, which is up to date.
fn with_a_short_log(backups: &Backups, shards: usize) -> Cluster {
    let short = ["log_segment_bytes", "log_keep_bytes", "snapshot_log_bytes"];
    let [a, b, c] = short.map(|name| format!("raft.{name}=1mb"));
    let cluster = start(backups, 1, &[&format!("shards.count={shards}"), &a, &b, &c]);
    await_steady(&cluster, shards);
    backups.create(&cluster.nodes[0]);
    await_archives(&cluster);
    cluster
}

#[test]
fn one_shard_keeps_as_much_log_for_the_archive_as_all_together() {
    let backups = Backups::new();
    let cluster = with_a_short_log(&backups, 4);
    let node = &cluster.nodes[0];
    let fill_unarchived = |keys: &[&str]| {
        backups.fail_during(|| {
            keys.iter().for_each(|key| fill(node, &format!("{{{key}}}"), 25));
            // Longer than the log takes to be purged.
            std::thread::sleep(Duration::from_secs(4));
        });
        await_archives(&cluster);
    };
    fill_unarchived(&QUARTERS[..1]);
    assert!(backups.objects("gaps").is_empty());
    fill_unarchived(&QUARTERS);
    assert!(!backups.objects("gaps").is_empty());
}

#[test]
fn idle_shards_stay_archived_in_an_outage_and_a_gap_in_one_is_told() {
    let backups = Backups::new();
    let cluster = with_a_short_log(&backups, 2);
    let node = &cluster.nodes[0];
    backups.fail_during(|| {
        // Only the watermarks fail, which does not delay the archives.
        await_archives(&cluster);
        fill(node, "{a}", 100);
        until("a warning", || warns(node, "cannot use the backup location"));
        until("the age", || metric(node, "backup_archive_age_seconds") > Some(6.0));
    });
    until("word of the gap", || warns(node, "of the shard from slot 8192 has a gap"));
    backups.read("verify", &[], 1, &["the archive of the shard from slot 8192 reaches"]);
    backups.ask(node, &["schedule", "--every", "1day"], 0, &[]);
    until("a backup", || backups.verified().len() == 2);
    until("no warning", || !warns(node, "has a gap"));
    let said = backups.read("verify", &[], 0, &["100 keys"]);
    assert!(!said.contains("slots 8192"), "{said}");
}

#[test]
fn shards_add_nothing_to_a_folder_that_has_lost_its_backups() {
    let backups = Backups::new();
    let cluster = with_a_short_log(&backups, 2);
    // The node keeps writing watermarks, so the directory has to go in one step.
    std::fs::rename(&backups.location, backups.path("moved")).unwrap();
    std::fs::create_dir_all(&backups.location).unwrap();
    count(&cluster.nodes[0], 1);
    until("no archive", || metric(&cluster.nodes[0], "backup_archive_age_seconds").is_none());
    assert!(backups.objects("shards").is_empty());
}

#[test]
fn one_shard_that_is_set_back_stops_the_archives_of_all() {
    let backups = Backups::new();
    let mut cluster = start(&backups, 1, &["shards.count=2"]);
    await_steady(&cluster, 2);
    backups.create(&cluster.nodes[0]);
    await_archives(&cluster);
    let (older, node) = (tempfile::tempdir().unwrap(), &mut cluster.nodes[0]);
    let older = older.path().join("older");
    // A restart would write to the system shard, too.
    node.freeze();
    let mut copy = std::process::Command::new("cp");
    assert!(copy.arg("-r").arg(node.dir()).arg(&older).status().unwrap().success());
    node.thaw();
    (0..20).for_each(|key| assert_eq!(node.say(&format!("SET {{a}}future{key} 1")), "OK"));
    await_archives(&cluster);
    drop(cluster);

    let node =
        Node::start_in(older, &["--backup-location", &backups.location, "--original-is-gone"]);
    for writes in [0, 40] {
        (0..writes).for_each(|key| drop(node.say(&format!("MSET {{a}}{key} 1 {{b}}{key} 1"))));
        until("a warning", || warns(&node, "another history"));
        backups.ask(&node, &["create"], 1, &["another history"]);
    }
    std::thread::sleep(Duration::from_secs(5));
    backups.read("verify", &[], 0, &[" 20 keys"]);
}
