//! Conditional writes and other options of Redis 8 and Valkey 9: feature levels, effects and costs.

use bytes::BytesMut;
use resp::{Reply, encode_request};

use super::Keyspace;
use super::keyspace::{refusal, words};
use crate::{Args, Error, resolve, run};

const SYNTAX: &str = "ERR syntax error";
const MISMATCH: &str = "ERR The `numfields` parameter must match the number of arguments";

/// Requests that are valid from level 5, and the errors of release 806a00f.
const OPTIONS: &[(&str, &str)] = &[
    ("SET k 2 IFEQ 1", SYNTAX),
    ("SET k 2 IFDNE 0000000000000000", SYNTAX),
    ("BITOP ONE d k", SYNTAX),
    ("ZUNION 1 z AGGREGATE COUNT", SYNTAX),
    ("ZINTERSTORE d 1 z AGGREGATE COUNT", SYNTAX),
    ("ZSCAN z 0 NOSCORES", SYNTAX),
    ("GEOSEARCH z BYPOLYGON 3 0 0 9 0 0 9", SYNTAX),
    ("GEOSEARCHSTORE d z BYPOLYGON 3 0 0 9 0 0 9", SYNTAX),
    ("HEXPIRE h 9 FIELDS 1 a NX", MISMATCH),
    ("HGETEX h FIELDS 1 a PERSIST", MISMATCH),
    ("HSETEX h FIELDS 1 a 1 FXX", "ERR wrong number of arguments for 'hsetex' command"),
    ("HSETEX h XX FIELDS 1 a 1", "ERR unknown argument: XX"),
];

/// Requests that are invalid at both levels, with different errors.
const INVALID: &[(&str, &str)] = &[
    ("SET k 2 IFEQ 1 EX 0", SYNTAX),
    ("BITOP DIFF d k", SYNTAX),
    ("HEXPIRE h 9 FIELDS 2 a", MISMATCH),
    ("HGETEX h FIELDS 0 a", "ERR Number of fields must be a positive integer"),
    ("HSETEX h FIELDS 2 a 1", "ERR wrong number of arguments for 'hsetex' command"),
];

fn at_level(level: u32) -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
    for line in ["SET k 1", "HSET h a 1", "GEOADD z 1 1 a"] {
        keyspace.ask(line);
    }
    keyspace
}

#[test]
fn level_4_keeps_the_released_errors() {
    let mut keyspace = at_level(4);
    for (line, error) in OPTIONS.iter().chain(INVALID) {
        let script = format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {line}");
        for line in [*line, script.as_str()] {
            assert_eq!(refusal(keyspace.touched(line).0).to_string(), *error, "{line}");
        }
    }
    for line in ["DELEX k", "DELIFEQ k 1", "DIGEST k", "INCREX k", "MSETEX 1 k 2"] {
        let error = refusal(keyspace.touched(line).0).to_string();
        assert!(error.starts_with("ERR unknown command"), "{error}");
    }
}

#[test]
fn a_write_is_refused_with_the_level_that_it_needs() {
    let mut keyspace = at_level(5);
    for (line, _) in OPTIONS {
        assert!(!keyspace.ask(line).is_error(), "{line}");
        let request = words(line);
        let args = Args::new(resolve(&request).unwrap(), &request);
        if args.command().is_write() {
            assert_eq!(args.check_write(5), Ok(()));
            let error = args.check_write(4).unwrap_err().to_string();
            assert!(error.contains("needs feature level 5"), "{line}: {error}");
        }
    }
}

#[test]
fn effects_are_unconditional_commands() {
    let mut keyspace = at_level(5);
    let cases: [(&str, &str, &[&str]); 8] = [
        ("SET k 2 IFEQ 0", "", &[]),
        ("INCREX k UBOUND 1 EX 9", "", &[]),
        ("SET k 2 IFEQ 1", "set", &["SET k 2"]),
        ("INCREX k EX 9", "incrby", &["SET k 3 PXAT 1700000009000"]),
        ("INCREX k BYFLOAT 0.5 PERSIST", "incrbyfloat", &["SET k 3.5"]),
        ("DELEX k IFNE 1", "del", &["DEL k"]),
        ("MSETEX 2 a 1 b 2 NX", "set", &["SET a 1", "SET b 2"]),
        ("HSETEX h XX FIELDS 1 a 2 FXX", "hset", &["HSET h a 2"]),
    ];
    for (line, event, expected) in cases {
        let mut effects = Vec::new();
        keyspace.commit(|txn| {
            txn.record_effects(true);
            let reply = run(txn, &words(line));
            effects = txn.take_effects();
            reply
        });
        assert_eq!(effects.len(), expected.len(), "{line}");
        for (effect, expected) in effects.into_iter().zip(expected) {
            let mut request = BytesMut::new();
            encode_request(&words(expected), &mut request);
            assert_eq!((effect.event, effect.request), (event, request.freeze()), "{line}");
        }
    }
}

#[test]
fn repeating_a_field_expiry_time_is_a_change_from_level_5() {
    for (level, count) in [(4, 1), (4, 600), (5, 1), (5, 600)] {
        let mut keyspace = at_level(level);
        let names = Vec::from_iter((0..count).map(|number| format!("f{number}")));
        keyspace.ask(&format!("HSET h {} 1", names.join(" 1 ")));
        for (command, is_change) in [
            ("HGETEX h PERSIST", false),
            ("HEXPIRE h 9", true),
            ("HEXPIRE h 9", level == 5),
            ("HGETEX h EX 9", level == 5),
            ("HEXPIRE h 9 GT", false),
        ] {
            let line = format!("{command} FIELDS {count} {}", names.join(" "));
            let changes = keyspace.touched(&line).1.keys().count();
            assert_eq!(changes, usize::from(is_change), "{line:.40} at level {level}");
        }
    }
}

#[test]
fn long_values_are_compared_to_their_last_byte() {
    let mut keyspace = at_level(5);
    keyspace.ask("SETRANGE long 2500000 x");
    // Recorded from Redis 8.8.
    assert_eq!(keyspace.ask("DIGEST long"), Reply::bulk("7c162fc7b0a486d4"));
    for (last, deleted) in [(b'y', 0), (b'x', 1)] {
        let value = [vec![0; 2_500_000], vec![last]].concat();
        let reply = keyspace.request(&["DELIFEQ".into(), "long".into(), value.into()]);
        assert_eq!(reply, Reply::Integer(deleted));
    }
}

#[test]
fn large_polygons_and_exponents_exhaust_the_budget() {
    let mut keyspace = at_level(5);
    let members = String::from_iter((0..200).map(|member| format!(" 8 8 {member}")));
    keyspace.ask(&format!("GEOADD z{members}"));
    let polygon = |n: usize| format!("GEOSEARCH z BYPOLYGON {}{}", 3 * n, " 0 0 9 0 0 9".repeat(n));
    for (line, budget, is_exhausted) in [
        (polygon(1), 700_000, false),
        (polygon(301), 700_000, true),
        ("INCREX k BYFLOAT 1e-4 INVALID".into(), 50_000, false),
        ("INCREX k BYFLOAT 1e-4000 INVALID".into(), 50_000, true),
    ] {
        keyspace.commit(|txn| {
            txn.steps().grant(budget);
            assert_eq!(matches!(run(txn, &words(&line)), Err(Error::TooMuch)), is_exhausted);
            txn.steps().grant(u64::MAX);
            Ok(Reply::OK)
        });
    }
}
