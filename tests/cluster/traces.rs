//! Traces, as a collector gets them; and a collector that takes none.

use std::fs::{File, read_to_string};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use needs::needs;
use serde_json::Value;

use crate::processes::{Cluster, Tool, free_port, installed};

fn cluster_tracing_to(port: u16, voters: usize) -> Cluster {
    let endpoint = format!("--set=trace.endpoint=http://127.0.0.1:{port}");
    Cluster::start_with(voters, &[&endpoint, "--set=trace.one_in=1"])
}

/// The spans of the trace that has one of this name, each as `parent/name at node`, in order of that.
fn trace(spans: &[Value], root: &str) -> Vec<String> {
    let Some(root) = spans.iter().find(|span| span["name"] == root) else { return Vec::new() };
    let spans = || spans.iter().filter(|span| span["trace"] == root["trace"]);
    let line = |span: &Value| {
        let parent = spans().find(|it| it["id"] == span["parent"]).unwrap_or(&Value::Null);
        let [parent, name, node] = [&parent["name"], &span["name"], &span["service.instance.id"]];
        assert!(span["start"].as_u64() < span["end"].as_u64(), "{span}");
        format!("{}/{name} at {node}", parent.as_str().unwrap_or_default()).replace('"', "")
    };
    let mut lines = Vec::from_iter(spans().map(line));
    lines.sort();
    lines.dedup();
    lines
}

#[needs(clients)]
#[test]
fn a_write_is_traced_through_forwarding_consensus_and_apply() {
    let python = installed("TALUS_CLIENTS").join("venv/bin/python");
    let port = free_port();
    let cluster = cluster_tracing_to(port, 2);
    let (file, mut collector) = (cluster.dir().join("spans"), Command::new(python));
    collector.args(["tests/cluster/collector.py", &port.to_string()]);
    let _collector = Tool::start(collector.stdout(File::create(&file).unwrap()));
    cluster.wait_for("the collector", |_| TcpStream::connect(("127.0.0.1", port)).is_ok());
    let leader = cluster.await_leader();
    let (leader, follower) = (&cluster.nodes[leader], &cluster.nodes[1 - leader]);
    for line in ["SET private secret", "GET private", "INCR private"] {
        follower.say(line);
    }
    let text = || read_to_string(&file).unwrap();
    let spans = || Vec::from_iter(text().lines().filter_map(|it| serde_json::from_str(it).ok()));
    let counts = || ["set", "get", "incr"].map(|root| trace(&spans(), root).len());
    cluster.wait_for("all spans", |_| counts() == [6, 2, 6]);
    let (there, here) = (leader.address(), follower.address());
    let write = [
        format!("/set at {here}"),
        format!("consensus/apply at {there}"),
        format!("consensus/replicate at {there}"),
        format!("forward/consensus at {there}"),
        format!("forward/queue at {there}"),
        format!("set/forward at {here}"),
    ];
    assert_eq!(trace(&spans(), "set"), write);
    assert_eq!(
        trace(&spans(), "get"),
        [format!("/get at {here}"), format!("get/barrier at {here}")]
    );
    assert!(spans().iter().any(|span: &Value| span["name"] == "incr" && span["error"] == "ERR"));
    assert!(!text().contains("private") && !text().contains("secret"));
}

#[test]
fn a_collector_that_never_answers_holds_nothing_up() {
    let deaf = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut cluster = cluster_tracing_to(deaf.local_addr().unwrap().port(), 1);
    let node = &cluster.nodes[0];
    let mut client = node.client().unwrap();
    // More spans than the queue holds: each change between reading and writing begins a trace.
    for _ in 0..15 {
        let replies =
            client.pipeline(&Vec::from_iter((0..100).map(|at| vec![["INCR", "GET"][at % 2], "k"])));
        assert!(!replies.unwrap().iter().any(resp::Reply::is_error));
    }
    cluster.wait_for("a warning", |_| node.log().contains("cannot export traces"));
    cluster.wait_for("the count", |_| node.metric("talus_spans_lost_total") > Some(0.0));
    assert_eq!(cluster.nodes[0].stop(), Some(0));
}
