//! `talus doctor` and `talus top`. What they say of this machine's disk and kernel is not judged.

use std::path::Path;
use std::process::Command;

use crate::load::Load;
use crate::processes::{Cluster, Node, free_port, url_at};

fn talus(args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_talus")).args(args).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Fails unless the doctor says all of `words`, and fails itself if it has found a failure.
#[track_caller]
fn assert_finds(dir: &Path, port: u16, more: &[&str], words: &[&str]) {
    let args = ["doctor", "--data-dir", dir.to_str().unwrap(), "--port", &port.to_string()];
    let (code, text) = talus(&[&args, more].concat());
    assert!(words.iter().all(|word| text.contains(word)), "{text}");
    assert_eq!(code == Some(2), words.iter().any(|word| word.contains("FAIL")), "{text}");
}

#[test]
fn the_doctor_finds_what_is_wrong_and_leaves_no_trace() {
    let mut cluster = Cluster::start(2);
    let (fresh, taken) = (cluster.dir().join("fresh"), cluster.nodes[0].port);
    assert_finds(&fresh, free_port(), &[], &["none yet", "are free", "open files"]);
    assert_finds(&fresh, taken, &[], &["FAIL  ports", "--port"]);
    assert_finds(&fresh, taken, &["--set", "server.prot=1"], &["FAIL  settings", "server.port"]);
    assert!(!fresh.exists());
    assert_finds(cluster.dir(), free_port(), &[], &["FAIL  data", "empty --data-dir"]);
    let finds_at = |node: &Node, more: &[&str], words: &[&str]| {
        assert_finds(node.dir(), node.port, more, words);
    };
    cluster.await_health();
    finds_at(
        &cluster.nodes[0],
        &[],
        &["2 voters tolerate no more failures than 1", "all are healthy"],
    );

    let id = cluster.id(1);
    cluster.nodes[1].kill();
    finds_at(&cluster.nodes[0], &[], &["FAIL  quorum", &format!("start node {id}")]);
    let stranger = Node::start(cluster.dir(), &["--set=server.password=word"]);
    let join = ["--join", &stranger.address(), "--set=node.peer_password=word"];
    finds_at(&cluster.nodes[1], &join[..2], &["warn  join", "asks for a password"]);
    finds_at(&cluster.nodes[1], &join, &[&format!("node {id} of cluster"), "FAIL  join"]);
    cluster.nodes[1].restart();
    cluster.await_health();
}

#[test]
fn the_doctor_knows_when_a_certificate_ends_and_whom_it_names() {
    let dir = tempfile::tempdir().unwrap();
    let finds = |days: &str, more: &str, words: &[&str]| {
        let files = dir.path().join(days).display().to_string();
        talus(&["tls", "init", "--dir", &files, "--days", days, "127.0.0.1"]);
        let more = [&format!("--config={files}/127.0.0.1.toml"), &more.replace("DIR", &files)];
        assert_finds(&dir.path().join("data"), free_port(), &more.map(String::as_str), words);
    };
    finds("30", "--advertise=localhost", &["ok    certificate"]);
    finds("30", "--advertise=elsewhere", &["not valid for the advertised host elsewhere"]);
    finds("13", "--advertise=127.0.0.1", &["expires within two weeks"]);
    finds("13", "--set=tls.ca_cert_file=DIR/../30/ca.crt", &["FAIL  certificate", "trusted CA"]);
}

#[test]
fn commands_end_in_peace_when_nobody_reads_them() {
    let url = format!("--url={}", url_at(free_port(), ""));
    for args in [&["cluster", "status", "--watch", &url][..], &["top", &url], &["config", "show"]] {
        let (_, unread) = std::io::pipe().unwrap();
        let status = Command::new(env!("CARGO_BIN_EXE_talus")).args(args).stdout(unread).status();
        assert!(status.unwrap().success(), "{args:?}");
    }
}

#[test]
fn top_shows_what_clients_do() {
    let cluster = Cluster::start(1);
    let (node, load) = (&cluster.nodes[0], Load::start(&cluster.addresses(), "t"));
    cluster.wait_for("a rate", |_| {
        let (_, text) = talus(&["top", "--count", "2", "--url", &url_at(node.port, "")]);
        let cells: Vec<&str> =
            text.lines().rfind(|it| it.contains("leader")).unwrap().split_whitespace().collect();
        assert_eq!(cells[1], node.address(), "{text}");
        !["0", "–"].contains(&cells[4]) && text.contains(" ms ")
    });
    load.stop();
}
