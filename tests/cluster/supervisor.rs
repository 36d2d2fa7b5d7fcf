//! A node under systemd: what it tells, and SIGHUP. The real one is in `tests/packages/systemd.sh`.

use std::os::unix::net::UnixDatagram;

use rustix::process::{Signal, kill_process};

use crate::processes::{Cluster, Node, PATIENCE};

fn await_word(systemd: &UnixDatagram, word: &str) {
    let mut told = [0; 512];
    loop {
        let length = systemd.recv(&mut told).unwrap_or_else(|why| panic!("no {word}: {why}"));
        if String::from_utf8_lossy(&told[..length]).contains(word) {
            return;
        }
    }
}

#[test]
fn ready_needs_no_quorum_and_the_status_tells_of_it() {
    let mut cluster = Cluster::start(1);
    let socket = cluster.dir().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let (export, join) =
        (format!("export NOTIFY_SOCKET={}", socket.display()), cluster.nodes[0].address());
    let mut node = Node::start_after(&export, cluster.dir(), &["--join", &join]);
    await_word(&systemd, "voter: serves");
    cluster.nodes[0].kill();
    node.stop();
    await_word(&systemd, "STOPPING=1");
    node.restart();
    await_word(&systemd, "READY=1");
    await_word(&systemd, "leader");
    kill_process(node.pid(), Signal::HUP).unwrap();
    await_word(&systemd, "RELOADING=1");
    await_word(&systemd, "READY=1");
}

#[test]
fn sighup_takes_over_what_is_live_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("talus.toml");
    std::fs::write(&file, "server.keepalive_s = 5").unwrap();
    let cluster = Cluster::start_with(1, &["--config", file.to_str().unwrap(), "--set=timeout=70"]);
    let node = &cluster.nodes[0];
    let reload = |text: &str, logged: &str| {
        std::fs::write(&file, text).unwrap();
        kill_process(node.pid(), Signal::HUP).unwrap();
        cluster.wait_for(logged, |_| node.log().contains(logged));
    };
    let value = |name: &str| node.say(&format!("CONFIG GET {name}")).replace(name, "");
    node.say("CONFIG SET slowlog-max-len 3");
    let text = "server.databases = 4\nserver.idle_timeout_s = 80\nlog.slow_entries_max = 9\nlog.slower_than_us = 0";
    reload(text, "server.databases takes effect after a restart");
    let names = ["databases", "timeout", "slowlog-max-len", "tcp-keepalive"];
    assert_eq!(names.map(value), [" 16", " 70", " 3", " 300"]);
    assert_eq!(node.say("SLOWLOG LEN"), "3");
    reload("server.keepalive_s = 6\nnonsense = 1", "settings are unchanged");
    assert_eq!(value("tcp-keepalive"), " 300");
}
