//! Who leads and who follows whom, said in Redis's words.

use crate::processes::{Cluster, Node, free_port};

/// Gives the nodes these priorities, and waits until they know those of each other.
fn prioritize(cluster: &Cluster, priorities: [(usize, u32); 3]) {
    for (node, priority) in priorities {
        assert_eq!(
            cluster.nodes[node].say(&format!("CONFIG SET replica-priority {priority}")),
            "OK"
        );
    }
    let is_right = |replica: &str| {
        let (_, priority) = priorities
            .iter()
            .find(|(node, _)| replica.starts_with(&cluster.nodes[*node].address()))
            .unwrap();
        replica.contains(&format!("slave-priority {priority} "))
    };
    let knows =
        |node: &Node| node.say("SENTINEL REPLICAS mymaster").split("name ").skip(1).all(is_right);
    cluster.wait_for("priorities to be known", |it| it.nodes.iter().all(knows));
}

#[test]
fn the_lowest_priority_leads_next_but_not_zero() {
    let mut cluster = Cluster::start(3);
    let first = cluster.await_leader();
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);
    prioritize(&cluster, [(first, 30), (second, 20), (third, 10)]);
    assert_eq!(cluster.nodes[first].say("FAILOVER"), "OK");
    cluster.wait_for("the lowest to lead", |it| it.leader() == Some(third));
    // Only who has the end of the log can be elected.
    assert_eq!(cluster.nodes[third].say("SET k v"), "OK");
    assert_eq!(cluster.nodes[third].say("WAIT 2 0"), "2");
    cluster.nodes[third].kill();
    assert_eq!(cluster.await_leader(), second);
    cluster.nodes[third].restart();
    cluster.await_health();
    assert_eq!(cluster.await_leader(), second, "nobody is deposed for a priority");

    prioritize(&cluster, [(first, 30), (second, 20), (third, 0)]);
    assert_eq!(cluster.nodes[second].say("CONFIG SET slave-priority 0"), "OK");
    cluster.wait_for("it to hand over", |it| it.leader() == Some(first));
    prioritize(&cluster, [(first, 30), (second, 0), (third, 0)]);
    assert_eq!(cluster.nodes[second].info("slave_priority"), "0");
    assert!(cluster.nodes[second].say("CLUSTER FAILOVER").ends_with("has priority 0"));
    assert!(cluster.nodes[first].say("SENTINEL FAILOVER mymaster").starts_with("NOGOODSLAVE"));
}

#[test]
fn priority_zero_does_not_keep_a_majority_from_serving() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let (ahead, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    prioritize(&cluster, [(leader, 1), (ahead, 0), (behind, 100)]);
    cluster.nodes[behind].kill();
    assert_eq!(cluster.nodes[leader].say("SET k v"), "OK");
    cluster.nodes[leader].kill();
    cluster.nodes[behind].restart();
    cluster.wait_for("it to get the log, and to lead", |it| it.leader() == Some(behind));
    assert_eq!(cluster.nodes[behind].say("GET k"), "v");
}

#[test]
fn a_replica_goes_over_to_another_cluster() {
    let (mut old, new) = (Cluster::start(1), Cluster::start(1));
    old.nodes[0].say("SET old 1");
    new.nodes[0].say("SET new 1");
    old.join(&["--replica"]);
    old.wait_for("its data", |it| it.nodes[1].say("GET old") == "1");
    let follow = |port: u16| format!("REPLICAOF 127.0.0.1 {port}");
    assert!(old.nodes[0].say(&follow(new.nodes[0].port)).contains("member of a cluster"));
    assert!(old.nodes[1].say(&follow(free_port())).contains("cannot follow"));
    assert_eq!(old.nodes[1].say("INCR old"), "2", "it goes on as it was");

    assert_eq!(old.nodes[1].say(&follow(new.nodes[0].port)), "OK");
    old.wait_for("the other data", |it| it.nodes[1].say("MGET old new") == "Null 1");
    assert_eq!((old.members(), new.members()), (1, 2));
    old.nodes[1].kill();
    old.nodes[1].restart();
    old.wait_for("it to follow again", |it| it.nodes[1].say("GET new") == "1");
    assert_eq!(old.nodes[1].say("INCR new"), "2");
    assert_eq!(new.nodes[0].say("WAITAOF 1 1 5000"), "1 1");
}
