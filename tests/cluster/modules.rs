//! Documents, filters and sketches over nodes.

use resp::Reply;

use crate::processes::Cluster;

#[test]
fn they_are_written_at_a_follower_and_outlive_the_leader() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let mut client = cluster.nodes[(leader + 1) % 3].client().unwrap();
    let mut ask = |line: &str| client.request(&line.split(' ').collect::<Vec<_>>()).unwrap();
    for line in ["JSON.SET doc $ [1]", "BF.RESERVE bf 0.01 1000000", "CMS.INITBYDIM cms 9000 3"] {
        assert_eq!(ask(line), Reply::OK);
    }
    // The leader does not know which protocol the client speaks.
    assert_eq!(ask("JSON.NUMINCRBY doc $[0] 1"), Reply::bulk("[2]"));
    ask("HELLO 3");
    assert_eq!(ask("JSON.NUMINCRBY doc $[0] 1"), Reply::Array(vec![Reply::Integer(3)]));
    assert_eq!(ask("BF.ADD bf item"), Reply::Bool(true));

    cluster.nodes[leader].kill();
    cluster.nodes[leader].restart();
    cluster.await_health();
    assert_eq!(cluster.nodes[leader].ask(&["JSON.GET", "doc"]), Reply::bulk("[3]"));
    assert_eq!(cluster.nodes[leader].ask(&["BF.EXISTS", "bf", "item"]), Reply::Integer(1));
    assert!(
        cluster.nodes[leader].info("types_db0").ends_with("ReJSON-RL=1,MBbloom--=1,CMSk-TYPE=1")
    );
    cluster.assert_equal_digests();
}

#[test]
fn a_document_grows_beyond_the_budget_and_survives_a_restart() {
    let mut cluster = Cluster::start_with(3, &["--set", "limits.request_steps_max=5000000"]);
    let leader = cluster.await_leader();
    let (node, row) = (&cluster.nodes[leader], format!("[{}]", ["1"; 2000].join(",")));
    assert_eq!(node.ask(&["JSON.SET", "doc", "$", "[]"]), Reply::OK);
    for len in 1..=40 {
        assert_eq!(node.ask(&["JSON.ARRAPPEND", "doc", ".", &row]), Reply::Integer(len));
    }
    assert_eq!(node.ask(&["JSON.NUMINCRBY", "doc", "$[20][900]", "99"]), Reply::bulk("[100]"));

    cluster.nodes[leader].kill();
    cluster.nodes[leader].restart();
    cluster.await_health();
    let reply = cluster.nodes[leader].ask(&["JSON.GET", "doc", "$[20][899:901]"]);
    assert_eq!(reply, Reply::bulk("[1,100]"));
    cluster.assert_equal_digests();
}
