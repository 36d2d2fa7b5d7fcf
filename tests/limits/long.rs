//! Replies that are longer than anybody should hold, and clients that do not take them.

use std::fs::File;
use std::io::{BufRead, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use resp::Reply;

use super::{MB, Node, Raw, await_clients, node, peak_memory, reset_peak_memory};
use crate::processes::until;

/// Replies are written while they are made, so they may be longer than what a node may hold.
#[test]
fn long_replies_are_never_held() {
    const KEYS: usize = 100_000;
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "long", "399999999", "x"]);
    let name = "k".repeat(2000);
    for first in (0..KEYS).step_by(1000) {
        let names: Vec<String> = (first..first + 1000).map(|n| format!("{name}{n:06}")).collect();
        let pairs = names.iter().flat_map(|name| [name, "v"]);
        assert_eq!(node.ask(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>()), Reply::OK);
    }
    // The first long read moves what is left of those writes into RocksDB's memory, which is not for its reply.
    assert_eq!(node.ask(&["KEYS", "*none"]), Reply::Array(Vec::new()));
    // A flush builds large indexes for these keys. Finish it and cache them before measuring.
    assert_eq!(node.ask(&["COMPACT"]), Reply::OK);
    until("the compaction", || node.number("store_compacting") == 0);
    assert_eq!(node.ask(&["KEYS", "*none"]), Reply::Array(Vec::new()));
    let mut raw = Raw::open(&node);
    let before = reset_peak_memory(&node);
    raw.send(b"GET long\r\nMGET long none long\r\nKEYS k*\r\nPING\r\n");
    assert_eq!(raw.bulk(), 400_000_000);
    assert_eq!((raw.line().as_str(), raw.bulk()), ("*3", 400_000_000));
    assert_eq!((raw.line().as_str(), raw.bulk()), ("$-1", 400_000_000));
    assert_eq!(raw.line(), format!("*{KEYS}"));
    assert!((0..KEYS).all(|_| raw.bulk() == 2006));
    assert_eq!(raw.line(), "+PONG");
    let grown = peak_memory(&node).saturating_sub(before);
    println!("{} MB for long replies", grown / MB);
    assert!(grown < 60 * MB, "{grown} bytes for long replies");
}

#[test]
fn replies_of_a_transaction_that_only_reads_are_never_held() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "long", "99999999", "x"]);
    let mut raw = Raw::open(&node);
    let before = reset_peak_memory(&node);
    let gets = 10;
    raw.send(b"WATCH long\r\nMULTI\r\nLLEN long\r\nCLIENT SETNAME me\r\n");
    raw.send("GET long\r\n".repeat(gets).as_bytes());
    raw.send(b"CLIENT GETNAME\r\nEXEC\r\n");
    assert_eq!((raw.line(), raw.line()), ("+OK".into(), "+OK".into()));
    assert!((0..gets + 3).all(|_| raw.line() == "+QUEUED"));
    assert_eq!(raw.line(), format!("*{}", gets + 3));
    assert!(raw.line().starts_with("-WRONGTYPE"));
    assert_eq!(raw.line(), "+OK");
    assert!((0..gets).all(|_| raw.bulk() == 100_000_000));
    assert_eq!(raw.bulk(), 2);
    let grown = peak_memory(&node).saturating_sub(before);
    assert!(grown < 60 * MB, "{grown} bytes for replies of a transaction");

    // If a watched key has changed, nothing of it is done; nor is anything said to who does not listen.
    raw.send(b"WATCH long\r\n");
    assert_eq!(raw.line(), "+OK");
    node.ask(&["APPEND", "long", "x"]);
    raw.send(b"MULTI\r\nGET long\r\nCLIENT SETNAME other\r\nEXEC\r\nCLIENT GETNAME\r\n");
    assert!((0..3).all(|_| raw.line().starts_with('+')));
    assert_eq!((raw.line().as_str(), raw.bulk()), ("*-1", 2));
    raw.send(b"CLIENT REPLY OFF\r\nMULTI\r\nGET long\r\nEXEC\r\nCLIENT REPLY ON\r\nPING\r\n");
    assert_eq!((raw.line(), raw.line()), ("+OK".into(), "+PONG".into()));
}

