//! A read is served only if a majority of voters still has the leader's vote.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use resp::Reply;
use talus::config::address::RPC_ABOVE;

use super::reads::{assert_refused, at_level};
use crate::processes::{Cluster, Node, until};

/// Relays the peer connections to a node that advertises 127.0.0.2. They stall while the result is locked.
fn relay_to(node: &Node) -> Arc<Mutex<()>> {
    let (port, gate) = (node.port + RPC_ABOVE, Arc::new(Mutex::new(())));
    let (listener, shared) = (TcpListener::bind(("127.0.0.2", port)).unwrap(), Arc::clone(&gate));
    thread::spawn(move || {
        for peer in listener.incoming().map_while(Result::ok) {
            let Ok(node) = TcpStream::connect(("127.0.0.1", port)) else { continue };
            let replies = (node.try_clone().unwrap(), peer.try_clone().unwrap());
            for (from, to) in [(peer, node), replies] {
                let gate = Arc::clone(&shared);
                thread::spawn(move || copy(from, to, &gate));
            }
        }
    });
    gate
}

fn copy(mut from: TcpStream, mut to: TcpStream, gate: &Mutex<()>) {
    let _ = to.set_nodelay(true);
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        drop(gate.lock());
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

fn set(node: &Node, value: &str) {
    until("a write", || node.ask(&["SET", "k", value]) == Reply::OK);
}

fn await_value(node: &Node, value: &str) {
    until("a read", || node.say("GET k") == value);
}

/// Every voter answers the check, so only the comparison of their votes prevents a stale read.
#[test]
fn a_deposed_leader_does_not_count_the_voters_of_its_successor() {
    let args = [
        "--bind=127.0.0.1",
        "--advertise=127.0.0.2",
        "--set=raft.election_timeout_min_ms=20000",
        "--set=raft.election_timeout_max_ms=21000",
    ];
    let mut cluster = Cluster::empty();
    let mut deposed = Node::new(cluster.dir().join("deposed"), &args);
    let gate = relay_to(&deposed);
    deposed.restart();
    cluster.nodes.push(deposed);
    cluster.join(&[]);
    cluster.join(&[]);
    cluster.await_voters(3);
    set(&cluster.nodes[0], "old");
    let mut client = at_level(&cluster.nodes[0], "linearizable");

    let stalled = gate.lock().unwrap();
    cluster.nodes[0].freeze();
    set(&cluster.nodes[1], "new");
    cluster.nodes[1..].iter_mut().for_each(Node::freeze);
    client.send(&["GET", "k"]).unwrap();
    client.flush().unwrap();
    cluster.nodes[0].thaw();
    // The check starts while the node cannot learn of the election.
    thread::sleep(Duration::from_millis(300));
    cluster.nodes[1..].iter_mut().for_each(Node::thaw);
    drop(stalled);

    let reply = client.receive().unwrap();
    if reply != Reply::bulk("new") {
        assert_refused(reply, "CLUSTERDOWN");
    }
    await_value(&cluster.nodes[0], "new");
}

#[test]
fn a_leader_and_one_follower_of_five_voters_serve_no_read() {
    let mut cluster = Cluster::start_with(5, &["--set=raft.read_timeout_ms=1000"]);
    set(&cluster.nodes[0], "v");
    cluster.nodes.iter().for_each(|node| await_value(node, "v"));
    let leader = cluster.await_leader();
    cluster.nodes.swap(0, leader);
    cluster.nodes[2..].iter_mut().for_each(Node::freeze);
    for node in [1, 0] {
        assert_refused(cluster.nodes[node].ask(&["GET", "k"]), "CLUSTERDOWN");
    }
    cluster.nodes[2].thaw();
    cluster.nodes[..3].iter().for_each(|node| await_value(node, "v"));
}
