//! Commands on many elements: their results at feature levels 4 and 5, and their charges.

use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use resp::Reply;
use storage::{Quota, Resource, TxnRng};

use super::Keyspace;
use super::keyspace::words;
use crate::{attempt, run};

const PLENTY: u64 = 1 << 40;

fn at_level(level: u32) -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
    keyspace
}

/// Repeats the part of a template in brackets for each number, which replaces `#`. `%` is a small score that changes
/// with the position, and `@` is the count of the numbers.
fn expand(template: &str, numbers: impl IntoIterator<Item = u64>) -> String {
    let numbers = Vec::from_iter(numbers);
    let template = template.replace('@', &numbers.len().to_string());
    let Some((head, rest)) = template.split_once('[') else { return template };
    let (each, tail) = rest.split_once(']').unwrap();
    let scores = ["0", "1", "-0", "-inf", "2.5", "3", "4"].into_iter().cycle();
    let one =
        |(number, score): (&u64, &str)| each.replace('#', &number.to_string()).replace('%', score);
    format!("{head}{}{tail}", Vec::from_iter(numbers.iter().zip(scores).map(one)).join(" "))
}

/// Runs random requests at both levels. Level 4 changes one element at a time, so it is the model for the batches.
fn compare_levels(setup: &[String], writes: &[&str], reads: &[&str]) {
    let (mut both, mut rng) = ([4, 5].map(at_level), TxnRng::seed_from_u64(1));
    let agree = |both: &mut [Keyspace; 2], line: &str| {
        let [old, new] = both.each_mut().map(|keyspace| {
            let (reply, touched) = keyspace.touched(line);
            assert!(!matches!(reply, Reply::Error(_)), "{line:.60}: {reply:?}");
            // The text distinguishes the two zeros.
            (format!("{reply:?}"), touched.keys().count())
        });
        assert_eq!(old, new, "{line:.60}");
    };
    setup.iter().for_each(|line| agree(&mut both, line));
    for round in 0..15 * writes.len() {
        let (from, spread) = (rng.random_range(1..600), [3, 100, 600][rng.random_range(0..3)]);
        let count = [5, 40, 150, 600][rng.random_range(0..4)];
        let mut numbers = Vec::from_iter((0..count).map(|_| from + rng.random_range(0..spread)));
        if rng.random_bool(0.4) {
            numbers.sort_unstable();
            numbers.dedup();
        }
        agree(&mut both, &expand(writes[rng.random_range(0..writes.len())], numbers));
        for keyspace in &mut both {
            keyspace.advance(Duration::from_millis(20));
            if round % 20 == 0 {
                keyspace.commit(|txn| Ok(Reply::count(txn.sweep(100)?)));
            }
        }
        if round % 3 == 0 {
            reads.iter().for_each(|read| agree(&mut both, &expand(read, 0..1200)));
        }
    }
}

#[test]
fn hashes_agree_between_levels() {
    let writes = [
        "HSET k [f# %]",
        "HSETEX k PX @ FIELDS @ [f# %]",
        "HSETEX k KEEPTTL FIELDS @ [f# %]",
        "HSETEX k PXAT 1 FIELDS @ [f# %]",
        "HDEL k [f#]",
        "HPEXPIRE k @ FIELDS @ [f#]",
        "HPEXPIRE k @ NX FIELDS @ [f#]",
        "HPEXPIRE k @ GT FIELDS @ [f#]",
        "HPEXPIRE k 0 XX FIELDS @ [f#]",
        "HPERSIST k FIELDS @ [f#]",
        "HGETEX k PX @ FIELDS @ [f#]",
        "HGETEX k PERSIST FIELDS @ [f#]",
        "HGETDEL k FIELDS @ [f#]",
    ];
    let setup =
        [expand("HSETEX k PX 900 FIELDS @ [f# %]", 0..99), expand("HSET k [f# %]", 99..900)];
    compare_levels(
        &setup,
        &writes,
        &["HGETALL k", "HLEN k", "HMGET k [f#]", "HPTTL k FIELDS @ [f#]"],
    );
}