/// Clients that ask for a long string, and read no more than how long it is.
fn idlers(node: &Node, count: usize) -> Vec<Raw> {
    let ask = |_| {
        let mut raw = Raw::open(node);
        raw.send(b"GET k\r\n");
        assert_eq!(raw.line(), "$100000000");
        raw
    };
    (0..count).map(ask).collect()
}

#[test]
fn who_does_not_read_a_long_reply_holds_up_nobody() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "k", "99999999", "x"]);
    let mut idlers = idlers(&node, 6);
    let mut raw = Raw::open(&node);
    raw.send(b"GET k\r\n");
    assert_eq!(raw.bulk(), 100_000_000);
    // Who sends much before it reads anything is read from meanwhile.
    let pings = 20_000;
    raw.send(b"GET k\r\n");
    raw.send(format!("PING {}\r\n", "x".repeat(1000)).repeat(pings).as_bytes());
    assert_eq!(raw.bulk(), 100_000_000);
    assert!((0..pings).all(|_| raw.bulk() == 1000));
    // Nor does one reply get into the way of another one.
    raw.send(b"CLIENT REPLY OFF\r\nGET k\r\nCLIENT REPLY ON\r\n");
    assert_eq!(raw.line(), "+OK");
    for raw in &mut idlers {
        raw.stream.read_exact(&mut vec![0; 100_000_002]).unwrap();
    }
}

#[test]
fn nobody_has_to_hear_a_long_reply() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "k", "9999999", "x"]);
    let mut raw = Raw::open(&node);
    raw.send(b"CLIENT REPLY OFF\r\nMGET k k\r\nMULTI\r\nMGET k k\r\nGET k\r\nEXEC\r\n");
    raw.send(b"CLIENT REPLY ON\r\nPING\r\n");
    assert_eq!((raw.line(), raw.line()), ("+OK".into(), "+PONG".into()));
    let mut gone = Raw::open(&node);
    gone.send(b"MGET k k k\r\n");
    assert_eq!(gone.line(), "*3");
    drop(gone);
    await_clients(&node, "gone", |list| list.lines().count() == 2);
    // Whoever makes the reply learns it a moment later.
    std::thread::sleep(Duration::from_millis(200));
    assert!(!node.log().contains("panicked"), "{}", node.log());
}

#[test]
fn nothing_is_sent_of_a_reply_that_nobody_hears() {
    const LEN: usize = 2_300_000;
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "k", "2299999", "x"]);
    let mut raw = Raw::open(&node);
    let client = format!("id={} ", raw.id());
    let waits = |list: &str| {
        let line = list.lines().find(|line| line.starts_with(&client)).unwrap();
        !line.contains(" omem=0 ")
    };
    // Whether there has to be more room for another reply depends on how many wait: buffers double.
    for waiting in 10..=20 {
        node.ask(&["CONFIG", "SET", "limits.clients_bytes_max", "512mb"]);
        raw.send("GET k\r\n".repeat(waiting).as_bytes());
        await_clients(&node, "waiting", waits);
        node.ask(&["CONFIG", "SET", "limits.clients_bytes_max", "1mb"]);
        raw.send(b"CLIENT REPLY OFF\r\nGET k\r\nCLIENT REPLY ON\r\n");
        std::thread::sleep(Duration::from_millis(50));
        assert!((0..waiting).all(|_| raw.bulk() == LEN));
        assert_eq!(raw.line(), "+OK");
    }
}

#[test]
fn who_reads_slowly_makes_way_when_others_need_a_thread() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "k", "99999999", "x"]);
    // One more than there are threads for long replies.
    let _idlers = idlers(&node, 65);
    let mut raw = Raw::open(&node);
    raw.send(b"GET k\r\n");
    assert_eq!(raw.bulk(), 100_000_000);
    // Hardly anybody else had to go.
    let given_up = node.log().matches("reading a large reply too slowly").count();
    assert!((2..10).contains(&given_up), "{given_up}");
}

