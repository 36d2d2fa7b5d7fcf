//! The planner on real processes: automatic repair, zones, concurrent moves and balancing by load.

use serde_json::{Value, json};

use super::shards::{await_steady, await_votes, replicas_in};
use super::shards_faults::{fill_with, with_a_spare};
use crate::processes::{Cluster, Node};

/// The first slots of the shards with a voter on node `id`.
fn shards_on(asked: &Node, id: u64) -> Vec<u64> {
    let view = asked.get("/v1/shards");
    let has_voter = |shard: &&Value| shard["voters"].as_array().unwrap().contains(&json!(id));
    let shards = view["shards"].as_array().unwrap().iter().filter(has_voter);
    shards.map(|shard| shard["first"].as_u64().unwrap()).collect()
}

fn set(nodes: &[Node], setting: &str) {
    nodes.iter().for_each(|node| assert_eq!(node.say(&format!("CONFIG SET {setting}")), "OK"));
}

/// Eight shards with one voter each on the first node, and a second node that may still be joining.
fn eight_shards_and_a_new_node() -> Cluster {
    let mut cluster = Cluster::start_with(1, &["--shards=8", "--set=shards.voters=1"]);
    await_steady(&cluster, 8);
    cluster.join(&["--set=shards.voters=1"]);
    cluster
}

#[test]
fn a_dead_node_is_replaced_without_an_operator_and_drops_its_replicas_when_it_returns() {
    let mut cluster = with_a_spare(&[]);
    let [dead, spare] = [0, 3].map(|at| cluster.id(at));
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2"), "OK");
    cluster.nodes[0].kill();
    set(&cluster.nodes[1..], "shards.repair_after_s 10");
    cluster.wait_for("the repair", |it| shards_on(&it.nodes[1], spare) == [0, 8192]);
    assert!(shards_on(&cluster.nodes[1], dead).is_empty());
    set(&cluster.nodes[1..], "shards.repair_after_s 600");

    assert_eq!(replicas_in(&cluster.nodes[0]), 2);
    cluster.nodes[0].restart();
    cluster.wait_for("the old replicas to be deleted", |it| replicas_in(&it.nodes[0]) == 0);
    cluster.await_health();
    cluster.wait_for("the data", |it| it.nodes[0].say("MGET a b") == "1 2");
}

#[test]
fn a_node_in_a_new_zone_gets_a_voter_of_every_shard() {
    let mut cluster = Cluster::start_with(3, &["--zone=a"]);
    cluster.nodes[0].expect(&["split", "--shards", "2"], 0, &[]);
    cluster.join(&["--zone=b"]);
    cluster.wait_for("its replicas", |it| replicas_in(&it.nodes[3]) == 2);
    let (node, new) = (&cluster.nodes[0], cluster.id(3));
    cluster.wait_for("its votes", |_| shards_on(node, new) == [0, 8192]);
    await_steady(&cluster, 2);

    let freed = (0..3).map(|at| cluster.id(at)).find(|id| !shards_on(node, *id).contains(&0));
    let [from, to] = [new, freed.unwrap()].map(|id| id.to_string());
    node.expect(&["move", "0", "--from", &from, "--to", &to], 3, &["too many voters in the zone"]);
}

#[test]
fn moves_run_concurrently_up_to_the_limit_and_are_cancelled_together() {
    let cluster = eight_shards_and_a_new_node();
    await_votes(&cluster);
    let (node, new) = (&cluster.nodes[0], cluster.id(1).to_string());
    fill_with(node, (0..48).flat_map(|it| [format!("{{b}}{it}"), format!("{{c}}{it}")]));
    set(&cluster.nodes, "shards.move_bytes_per_s 32kb");
    let begin = |slot: &str| node.cli(&["move", slot, "--from", "1", "--to", &new, "--no-wait"]);
    for slot in ["2048", "6144"] {
        cluster.wait_for("a move to begin", |_| begin(slot).0 == 0);
    }
    cluster.wait_for("both copies", |it| replicas_in(&it.nodes[1]) == 2);
    assert_eq!(node.get("/v1/shards")["running"].as_array().unwrap().len(), 2);
    assert!(begin("0").1.contains("another move is in progress"));
    node.expect(&["cancel-move"], 0, &[]);
    cluster.wait_for("the copies to be deleted", |it| replicas_in(&it.nodes[1]) == 0);
}

#[test]
fn a_balance_makes_the_previewed_moves_and_later_follows_the_load() {
    let cluster = eight_shards_and_a_new_node();
    let node = &cluster.nodes[0];
    let preview = || node.get("/v1/shards")["moves"].as_array().unwrap().clone();
    cluster.wait_for("a preview", |_| !preview().is_empty());
    let mut moved = Vec::from_iter(preview().iter().map(|it| it["shard"].as_u64().unwrap()));
    moved.sort_unstable();
    node.expect(&["balance", "--start"], 0, &[]);
    let new = cluster.id(1);
    assert_eq!((moved.len(), &moved), (4, &shards_on(node, new)));

    // Only the shards that stayed on the first node receive requests.
    let slot_of =
        |key: &String| node.say(&format!("CLUSTER KEYSLOT {key}")).parse::<u64>().unwrap();
    let keys = (0..64).map(|it| format!("key:{it}"));
    let keys = keys.filter(|key| !moved.contains(&(slot_of(key) / 2048 * 2048)));
    let reads = Vec::from_iter(keys.map(|key| vec!["GET".to_owned(), key]));
    let reads = Vec::from_iter(reads.into_iter().cycle().take(4000));
    set(&cluster.nodes, "shards.load_window_s 2");
    set(&cluster.nodes, "shards.balance yes");
    cluster.wait_for("a busy shard to move", |_| {
        node.client().unwrap().pipeline(&reads).unwrap();
        shards_on(node, new).iter().any(|first| !moved.contains(first))
    });
}
