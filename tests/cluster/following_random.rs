//! A live migration from Redis 8.8, under random requests of every write command that both servers have.
//!
//! `MIGRATION_ROUNDS=500` plays more rounds, and `MIGRATION_SEED=17` different ones.

use std::collections::BTreeSet;

use bytes::Bytes;
use needs::needs;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use resp::client::Client;
use talus::clock::wall_clock_ms;
use talus::commands::{Command, Group, by_id, find, names};

use super::sources::{Source, assert_same, expect};
use super::streams_redis8::{play, session};
use crate::differential::rules::remove_undefined;
use crate::processes::{Cluster, Node, flat, installed, until};
use crate::requests::{Times, requests};

type Request = Vec<Bytes>;

const ROUNDS: u64 = 16;
/// A round concentrates on one of these groups, so that its requests find data to change.
const GROUPS: [&[Group]; 8] = [
    &[Group::String, Group::Scripting],
    &[Group::Hash],
    &[Group::List],
    &[Group::Set],
    &[Group::SortedSet],
    &[Group::String, Group::Bitmap, Group::HyperLogLog],
    &[Group::Geo],
    &[Group::Stream],
];

/// The commands that change data on both servers.
fn shared_writes(source: &Source) -> Vec<&'static Command> {
    let listed = source.say("COMMAND LIST");
    let known = BTreeSet::from_iter(listed.split(' '));
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id));
    let rows = rows.filter(|row| row.is_write() || row.name == "select");
    // MIGRATE would connect to a random address.
    rows.filter(|row| known.contains(row.name) && row.name != "migrate").collect()
}

/// Whether the form in which Redis replicates a request determines its result.
fn is_reproducible(request: &[Bytes]) -> bool {
    let has = |word: &str| request.iter().any(|it| it == word);
    match find(request).map_or("", |row| row.name) {
        // Redis replicates nothing if this only removes the references to an entry that is already deleted.
        "xdelex" => !has("DELREF"),
        // Redis replicates a threshold that does not match what it has trimmed.
        "xadd" | "xtrim" => !(has("MINID") && has("~") && (has("DELREF") || has("ACKED"))),
        // Ranges by name are undefined among different scores, and so is the order of equal sort keys.
        "zremrangebylex" => false,
        "zrangestore" => !has("BYLEX"),
        "sort" => !has("BY") && !has("ALPHA"),
        // The last bit of a distance depends on the platform, and COUNT chooses among equal distances.
        "georadius" | "georadiusbymember" | "geosearchstore" => !has("STOREDIST") && !has("COUNT"),
        // Redis allocates memory for COUNT results in advance.
        "xautoclaim" => !request
            .iter()
            .any(|word| word.len() > 9 && word[0].is_ascii_digit() && !word.contains(&b'-')),
        _ => true,
    }
}

/// One request of every shared command, followed by many of the given groups.
fn draw(rows: &[&'static Command], groups: &[Group], runner: &mut TestRunner) -> Vec<Request> {
    let times = Times { now: wall_clock_ms() as i64, lives: 9_000_000..9_000_000_000 };
    let each = Vec::from_iter(rows.iter().map(|row| requests([*row].into_iter(), &times)));
    let is_drawn = |row: &&Command| groups.contains(&row.group) || row.group == Group::Generic;
    let many = vec(requests(rows.iter().copied().filter(is_drawn), &times), 300);
    let (mut all, many) = (each, many).new_tree(runner).unwrap().current();
    all.extend(many);
    all.retain(|request| is_reproducible(request));
    remove_undefined(&mut all);
    all
}

/// Sends groups of requests, some as transactions. A blocking command is always in one, so it does not wait.
fn send(client: &mut Client, requests: &[Request]) {
    let waits = |request: &Request| find(request).is_ok_and(|row| row.wait_of(request).is_some());
    for (number, group) in requests.chunks(4).enumerate() {
        let mut group = group.to_vec();
        if number.is_multiple_of(5) || group.iter().any(waits) {
            group.insert(0, vec!["MULTI".into()]);
            group.push(vec!["EXEC".into()]);
        }
        client.pipeline(&group).unwrap();
    }
}

fn play_streams(source: &Source, runner: &mut TestRunner) {
    let mut lines = session(runner);
    let words = |line: &str| Vec::from_iter(line.split(' ').map(|it| Bytes::from(it.to_owned())));
    lines.retain(|line| is_reproducible(&words(line)));
    source.say("DEL events");
    play(&mut source.client(), "events", &lines);
}

fn await_marker(source: &Source, node: &Node, marker: u64) {
    source.say(&format!("SET marker {marker}"));
    until("the migration to catch up", || node.say("GET marker") == marker.to_string());
}

#[needs(redis8)]
#[test]
fn a_migration_from_redis_8_under_random_requests_ends_with_equal_data() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number("MIGRATION_SEED").unwrap_or(1).to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
    let runner = &mut TestRunner::new_with_rng(Config::default(), rng);
    let source = Source::start(&installed("TALUS_REDIS8"), "--repl-backlog-size 256mb");
    let (cluster, rows) = (Cluster::start(1), shared_writes(&source));
    let node = &cluster.nodes[0];
    assert!(rows.len() > 100 && rows.iter().any(|row| row.name == "xnack"));

    send(&mut source.client(), &draw(&rows, &GROUPS.concat(), runner));
    play_streams(&source, runner);
    expect(node, &format!("migrate start {}", source.url()), 0, &[]);
    await_marker(&source, node, 0);
    assert_same(&source, node);

    let rounds = 1..=number("MIGRATION_ROUNDS").unwrap_or(ROUNDS);
    for (round, groups) in rounds.zip(GROUPS.into_iter().cycle()) {
        let requests = draw(&rows, groups, runner);
        // The output is shown only if the test fails.
        requests.iter().for_each(|it| println!("{round}: {:.200}", format!("{it:?}")));
        send(&mut source.client(), &requests);
        play_streams(&source, runner);
        // The next round flushes the data, which would hide a difference.
        await_marker(&source, node, round);
        assert_same(&source, node);
    }

    let retries = ["XADD K IDMP last 1 * f v", "XADD K IDMPAUTO last * f v"];
    let originals = play(&mut source.client(), "events", &retries);
    expect(node, "migrate cutover", 0, &[]);
    assert_eq!(play(&mut node.client().unwrap(), "events", &retries), originals);
    assert!(flat(&originals[0]).starts_with("99999999999999-"));
    assert_same(&source, node);
    assert!(source.say("INFO stats").contains("sync_full:1\r"), "a second copy hides differences");
}
