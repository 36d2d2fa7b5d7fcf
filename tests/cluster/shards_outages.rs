//! A shard that has a quorum serves, whatever has become of its parent, of another one, or of the system shard.

use std::path::PathBuf;

use resp::{Protocol, Reply};

use super::shards::{await_steady, await_votes, play};
use super::shards_faults::{await_shard_leader, begin_move, of_shard, warnings, with_a_spare};
use crate::processes::{Cluster, Node, flat, free_port};

/// The third node has the shard of `c` beside a parent that has missed the split. The first and the fourth are down.
fn with_a_stalled_parent() -> Cluster {
    let mut cluster = with_a_spare(&[]);
    cluster.join(&[]);
    await_votes(&cluster);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 1 c 1"), "OK");
    assert_eq!(cluster.nodes[2].say("MGET a b c"), "1 1 1");
    assert_eq!(cluster.nodes[2].say("SAVE"), "OK");
    cluster.nodes[2].kill();
    cluster.wait_for("the split", |it| it.nodes[0].cli(&["split", "--at", "4096"]).0 == 0);
    begin_move(&cluster, 1, 3);
    cluster.wait_for("the move", |it| of_shard(&it.nodes[1], "votes", 0).is_none());
    // The child is left with the second node and the third, which knows of no split.
    [0, 3].into_iter().for_each(|at| cluster.nodes[at].kill());
    cluster.nodes[2].restart();
    cluster.wait_for("the child", |it| it.nodes[2].say("GET c") == "1");
    assert_eq!(cluster.nodes[2].say("INCR c"), "2");
    cluster
}

#[test]
fn a_survivor_keeps_the_writes_to_a_child_whose_parent_has_missed_the_split() {
    let mut cluster = with_a_stalled_parent();
    assert_eq!(cluster.nodes[2].say("GET c"), "2");
    [1, 4].into_iter().for_each(|at| cluster.nodes[at].kill());
    let survivor = &cluster.nodes[2];
    survivor.expect(&["recover", "--unsafe"], 0, &["has given up"]);
    play(&mut survivor.client().unwrap(), "MGET a b c → 1 1 2 \n DBSIZE → 3 \n INCR c → 3");
}

#[test]
fn a_child_does_not_wait_for_a_parent_that_has_no_quorum() {
    let mut cluster = with_a_stalled_parent();
    // Now the parent applies the split there, which must not set the child back.
    [0, 3].into_iter().for_each(|at| cluster.nodes[at].restart());
    await_steady(&cluster, 3);
    cluster.assert_equal_digests();
    assert_eq!(cluster.nodes[2].say("GET c"), "2");
}

#[test]
fn a_node_without_a_replica_finds_a_new_leader_that_cannot_tell_the_map() {
    let mut cluster = with_a_spare(&[]);
    (0..2).for_each(|_| cluster.join(&[]));
    await_votes(&cluster);
    assert_eq!(cluster.nodes[3].say("INCR b"), "1");
    let leader = await_shard_leader(&cluster);
    cluster.nodes[4..].iter_mut().for_each(Node::kill);
    cluster.nodes[leader].freeze();
    assert_eq!(cluster.nodes[3].say("INCR b"), "2");
}

#[test]
fn a_node_is_found_at_an_address_that_the_system_shard_cannot_log() {
    let args = ["--shards=2", "--set=shards.voters=1"];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 2);
    (0..3).for_each(|_| cluster.join(&args));
    await_votes(&cluster);
    assert_eq!(cluster.nodes[1].say("SET b 1"), "OK");
    [0, 2, 3].into_iter().for_each(|at| cluster.nodes[at].kill());
    cluster.nodes[0].port = free_port();
    cluster.nodes[0].restart();
    cluster.wait_for("a read", |it| it.nodes[1].say("GET b") == "1");
    assert_eq!(cluster.nodes[1].say("INCR b"), "2");
}

