//! A full disk is a state that passes. Settings are the defaults, unless a test is about one.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use jepsen::cluster::disk::{Store, cut_power};
use needs::needs;
use resp::Reply;
use rustix::fs::{FallocateFlags, fallocate};

use super::Machines;
use crate::load::{Tally, assert_found};
use crate::processes::{Node, PATIENCE, url_at};

const MEGABYTES: u64 = 365;

fn is_refusal(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if error.to_string().starts_with("MISCONF the disk is full"))
}

/// Writes values that do not compress, up to so many or until a second brings nothing but refusals.
fn write(node: &Node, name: &str, count: usize) -> Tally {
    let (mut client, mut value) = (node.client().unwrap(), vec![0; 60_000]);
    let (mut tally, mut written) = (Tally::default(), Instant::now());
    for key in (0..count).map(|number| format!("{name}:{number}")) {
        rand::fill(&mut value);
        let reply = client.request(&[b"SET", key.as_bytes(), &value]).unwrap();
        if reply == Reply::OK {
            written = Instant::now();
            tally.acknowledged.push(key);
        } else if written.elapsed() < Duration::from_secs(1) {
            assert!(is_refusal(&reply), "{reply:?}");
            tally.refused.push(key);
        } else {
            break;
        }
    }
    tally
}

/// Takes all that is left, as another program might.
fn take_the_rest(disk: &Store) -> PathBuf {
    let path = disk.path().join("lost+found/filler");
    let file = std::fs::File::create(&path).unwrap();
    fallocate(file, FallocateFlags::empty(), 0, MEGABYTES << 20).unwrap_err();
    path
}

fn take_all_but(disk: &Store, bytes: u64) -> PathBuf {
    let path = disk.path().join("lost+found/filler");
    let file = std::fs::File::create(&path).unwrap();
    fallocate(file, FallocateFlags::empty(), 0, disk.free_bytes() - bytes).unwrap();
    path
}

