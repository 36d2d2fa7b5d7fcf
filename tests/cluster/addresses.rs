//! Members that come back somewhere else.

use std::time::Duration;

use resp::Reply;
use talus::config::address::RPC_ABOVE;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::processes::{Cluster, Node, free_port};

/// Starts a node's directory at other ports.
fn move_node(cluster: &mut Cluster, node: usize, args: &[&str]) {
    cluster.nodes[node].kill();
    cluster.nodes[node] = Node::start_in(cluster.nodes[node].dir().to_owned(), args);
}

fn assert_whole(cluster: &Cluster) {
    for node in &cluster.nodes {
        cluster.wait_for("all to be found", |_| node.get("/v1/cluster")["health"] == "healthy");
        assert!(!node.ask(&["INCR", "count"]).is_error());
    }
    assert_eq!(cluster.nodes[0].ask(&["GET", "count"]), Reply::bulk("3"));
}

#[test]
fn two_that_have_moved_find_each_other_by_the_third() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[1].kill();
    move_node(&mut cluster, 0, &[]);
    move_node(&mut cluster, 1, &["--advertise=localhost"]);
    assert_whole(&cluster);
    cluster.id_at(&format!("localhost:{}", cluster.nodes[1].port));
}

#[test]
fn all_may_move_if_they_are_told_where_one_is() {
    let mut cluster = Cluster::start(3);
    cluster.await_health();
    cluster.nodes.iter_mut().for_each(Node::kill);
    move_node(&mut cluster, 2, &[]);
    let join = format!("--join=localhost:{}", cluster.nodes[2].port);
    (0..2).for_each(|node| move_node(&mut cluster, node, &[&join]));
    assert_whole(&cluster);
    cluster.assert_equal_digests();
}

#[test]
fn one_that_was_removed_learns_of_it_although_the_others_have_moved() {
    let mut cluster = Cluster::start(3);
    cluster.await_health();
    let id = cluster.id(2).to_string();
    cluster.nodes[2].kill();
    cluster.wait_for("the removal", |c| c.nodes[0].cli(&["remove", &id]).0 == 0);
    cluster.nodes[1].kill();
    move_node(&mut cluster, 0, &[]);
    let join = format!("--join=localhost:{}", cluster.nodes[0].port);
    (1..3).for_each(|node| move_node(&mut cluster, node, &[&join]));
    cluster.wait_for("it to know", |c| c.nodes[2].log().contains("was removed from its cluster"));
}

#[test]
fn a_single_node_that_has_moved_can_be_joined() {
    let mut cluster = Cluster::start(1);
    move_node(&mut cluster, 0, &[]);
    cluster.join(&[]);
    cluster.wait_for("two voters", |c| c.voters() == 2);
}

#[test]
fn an_address_at_which_nobody_answers_replaces_no_other() {
    let mut cluster = Cluster::start(3);
    let (id, node) = (cluster.id(2), cluster.nodes.remove(2));
    let dir = node.dir().to_owned();
    cluster.nodes.push(node.move_to(dir, &["--advertise=127.0.0.9"]));
    cluster.wait_for("it to lead", |c| c.nodes[0].cli(&["transfer", &id.to_string()]).0 == 0);
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert_whole(&cluster);
    assert_eq!(cluster.id(2), id);
}

#[test]
fn an_advertised_address_without_a_listener_is_reported() {
    let address = format!("127.0.0.1:{}", free_port());
    let cluster = Cluster::start_with(1, &["--advertise", &address]);
    let warning = format!("cannot connect to the advertised address {address}");
    cluster.wait_for("the warning", |it| it.nodes[0].log().contains(&warning));
}

/// Passes connections to a port of 127.0.0.2 on to 127.0.0.1, until it is dropped.
fn proxy(port: u16) -> Runtime {
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind(("127.0.0.2", port))).unwrap();
    runtime.spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut far = TcpStream::connect(("127.0.0.1", port)).await?;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    });
    runtime
}

/// The first node leads and reaches the others, but they cannot reach it any more.
fn with_a_leader_behind_a_firewall(voters: usize) -> Cluster {
    let mut cluster = Cluster::start_with(1, &["--bind=127.0.0.1", "--advertise=127.0.0.2"]);
    let _proxies = [0, RPC_ABOVE].map(|above| proxy(cluster.nodes[0].port + above));
    (1..voters).for_each(|_| cluster.join(&[]));
    cluster.wait_for("the votes", |it| it.voters() == voters);
    assert_eq!(cluster.nodes[0].get("/v1/cluster")["leader"], 1);
    cluster
}

#[test]
fn a_leader_that_cannot_be_reached_hands_over() {
    let cluster = with_a_leader_behind_a_firewall(3);
    cluster.wait_for("a write", |it| it.nodes[1].say("SET k v") == "OK");
}

#[test]
fn a_leader_that_cannot_be_reached_leads_on_if_nobody_else_could_be_elected() {
    let cluster = with_a_leader_behind_a_firewall(2);
    let (node, term) = (&cluster.nodes[0], cluster.nodes[0].number("raft_term"));
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!((node.say("SET k v"), node.number("raft_term")), ("OK".into(), term));
}
