//! Clients that wait, at any node: in which order they are served, and what becomes of them when nodes die.

use resp::Reply;
use resp::client::Client;

use crate::processes::{Cluster, Node};

/// A client that has sent a request, and waits.
fn block(cluster: &Cluster, at: usize, request: &[&str]) -> Client {
    let node = &cluster.nodes[at];
    let (before, mut client) = (node.number("blocked_clients"), node.client().unwrap());
    client.send(request).unwrap();
    client.flush().unwrap();
    cluster.wait_for("it waits", |_| node.number("blocked_clients") > before);
    client
}

fn worker(cluster: &Cluster, at: usize) -> Client {
    block(cluster, at, &["BLMOVE", "jobs", "taken", "LEFT", "RIGHT", "0"])
}

/// Pushes the jobs 0, 1, … at once, and expects the workers to get them in their order.
fn assert_served_in_order(node: &Node, workers: &mut [Client]) {
    let jobs: Vec<_> = (0..workers.len()).map(|job| job.to_string()).collect();
    let push: Vec<_> = ["RPUSH", "jobs"].into_iter().chain(jobs.iter().map(|job| &**job)).collect();
    assert_eq!(node.ask(&push), Reply::count(jobs.len()));
    for (worker, job) in workers.iter_mut().zip(jobs) {
        assert_eq!(worker.receive().unwrap(), Reply::bulk(job));
    }
    assert_eq!(node.ask(&["LLEN", "taken"]), Reply::count(workers.len()));
}

#[test]
fn waiters_are_served_in_the_order_in_which_they_came_to_any_node() {
    let cluster = Cluster::start(3);
    let mut workers = [2, 0, 1, 1, 1, 0, 2, 2, 0].map(|at| worker(&cluster, at));
    assert_served_in_order(&cluster.nodes[1], &mut workers);
    cluster.assert_equal_digests();
}

#[test]
fn waiters_keep_their_places_when_the_leader_dies_and_its_own_get_nothing() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let _lost = worker(&cluster, leader);
    let mut workers = [other, one, other, one].map(|at| worker(&cluster, at));
    let mut reader = block(&cluster, one, &["XREAD", "BLOCK", "0", "STREAMS", "log", "$"]);
    cluster.nodes[leader].kill();
    cluster.wait_for("another leads", |it| it.nodes[one].ask(&["SET", "k", "v"]) == Reply::OK);
    assert_served_in_order(&cluster.nodes[one], &mut workers);
    cluster.nodes[other].ask(&["XADD", "log", "*", "field", "value"]);
    assert!(matches!(reader.receive().unwrap(), Reply::Array(streams) if streams.len() == 1));
}

#[test]
fn a_client_that_is_gone_waits_at_no_node() {
    let cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let clients = [worker(&cluster, 1), block(&cluster, leader, &["WAIT", "9", "0"])];
    let all = |field, count| cluster.nodes.iter().all(|node| node.number(field) == count);
    cluster.wait_for("all know of it", |_| all("total_blocking_keys", 1));
    drop(clients);
    cluster
        .wait_for("nobody waits", |_| all("total_blocking_keys", 0) && all("blocked_clients", 0));
    cluster.nodes[0].ask(&["RPUSH", "jobs", "stays"]);
    assert_eq!(cluster.nodes[1].ask(&["LLEN", "jobs"]), Reply::Integer(1));
}

#[test]
fn waiters_write_nothing_while_they_wait_and_do_not_count_as_idle() {
    let cluster = Cluster::start_with(1, &["--set", "server.idle_timeout_s=1"]);
    let node = &cluster.nodes[0];
    let _consumers = ["g", "h"].map(|group| {
        node.ask(&["XGROUP", "CREATE", "log", group, "$", "MKSTREAM"]);
        block(
            &cluster,
            0,
            &["XREADGROUP", "GROUP", group, "c", "BLOCK", "0", "STREAMS", "log", ">"],
        )
    });
    let mut workers = [(); 3].map(|()| worker(&cluster, 0));
    let applied = || node.get("/v1/cluster")["members"][0]["applied"].clone();
    super::settle();
    let before = applied();
    super::settle();
    assert_eq!(applied(), before);
    assert_served_in_order(node, &mut workers);
}

#[test]
fn keyspace_events_are_heard_at_a_node_whichever_was_asked() {
    let cluster = Cluster::start_with(3, &["--set", "server.keyspace_events=KA"]);
    let mut listener = cluster.nodes[2].client().unwrap();
    listener.request(&["SUBSCRIBE", "__keyspace@0__:k"]).unwrap();
    cluster.nodes[1].ask(&["SET", "k", "v", "PX", "50"]);
    for event in ["set", "expire", "expired"] {
        let message = ["message", "__keyspace@0__:k", event].map(Reply::bulk);
        assert_eq!(listener.receive().unwrap(), Reply::Array(message.into()));
    }
}

#[test]
fn a_pipeline_does_not_take_back_what_it_pushed_for_a_waiter() {
    let cluster = Cluster::start(1);
    let (mut waiter, mut other) = (worker(&cluster, 0), cluster.nodes[0].client().unwrap());
    let replies = other.pipeline(&[vec!["RPUSH", "jobs", "x"], vec!["LPOP", "jobs"]]).unwrap();
    assert_eq!(replies, [Reply::Integer(1), Reply::Null]);
    assert_eq!(waiter.receive().unwrap(), Reply::bulk("x"));
}

#[test]
fn a_waiter_hears_that_its_node_is_cut_off() {
    let short = ["--set", "raft.read_timeout_ms=2000", "--set", "raft.write_timeout_ms=2000"];
    let mut cluster = Cluster::start_with(3, &short);
    let mut waiter = worker(&cluster, 2);
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    assert!(waiter.receive().unwrap().is_error());
}
