//! Read levels: what each answers, and what it refuses.

use std::time::{Duration, Instant};

use resp::Reply;
use resp::client::Client;

use crate::processes::{Cluster, Node, until};

/// A lease of 18 s.
const LONG_LEASE: [&str; 4] =
    ["--set", "raft.election_timeout_min_ms=20000", "--set", "raft.election_timeout_max_ms=21000"];

/// A connection at a level. A node that has just joined may not know yet that the cluster has levels.
pub fn at_level(node: &Node, level: &str) -> Client {
    let mut client = node.client().unwrap();
    until("a read", || !client.request(&["DBSIZE"]).unwrap().is_error());
    assert_eq!(say(&mut client, &format!("CLIENT CONSISTENCY {level}")), Reply::OK);
    if level == "lease" {
        until("a lease", || !client.request(&["DBSIZE"]).unwrap().is_error());
    }
    client
}

/// A request whose words have no blanks.
pub fn say(client: &mut Client, line: &str) -> Reply {
    client.request(&line.split(' ').collect::<Vec<_>>()).unwrap()
}

/// The text of a string.
pub fn text(reply: Reply) -> String {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?} is no string") };
    String::from_utf8(bytes.into()).unwrap()
}

#[track_caller]
pub fn assert_refused(reply: Reply, beginning: &str) {
    let is_it = matches!(&reply, Reply::Error(error) if error.to_string().starts_with(beginning));
    assert!(is_it, "{reply:?} instead of {beginning}");
}

/// Waits for the end of the last change of members, which would end a lease, too.
fn await_settled(cluster: &Cluster) {
    let is_settled =
        |c: &Cluster| c.voters() == 3 && c.nodes[0].number("raft_voters_changing") == 0;
    cluster.wait_for("three voters", is_settled);
}

/// Sets `k`, however long it takes until somebody leads.
fn set_patiently(cluster: &Cluster, node: usize, value: &str) {
    cluster.wait_for("a write", |c| c.nodes[node].ask(&["SET", "k", value]) == Reply::OK);
}

#[test]
fn without_a_quorum_each_level_answers_what_it_can_vouch_for() {
    let mut cluster = Cluster::start_with(3, &["--set", "raft.read_timeout_ms=500"]);
    let [mut lease, mut session, mut wide, mut narrow, mut stale] =
        ["lease", "session", "bounded 3600000", "bounded 100", "stale"]
            .map(|level| at_level(&cluster.nodes[2], level));
    assert_eq!(say(&mut session, "SET k v"), Reply::OK);
    while say(&mut session, "GET k") != Reply::bulk("v") {}
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    // That takes longer than a lease, and than the narrow bound.
    assert_refused(cluster.nodes[2].ask(&["GET", "k"]), "CLUSTERDOWN");
    assert_refused(say(&mut lease, "GET k"), "CLUSTERDOWN");
    assert_refused(say(&mut narrow, "GET k"), "CLUSTERDOWN");
    let mut late = cluster.nodes[2].client().unwrap();
    assert_eq!(say(&mut late, "READONLY"), Reply::OK);
    for client in [&mut session, &mut wide, &mut stale, &mut late] {
        assert_eq!(say(client, "GET k"), Reply::bulk("v"));
        let replies = client.pipeline(&[vec!["MULTI"], vec!["GET", "k"], vec!["EXEC"]]).unwrap();
        assert_eq!(replies[2], Reply::Array(vec![Reply::bulk("v")]));
    }
    assert_eq!(say(&mut stale, "EVAL_RO return(redis.call('get','k')) 0"), Reply::bulk("v"));
    assert_refused(say(&mut stale, "WATCH k"), "CLUSTERDOWN");
    // What was sent before a change of level is not answered by the new one.
    let requests = ["READWRITE", "GET k", "READONLY", "GET k", "RESET", "GET k"];
    let replies = late.pipeline(&requests.map(|line| line.split(' ').collect())).unwrap();
    let refused: Vec<bool> = replies.iter().map(Reply::is_error).collect();
    assert_eq!(refused, [false, true, false, false, false, true], "{replies:?}");
}