/// Elements are read as a whole, so one of them is held for whoever takes it slowly.
#[test]
fn long_elements_are_held_within_the_budget() {
    const ELEMENT: usize = 16 * MB;
    let (_dir, node) = node(&["--set", "limits.clients_bytes_max=64mb"]);
    for _ in 0..4 {
        assert!(!node.ask(&["RPUSH", "l", &"x".repeat(ELEMENT)]).is_error());
    }
    let before = reset_peak_memory(&node);
    let mut clients: Vec<Raw> = (0..31).map(|_| Raw::open(&node)).collect();
    for raw in &mut clients {
        raw.send(b"LRANGE l 0 -1\r\n");
    }
    let last = clients.last_mut().unwrap();
    assert_eq!(last.line(), "*4");
    assert!((0..4).all(|_| last.bulk() == ELEMENT));
    let grown = peak_memory(&node).saturating_sub(before);
    println!("{} MB for long elements", grown / MB);
    assert!(grown < 600 * MB, "{grown} bytes for long elements");
}

#[test]
fn what_is_sent_behind_a_long_reply_is_read_as_far_as_there_is_room() {
    // Whenever the reader pauses, the node reads ahead up to the query buffer limit.
    let (_dir, node) =
        node(&["--set=limits.clients_bytes_max=1mb", "--set=server.query_buffer_bytes_max=16mb"]);
    node.ask(&["SETRANGE", "k", "199999999", "x"]);
    let mut raw = Raw::open(&node);
    let before = reset_peak_memory(&node);
    raw.send(b"GET k\r\n");
    let mut pipeline = raw.stream.get_ref().try_clone().unwrap();
    let sender = std::thread::spawn(move || {
        let pings = format!("PING {}\r\n", "x".repeat(1000)).repeat(100);
        while pipeline.write_all(pings.as_bytes()).is_ok() {}
    });
    assert_eq!(raw.bulk(), 200_000_000);
    let grown = peak_memory(&node).saturating_sub(before);
    raw.stream.get_ref().shutdown(Shutdown::Both).unwrap();
    sender.join().unwrap();
    println!("{} MB for requests behind a long reply", grown / MB);
    assert!(grown < 100 * MB, "{grown} bytes for requests");
}

/// Log time stands still while nobody writes, and what keys have left is counted by the clock all the same.
#[test]
fn time_passes_for_a_transaction_that_reads_much() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "long", "9999999", "x"]);
    node.ask(&["SET", "k", "v", "PX", "100000"]);
    std::thread::sleep(Duration::from_millis(300));
    let mut raw = Raw::open(&node);
    raw.send(b"MULTI\r\nPTTL k\r\nGET long\r\nEXEC\r\n");
    assert!((0..3).all(|_| raw.line().starts_with('+')));
    assert_eq!(raw.line(), "*2");
    let left: u64 = raw.line()[1..].parse().unwrap();
    assert!(left <= 99_700, "{left} ms");
    assert_eq!(raw.bulk(), 10_000_000);
}

#[test]
fn a_transaction_that_reads_much_waits_for_nothing() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "long", "9999999", "x"]);
    let mut raw = Raw::open(&node);
    raw.send(b"MULTI\r\nGET long\r\nWAIT 1 0\r\nDEBUG SLEEP 100\r\nEXEC\r\n");
    assert!((0..4).all(|_| raw.line().starts_with('+')));
    assert_eq!((raw.line().as_str(), raw.bulk()), ("*3", 10_000_000));
    assert_eq!(raw.line(), ":0");
    let refusal = raw.line();
    assert!(refusal.starts_with("-UNCERTAIN "), "{refusal}");
}

#[test]
fn the_protocol_may_change_in_a_transaction_that_reads_much() {
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "long", "9999999", "x"]);
    let mut raw = Raw::open(&node);
    raw.send(b"MULTI\r\nGET long\r\nHELLO 3\r\nHGETALL none\r\nEXEC\r\n");
    assert!((0..4).all(|_| raw.line().starts_with('+')));
    assert_eq!((raw.line().as_str(), raw.bulk()), ("*3", 10_000_000));
    assert_eq!(raw.line(), "%7");
    assert!((0..100).any(|_| raw.line() == "%0"), "there is no empty map");
}

