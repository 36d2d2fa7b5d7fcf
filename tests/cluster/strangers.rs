//! The port for other nodes of a cluster that has a secret.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use proto::node::v1::cluster_client::ClusterClient;
use proto::node::v1::consensus_client::ConsensusClient;
use proto::node::v1::{AdminRequest, JoinRequest, ProbeRequest, VoteRequest};
use raft::Purpose;
use resp::Reply;
use talus::config::address::RPC_ABOVE;
use talus::config::{Live, Loaded};
use talus::tls::Tls;
use tokio::runtime::Runtime;
use tonic::Code;
use tonic::transport::Channel;

use crate::load::{Load, assert_found};
use crate::processes::{Cluster, Node, until};

const SECRET: &str = "what only members know";

/// The option for a file with this secret.
fn secret(dir: &Path, name: &str, text: &str) -> String {
    std::fs::write(dir.join(name), text).unwrap();
    format!("--secret-file={}", dir.join(name).display())
}

fn rpc(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port + RPC_ABOVE)
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Waits until a node has logged something.
pub fn says(node: &Node, text: &str) {
    until(text, || node.log().contains(text));
}

/// Starts a node that is to give up, with this line.
pub fn assert_turned_away(dir: &Path, args: &[&str], line: &str) {
    let dir = tempfile::tempdir_in(dir).unwrap();
    let mut node = Node::new(dir.path().join("data"), args);
    node.spawn();
    until("its end", || node.has_ended());
    assert!(node.log().contains(line), "{}", node.log());
}

/// How calls of both services are answered to somebody who shows nothing.
fn answers_to_stranger(node: &Node) -> [Code; 4] {
    runtime().block_on(async {
        let endpoint = Channel::from_shared(format!("http://{}", rpc(node))).unwrap();
        let cluster = || ClusterClient::new(endpoint.connect_lazy());
        let consensus = || ConsensusClient::new(endpoint.connect_lazy());
        [
            cluster().join(JoinRequest::default()).await.unwrap_err().code(),
            cluster().admin(AdminRequest::default()).await.unwrap_err().code(),
            consensus().vote(VoteRequest::default()).await.unwrap_err().code(),
            consensus().probe(ProbeRequest::default()).await.unwrap_err().code(),
        ]
    })
}

#[test]
fn only_who_has_the_secret_joins_or_follows() {
    let dir = tempfile::tempdir().unwrap();
    let right = secret(dir.path(), "right", SECRET);
    let mut cluster = Cluster::start_with(1, &[&right]);
    // More than there is room for: they are given up.
    let connect = |_| TcpStream::connect(rpc(&cluster.nodes[0])).unwrap();
    let _silent: Vec<_> = (0..40).map(connect).collect();
    cluster.join(&[&right]);
    cluster.wait_for("its vote", |c| c.voters() == 2);
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(second.ask(&["SET", "k", "v"]), Reply::OK);
    let mut subscriber = first.client().unwrap();
    subscriber.request(&["SUBSCRIBE", "news"]).unwrap();
    let is_known = |_: &_| format!("{:?}", second.ask(&["PUBSUB", "CHANNELS"])).contains("news");
    cluster.wait_for("the connections for messages", is_known);

    assert_eq!(answers_to_stranger(first), [Code::Unauthenticated; 4]);
    let join = format!("--join={}", first.address());
    let wrong = secret(dir.path(), "wrong", "what others believe");
    for (args, why) in
        [(&[&*join][..], "neither a cluster secret"), (&[&join, &wrong], "wrong cluster secret")]
    {
        let line =
            format!("cannot join: the leader at {}: it refuses this node: {why}", rpc(first));
        assert_turned_away(dir.path(), args, &line);
        says(first, &format!("rejected a connection from a node at 127.0.0.1: {why}"));
    }

    let replica = Node::start(dir.path(), &[&wrong]);
    let follow = || replica.ask(&["REPLICAOF", "127.0.0.1", &first.port.to_string()]);
    assert!(format!("{:?}", follow()).contains("wrong cluster secret"));
    assert_eq!(cluster.members(), 2);
    secret(dir.path(), "wrong", SECRET);
    says(&replica, "reloaded certificates");
    assert_eq!(follow(), Reply::OK);
    cluster.wait_for("its data", |_| replica.ask(&["GET", "k"]) == Reply::bulk("v"));
}