#[test]
fn sorted_sets_agree_between_levels() {
    let writes = [
        "ZADD k [% m#]",
        "ZADD k NX [% m#]",
        "ZADD k XX CH [% m#]",
        "ZADD k GT CH [% m#]",
        "ZADD other LT [% m#]",
        "ZREM k [m#]",
        "ZREMRANGEBYRANK k 7 @",
        "ZREMRANGEBYSCORE k 0 0",
        "ZPOPMAX other @",
        "ZUNIONSTORE k 2 k other",
        "ZINTERSTORE other 2 k other",
        "ZDIFFSTORE k 2 k other",
    ];
    let reads = ["ZRANGE k 0 -1 WITHSCORES", "ZMSCORE k [m#]", "OBJECT ENCODING k"];
    compare_levels(&[], &writes, &reads);
}

#[test]
fn sets_and_lists_agree_between_levels() {
    let writes = ["SADD k [m#]", "SADD other [m#]", "SREM k [m#]", "SDIFFSTORE other k other"];
    compare_levels(&[], &writes, &["SMEMBERS k", "SMISMEMBER other [m#]", "OBJECT ENCODING k"]);
    let writes = ["RPUSH k [% padding:#]", "LREM k 0 1", "LREM k -@ 3", "LTRIM k @ -2"];
    compare_levels(&[], &writes, &["LRANGE k 0 -1"]);
}

#[test]
fn streams_agree_between_levels() {
    let mut setup = Vec::from_iter((1..1200).map(|id| format!("XADD k {id}-0 f v")));
    setup.push("XGROUP CREATE k g 0".into());
    let writes = [
        "XREADGROUP GROUP g a COUNT @ STREAMS k >",
        "XREADGROUP GROUP g b COUNT @ STREAMS k >",
        "XREADGROUP GROUP g a STREAMS k @",
        "XGROUP SETID k g @",
        "XCLAIM k g a 30 [#]",
        "XCLAIM k g b 0 [#] FORCE",
        "XAUTOCLAIM k g c 50 @ COUNT @",
        "XACK k g [#]",
        "XDEL k [#0 #5]",
        "XGROUP DELCONSUMER k g b",
    ];
    compare_levels(&setup, &writes, &["XINFO STREAM k FULL COUNT 0"]);
}

/// The steps of a request within a memory limit, or the limit that it exceeded.
fn steps(keyspace: &mut Keyspace, request: &[Bytes], memory: u64) -> Result<u64, Resource> {
    let mut outcome = Ok(0);
    keyspace.commit(|txn| {
        txn.steps().grant_quota(Quota { steps: PLENTY, memory, ..Quota::UNLIMITED });
        let reply = attempt(txn, |txn| run(txn, request));
        outcome = txn.steps().exceeded().map_or(Ok(PLENTY - txn.steps().budget()), Err);
        assert_eq!(reply.is_ok(), outcome.is_ok(), "{:?}", reply.err());
        Ok(Reply::OK)
    });
    outcome
}