/// The shard of `a` is on the first three nodes, that of `b` on the last three.
fn with_shards_apart() -> Cluster {
    let mut cluster = with_a_spare(&[]);
    cluster.join(&[]);
    await_votes(&cluster);
    for (from, to) in [(0, 3), (1, 4)] {
        begin_move(&cluster, from, to);
        cluster.wait_for("the move", |it| of_shard(&it.nodes[from], "votes", 0).is_none());
    }
    cluster
}

/// That of `b` is left with its replica at the third node.
fn with_a_shard_down() -> Cluster {
    let mut cluster = with_shards_apart();
    cluster.nodes[3..].iter_mut().for_each(Node::kill);
    cluster.wait_for("the outage", |it| {
        warnings(&it.nodes[0]).contains("has no contact with a leader")
    });
    cluster
}

#[test]
fn a_pipeline_waits_only_once_for_a_shard_that_is_down() {
    let cluster = with_a_shard_down();
    let mut client = cluster.nodes[0].client().unwrap();
    play(&mut client, "SET a 1 → OK");
    // One read timeout for each would add up to three minutes, which counts as a hang.
    let reads = [vec![vec!["GET", "b"]; 60], vec![vec!["GET", "a"]]].concat();
    let pipeline = std::thread::spawn(move || client.pipeline(&reads).unwrap());
    cluster.wait_for("the replies", |_| pipeline.is_finished());
    let replies = pipeline.join().unwrap();
    assert!(replies[..60].iter().all(|it| flat(it).starts_with("CLUSTERDOWN")));
    assert_eq!(flat(&replies[60]), "1");
}

#[test]
fn a_pipeline_that_waits_for_a_shard_that_is_down_holds_up_no_other() {
    let cluster = with_a_shard_down();
    let node = &cluster.nodes[0];
    node.expect(&["split", "--at", "12288", "--no-wait"], 0, &[]);
    cluster.wait_for("the split", |_| of_shard(node, "votes", 12288).is_some());
    let [mut stuck, mut free] = [(); 2].map(|()| node.client().unwrap());
    let both = |other| [vec!["INCR", "a"], vec!["INCR", other]];
    free.pipeline(&both("d")).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| stuck.pipeline(&both("b")).unwrap());
        cluster.wait_for("its first part", |_| node.say("GET a") == "2");
        assert_eq!(free.pipeline(&both("d")).unwrap(), [3, 2].map(Reply::Integer));
        assert!(!waiting.is_finished());
    });
}

#[test]
fn a_shard_that_is_down_does_not_keep_waking_the_waiters_of_another() {
    let cluster = with_a_shard_down();
    let applied = || of_shard(&cluster.nodes[0], "applied_index", 8192).unwrap();
    for node in [&cluster.nodes[0], &cluster.nodes[2]] {
        let before = applied();
        assert!(!node.ask(&["BLPOP", "a", "6"]).is_error());
        assert!(applied() - before < 6.0, "{} entries", applied() - before);
    }
}

#[test]
fn wait_counts_the_quorum_of_a_shard_that_is_down() {
    let cluster = with_a_shard_down();
    let mut client = cluster.nodes[0].client().unwrap();
    play(&mut client, "SET a 1 → OK \n WAIT 1 0 → 1 \n WAIT 2 100 → 1");
}

fn invalidation(keys: Reply) -> Reply {
    Reply::Push(vec![Reply::bulk("invalidate"), keys])
}

#[test]
fn caches_and_waiters_hear_that_their_shard_has_gone_down() {
    let mut cluster = with_shards_apart();
    let mut lost = cluster.nodes.split_off(3);
    let node = &cluster.nodes[2];
    let mut cache = node.client().unwrap();
    cache.hello(Protocol::Resp3).unwrap();
    play(&mut cache, "CLIENT TRACKING ON → OK \n GET b → Null");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| node.ask(&["BLPOP", "b", "0"]));
        cluster.wait_for("a waiter", |_| node.number("blocked_clients") == 1);
        lost.iter_mut().for_each(Node::kill);
        assert!(waiter.join().unwrap().is_error());
    });
    assert_eq!(cache.receive().unwrap(), invalidation(Reply::Null));
}

