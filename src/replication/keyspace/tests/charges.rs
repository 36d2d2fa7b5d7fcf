//! Charges decide which requests fail, so they must not differ between releases at one level, or between replicas.

use bytes::Bytes;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use storage::Txn;

use super::budgets::request;
use super::replica::Replica;
use crate::requests::{Times, requests};

const NOW: u64 = 1_800_000_000_000;

/// In a request, `#` stands for the numbers below 600.
const SETUP: &[&str] = &[
    "SET s hello",
    "SETRANGE m 49999 x",
    "SETRANGE big 199999 x",
    "RPUSH l #",
    "SADD set a b c",
    "SADD ints 1 2 3",
    "HSET h a 1 b 2",
    "ZADD z 1 a 2 b 3 c",
    "XADD x 1-1 a b",
    "XGROUP CREATE x g 0",
    "GEOADD geo 13 38 a 15 37 b",
    "PFADD p a b c",
    "BF.ADD bf a",
    "CMS.INITBYDIM cms 100 5",
    r#"JSON.SET j $ {"a":[1,2,3],"b":"c"}"#,
];

/// Requests, each after the setup, and the steps that release 806a00f charges for them.
const RELEASED: &[(&str, u64)] = &[
    ("SET s world EX 100", 571),
    ("GET m", 100_564),
    ("APPEND m x", 50_565),
    ("INCRBYFLOAT f 1.5", 1_072),
    ("MSET #", 150_911),
    ("LCS s s", 1_279),
    ("SETBIT big 9 1", 9_258),
    ("BITCOUNT big", 25_564),
    ("BITPOS big 1", 25_564),
    ("BITOP AND d m big", 232_814),
    ("PFADD p #", 414_438),
    ("PFMERGE q p", 51_272),
    ("BF.MADD bf b c", 20_511),
    ("CMS.MERGE cms 1 cms", 21_583),
    ("DUMP l", 40_439),
    ("COPY big d", 202_064),
    ("COPY l d", 5_556),
    ("RENAME m d", 51_566),
    ("DEL s l z none", 2_064),
    ("LPUSH l #", 41_746),
    ("LRANGE l 0 -1", 78_344),
    ("LTRIM l 100 200", 13_294),
    ("LREM l 0 7", 42_108),
    ("SORT l DESC STORE d", 197_446),
    ("SUNIONSTORE d set ints", 4_857),
    ("SREM set a", 968),
    ("HSET h c 3", 958),
    ("HGETALL h", 948),
    ("HEXPIRE h 100 FIELDS 1 a", 2_530),
    ("ZUNIONSTORE d 2 z set", 4_781),
    ("ZREMRANGEBYSCORE z 1 2", 2_204),
    ("GEOSEARCH geo FROMMEMBER a BYRADIUS 500 km", 3_960),
    ("XADD x 2-1 c d", 3_447),
    ("XREADGROUP GROUP g c STREAMS x >", 20_634),
    ("JSON.GET j $..a", 4_193),
    ("JSON.ARRAPPEND j $.a 4", 4_138),
    ("PKHSCANRANGE h a z", 2_316),
    ("EVAL return(cjson.encode(redis.call('lrange','l',0,9))) 0", 63_504),
];

/// The steps and the memory of a request.
fn run(txn: &mut Txn<'_>, line: &str) -> (u64, u64) {
    const AMPLE: u64 = 1 << 30;
    let numbers = Vec::from_iter((0..600).map(|it| it.to_string())).join(" ");
    txn.steps().grant(AMPLE);
    talus_commands::run(txn, &request(&line.replace('#', &numbers)).args).unwrap();
    (AMPLE - txn.steps().budget(), txn.steps().memory_used())
}

fn charges(replica: &Replica, level: u32, commits_setup: bool) -> Vec<(u64, u64)> {
    let store = replica.store();
    let mut txn = store.begin();
    txn.set_level(level);
    txn.set_entry(1, NOW, 1);
    SETUP.iter().for_each(|line| _ = run(&mut txn, line));
    if commits_setup {
        store.commit(txn, Bytes::from_static(b"1")).unwrap();
        store.drain().unwrap();
        txn = store.begin();
    }
    txn.set_entry(2, NOW, 1);
    let charges = RELEASED.iter().map(|(line, _)| {
        let before = txn.savepoint();
        let charges = run(&mut txn, line);
        txn.rollback(before);
        charges
    });
    charges.collect()
}

#[test]
fn level_4_charges_what_was_released() {
    let all = RELEASED.iter().zip(charges(&Replica::new(0), 4, true));
    let changed = Vec::from_iter(all.filter(|((_, steps), now)| *now != (*steps, 0)));
    assert!(changed.is_empty(), "{changed:?}");
}

#[test]
fn level_5_charges_do_not_depend_on_batching_or_string_layout() {
    let expected = charges(&Replica::new(0), 5, true);
    assert!(expected.iter().all(|(_, memory)| *memory > 0));
    for (number, commits_setup) in [(0, false), (1, false), (1, true)] {
        assert_eq!(charges(&Replica::new(number), 5, commits_setup), expected);
    }
}

/// The reply and the exact usage of a request that is an entry of its own, or the limit that it exceeds.
fn usage(txn: &mut Txn<'_>, index: u64, request: &[Bytes]) -> String {
    txn.set_level(5);
    txn.set_entry(index, NOW + index, index);
    txn.select(0);
    txn.set_author(index % 2);
    txn.record_effects(index.is_multiple_of(3));
    txn.steps().grant(20_000_000);
    txn.steps().set_row_price(1);
    let reply = talus_commands::attempt(txn, |txn| talus_commands::run(txn, request));
    let steps = txn.steps();
    let usage = match steps.exceeded() {
        Some(resource) => format!("{resource:?}"),
        None => format!("{:?} {reply:?}", [steps.budget(), steps.memory_used(), steps.disk_left()]),
    };
    steps.grant(u64::MAX);
    usage
}

/// One replica applies everything in one transaction. The other commits each request, drains, and restarts with
/// alternating string layouts.
#[test]
fn level_5_usage_of_random_requests_is_the_same_on_every_replica() {
    let rows = (0..talus_commands::names().count()).filter_map(talus_commands::by_id);
    let times = Times { now: NOW as i64, lives: 1..3000 };
    let (strategy, mut runner) = (requests(rows, &times), TestRunner::deterministic());
    let (warm, mut cold) = (Replica::new(0), Replica::new(1));
    let warm_store = warm.store();
    let mut batch = warm_store.begin();
    for index in 1..=8000_u64 {
        if index.is_multiple_of(1000) {
            cold.store().drain().unwrap();
            cold.store().flush().unwrap();
            cold.reopen();
        }
        let (request, store) = (strategy.new_tree(&mut runner).unwrap().current(), cold.store());
        let mut txn = store.begin();
        assert_eq!(
            usage(&mut txn, index, &request),
            usage(&mut batch, index, &request),
            "{request:?}"
        );
        store.commit(txn, index.to_string().into()).unwrap();
        if index.is_multiple_of(20) {
            store.drain().unwrap();
        }
    }
}