#[test]
fn work_and_memory_per_element_are_bounded() {
    // Changing one element of one tree by itself costs over 3,000 steps.
    let steps_max = [
        ("ZADD z [# a# # b# # c# # d#]", 6000),
        ("ZUNIONSTORE u 1 z", 9000),
        ("ZREMRANGEBYRANK z 1 @", 1000),
        ("ZPOPMAX z @", 1000),
        ("ZREM u [a#]", 1800),
        ("SADD s [a# b#]", 1200),
        ("SADD s [c#]", 800),
        ("SREM s [a#]", 800),
        ("SPOP s @", 800),
        ("HSET h [f# v]", 800),
        ("HEXPIRE h 100 FIELDS @ [f#]", 2000),
        ("HDEL h [f#]", 2000),
        ("RPUSH l [a b#]", 300),
        ("LREM l 0 a", 400),
        ("XREADGROUP GROUP g a STREAMS x >", 2500),
        ("XAUTOCLAIM x g b 0 0 COUNT @ JUSTID", 4500),
        ("XACK x g [#]", 1500),
        ("XDEL x [#]", 800),
    ];
    for len in [1000, 10_000] {
        let mut keyspace = at_level(5);
        keyspace.commit(|txn| {
            for id in 1..=len {
                run(txn, &words(&format!("XADD x {id}-0 f v")))?;
            }
            run(txn, &words("XGROUP CREATE x g 0"))
        });
        for (template, max) in steps_max {
            let spent = steps(&mut keyspace, &words(&expand(template, 1..=len)), 1000 * len);
            assert!(spent.is_ok_and(|it| it <= max * len), "{template} of {len}: {spent:?}");
        }
    }
}

#[test]
fn work_does_not_multiply_with_what_is_left_alone() {
    let mut keyspace = at_level(5);
    keyspace.ask(&expand("ZADD z [# m#]", 0..20_000));
    keyspace.ask(&expand("RPUSH l [#]", 0..40_000));
    keyspace.ask("ZADD one 1 m1");
    let mut spent = |line: &str| steps(&mut keyspace, &words(line), PLENTY).unwrap();
    assert!(spent("ZREMRANGEBYRANK z 100 139") < 40 * 6000);
    assert!(spent("LTRIM l 0 15000") < 25_000 * 10);
    let [few, many] =
        [1, 100].map(|keys| spent(&format!("ZDIFF {} z{}", keys + 1, " one".repeat(keys))));
    assert!(many < few + few / 10);
}

#[test]
fn memory_counts_what_is_kept() {
    const MEMORY: u64 = 100_000;
    let (mut keyspace, long) = (at_level(5), "x".repeat(3000));
    for template in ["RPUSH l [L#]", "SADD s [L#]", "ZADD z [# L#]", "HSET h [# L]"] {
        keyspace.ask(&expand(&template.replace('L', &long), 0..200));
    }
    let mut outcome = |line: &str| steps(&mut keyspace, &words(&expand(line, 0..200)), MEMORY);
    for line in [
        "LREM l 0 none",
        "LPOS l none RANK -1",
        "SINTERCARD 2 s s",
        "ZINTERCARD 2 s z",
        "ZDIFFSTORE to 2 z s",
        "HTTL h FIELDS @ [#]",
        "GEOSEARCH z FROMLONLAT -179.9 -85 BYRADIUS 5 km",
    ] {
        assert!(outcome(line).is_ok(), "{line}");
    }
    for line in [
        "SORT l ALPHA LIMIT 0 1",
        "SUNIONSTORE to s",
        "ZUNIONSTORE z 1 s",
        "ZPOPMIN z 150",
        "SPOP s 100",
        "HGETDEL h FIELDS @ [#]",
        "SRANDMEMBER s -1000000",
        "COPY l to",
    ] {
        assert_eq!(outcome(line), Err(Resource::Memory), "{line}");
    }
    for line in ["SINTERCARD 2 s s", "ZINTERCARD 2 s z", "HLEN h"] {
        assert_eq!(keyspace.ask(line), Reply::Integer(200), "a refused request changes nothing");
    }
}

#[test]
fn a_large_sample_leaves_the_short_read_path_instead_of_failing() {
    let mut keyspace = at_level(5);
    keyspace.ask("SADD s a");
    keyspace.commit(|txn| {
        let request = words("SRANDMEMBER s -1100000");
        txn.steps().allow(1_000_000);
        assert!(crate::read(&txn.view(), &request, 1).is_err() && txn.steps().is_cut_short());
        txn.steps().allow(u64::MAX);
        Ok(Reply::OK)
    });
}
