//! What a client sends again in its session is applied once, and a write tells its place in the log.

use resp::client::Client;
use resp::{Protocol, Reply};

use super::reads::{assert_refused, at_level, say, text};
use crate::processes::{Cluster, Node};

/// Numbers and requests: a single write, a transaction and a script, which add 111 together.
const WRITES: [(u64, &[&str]); 3] = [
    (1, &["INCR n"]),
    (2, &["MULTI", "INCRBY n 10", "GET n", "EXEC"]),
    (3, &["EVAL return{redis.call('incrby','n',100),math.random(1e9)} 0"]),
];

fn resume(node: &Node, session: &str) -> Client {
    let mut client = at_level(node, "linearizable");
    assert_eq!(say(&mut client, &format!("CLIENT SESSION {session}")), Reply::OK);
    client
}

/// The last reply to some requests under a number.
fn numbered(client: &mut Client, number: u64, lines: &[&str]) -> Reply {
    assert_eq!(say(client, &format!("CLIENT SEQ {number}")), Reply::OK);
    lines.iter().fold(Reply::Null, |_, line| say(client, line))
}

fn write_all(client: &mut Client) -> [Reply; 3] {
    WRITES.map(|(number, lines)| numbered(client, number, lines))
}

#[test]
fn a_retry_gets_the_first_answer_at_any_node_and_from_a_snapshot() {
    let mut cluster = Cluster::start(2);
    let mut client = at_level(&cluster.nodes[1], "linearizable");
    let session = text(say(&mut client, "CLIENT SESSION NEW"));
    let first = write_all(&mut client);
    assert_eq!(first[0], Reply::Integer(1));
    assert_eq!(write_all(&mut resume(&cluster.nodes[0], &session)), first);

    assert!(!cluster.nodes[0].ask(&["BGREWRITEAOF"]).is_error());
    cluster.wait_for("the log to go", |c| c.nodes[0].number("raft_purged_index") > 0);
    cluster.join(&[]);
    cluster.wait_for("all to vote", |c| c.voters() == 3);
    let (code, told) = cluster.nodes[0].cli(&["transfer", &cluster.id(2).to_string()]);
    assert_eq!(code, 0, "{told}");
    assert_eq!(write_all(&mut resume(&cluster.nodes[2], &session)), first);
    assert_eq!(cluster.nodes[2].ask(&["GET", "n"]), Reply::bulk("111"));
    cluster.assert_equal_digests();
}

#[test]
fn a_write_of_unknown_outcome_is_settled_by_its_retry() {
    let mut cluster = Cluster::start_with(3, &["--set", "raft.write_timeout_ms=1500"]);
    let leader = cluster.await_leader();
    let mut client = cluster.nodes[leader].client().unwrap();
    let session = text(say(&mut client, "CLIENT SESSION NEW"));
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|node| cluster.nodes[*node].freeze());
    assert!(numbered(&mut client, 1, &["INCR n"]).is_error());
    others.iter().for_each(|node| cluster.nodes[*node].thaw());
    cluster.nodes[leader].kill();
    let retry = |c: &Cluster| numbered(&mut resume(&c.nodes[others[0]], &session), 1, &["INCR n"]);
    cluster.wait_for("an answer", |c| !retry(c).is_error());
    assert_eq!(retry(&cluster), Reply::Integer(1));
    assert_eq!(cluster.nodes[others[1]].ask(&["GET", "n"]), Reply::bulk("1"));
}

#[test]
fn a_retry_in_an_evicted_session_is_refused_and_not_applied() {
    const SESSIONS_MAX: usize = 16_384;
    let cluster = Cluster::start(2);
    let [mut idle, mut busy] = [0, 1].map(|node| at_level(&cluster.nodes[node], "linearizable"));
    for (client, count) in [(&mut idle, 1), (&mut busy, 2)] {
        text(say(client, "CLIENT SESSION NEW"));
        assert_eq!(numbered(client, 1, &["INCR n"]), Reply::Integer(count));
    }
    // Side by side, so that they share entries of the log.
    let mut others = Vec::from_iter((0..128).map(|_| cluster.nodes[0].client().unwrap()));
    for round in 0..SESSIONS_MAX / others.len() {
        for client in &mut others {
            client.send(&["CLIENT", "SESSION", "NEW"]).and_then(|()| client.flush()).unwrap();
        }
        others.iter_mut().for_each(|client| drop(text(client.receive().unwrap())));
        if round == 64 {
            assert_eq!(numbered(&mut busy, 2, &["INCR n"]), Reply::Integer(3));
        }
    }
    assert_refused(numbered(&mut idle, 1, &["INCR n"]), "NOSESSION");
    assert_eq!(numbered(&mut busy, 1, &["INCR n"]), Reply::Integer(2));
    assert_eq!(say(&mut idle, "GET n"), Reply::bulk("3"));
    cluster.assert_equal_digests();
}

