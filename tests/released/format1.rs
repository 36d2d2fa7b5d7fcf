//! A single node with store format 1 is converted at startup, whatever interrupts it.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use jepsen::cluster::disk::{self, Store};
use jepsen::cluster::guard::{self, Guard};
use needs::needs;

use super::{output, talus_in, unpack};
use crate::processes::{Node, Tool, flat, free_port, until, url_at};

const TALUS: &str = env!("CARGO_BIN_EXE_talus");

/// A node that has not been started, with the port above its own reserved for HTTP.
fn node(dir: &Path) -> Node {
    let mut node = Node::new(dir.into(), &[]);
    loop {
        let next = free_port();
        if next == node.port + 1 {
            return node;
        }
        node.port = next;
    }
}

/// Starts the node and checks the content of `format-1.tar.xz`.
fn start_and_check(node: &mut Node, counter: u32) {
    node.restart();
    until("the node to serve reads", || node.say("DBSIZE").parse::<u64>().is_ok());
    let mut client = node.client().unwrap();
    let mut say = |line: &str| flat(&client.request(&Vec::from_iter(line.split(' '))).unwrap());
    (0..200).for_each(|i| assert_eq!(say(&format!("GET k:{i}")), format!("v{i}")));
    for (request, reply) in [
        ("DBSIZE", "205"),
        ("GET tail", "only-in-log"),
        ("GET n", &counter.to_string()),
        ("GET big", &"abcdefgh".repeat(20_000)),
        ("BITPOS bits 1", "1000000"),
        ("BITCOUNT bits", "1"),
        ("EXPIRETIME ttl", "4102444800"),
        ("SELECT 3", "OK"),
        ("GET other", "db3"),
    ] {
        assert_eq!(say(request), reply, "{request}");
    }
    assert!(!node.dir().join("life-1").exists(), "the original was not removed");
}

/// Appends a subcommand for `node` to a command line.
fn invoke<'c>(command: &'c mut Command, verb: &str, node: &Node) -> &'c mut Command {
    command.args([verb, "--port", &node.port.to_string(), "--data-dir"]).arg(node.dir())
}

fn doctor(node: &Node) -> String {
    String::from_utf8(invoke(&mut Command::new(TALUS), "doctor", node).output().unwrap().stdout)
        .unwrap()
}

/// The names and checksums of the files below `dir`, except for the filler of a full disk.
fn checksums(dir: &Path) -> String {
    output(
        Command::new("sh")
            .args(["-c", "find . -type f -size -64M | sort | xargs cksum"])
            .current_dir(dir),
    )
}

/// Starts the node, and kills it before its main thread makes the `nth` call of `syscall`.
fn crash_at(node: &Node, syscall: &str, nth: u32) {
    let mut strace = Command::new("strace");
    strace.args([&format!("--inject={syscall}:signal=KILL:when={nth}"), "-o/dev/null", TALUS]);
    invoke(&mut strace, "serve", node).arg("--until-stdin-closes");
    let mut process = Tool::start(strace.stdin(Stdio::piped()).stderr(Stdio::null()));
    until("the injected crash", || process.0.try_wait().unwrap().is_some());
}

/// Expects a start to fail with `reason` and to leave all files as they were.
fn assert_refused(node: &mut Node, reason: &str) {
    let before = checksums(node.dir());
    node.spawn();
    until("the node to exit", || node.has_ended());
    let log = node.log();
    assert!(log.contains("cannot convert from store format 1") && log.contains(reason), "{log}");
    assert_eq!(checksums(node.dir()), before);
}

#[test]
fn a_node_keeps_its_data_and_its_http_address() {
    let dir = unpack("format-1");
    let mut node = node(&dir.path().join("data"));
    let (before, report) = (checksums(node.dir()), doctor(&node));
    assert!(report.contains("node 1 of cluster") && report.contains("converts"), "{report}");
    assert_eq!(checksums(node.dir()), before);

    for counter in 42..45 {
        start_and_check(&mut node, counter);
        ureq::get(format!("http://127.0.0.1:{}/health/live", node.port + 1)).call().unwrap();
        assert_eq!(node.say("INCR n"), (counter + 1).to_string());
        if counter == 42 {
            node.kill();
        } else {
            until("the doctor to reach the node", || doctor(&node).contains("quorum"));
            assert_eq!(node.stop(), Some(0));
        }
    }
    assert!(!doctor(&node).contains("converts"));
    assert!(talus_in(dir.path(), "cluster --help").contains("http://127.0.0.1:6380"));

    let configured = url_at(node.port, "").replace("http://", "--http=");
    let node = node.move_to(dir.path().join("data"), &[&configured]);
    until("the configured address to respond", || node.is_ready());
    assert!(node.say("CONFIG GET raft.log_keep_bytes").starts_with("raft.log_keep_bytes "));
}

