//! Two voters of three are lost, the third goes on, and the two come back after all.

use resp::Reply;

use super::shards::{await_steady, await_votes, replicas_in};
use crate::processes::{Cluster, Node};

const LEVEL_4: &str = "--set=node.feature_level_max=4";

fn is_given_up(node: &Node) -> bool {
    matches!(node.ask(&["GET", "k"]), Reply::Error(it) if it.to_string().contains("recovered without it"))
}

#[test]
fn a_survivor_goes_on_and_the_lost_do_not_come_back_as_a_second_cluster() {
    let mut cluster = Cluster::start(3);
    cluster.await_health();
    assert_eq!(cluster.nodes[0].ask(&["SET", "k", "old"]), Reply::OK);
    assert_eq!(cluster.nodes[0].ask(&["GET", "k"]), Reply::bulk("old"));
    cluster.nodes[0].expect(&["recover", "--unsafe"], 3, &["recovery is not needed"]);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);

    let (survivor, lost) = (&cluster.nodes[0], cluster.nodes[1].address());
    let old = survivor.get("/v1/cluster")["cluster"].take();
    survivor.expect(&["recover", "--unsafe", "--discard", "0"], 3, &["need a sharded cluster"]);
    survivor.expect(
        &["recover"],
        3,
        &["preview: ", "even if it was acknowledged", &lost, "--unsafe"],
    );
    assert_eq!(survivor.get("/v1/cluster")["cluster"], old);
    survivor.expect(&["recover", "--unsafe"], 0, &["has given up", &lost]);
    cluster.await_health();
    assert_eq!(survivor.ask(&["SET", "k", "new", "GET"]), Reply::bulk("old"));

    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    cluster.nodes[1].restart();
    cluster
        .wait_for("the first to hear of it", |c| c.nodes[1].log().contains("recovered without it"));
    // The other hears it from the first, which has not forgotten.
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    cluster.nodes[1..].iter_mut().for_each(Node::restart);
    cluster.wait_for("both to serve nobody", |c| c.nodes[1..].iter().all(is_given_up));

    cluster.nodes[0].restart();
    let (dir, join) = (cluster.dir().join("anew"), cluster.nodes[0].address());
    let anew = cluster.nodes.remove(1).move_to(dir, &["--join", &join]);
    cluster.wait_for("two voters", |c| c.voters() == 2);
    assert_eq!(anew.ask(&["GET", "k"]), Reply::bulk("new"));
    assert_eq!(anew.get("/v1/cluster")["recovered_from"], old);
}

#[test]
fn below_level_5_a_survivor_goes_on_with_all_shards() {
    let mut cluster = Cluster::start_with(3, &[LEVEL_4]);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    assert_eq!(cluster.nodes[1].say("MSET a 1 b 2"), "OK");
    assert_eq!(cluster.nodes[2].say("MGET a b"), "1 2");
    let mut lost = Vec::from_iter(cluster.nodes.drain(..2));
    lost.iter_mut().for_each(Node::kill);
    cluster.nodes[0].expect(&["recover"], 3, &["in each shard", "--unsafe"]);
    cluster.nodes[0].expect(&["recover", "--unsafe"], 0, &["has given up"]);
    assert_eq!(cluster.nodes[0].say("INCR a"), "2");

    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    lost[0].restart();
    cluster.join(&[]);
    cluster.wait_for("replicas", |it| replicas_in(&it.nodes[1]) == 2);
    await_steady(&cluster, 2);
    assert_eq!(cluster.nodes[1].say("INCR b"), "3");
    assert_eq!(cluster.nodes[1].say("MGET a b"), "2 3");
    cluster.wait_for("the lost to hear of it", |_| is_given_up(&lost[0]));
}

#[test]
fn below_level_5_a_survivor_that_lacks_a_shard_does_not_go_on() {
    let args = [LEVEL_4, "--shards=2", "--set=shards.voters=1"];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 2);
    cluster.join(&args);
    await_votes(&cluster);
    assert_eq!(cluster.nodes[1].say("SET a 1"), "OK");
    cluster.nodes[0].kill();
    cluster.nodes[1].expect(&["recover", "--unsafe"], 3, &["no replica of the shard from slot 0"]);
}