#[test]
fn nothing_is_written_in_a_session_that_could_not_be_repeated() {
    let cluster = Cluster::start(1);
    let mut client = cluster.nodes[0].client().unwrap();
    assert_refused(say(&mut client, "CLIENT SEQ 1"), "ERR CLIENT SEQ without");
    assert_refused(say(&mut client, "CLIENT SESSION mine"), "ERR this is no id");
    assert_eq!(say(&mut client, "ACL SETUSER other on nopass ~* +@all"), Reply::OK);
    let session = text(say(&mut client, "CLIENT SESSION NEW"));
    assert_eq!(numbered(&mut client, 1, &["INCR n"]), Reply::Integer(1));
    assert_refused(say(&mut client, "INCR n"), "ERR in a session each write");
    assert_refused(numbered(&mut client, 1, &["DECR n"]), "ERR this CLIENT SEQ was used");
    assert_refused(numbered(&mut client, 2, &["BLPOP list 1"]), "ERR in a session writes cannot");

    let mut other = resume(&cluster.nodes[0], &session);
    assert_eq!(say(&mut other, "AUTH other any"), Reply::OK);
    assert_refused(numbered(&mut other, 1, &["INCR n"]), "NOSESSION");
    let mut lost = resume(&cluster.nodes[0], "0123456789abcdef");
    assert_refused(numbered(&mut lost, 1, &["INCR n"]), "NOSESSION");
    assert_eq!(say(&mut client, "CLIENT SESSION NONE"), Reply::OK);
    assert_eq!(say(&mut client, "INCR n"), Reply::Integer(2));
}

#[test]
fn the_index_of_a_write_fences_an_earlier_holder_of_a_lock() {
    let cluster = Cluster::start(2);
    let [mut old, mut new] = [0, 1].map(|node| at_level(&cluster.nodes[node], "linearizable"));
    assert_refused(say(&mut old, "CLIENT LASTINDEX"), "ERR send CLIENT LASTINDEX ON");
    for (client, how) in [(&mut old, "ON"), (&mut new, "ATTRIBUTE")] {
        client.hello(Protocol::Resp3).unwrap();
        assert_eq!(say(client, &format!("CLIENT LASTINDEX {how}")), Reply::OK);
    }
    say(&mut old, "CLIENT SESSION NEW");
    assert_eq!(numbered(&mut old, 1, &["SET lock old NX"]), Reply::OK);
    assert_eq!(cluster.nodes[0].ask(&["DEL", "lock"]), Reply::Integer(1));
    let (reply, Some(token)) = say(&mut new, "SET lock new NX").split_index() else {
        panic!("no attribute");
    };
    assert_eq!((reply, say(&mut new, "CLIENT LASTINDEX")), (Reply::OK, Reply::count(token)));
    assert_eq!(say(&mut new, &format!("SET data new IFGT {token}")).split_index().0, Reply::OK);

    // A late retry does not make it the newer holder.
    assert_eq!(numbered(&mut old, 1, &["SET lock old NX"]), Reply::OK);
    let Reply::Integer(outdated) = say(&mut old, "CLIENT LASTINDEX") else { panic!("no index") };
    assert_eq!(numbered(&mut old, 2, &[&format!("SET data old IFGT {outdated}")]), Reply::Null);
    assert_eq!(say(&mut old, "GET data"), Reply::bulk("new"));
    let replies = new.pipeline(&[vec!["MULTI"], vec!["DEL", "lock"], vec!["EXEC"]]).unwrap();
    assert!(replies[2].clone().split_index().1 > Some(token), "{replies:?}");
    cluster.assert_equal_digests();
}
