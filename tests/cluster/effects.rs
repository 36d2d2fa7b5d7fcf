//! Random requests, grown from every row that writes: a Redis and a Valkey that follow are left with the same data.
//!
//! `EFFECTS_ROUNDS=2000` plays more of them, `EFFECTS_SEED=17` other ones.

use std::time::{Duration, Instant};

use bytes::Bytes;
use needs::needs;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use talus::clock::wall_clock_ms;
use talus::commands::{Command, Group, by_id, find, names};

use super::export::export;
use super::redis_server::{Flavor, RedisServer};
use crate::processes::{Cluster, Node, PATIENCE};
use crate::requests::{Times, requests};

type Request = Vec<Bytes>;

const ROUNDS: u64 = 48;
/// The requests of a round are of one of these, or for keys of any kind.
const GROUPS: [&[Group]; 6] = [
    &[Group::String, Group::Bitmap, Group::HyperLogLog, Group::Scripting],
    &[Group::Hash],
    &[Group::List, Group::Set],
    &[Group::Stream],
    &[Group::SortedSet, Group::Geo],
    &[Group::Stream],
];

#[needs(redis)]
#[test]
fn a_redis_that_follows_has_the_same_after_any_requests() {
    play(Flavor::Redis);
}

#[needs(valkey)]
#[test]
fn a_valkey_that_follows_has_the_same_after_any_requests() {
    play(Flavor::Valkey);
}

fn play(flavor: Flavor) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let replica = RedisServer::replica_of(flavor, node);
    let mut seed = [flavor as u8; 32];
    seed[..8].copy_from_slice(&number("EFFECTS_SEED").unwrap_or(1).to_le_bytes());
    let mut chance = TestRunner::new_with_rng(
        Config::default(),
        TestRng::from_seed(RngAlgorithm::ChaCha, &seed),
    );
    // Some keys outlast the test, others expire while they are used.
    let rounds = [1_000_000..9_000_000_000, 1..40].map(|lives| {
        let times = Times { now: wall_clock_ms() as i64, lives };
        GROUPS.map(|groups| round(flavor, groups, &times))
    });
    let mut client = node.client().unwrap();
    for round in rounds
        .as_flattened()
        .iter()
        .cycle()
        .take(number("EFFECTS_ROUNDS").unwrap_or(ROUNDS) as usize)
    {
        let steps = round.new_tree(&mut chance).unwrap().current();
        steps.chunks(10).for_each(|some| drop(client.pipeline(&some.concat()).unwrap()));
        await_same(&replica, node, &steps.concat());
    }
    assert_eq!((replica.info("unexpected_error_replies"), replica.full_syncs()), ("0".into(), 1));
    let target = if flavor == Flavor::Redis { "redis" } else { "valkey" };
    let file = export(&cluster, &["rdb", "--target", target]);
    await_same(&RedisServer::start(flavor, Some(&file)), node, &[]);
}

/// Steps: requests, or transactions of some.
fn round(flavor: Flavor, groups: &[Group], times: &Times) -> BoxedStrategy<Vec<Vec<Request>>> {
    let is_drawn = |row: &&Command| {
        let is_generic =
            row.group == Group::Generic || ["flushall", "flushdb", "swapdb"].contains(&row.name);
        let has_field_deadlines = row.docs.syntax.contains("FIELDS") && row.name != "hgetdel";
        let is_known = flavor == Flavor::Valkey || !has_field_deadlines;
        // Members of several scores are in no order that could have parts.
        let is_defined = row.name != "zremrangebylex";
        let writes =
            row.is_write() && !row.is_internal() && (groups.contains(&row.group) || is_generic);
        writes && is_known && is_defined || row.name == "select"
    };
    let request =
        requests(names().enumerate().filter_map(|(id, _)| by_id(id)).filter(is_drawn), times);
    // Only Redis 8 can follow these: see `streams_redis8.rs`.
    let request = request.prop_map(|it| {
        let has = |words: &[&str]| words.iter().any(|word| it.iter().any(|own| own == *word));
        let is_newer = has(&["XNACK", "XCFGSET", "XIDMPRECORD", "TALUS.XIDMPRECORD"])
            || has(&["XADD", "XTRIM"]) && has(&["DELREF", "ACKED", "IDMP", "IDMPAUTO"]);
        if is_newer { vec![Bytes::from("PING")] } else { it }
    });
    let transaction = |requests: Vec<Request>| {
        [vec![vec!["MULTI".into()]], requests, vec![vec!["EXEC".into()]]].concat()
    };
    // In a transaction nobody waits.
    let waits = |request: &Request| find(request).is_ok_and(|row| row.wait_of(request).is_some());
    let alone = request
        .clone()
        .prop_map(move |it| if waits(&it) { transaction(vec![it]) } else { vec![it] });
    vec(prop_oneof![6 => alone, 1 => vec(request, 1..5).prop_map(transaction)], 80).boxed()
}

/// Keys go on expiring while the two are compared, but not for long.
fn await_same(replica: &RedisServer, node: &Node, requests: &[Request]) {
    let begun = Instant::now();
    while let Some((key, difference)) = replica.difference(node) {
        let shown = |request: &Request| format!("> {:.300}\n", format!("{request:?}"));
        let before =
            || requests.iter().filter(|it| it.contains(&key)).map(shown).collect::<String>();
        assert!(begun.elapsed() < PATIENCE, "{}{difference}", before());
        std::thread::sleep(Duration::from_millis(50));
    }
}
