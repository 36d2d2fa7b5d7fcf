//! Nodes that are all started alike, and that nobody looks after.

use crate::processes::{Cluster, Node, free_port};

/// Three nodes that have founded a cluster, and a key.
fn three() -> Cluster {
    let (mut cluster, ports) = (Cluster::empty(), [(); 3].map(|()| free_port()));
    let all = ports.map(|port| format!("127.0.0.1:{port}")).join(" ");
    for port in ports {
        let mut node =
            Node::new(cluster.dir().join(port.to_string()), &["--unattended", "--join", &all]);
        node.port = port;
        node.restart();
        cluster.nodes.push(node);
    }
    cluster.wait_for("all to vote", |it| it.nodes.iter().all(Node::is_ready) && it.voters() == 3);
    cluster.wait_for("a write", |it| it.nodes[0].say("SET greeting hello") == "OK");
    cluster
}

fn await_new_member(cluster: &Cluster, node: usize, old_id: u64) {
    cluster.wait_for("the data", |it| it.nodes[node].say("GET greeting") == "hello");
    cluster.wait_for("all to vote", |it| it.voters() == 3 && it.members() == 3);
    assert_ne!(cluster.id(node), old_id);
}

#[test]
fn the_first_founds_nothing_while_another_may_have_data() {
    let mut cluster = three();
    let id = cluster.id(0);
    cluster.nodes.iter_mut().for_each(Node::kill);
    std::fs::remove_dir_all(cluster.nodes[0].dir()).unwrap();
    std::fs::remove_file(cluster.nodes[0].dir().with_extension("log")).unwrap();
    cluster.nodes[0].restart();
    cluster.wait_for("it to wait", |it| it.nodes[0].log().contains("cannot join yet"));
    // One with data, but no quorum.
    cluster.nodes[1].restart();
    cluster.wait_for("it to ask that", |it| {
        it.nodes[0].log().contains("has no leader now")
            || it.nodes[0].log().contains("the leader at")
    });
    assert!(cluster.nodes[0].say("GET greeting").starts_with("LOADING"));
    assert_eq!(cluster.nodes[0].stop(), Some(0));
    cluster.nodes[0].restart();
    cluster.nodes[2].restart();
    await_new_member(&cluster, 0, id);
}

#[test]
fn who_was_removed_comes_back_with_its_next_start_only() {
    let mut cluster = three();
    let id = cluster.id(2);
    cluster.nodes[0].expect(&["remove", &id.to_string()], 0, &["is removed"]);
    cluster.wait_for("it to know", |it| it.nodes[2].log().contains("was removed from its cluster"));
    // It would have asked within a second.
    std::thread::sleep(std::time::Duration::from_secs(2));
    cluster.nodes[2].expect(&["ready"], 1, &["was removed"]);
    assert_eq!(cluster.members(), 2);
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    await_new_member(&cluster, 2, id);
    cluster.wait_for("it to be ready", |it| it.nodes[2].cli(&["ready"]).0 == 0);
}

#[test]
fn empty_under_another_name_counts_for_nothing() {
    let (cluster, first) = (Cluster::empty(), free_port());
    let stranger = Node::start(
        cluster.dir(),
        &["--unattended", "--join", "127.0.0.1:1", "--advertise=elsewhere"],
    );
    let all = format!("127.0.0.1:{first} {}", stranger.address());
    let mut node = Node::new(cluster.dir().join("first"), &["--unattended", "--join", &all]);
    node.port = first;
    node.restart();
    cluster.wait_for("it to wait", |_| node.log().contains("LOADING elsewhere"));
}