/// Passes one connection on to a node. Returns its own address, and then what the node was sent.
fn eavesdrop(node: &Node) -> (String, std::thread::JoinHandle<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, mut far) =
        (listener.local_addr().unwrap(), TcpStream::connect(rpc(node)).unwrap());
    let recorder = std::thread::spawn(move || {
        let (mut near, _) = listener.accept().unwrap();
        let mut back = (far.try_clone().unwrap(), near.try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut back.0, &mut back.1));
        let (mut heard, mut buffer) = (Vec::new(), [0; 4096]);
        while let Ok(length @ 1..) = near.read(&mut buffer) {
            heard.extend(&buffer[..length]);
            far.write_all(&buffer[..length]).unwrap();
        }
        heard
    });
    (address.to_string(), recorder)
}

#[test]
fn a_recorded_join_tells_no_secret_and_is_of_no_use() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), &[&secret(dir.path(), "secret", SECRET)]);
    let mut loaded = Loaded::default();
    loaded.config.raft.secret_file = dir.path().join("secret").display().to_string();
    let tls = Tls::open(Live::new(loaded)).unwrap();
    let (address, recorder) = eavesdrop(&node);
    runtime().block_on(async {
        let peers = tls.peers(tokio::runtime::Handle::current());
        let channel = peers.channel_for(&address, Purpose::Service).unwrap();
        let request = JoinRequest { info: Some(Default::default()), ..JoinRequest::default() };
        ClusterClient::new(channel).join(request).await.unwrap();
    });
    let heard = recorder.join().unwrap();
    let text = String::from_utf8_lossy(&heard);
    assert!(!text.contains(SECRET) && !text.contains("HTTP/2"), "{text}");
    let mut again = TcpStream::connect(rpc(&node)).unwrap();
    again.write_all(&heard).unwrap();
    says(&node, "rejected a connection from a node at 127.0.0.1: replayed or damaged handshake");
}

#[test]
fn a_running_cluster_is_closed_node_by_node() {
    let mut cluster = Cluster::start(3);
    let secret = secret(cluster.dir(), "secret", SECRET);
    let restart = |cluster: &mut Cluster, args: &[&str]| {
        let mut node = cluster.nodes.remove(0);
        node.stop();
        let dir = node.dir().to_owned();
        cluster.nodes.push(node.move_to(dir, args));
    };
    let warnings = |cluster: &Cluster| cluster.nodes[0].get("/v1/cluster")["warnings"].to_string();
    let load = Load::paced(&cluster.addresses(), "closing", Duration::from_millis(10));
    for args in [&[&*secret, "--set=raft.allow_plain=true"][..], &[&secret]] {
        for _ in 0..3 {
            restart(&mut cluster, args);
            cluster.await_health();
        }
        assert_eq!(warnings(&cluster).contains("raft.allow_plain"), args.len() == 2);
    }
    assert_found(&cluster.nodes[0].address(), &load.stop());
    assert_eq!(answers_to_stranger(&cluster.nodes[0]), [Code::Unauthenticated; 4]);

    restart(&mut cluster, &[]);
    let (member, bare) = (&cluster.nodes[0], &cluster.nodes[2]);
    says(bare, "answers: it refuses this node: neither a cluster secret");
    says(member, &format!("no connection to the node at {}: it does not speak TLS", rpc(bare)));
}

#[test]
fn a_node_of_another_cluster_is_told_so_and_tells() {
    let [ours, theirs] = [(); 2].map(|()| Cluster::start(1));
    let (ours, theirs) = (&ours.nodes[0], &theirs.nodes[0]);
    assert_eq!(ours.cli(&["add-learner", &theirs.address()]).0, 0);
    says(ours, &format!("the node at {} answers: this node belongs to cluster", rpc(theirs)));
    says(
        theirs,
        &format!("the node at {} expected a different peer: this node belongs to", rpc(ours)),
    );
}
