//! What holds for every row.

use bytes::Bytes;
use resp::ReplyError;

use super::Keyspace;
use super::keyspace::{heard, refusal, words};
use crate::{
    AdminVerb, Args, Command, FEATURE_LEVEL, Group, Handler, Hints, all, by_id, feature_level,
    lookup, lookup_path, names, resolve, run,
};

fn every_row() -> impl Iterator<Item = &'static Command> {
    names().enumerate().map(|(id, name)| {
        let row = by_id(id).unwrap();
        assert_eq!((row.id, row.name), (id, name));
        row
    })
}

#[test]
fn every_row_is_found_by_its_name_in_any_case() {
    for row in every_row() {
        let upper = row.name.to_ascii_uppercase();
        assert_eq!(lookup_path(upper.as_bytes()).unwrap().id, row.id, "{}", row.name);
        assert_eq!(row.name, row.name.to_ascii_lowercase());
    }
    assert!(lookup(b"").is_none());
    assert!(lookup(b"getx").is_none());
    assert!(lookup(&[b'x'; 100_000]).is_none());
}

#[test]
fn writes_have_keys_or_concern_whole_databases() {
    for row in every_row().filter(|row| row.is_write() && row.keys.is_empty()) {
        let whole = ["flushall", "flushdb", "swapdb", "talus|backlog"];
        let has_no_keys = whole.contains(&row.name) || row.is_internal();
        assert!(has_no_keys || row.group == Group::Scripting, "{}", row.name);
    }
    // These have the server write for them.
    let by_server = ["migrate", "pkpatternmatchdel"];
    for row in every_row().filter(|row| !row.is_write() && !by_server.contains(&row.name)) {
        let reads = row.keys.0.iter().all(|spec| spec.flags.is_read() || !spec.flags.is_key());
        assert!(reads, "{}", row.name);
    }
}

#[test]
fn the_internal_row_is_hidden() {
    let mut keyspace = Keyspace::new();
    let request = words("TALUS.SWEEP 10");
    let text = refusal(keyspace.request(&request)).to_string();
    assert!(text.starts_with("ERR unknown command 'TALUS.SWEEP'"), "{text}");
    assert!(all().all(|row| !row.is_internal()));
    assert_eq!(keyspace.ask("COMMAND INFO talus.sweep"), keyspace.ask("COMMAND INFO nosuch"));
    let (reply, _) = keyspace.touched("TALUS.SWEEP 10");
    assert_eq!(reply, resp::Reply::Integer(0));
}

#[test]
fn in_the_log_a_command_of_a_later_level_does_not_exist() {
    let mut keyspace = Keyspace::new();
    for line in ["SET a b", "GET a", "PING", "SELECT 1"] {
        let request = words(line);
        let below_all = |txn: &mut storage::Txn<'_>| {
            txn.set_level(storage::FIRST_LEVEL - 1);
            run(txn, &request)
        };
        let text = refusal(keyspace.commit(below_all).0).to_string();
        // What a version answers that never heard of it.
        assert_eq!(text, ReplyError::unknown_command(&request).to_string());
    }
}

#[test]
fn a_command_tells_who_keeps_it_from_being_used() {
    let row = lookup(b"get").unwrap().since_level(3);
    assert_eq!(row.check_level(3), Ok(()));
    let text = row.check_level(2).unwrap_err().to_string();
    assert!(
        text.starts_with("ERR 'get' needs feature level 3, and this cluster is at 2"),
        "{text}"
    );
}

#[test]
fn no_row_is_of_a_later_level_than_this_version() {
    assert!(every_row().all(|row| row.since_level <= FEATURE_LEVEL));
    assert_eq!(feature_level(), FEATURE_LEVEL);
}

#[test]
fn every_container_has_help() {
    let mut keyspace = Keyspace::new();
    for row in all().filter(|row| matches!(row.handler, Handler::Container)) {
        let resp::Reply::Array(lines) = keyspace.ask(&format!("{} HELP", row.name)) else {
            panic!("{} has no help", row.name);
        };
        assert_eq!(lines.len(), 1 + 2 * row.subcommands.len());
    }
}

#[test]
fn the_whole_table_is_printed_in_every_protocol() {
    let mut keyspace = Keyspace::new();
    for line in ["COMMAND", "COMMAND DOCS", "COMMAND INFO", "COMMAND LIST"] {
        let reply = keyspace.ask(line);
        for protocol in [resp::Protocol::Resp2, resp::Protocol::Resp3, resp::Protocol::Node] {
            heard(&reply, protocol);
        }
    }
}

#[test]
fn keys_are_where_redis_finds_them() {
    let keys = |line: &str| {
        let request = words(line);
        let row = resolve(&request).unwrap();
        let keys = row.keys_of(&request).map(|(key, _)| String::from_utf8_lossy(key).into_owned());
        keys.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(keys("MSET a 1 b 2"), "a b");
    assert_eq!(keys("DEL a b c"), "a b c");
    assert_eq!(keys("BITOP AND d a b"), "d a b");
    assert_eq!(keys("LCS a b LEN"), "a b");
    assert_eq!(keys("COPY a b DB 1"), "a b");
    assert_eq!(keys("OBJECT ENCODING a"), "a");
    assert_eq!(keys("WATCH a b"), "a b");
    assert_eq!(keys("PING a"), "");
    assert_eq!(keys("SPUBLISH a b"), "");
}

#[test]
fn verbs_are_parsed_with_redis_errors() {
    let verb = |line: &str| {
        let request = words(line);
        let row = resolve(&request)?;
        let Handler::Admin(verb) = row.handler else { panic!("{line}") };
        verb.parse(&mut Args::new(row, &request))
    };
    assert_eq!(verb("REPLICAOF NO ONE"), Ok(AdminVerb::ReplicaOfNoOne));
    assert_eq!(
        verb("slaveof localhost 7000"),
        Ok(AdminVerb::ReplicaOf { host: "localhost".into(), port: 7000 })
    );
    assert_eq!(verb("WAIT 2 100"), Ok(AdminVerb::Wait { replicas: 2, timeout_ms: 100 }));
    for (line, text) in [
        ("REPLICAOF host 70000", "ERR Invalid master port"),
        ("CLIENT KILL ID 0", "ERR client-id should be greater than 0"),
        ("CLIENT KILL TYPE x", "ERR Unknown client type 'x'"),
        ("CLIENT PAUSE -1", "ERR timeout is negative"),
        ("CONFIG SET a", "ERR wrong number of arguments for 'config|set' command"),
        ("CLIENT NOSUCH", "ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP."),
        ("SHUTDOWN ABORT NOW", "ERR syntax error"),
        ("SLOWLOG GET -2", "ERR count should be greater than or equal to -1"),
        (
            "DEBUG NOSUCH",
            "ERR unknown subcommand or wrong number of arguments for 'NOSUCH'. Try DEBUG HELP.",
        ),
    ] {
        assert_eq!(verb(line).unwrap_err().to_string(), text, "{line}");
    }
}

#[test]
fn an_empty_request_is_refused() {
    let none: [Bytes; 0] = [];
    assert!(resolve(&none).is_err());
    assert!(Hints::default().contains(Hints::default()));
}
