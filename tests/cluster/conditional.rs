//! Conditional writes with shards and across the rise to feature level 5.

use super::finalize::await_level;
use super::shards::{play, with_a_bystander};
use crate::processes::Cluster;

#[test]
fn any_node_routes_conditional_writes_by_their_keys() {
    let cluster = with_a_bystander();
    for node in &cluster.nodes {
        let script = "
            MSETEX 2 b 9 d 9 → 1
            DEL b d → 2
            MSETEX 2 {d}x b {d}y 7 NX EX 1000 → 1
            SET {d}x a IFEQ b → OK
            DIGEST {d}x → e6c632b61e964e1f
            INCREX {d}y BYFLOAT 0.5 → 7.5 0.5
            DELEX {d}x IFDEQ e6c632b61e964e1f → 1
            DELIFEQ {d}y 7.5 → 1
            DBSIZE → 0";
        play(&mut node.client().unwrap(), script);
    }
}

#[test]
fn an_open_connection_gains_conditional_writes_with_the_level() {
    let cluster = Cluster::start_with(1, &["--set=node.feature_level_max=4"]);
    let client = &mut cluster.nodes[0].client().unwrap();
    let script = "
        SET k 1 → OK
        SET k 2 IFEQ 1 → ERR this form of 'set' needs feature level 5
        DELEX k → ERR 'delex' needs feature level 5
        MULTI → OK
        SET k 2 IFEQ 1 → QUEUED
        EXEC → ERR syntax error
        CONFIG SET node.feature_level_max 0 → OK";
    play(client, script);
    await_level(&cluster, 5);
    play(client, "SET k 2 IFEQ 1 → OK \n DELEX k IFEQ 2 → 1");
}
