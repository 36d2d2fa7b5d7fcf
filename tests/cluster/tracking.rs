//! Clients that cache hear of changes made through any node, or are told to drop everything.

use resp::client::Client;
use resp::{Protocol, Reply};

use crate::processes::{Cluster, Node};

fn track(node: &Node, options: &[&str]) -> Client {
    let mut client = node.client().unwrap();
    client.hello(Protocol::Resp3).unwrap();
    let request = [&["CLIENT", "TRACKING", "ON"], options].concat();
    assert_eq!(client.request(&request).unwrap(), Reply::OK);
    client
}

/// Of one key, or of all.
fn invalidation(key: Option<&'static str>) -> Reply {
    let keys = key.map_or(Reply::Null, |key| Reply::Array(vec![Reply::bulk(key)]));
    Reply::Push(vec![Reply::bulk("invalidate"), keys])
}

fn hear(client: &mut Client) -> Reply {
    client.take_push().unwrap_or_else(|| client.receive().unwrap())
}

/// Each reader asks again only when it is told to, and no invalidation may overtake its value.
#[test]
fn caches_at_all_nodes_follow_a_key_that_changes_while_it_is_read() {
    const CHANGES: usize = 500;
    let cluster = Cluster::start(3);
    std::thread::scope(|scope| {
        for mut reader in cluster.nodes.iter().map(|node| track(node, &[])) {
            scope.spawn(move || {
                while reader.request(&["GET", "k"]).unwrap() != Reply::bulk(CHANGES.to_string()) {
                    assert_eq!(reader.take_push(), None);
                    assert_eq!(reader.receive().unwrap(), invalidation(Some("k")));
                }
            });
        }
        let mut writers: Vec<_> = cluster.nodes.iter().map(|node| node.client().unwrap()).collect();
        for change in 0..CHANGES {
            assert!(!writers[change % 3].request(&["INCR", "k"]).unwrap().is_error());
        }
    });
}

#[test]
fn keys_that_a_script_reads_are_tracked_without_being_declared() {
    let cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let mut client = track(&cluster.nodes[(leader + 1) % 3], &[]);
    let read = "redis.call('GET', 'k')";
    let (long, writes) =
        (format!("for i = 1, 1e5 do end {read}"), format!("redis.call('INCR', 'n') {read}"));
    let eval = |script| vec!["EVAL", script, "0"];
    let transaction = vec![vec!["MULTI"], eval(read), vec!["EXEC"]];
    for requests in [vec![eval(read)], vec![eval(&writes)], transaction, vec![eval(&long)]] {
        assert!(!client.pipeline(&requests).unwrap().iter().any(Reply::is_error));
        assert_eq!(client.take_push(), None);
        cluster.nodes[leader].ask(&["MSET", "n", "0", "k", "v"]);
        assert_eq!(hear(&mut client), invalidation(Some("k")), "{requests:?}");
    }
}

#[test]
fn a_change_amid_a_run_of_reads_is_told_after_their_replies() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.ask(&["SETRANGE", "long", "19999999", "x"]);
    let mut client = track(node, &[]);
    // The run cannot end before the long replies are taken.
    client.send_raw(b"GET k\r\nGET long\r\nGET long\r\n");
    client.flush().unwrap();
    assert_eq!(client.receive().unwrap(), Reply::Null);
    assert_eq!(node.ask(&["SET", "k", "v"]), Reply::OK);
    assert!((0..2).all(|_| matches!(client.receive().unwrap(), Reply::Bulk(_))));
    assert_eq!(client.receive().unwrap(), invalidation(Some("k")));
}

#[test]
fn a_follower_tells_of_all_but_own_changes_and_of_being_cut_off() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let (here, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = track(&cluster.nodes[here], &["NOLOOP"]);
    let own = [vec!["MULTI"], vec!["SET", "own", "1"], vec!["MGET", "own", "other"], vec!["EXEC"]];
    client.pipeline(&own).unwrap();
    let mut elsewhere = track(&cluster.nodes[third], &["NOLOOP"]);
    for key in ["other", "own"] {
        assert_eq!(elsewhere.request(&["SET", key, "2"]).unwrap(), Reply::OK);
        assert_eq!(hear(&mut client), invalidation(Some(key)));
    }
    assert_eq!(elsewhere.request(&["SWAPDB", "0", "1"]).unwrap(), Reply::OK);
    assert_eq!(hear(&mut client), invalidation(None));
    cluster.nodes[leader].kill();
    cluster.nodes[third].kill();
    assert_eq!(hear(&mut client), invalidation(None));
}

