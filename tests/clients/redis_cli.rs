//! The modes in which redis-cli does more than pass on a command.

use std::io::Write;
use std::process::{Command, Stdio};

use needs::needs;

use crate::processes::{Cluster, Node};

/// The first lines that redis-cli prints, with single blanks between all words. Some modes never end by themselves.
fn cli(node: &Node, options: &str, input: &str, lines: usize) -> String {
    let line =
        format!("timeout 60 stdbuf -oL redis-cli -p {} {options} | head -{lines}", node.port);
    let mut shell = Command::new("sh");
    shell.args(["-c", &line]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = shell.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let text = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    text.replace(['"', '\''], "").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[needs(redis_cli)]
#[test]
fn redis_cli_loads_and_surveys_a_follower() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[1 - cluster.await_leader()];
    let three = |n| format!("SET key:{n} v\r\nRPUSH long {n}\r\nGET key:7\r\n");
    let load: String = (0..200).map(three).collect();
    assert!(cli(node, "--pipe", &load, 9).ends_with("errors: 0, replies: 600"));
    assert_eq!(cli(node, "--scan --pattern key:*", "", 999).split(' ').count(), 200);
    for (options, lines, expected) in [
        ("--bigkeys", 999, "Biggest list found long has 200 items"),
        ("--memkeys", 999, "Biggest list found long has"),
        ("--stat -i 0.1", 3, "connections 201 "),
    ] {
        let text = cli(node, options, "", lines);
        assert!(text.contains(expected), "{options}: {text}");
    }
    let text = cli(node, "--hotkeys", "", 999);
    let names = text.split("keyname: ").skip(1).filter_map(|rest| rest.split(' ').next());
    let hottest: Vec<_> = names.take(2).collect();
    assert!(hottest.contains(&"key:7") && hottest.contains(&"long"), "{text}");
    // The least, the most, the mean, and how many samples.
    let text = cli(node, "--latency -i 0.1", "", 1);
    assert_eq!(text.split(' ').filter(|it| it.parse::<f64>().is_ok()).count(), 4, "{text}");
}
