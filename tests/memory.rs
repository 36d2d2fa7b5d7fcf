//! A node lives within the memory that its control group allows, whatever is written to it.
//!
//! Groups need root and a hierarchy that limits memory. Where they are missing the test is skipped.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::processes::{Node, PATIENCE, until};
use needs::needs;
use resp::Reply;

const MB: u64 = 1 << 20;
const VALUE_BYTES: usize = 1024;
const CLIENTS: u32 = 32;

/// A control group with a limit. Dropping it removes it; whoever is in it must have ended before.
struct Group(PathBuf);

impl Group {
    /// A group of either version of control groups, if this machine lets us have one.
    fn new(bytes: u64) -> Option<Self> {
        let places =
            [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")];
        places.into_iter().find_map(|(place, limit)| {
            let name = format!("talus-test-{}", std::process::id());
            let group = Path::new(place).join(name);
            std::fs::create_dir(&group).ok()?;
            let group = Self(group);
            // Not created: where there is no such file, there is no such limit.
            let mut file = File::options().write(true).open(group.0.join(limit)).ok()?;
            file.write_all(bytes.to_string().as_bytes()).ok()?;
            Some(group)
        })
    }

    /// What a shell does to enter it.
    fn entry(&self) -> String {
        format!("echo $$ >'{}/cgroup.procs'", self.0.display())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let begun = Instant::now();
        // The kernel may still be at work on a process that has ended.
        while std::fs::remove_dir(&self.0).is_err() && begun.elapsed() < Duration::from_secs(5) {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// 20 bytes.
fn key(client: u32, round: u32, n: usize) -> String {
    format!("{client:04}{round:012}{n:04}")
}

/// Writes new keys in pipelines until so many bytes of values were acknowledged, by all together.
fn write(address: &str, client: u32, written: &AtomicU64, bytes: u64) {
    const PIPELINE: usize = 64;
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // Values that do not shrink to nothing on their way to the disk.
    let noise = |n: usize| (n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as u8 | 1;
    let noise: Vec<u8> = (0..2 * VALUE_BYTES).map(noise).collect();
    let mut replies = [0; "+OK\r\n".len() * PIPELINE];
    for round in 0_u32.. {
        let mut requests = Vec::with_capacity(PIPELINE * (VALUE_BYTES + 64));
        for n in 0..PIPELINE {
            let value = &noise[(round as usize + n * 7) % VALUE_BYTES..][..VALUE_BYTES];
            let key = key(client, round, n);
            write!(requests, "*3\r\n$3\r\nSET\r\n$20\r\n{key}\r\n${VALUE_BYTES}\r\n").unwrap();
            requests.extend([value, b"\r\n"].concat());
        }
        stream.write_all(&requests).unwrap();
        stream.read_exact(&mut replies).unwrap();
        assert!(replies.starts_with(b"+OK\r\n"), "{}", String::from_utf8_lossy(&replies));
        let more = (PIPELINE * VALUE_BYTES) as u64;
        if written.fetch_add(more, Ordering::Relaxed) > bytes {
            return;
        }
    }
}

/// The most memory that the process had, in bytes.
fn peak(node: &Node) -> u64 {
    let path = format!("/proc/{}/status", node.pid().as_raw_nonzero());
    let status = std::fs::read_to_string(path).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().strip_suffix(" kB").unwrap().parse::<u64>().unwrap() * 1024
}

#[needs(cgroup)]
#[test]
fn a_node_in_a_small_group_takes_more_than_fits() {
    const LIMIT: u64 = 256 * MB;
    let group = Group::new(LIMIT).expect("cannot create a memory cgroup");
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_after(&group.entry(), dir.path(), &[]);
    assert_eq!(node.number("memory_limit"), LIMIT);
    assert!(node.info("memory_limit_source").starts_with(group.0.to_str().unwrap()));
    assert_eq!(node.number("memory_for_data"), LIMIT / 4);
    let (address, written) = (node.address(), AtomicU64::new(0));
    std::thread::scope(|threads| {
        for client in 0..CLIENTS {
            let (address, written) = (&address, &written);
            threads.spawn(move || write(address, client, written, 2 * LIMIT));
        }
    });
    assert!(!node.has_ended());
    println!("{} MB at most, {} MB now", peak(&node) / MB, node.number("used_memory_rss") / MB);
    assert!(peak(&node) < LIMIT * 7 / 8, "{} MB", peak(&node) / MB);
    // What is in the log is applied again.
    node.kill();
    node.restart();
    until("the log to be replayed", || !node.ask(&["DBSIZE"]).is_error());
    let firsts: Vec<String> = (0..CLIENTS).map(|client| key(client, 0, 0)).collect();
    let exist = [vec!["EXISTS"], firsts.iter().map(String::as_str).collect()].concat();
    assert_eq!(node.ask(&exist), Reply::Integer(CLIENTS.into()));
    assert!(peak(&node) < LIMIT * 7 / 8, "{} MB after the start", peak(&node) / MB);
}