#[test]
fn a_node_that_gets_other_data_invalidates_everything() {
    let (cluster, other) = (Cluster::start(1), Cluster::start(1));
    let mut client = track(&cluster.nodes[0], &[]);
    let port = other.nodes[0].port.to_string();
    assert_eq!(cluster.nodes[0].ask(&["REPLICAOF", "127.0.0.1", &port]), Reply::OK);
    assert_eq!(hear(&mut client), invalidation(None));
}

#[test]
fn keys_that_find_no_room_are_invalidated() {
    const KEYS: u64 = 100;
    let cluster = Cluster::start_with(1, &["--set", "limits.tracked_bytes_max=1mb"]);
    let node = &cluster.nodes[0];
    let mut client = track(node, &[]);
    for number in 0..KEYS {
        client.request(&["GET", &format!("{number:50000}")]).unwrap();
    }
    client.request(&["PING"]).unwrap();
    let told = std::iter::from_fn(|| client.take_push()).count();
    assert_eq!((told, node.number("tracking_total_keys")), (80, 20));
    drop(client);
    cluster.wait_for("the table to go", |_| node.number("tracking_total_keys") == 0);
}

#[test]
fn what_is_read_by_the_transaction_that_opts_in_is_not_left_in_the_cache() {
    let cluster = Cluster::start(1);
    let mut client = track(&cluster.nodes[0], &["OPTIN"]);
    let requests =
        [vec!["MULTI"], vec!["CLIENT", "CACHING", "YES"], vec!["GET", "k"], vec!["EXEC"]];
    client.pipeline(&requests).unwrap();
    assert_eq!(hear(&mut client), invalidation(Some("k")));
}

#[test]
fn a_transaction_that_turns_tracking_off_and_on_loses_no_key() {
    let cluster = Cluster::start(1);
    let mut client = track(&cluster.nodes[0], &[]);
    let lines = ["MULTI", "CLIENT TRACKING OFF", "CLIENT TRACKING ON", "GET k", "EXEC"];
    client.pipeline(&lines.map(|line| Vec::from_iter(line.split(' ')))).unwrap();
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "v"]), Reply::OK);
    assert_eq!(hear(&mut client), invalidation(Some("k")));
}

#[test]
fn a_broadcast_names_only_keys_that_the_user_may_read() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut client = track(node, &["BCAST"]);
    node.ask(&["ACL", "SETUSER", "u", "on", "nopass"]);
    assert_eq!(client.request(&["AUTH", "u", ""]).unwrap(), Reply::OK);
    for (rule, key) in [("~a", "a"), ("(%R~b)", "b")] {
        node.ask(&["ACL", "SETUSER", "u", "resetkeys", "%W~c", rule]);
        node.ask(&["MSET", "a", "1", "b", "1", "c", "1"]);
        assert_eq!(hear(&mut client), invalidation(Some(key)));
    }
}

#[test]
fn a_change_that_comes_with_a_snapshot_invalidates_everything() {
    let short_log = ["--set=raft.log_keep_bytes=1mb", "--set=raft.log_segment_bytes=4mb"];
    let mut cluster = Cluster::start_with(1, &short_log);
    // So that it never takes itself for cut off, which invalidates everything, too.
    cluster.join(&["--replica", "--set=raft.read_timeout_ms=60000"]);
    cluster.await_health();
    let mut client = track(&cluster.nodes[1], &[]);
    assert_eq!(client.request(&["GET", "k"]).unwrap(), Reply::Null);
    cluster.nodes[1].freeze();
    let (leader, large) = (&cluster.nodes[0], "v".repeat(1 << 20));
    let fill =
        || (0..10).for_each(|_| assert_eq!(leader.ask(&["SET", "large", &large]), Reply::OK));
    fill();
    leader.ask(&["SET", "k", "v"]);
    let changed = leader.number("raft_last_log_index");
    fill();
    assert_eq!(leader.ask(&["SAVE"]), Reply::OK);
    cluster.wait_for("a purge", |_| leader.number("raft_purged_index") > changed);
    cluster.nodes[1].thaw();
    cluster.wait_for("the snapshot", |it| it.nodes[1].number("snapshots_received") > 0);
    assert_eq!(hear(&mut client), invalidation(None));
    assert_eq!(client.request(&["GET", "k"]).unwrap(), Reply::bulk("v"));
}