/// However long the read itself takes on a busy machine, the client's pause is no part of that.
#[test]
fn nothing_is_slow_because_a_client_reads_slowly() {
    const PAUSE: Duration = Duration::from_secs(2);
    let (_dir, node) = node(&[]);
    node.ask(&["SETRANGE", "k", "99999999", "x"]);
    node.ask(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    let (mut raw, begun) = (Raw::open(&node), Instant::now());
    raw.send(b"MULTI\r\nGET k\r\nEXEC\r\nPING\r\n");
    assert!((0..2).all(|_| raw.line().starts_with('+')));
    assert_eq!(raw.line(), "*1");
    raw.stream.fill_buf().expect("the value begins");
    std::thread::sleep(PAUSE);
    assert_eq!((raw.bulk(), raw.line().as_str()), (100_000_000, "+PONG"));
    let (took, log) = (begun.elapsed(), node.say("SLOWLOG GET"));
    let micros = log.split_once(" GET k").and_then(|(before, _)| before.rsplit(' ').next());
    let logged = Duration::from_micros(micros.expect(&log).parse().expect(&log));
    assert!(logged + PAUSE / 2 < took, "{logged:?} of {took:?} are logged");
}

/// A node that cannot trust its disk does not go on, however much of a reply has been sent by then.
#[test]
fn a_fault_amid_a_long_transaction_stops_the_node() {
    const LEN: usize = 16 * MB;
    let (_dir, mut node) = node(&[]);
    let mut noise = 1_u64;
    // It does not shrink to nothing on its way to the disk.
    let value = (0..LEN).map(|_| {
        noise = noise.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        char::from(b'!' + (noise >> 58) as u8)
    });
    assert_eq!(node.ask(&["SET", "k", &value.collect::<String>()]), Reply::OK);
    assert_eq!(node.ask(&["DEBUG", "RELOAD"]), Reply::OK);
    damage_largest_table(node.dir());
    let mut raw = Raw::open(&node);
    raw.send(b"MULTI\r\nGET k\r\nEXEC\r\n");
    assert!((0..2).all(|_| raw.line().starts_with('+')));
    assert_eq!((raw.line(), raw.line()), ("*1".into(), format!("${LEN}")));
    let mut rest = Vec::new();
    // It may end with an error, as the node does.
    let _ = raw.stream.read_to_end(&mut rest);
    assert!(rest.len() < LEN, "the damage was not seen");
    until("the node to exit", || node.has_ended());
    assert!(node.log().contains("fatal error; this node stops"));
}

/// Overwrites the middle of the largest file of RocksDB.
fn damage_largest_table(dir: &Path) {
    let is_table = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "sst");
    let len = |path: &PathBuf| path.metadata().unwrap().len();
    let largest = files_below(dir).into_iter().filter(is_table).max_by_key(len).unwrap();
    let file = File::options().write(true).open(&largest).unwrap();
    file.write_all_at(&vec![0; MB], len(&largest) / 2).unwrap();
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// What lies on disk is fetched for each answer by itself, so a long pipeline of short ones stays one.
#[test]
fn short_answers_do_not_take_long_because_there_are_many() {
    const HASHES: usize = 40;
    let (_dir, mut node) = node(&[]);
    let fields: Vec<String> = (0..100).map(|number| format!("field-{number}")).collect();
    let value = "x".repeat(1000);
    for hash in 0..HASHES {
        let key = format!("hash-{hash}");
        let pairs = fields.iter().flat_map(|field| [field.as_str(), &value]);
        let request: Vec<&str> = ["HSET", &key].into_iter().chain(pairs).collect();
        assert_eq!(node.ask(&request), Reply::Integer(100));
    }
    assert_eq!(node.stop(), Some(0));
    node.restart();
    let mut raw = Raw::open(&node);
    let requests = (0..HASHES).map(|hash| format!("HGET hash-{hash} field-50\r\n"));
    raw.send(requests.collect::<String>().as_bytes());
    assert!((0..HASHES).all(|_| raw.bulk() == 1000));
    assert_eq!(node.number("long_reads"), 0);
    // None of this came out of memory.
    assert!(node.number("store_disk_reads") > 16);
}