#[test]
fn a_shard_that_is_down_empties_caches_only_when_it_was_read() {
    let cluster = with_a_shard_down();
    let node = &cluster.nodes[2];
    let mut cache = node.client().unwrap();
    cache.hello(Protocol::Resp3).unwrap();
    play(&mut cache, "CLIENT TRACKING ON → OK \n GET a → Null");
    play(&mut node.client().unwrap(), "GET b → CLUSTERDOWN \n SET a 1 → OK");
    assert_eq!(cache.receive().unwrap(), invalidation(Reply::Array(vec![Reply::bulk("a")])));
    play(&mut cache, "CLIENT CONSISTENCY stale → OK \n GET b → Null");
    assert_eq!(cache.receive().unwrap(), invalidation(Reply::Null));
}

#[test]
fn a_large_shard_splits_although_another_is_down_and_cannot() {
    let cluster = with_a_shard_down();
    let node = &cluster.nodes[0];
    node.expect(&["split", "--at", "4096", "--no-wait"], 0, &[]);
    for at in 0..400 {
        let value = String::from_iter((0..1000).map(|_| rand::random::<u64>().to_string()));
        let key = format!("key{at}");
        if storage::slot_of(key.as_bytes()) >= 8192 {
            assert!(!node.ask(&["SET", &key, &value]).is_error());
        }
    }
    for node in &cluster.nodes[..3] {
        assert_eq!(node.say("CONFIG SET shards.split_bytes 1mb"), "OK");
    }
    cluster.wait_for("the split", |_| of_shard(node, "votes", 12288).is_some());
}

#[test]
fn leaders_and_replicas_are_spread_beside_a_shard_that_is_down() {
    let mut cluster = with_a_shard_down();
    for at in ["4096", "10240", "12288", "14336"] {
        cluster.nodes[0].expect(&["split", "--at", at, "--no-wait"], 0, &[]);
    }
    let has_any = |node: &Node, part| {
        (8192..16384).step_by(2048).any(|first| of_shard(node, part, first) == Some(1.0))
    };
    cluster.wait_for("each to lead", |it| it.nodes[..3].iter().all(|it| has_any(it, "leads")));
    cluster.join(&[]);
    cluster.wait_for("a move", |it| {
        it.nodes[0].cli(&["balance", "--start", "--no-wait"]);
        has_any(&it.nodes[5], "votes")
    });
}

fn paths_in(dir: PathBuf) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path())
}

#[test]
fn no_child_waits_for_an_election_timeout() {
    let never = ["raft.election_timeout_min_ms=300000", "raft.election_timeout_max_ms=600000"];
    let cluster = Cluster::start_with(3, &["--set", never[0], "--set", never[1]]);
    cluster.nodes[0].expect(&["split", "--shards", "8", "--no-wait"], 0, &[]);
    await_steady(&cluster, 8);
}

#[test]
fn a_shard_splits_only_when_its_next_leader_would_have_a_snapshot_to_send() {
    let cluster = Cluster::start(2);
    cluster.nodes[0].expect(&["split", "--shards", "2", "--no-wait"], 0, &[]);
    let dir_of = |node: &Node, name: &str| {
        paths_in(node.dir().join("life-1")).find(|it| it.file_stem().unwrap() == name)
    };
    cluster.wait_for("the child", |it| dir_of(&it.nodes[0], "shard-8193").is_some());
    for node in &cluster.nodes {
        let mut snapshots = paths_in(dir_of(node, "shard-1").unwrap().join("snapshots"));
        assert!(snapshots.any(|it| !it.ends_with("building")));
    }
}