#[test]
fn a_session_reads_its_writes_and_goes_elsewhere_by_a_token() {
    let mut cluster = Cluster::start(3);
    let [mut first, mut second] = [1, 2].map(|node| at_level(&cluster.nodes[node], "session"));
    for count in 1..=50 {
        let replies = first.pipeline(&[vec!["INCR", "n"], vec!["GET", "n"]]).unwrap();
        assert_eq!(replies, [Reply::Integer(count), Reply::bulk(count.to_string())]);
    }
    // A writer need not be at that level; and its reader's node is surely behind.
    let mut writer = cluster.nodes[1].client().unwrap();
    cluster.nodes[2].freeze();
    for _ in 0..20 {
        assert_eq!(writer.request(&["SET", "ballast", &"x".repeat(100_000)]).unwrap(), Reply::OK);
    }
    assert_eq!(say(&mut writer, "SET n last"), Reply::OK);
    let token = text(say(&mut writer, "CLIENT TOKEN"));
    second.send(&["CLIENT", "WAITTOKEN", &token]).unwrap();
    second.send(&["GET", "n"]).unwrap();
    second.flush().unwrap();
    cluster.nodes[2].thaw();
    assert_eq!(second.receive().unwrap(), Reply::OK);
    assert_eq!(second.receive().unwrap(), Reply::bulk("last"));

    let stranger = Node::start(cluster.dir(), &[]);
    let foreign = text(stranger.ask(&["CLIENT", "TOKEN"]));
    assert_refused(
        say(&mut second, &format!("CLIENT WAITTOKEN {foreign}")),
        "ERR the token belongs",
    );
    assert_refused(say(&mut second, "CLIENT WAITTOKEN 7"), "ERR invalid token");
}

#[test]
fn a_stale_read_pushes_no_time() {
    let cluster = Cluster::start_with(1, &["--set", "server.read_consistency=stale"]);
    let mut client = cluster.nodes[0].client().unwrap();
    assert_eq!(say(&mut client, "CLIENT CONSISTENCY"), Reply::bulk("stale"));
    assert_eq!(say(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0"), Reply::OK);
    assert_eq!(say(&mut client, "SET k v PX 20"), Reply::OK);
    cluster.wait_for("the deadline", |c| c.nodes[0].ask(&["PTTL", "k"]) == Reply::Integer(0));
    assert_eq!(say(&mut client, "GET k"), Reply::bulk("v"));
    assert_eq!(say(&mut client, "KEYS *"), Reply::Array(vec![Reply::bulk("k")]));
    assert_eq!(say(&mut client, "READONLY"), Reply::OK);
    assert_eq!(say(&mut client, "GET k"), Reply::Null);
}

#[test]
fn a_lease_needs_nobody_and_ends_with_a_transfer() {
    let mut cluster = Cluster::start_with(3, &LONG_LEASE);
    await_settled(&cluster);
    set_patiently(&cluster, 0, "old");
    let mut client = at_level(&cluster.nodes[0], "lease");
    cluster.nodes[1..].iter_mut().for_each(Node::freeze);
    assert_eq!(say(&mut client, "GET k"), Reply::bulk("old"));
    cluster.nodes[1..].iter_mut().for_each(Node::thaw);
    let (code, told) = cluster.nodes[0].cli(&["transfer", &cluster.id(1).to_string()]);
    assert_eq!(code, 0, "{told}");
    cluster.nodes[0].freeze();
    set_patiently(&cluster, 1, "new");
    assert_eq!(ask_while_thawing(&mut cluster.nodes[0], &mut client), Reply::bulk("new"));
}

/// The request is there before the node can hear from the others.
fn ask_while_thawing(node: &mut Node, client: &mut Client) -> Reply {
    client.send(&["GET", "k"]).unwrap();
    client.flush().unwrap();
    node.thaw();
    client.receive().unwrap()
}

/// The third node stands for election much too early, as one would that has not heard the leader for a while.
#[test]
fn a_lease_outlasts_a_restart_of_who_granted_it_but_no_pause_of_its_holder() {
    const LEASE: Duration = Duration::from_millis(3600);
    let slow = [
        "--set",
        "raft.election_timeout_min_ms=4000",
        "--set",
        "raft.election_timeout_max_ms=4100",
    ];
    let mut cluster = Cluster::start_with(2, &slow);
    cluster.join(&[]);
    await_settled(&cluster);
    let granted = Instant::now();
    set_patiently(&cluster, 0, "old");
    let mut client = at_level(&cluster.nodes[0], "lease");
    cluster.nodes[0].freeze();
    cluster.nodes[1].kill();
    cluster.nodes[1].restart();
    set_patiently(&cluster, 2, "new");
    assert!(granted.elapsed() > LEASE, "another one leads after {:?}", granted.elapsed());
    let reply = ask_while_thawing(&mut cluster.nodes[0], &mut client);
    assert!(reply == Reply::bulk("new") || reply.is_error(), "{reply:?}");
}