/// Takes the rest once there is `less_than` so much, or soon anyway, and whatever becomes free, until `work` is done.
fn while_all_is_taken(disk: &Store, less_than: u64, work: impl FnOnce() + Send) {
    let (path, begun) = (disk.path().join("lost+found/filler"), Instant::now());
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        let file = std::fs::File::create(&path).unwrap();
        while !work.is_finished() {
            if disk.free_bytes() < less_than || begun.elapsed() > Duration::from_secs(2) {
                fallocate(&file, FallocateFlags::empty(), 0, MEGABYTES << 20).unwrap_err();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    std::fs::remove_file(path).unwrap();
}

fn await_room(machines: &Machines) {
    let is_served = |node: &Node| node.ask(&["SET", "room", "again"]) == Reply::OK;
    let took = machines.cluster.wait_for("room", |c| c.nodes.iter().all(is_served));
    println!("room after {took:?}");
}

#[needs(disks)]
#[test]
fn a_cluster_that_fills_its_disks_reads_and_deletes_and_then_writes_again() {
    let machines = Machines::with(3, MEGABYTES, &[]);
    let node = &machines.cluster.nodes[1];
    let first = write(node, "first", usize::MAX);
    println!("{} values fit", first.acknowledged.len());
    assert!(first.acknowledged.len() > 700);
    assert_found(&node.address(), std::slice::from_ref(&first));
    for keys in first.acknowledged[100..].chunks(100) {
        let request = Vec::from_iter(["DEL"].into_iter().chain(keys.iter().map(String::as_str)));
        assert_eq!(node.ask(&request), Reply::Integer(keys.len() as i64));
    }
    machines.cluster.wait_for("room", |_| write(node, "second", 300).refused.is_empty());
    machines.cluster.await_health();
    machines.cluster.assert_equal_digests();
}

#[needs(disks)]
#[test]
fn a_node_starts_on_a_disk_without_a_free_byte() {
    let mut machines = Machines::with(1, MEGABYTES, &[]);
    let node = &mut machines.cluster.nodes[0];
    let tally = write(node, "first", usize::MAX);
    node.kill();
    take_the_rest(&machines.disks[0]);
    node.restart();
    assert_found(&node.address(), &[tally]);
    assert!(is_refusal(&node.ask(&["SET", "k", "v"])));
    assert!(node.info("cmdstat_set").contains("rejected_calls=1,"));
    assert!(is_refusal(&node.ask(&["EVAL", "return redis.pcall('SET', 'k', 'v')", "0"])));
    assert_eq!(node.ask(&["FLUSHALL"]), Reply::OK);
    await_room(&machines);
}

#[needs(disks)]
#[test]
fn one_full_disk_stops_nobody_else() {
    let machines = Machines::with(3, MEGABYTES, &[]);
    let (cluster, nodes) = (&machines.cluster, machines.by_role());
    let other = &cluster.nodes[nodes[1]];
    let filler = take_the_rest(&machines.disks[nodes[0]]);
    cluster.wait_for("it to hand over", |c| c.leader().is_some_and(|it| it != nodes[0]));
    assert!(other.cli(&["status"]).1.contains("is full"));
    assert_eq!(write(other, "meanwhile", 700).acknowledged.len(), 700);
    std::fs::remove_file(filler).unwrap();
    cluster
        .wait_for("it to catch up", |c| c.nodes[nodes[0]].ask(&["DBSIZE"]) == Reply::Integer(700));
    await_room(&machines);
    cluster.assert_equal_digests();
}

#[needs(disks)]
#[test]
fn a_follower_without_a_reserve_takes_no_more_than_fits() {
    let machines = Machines::with(3, MEGABYTES, &["--set=storage.disk_reserve_bytes=0"]);
    // Who has led has greeted all others. Without a free byte it could not write their starts down, and would not learn
    // that they have room.
    let (cluster, nodes) = (&machines.cluster, machines.by_role());
    let (full, leader) = (&cluster.nodes[nodes[0]], &cluster.nodes[nodes[1]]);
    let to = cluster.id(nodes[1]).to_string();
    cluster.wait_for("it to hand over", |_| full.cli(&["transfer", &to]).0 == 0);
    cluster.await_health();
    let is_ready = || ureq::get(url_at(full.port, "/health/ready")).call().is_ok();
    cluster.wait_for("it to be ready", |_| is_ready());
    let filler = take_the_rest(&machines.disks[nodes[0]]);
    cluster.wait_for("it to say so", |_| !is_ready());
    assert_eq!(write(leader, "meanwhile", 300).acknowledged.len(), 300);
    std::fs::remove_file(filler).unwrap();
    cluster.wait_for("it to catch up", |_| full.ask(&["DBSIZE"]) == Reply::Integer(300));
}

/// Deletes some of the keys: from then on they must not be found. Others get a deadline, which rewrites their values:
/// a flush of a few bytes may fit even on a full disk.
fn delete_some(node: &Node, tally: &mut Tally) {
    for key in tally.acknowledged.iter().rev().take(30) {
        assert_eq!(node.ask(&["EXPIRE", key, "3600"]), Reply::Integer(1));
    }
    for key in tally.acknowledged.drain(..20) {
        assert_eq!(node.ask(&["DEL", &key]), Reply::Integer(1));
        tally.refused.push(key);
    }
}

/// The only node ends its compaction, takes a snapshot and writes again; then it loses power, and nothing else.
fn assert_recovers(machines: &mut Machines, tally: Tally) {
    await_room(machines);
    let (cluster, node) = (&machines.cluster, &machines.cluster.nodes[0]);
    cluster.wait_for("the compaction", |_| node.number("store_compacting") == 0);
    cluster.wait_for("a snapshot", |_| node.ask(&["SAVE"]) == Reply::OK);
    await_room(machines);
    let tallies = [tally, write(node, "after", 20)];
    let digest = node.ask(&["DEBUG", "DIGEST"]);
    cut_power(machines.disks.iter().map(Store::path)).unwrap();
    machines.cluster.nodes[0].kill();
    machines.disks[0].power_on().unwrap();
    let node = &mut machines.cluster.nodes[0];
    node.restart();
    assert_found(&node.address(), &tallies);
    assert_eq!(node.ask(&["DEBUG", "DIGEST"]), digest);
}

#[needs(disks)]
#[test]
fn flushes_and_snapshots_that_find_no_room_wait_for_it() {
    let mut machines = Machines::with(1, MEGABYTES, &[]);
    let (cluster, disk) = (&machines.cluster, &machines.disks[0]);
    let node = &cluster.nodes[0];
    let says = |text| cluster.wait_for(text, |_| node.log().contains(text));
    let mut tally = write(node, "first", 300);
    assert_eq!(node.ask(&["SAVE"]), Reply::OK);
    while_all_is_taken(disk, u64::MAX, || {
        says("released the reserve file");
        cluster.wait_for("it to be taken", |_| disk.free_bytes() == 0);
        delete_some(node, &mut tally);
        assert!(!node.ask(&["BGSAVE"]).is_error());
        // By whether its directory could still be made.
        let outcomes = ["not enough disk space for a snapshot", "RocksDB writes are blocked"];
        cluster.wait_for("an attempt", |_| outcomes.iter().any(|it| node.log().contains(it)));
        assert_eq!(node.ask(&["COMPACT"]), Reply::OK);
        says("RocksDB writes are blocked");
        delete_some(node, &mut tally);
        assert!(is_refusal(&node.ask(&["SET", "k", "v"])));
        assert_found(&node.address(), std::slice::from_ref(&tally));
    });
    assert_recovers(&mut machines, tally);
}

#[needs(disks)]
#[test]
fn a_node_that_waits_for_room_can_be_stopped() {
    let mut machines = Machines::with(1, MEGABYTES, &[]);
    let (cluster, disk) = (&mut machines.cluster, &machines.disks[0]);
    let mut tally = write(&cluster.nodes[0], "first", 50);
    while_all_is_taken(disk, u64::MAX, || {
        let node = &cluster.nodes[0];
        let says = |text| cluster.wait_for(text, |_| node.log().contains(text));
        says("released the reserve file");
        cluster.wait_for("it to be taken", |_| disk.free_bytes() == 0);
        delete_some(node, &mut tally);
        assert_eq!(node.ask(&["COMPACT"]), Reply::OK);
        says("RocksDB writes are blocked");
        assert_eq!(cluster.nodes[0].stop(), Some(0));
    });
    cluster.nodes[0].restart();
    assert_found(&cluster.nodes[0].address(), &[tally]);
}

#[needs(disks)]
#[test]
fn a_compaction_that_loses_its_room_is_tried_again() {
    let mut machines = Machines::with(1, MEGABYTES, &[]);
    let (node, disk) = (&machines.cluster.nodes[0], &machines.disks[0]);
    let mut tally = write(node, "first", 1000);
    delete_some(node, &mut tally);
    assert_eq!(node.ask(&["SAVE"]), Reply::OK);
    // As soon as it has begun its first file.
    while_all_is_taken(disk, disk.free_bytes() - (4 << 20), || {
        assert_eq!(node.ask(&["COMPACT"]), Reply::OK);
        std::thread::sleep(Duration::from_secs(3));
        delete_some(node, &mut tally);
        assert_found(&node.address(), std::slice::from_ref(&tally));
    });
    assert_recovers(&mut machines, tally);
}

/// Has the log of a node need another file. Requests that add nothing are taken on any disk, and the last one waits.
fn fill_log(node: &Node) {
    let (mut client, key) = (node.client().unwrap(), b"{b}".repeat(17_000));
    let (begun, said) = (Instant::now(), node.log().len());
    while !node.log()[said..].contains("Raft log writes are blocked") {
        assert!(begun.elapsed() < PATIENCE, "the log has room");
        client.request(&[b"DEL", &key[..]]).unwrap();
    }
}

const WITHOUT_RESERVE: [&str; 2] =
    ["--set=storage.disk_reserve_bytes=0", "--set=raft.write_timeout_ms=1000"];

/// Three nodes that are all short of room, so that the leader does not hand over in good time.
fn short_of_room() -> Machines {
    let machines = Machines::with(3, MEGABYTES, &WITHOUT_RESERVE);
    let cluster = &machines.cluster;
    for node in &cluster.nodes {
        assert_eq!(node.say("CONFIG SET storage.disk_free_min 360mb"), "OK");
    }
    cluster
        .wait_for("refusals", |c| c.nodes.iter().all(|it| is_refusal(&it.ask(&["SET", "k", "v"]))));
    machines
}

#[needs(disks)]
#[test]
fn a_leader_whose_log_gets_no_file_keeps_nobody_from_deleting() {
    let machines = short_of_room();
    let (cluster, nodes) = (&machines.cluster, machines.by_role());
    let (full, other) = (&cluster.nodes[nodes[0]], &cluster.nodes[nodes[1]]);
    while_all_is_taken(&machines.disks[nodes[0]], u64::MAX, || {
        fill_log(full);
        cluster.wait_for("a deletion", |_| other.ask(&["DEL", "k"]) == Reply::Integer(0));
    });
    cluster.wait_for("it to go on", |_| full.ask(&["DEL", "k"]) == Reply::Integer(0));
    // A write is forwarded; only a read waits until the node has caught up.
    cluster.wait_for("it to catch up", |_| !full.ask(&["GET", "k"]).is_error());
    cluster.assert_equal_digests();
}

#[needs(disks)]
#[test]
fn a_member_whose_log_gets_no_file_can_be_stopped() {
    let machines = short_of_room();
    stop_without_log(machines.by_role()[0], machines);
}

#[needs(disks)]
#[test]
fn a_leader_of_a_shard_whose_log_gets_no_file_can_be_stopped() {
    let machines = short_of_room();
    machines.cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    // A follower would refuse the entries that are to fill its log.
    let leads = |node: &Node| node.metric("talus_shard_leads{shard=\"0\"}") == Some(1.0);
    machines.cluster.wait_for("a leader", |c| c.nodes.iter().any(leads));
    stop_without_log(machines.cluster.nodes.iter().position(leads).unwrap(), machines);
}

fn stop_without_log(leader: usize, mut machines: Machines) {
    let (other, cluster) = ((leader + 1) % 3, &mut machines.cluster);
    while_all_is_taken(&machines.disks[leader], u64::MAX, || {
        fill_log(&cluster.nodes[leader]);
        cluster.wait_for("a deletion", |c| !c.nodes[other].ask(&["DEL", "b"]).is_error());
        let full = &mut cluster.nodes[leader];
        assert_eq!(full.stop(), Some(0), "{}", full.log());
        assert!(!full.log().contains("Raft did not stop in time"), "{}", full.log());
    });
}

#[needs(disks)]
#[test]
fn a_log_that_gets_no_file_waits_for_one_and_can_be_stopped() {
    let mut machines = Machines::with(1, MEGABYTES, &WITHOUT_RESERVE);
    let tally = write(&machines.cluster.nodes[0], "first", 20);
    while_all_is_taken(&machines.disks[0], u64::MAX, || {
        let node = &machines.cluster.nodes[0];
        fill_log(node);
        assert_found(&node.address(), std::slice::from_ref(&tally));
    });
    assert_recovers(&mut machines, tally);
    let node = &mut machines.cluster.nodes[0];
    let tally = write(node, "second", 20);
    while_all_is_taken(&machines.disks[0], u64::MAX, || {
        fill_log(node);
        assert_eq!(node.stop(), Some(0), "{}", node.log());
    });
    node.restart();
    assert_found(&node.address(), &[tally]);
}

/// Two shards, whose logs are soon gone.
fn with_shards(nodes: usize) -> Machines {
    let more = [
        "--set=storage.disk_reserve_bytes=0",
        "--set=storage.disk_free_min=1mb",
        "--set=shards.move_bytes_per_s=10mb",
    ];
    let machines = Machines::with(nodes, MEGABYTES, &[super::SETTINGS, &more].concat());
    machines.cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    machines
}

#[needs(disks)]
#[test]
fn a_node_with_room_for_one_of_two_snapshots_gets_that_and_follows_its_shard() {
    let mut machines = with_shards(3);
    let (cluster, disk, tags) = (&mut machines.cluster, &machines.disks[2], ["{a}", "{b}"]);
    cluster.nodes[2].kill();
    tags.into_iter().for_each(|tag| _ = write(&cluster.nodes[0], tag, 600));
    cluster.nodes[..2].iter().for_each(|node| assert_eq!(node.say("SAVE"), "OK"));
    // Else it is sent entries, which take room twice and reserve none.
    for first in [0, 8192] {
        let purged = format!("talus_shard_purged_index{{shard=\"{first}\"}}");
        let is_purged = |node: &Node| node.metric(&purged).unwrap() > 300.0;
        cluster.wait_for("the logs to be purged", |c| c.nodes[..2].iter().all(is_purged));
    }
    let filler = take_all_but(disk, 58 << 20);
    cluster.nodes[2].restart();
    let follows = |tag| {
        let count = cluster.nodes[0].say(&format!("INCR {tag}"));
        cluster.nodes[2].say(&format!("GET {tag}")) == count
    };
    cluster.wait_for("one shard", |_| tags.into_iter().any(follows));
    assert_eq!(tags.into_iter().filter(|tag| follows(tag)).count(), 1);
    std::fs::remove_file(filler).unwrap();
    cluster.wait_for("both", |_| tags.into_iter().all(follows));
}

#[needs(disks)]
#[test]
fn a_node_without_a_free_byte_hears_that_its_replica_has_moved_and_goes_on() {
    let mut machines = with_shards(3);
    machines.cluster.join(&[]);
    let (cluster, disk) = (&machines.cluster, &machines.disks[0]);
    let (full, files) = (&cluster.nodes[0], cluster.nodes[0].dir().join("life-1/shard-1.0"));
    write(full, "{b}", 20);
    cluster.await_health();
    assert!(files.exists());
    let args = ["move", "0", "--from", "1", "--to", &cluster.id(3).to_string()];
    while_all_is_taken(disk, u64::MAX, || {
        cluster.wait_for("the move", |c| c.nodes[1].cli(&args).0 == 0);
        cluster
            .wait_for("it to hear of that", |_| full.log().contains("deleting the local replica"));
        cluster.wait_for("it to ask others", |_| full.say("STRLEN {b}:0") == "60000");
        std::thread::sleep(Duration::from_secs(1));
    });
    cluster.wait_for("the deletion", |_| !files.exists());
    await_room(&machines);
}

#[needs(disks)]
#[test]
fn what_is_deleted_in_one_shard_is_freed_although_another_has_no_room_to_compact() {
    let machines = with_shards(1);
    let (node, disk) = (&machines.cluster.nodes[0], &machines.disks[0]);
    let tallies = [("{a}", 900), ("{b}", 300)].map(|(tag, count)| write(node, tag, count));
    assert_eq!(node.say("SAVE"), "OK");
    take_all_but(disk, 50 << 20);
    machines.cluster.wait_for("refusals", |_| is_refusal(&node.ask(&["SET", "k", "v"])));
    assert_eq!(node.say(&format!("DEL {}", tallies[1].acknowledged.join(" "))), "300");
    let bytes = || node.get("/v1/shards")["shards"][0]["bytes"].as_u64().unwrap();
    machines.cluster.wait_for("a compaction", |_| bytes() < 5 << 20);
}