#[needs(strace)]
#[test]
fn a_conversion_survives_a_crash_before_each_fsync() {
    let (mut before_commit, mut after_commit) = (0, 0);
    for nth in 1.. {
        let dir = unpack("format-1");
        let mut node = node(&dir.path().join("data"));
        let original = node.dir().join("life-1");
        let before = checksums(&original);
        crash_at(&node, "fsync", nth);
        let is_finished = !original.exists();
        if fs::read(node.dir().join("CURRENT")).unwrap() == b"1" {
            assert_eq!(checksums(&original), before);
            before_commit += 1;
        } else {
            after_commit += 1;
        }
        start_and_check(&mut node, 42);
        if is_finished {
            break;
        }
    }
    assert!(before_commit >= 10 && after_commit >= 2, "{before_commit}, {after_commit}");
}

#[needs(disks, strace)]
#[test]
fn a_conversion_survives_a_full_disk_and_a_power_loss() {
    let (dir, mark) = (unpack("format-1"), guard::mark());
    let _guard = Guard::new(&mark).unwrap();
    let disk = Store::ext4(dir.path().join("disk.ext4"), 512 << 20, &mark, 0).unwrap();
    output(Command::new("cp").arg("-r").arg(dir.path().join("data")).arg(disk.path()));
    output(Command::new("sync").arg("-f").arg(disk.path()));
    let mut node = node(&disk.path().join("data"));
    disk.leave(1 << 20).unwrap();
    assert!(doctor(&node).contains("less than twice that is free"));
    assert_refused(&mut node, "No space left");
    disk.drain();

    // The original is partly deleted at this point.
    crash_at(&node, "unlinkat", 12);
    disk::cut_power([disk.path()].into_iter()).unwrap();
    disk.power_on().unwrap();
    start_and_check(&mut node, 42);
}

#[test]
fn damaged_or_incomplete_data_is_refused_and_left_unchanged() {
    for (file, offset, reason) in [
        ("shard-0/store-1/000009.sst", Some(100), "checksum"),
        ("log/00000001.wal", Some(8000), "00000001.wal"),
        ("shard-0/store-1", None, "store-1"),
        ("log", None, "missing"),
    ] {
        let dir = unpack("format-1");
        let mut node = node(&dir.path().join("data"));
        let path = node.dir().join("life-1").join(file);
        if let Some(offset) = offset {
            let mut bytes = fs::read(&path).unwrap();
            bytes[offset] ^= 1;
            fs::write(path, bytes).unwrap();
        } else {
            fs::remove_dir_all(path).unwrap();
            assert!(doctor(&node).contains("cannot convert"));
        }
        assert_refused(&mut node, reason);
    }
}

#[test]
fn all_settings_of_that_release_are_accepted() {
    let shown = talus_in(
        Path::new("tests/released"),
        "config show --config format-1.toml \
         --set raft.inflight_batches_max=4096 --set storage.inline_bytes_max=16mb",
    );
    for line in ["inflight_batches_max = 255", r#"inline_bytes_max = "64kb""#] {
        assert!(shown.contains(line), "{shown}");
    }
}

#[needs(prometheus)]
#[test]
fn recording_rules_restore_the_former_metric_names() {
    output(Command::new("promtool").args(["test", "rules", "tests/released/recording-rules.yml"]));
    let known = Vec::from_iter(talus::server::metric_catalog().iter().map(|it| it.full_name()));
    let rules = fs::read_to_string("conf/recording-rules.yml").unwrap();
    let sources = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
    assert_eq!(sources.filter(|name| known.contains(&name.to_string())).count(), 7);
}
