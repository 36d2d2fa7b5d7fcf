//! A monitor at one node is shown the requests of all.

use resp::Reply;
use resp::client::Client;

use crate::processes::Cluster;

/// The words of the next line.
fn hear(monitor: &mut Client) -> String {
    let Reply::Simple(line) = monitor.receive().unwrap() else { panic!("no line") };
    line.split_once("] ").unwrap().1.to_owned()
}

#[test]
fn requests_at_all_nodes_are_shown_once_and_after_a_restart() {
    let mut cluster = Cluster::start(3);
    let mut monitor = cluster.nodes[0].client().unwrap();
    assert_eq!(monitor.request(&["MONITOR"]).unwrap(), Reply::OK);
    for node in &cluster.nodes {
        assert!(!node.ask(&["TALUS", "MEMBERS"]).is_error());
        let requests = [vec!["SET", "k", "v"], vec!["GET", "k"], vec!["AUTH", "secret"]];
        node.client().unwrap().pipeline(&requests).unwrap();
        let lines = [(); 3].map(|()| hear(&mut monitor));
        assert_eq!(lines, [r#""SET" "k" "v""#, r#""GET" "k""#, r#""AUTH" "(redacted)""#]);
    }
    // In the log, then as a read.
    for eval in ["EVAL", "EVAL_RO"] {
        cluster.nodes[1].ask(&[eval, "return redis.call('STRLEN', 'k')", "0"]);
        let mut lines = [(); 2].map(|()| hear(&mut monitor));
        lines.sort();
        assert!(lines[0].contains(eval) && lines[1] == r#""STRLEN" "k""#, "{lines:?}");
    }
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    let heard = std::thread::spawn(move || while hear(&mut monitor) != r#""ECHO" "back""# {});
    cluster.wait_for("a line", |c| {
        !c.nodes[2].ask(&["ECHO", "back"]).is_error() && heard.is_finished()
    });
    heard.join().unwrap();
}

#[test]
fn a_slow_monitor_is_disconnected_while_another_sees_everything() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    node.ask(&["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"]);
    let [mut slow, mut quick] = [(); 2].map(|()| node.client().unwrap());
    assert_eq!([&mut slow, &mut quick].map(|it| it.request(&["MONITOR"]).unwrap()), [Reply::OK; 2]);
    let text = "x".repeat(100_000);
    // What the kernel keeps for a client comes first.
    let is_closed = (0..1000).any(|_| {
        cluster.nodes[1].ask(&["ECHO", &text]);
        assert!(hear(&mut quick).contains(&text));
        node.log().contains("unread push messages")
    });
    assert!(is_closed && node.number("client_output_buffer_limit_disconnections") == 1);
    cluster.wait_for("its end", |_| node.number("connected_clients") == 2);
}
