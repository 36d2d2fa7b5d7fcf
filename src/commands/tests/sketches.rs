//! Cuckoo filters, top-k sketches and t-digests: error bounds, costs, dumps and the feature level.

use std::collections::BTreeSet;
use std::fmt::Display;

use bytes::Bytes;
use resp::Reply;

use super::Keyspace;
use super::keyspace::{refusal, words};
use crate::modules::Dumped;
use crate::{COMPATIBILITY_LEVEL, cuckoo, run, t_digest, top_k};

fn set_level(keyspace: &mut Keyspace, level: u32) {
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
}

fn prepared(lines: &str) -> Keyspace {
    let mut keyspace = Keyspace::new();
    set_level(&mut keyspace, COMPATIBILITY_LEVEL);
    for line in lines.split("; ") {
        assert!(!keyspace.ask(line).is_error(), "{line}");
    }
    keyspace
}

/// Runs a command with further arguments, and returns the elements of its reply.
fn ask(
    keyspace: &mut Keyspace,
    command: &str,
    rest: impl IntoIterator<Item = impl Display>,
) -> Vec<Reply> {
    let rest: String = rest.into_iter().map(|word| format!(" {word}")).collect();
    match keyspace.ask(&format!("{command}{rest}")) {
        Reply::Array(replies) => replies,
        Reply::Error(error) => panic!("{command}: {error}"),
        reply => vec![reply],
    }
}

fn hits(replies: Vec<Reply>) -> usize {
    replies.iter().filter(|reply| **reply == Reply::Bool(true)).count()
}

fn bulk(reply: Reply) -> Bytes {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?}") };
    bytes
}

fn number(reply: &Reply) -> f64 {
    match reply {
        Reply::Double(value) => *value,
        Reply::Integer(value) => *value as f64,
        _ => panic!("{reply:?}"),
    }
}

/// Copies `k` to `copy` with DUMP and RESTORE.
fn restore_copy(keyspace: &mut Keyspace) -> Reply {
    let payload = bulk(keyspace.ask("DUMP k"));
    keyspace.request(&[words("RESTORE copy 0"), vec![payload]].concat())
}

#[test]
fn a_full_cuckoo_filter_loses_nothing_and_keeps_its_error_rate() {
    for size in [1_usize, 2, 4] {
        let mut keyspace = prepared(&format!("CF.RESERVE k 2048 BUCKETSIZE {size} EXPANSION 0"));
        let replies = ask(&mut keyspace, "CF.INSERT k ITEMS", 0..2100);
        let added = Vec::from_iter((0..2100_usize).filter(|at| replies[*at] == Reply::Bool(true)));
        assert!((1500..=2048).contains(&added.len()), "{size}: {}", added.len());
        assert_eq!(hits(ask(&mut keyspace, "CF.MEXISTS k", &added)), added.len());
        // The expected number in a full filter is 200 per slot of a bucket.
        let wrong = hits(ask(&mut keyspace, "CF.MEXISTS k", 10_000..35_500));
        assert!(wrong < 240 * size, "{size}: {wrong}");
    }
}

#[test]
fn deleting_from_a_grown_cuckoo_filter_keeps_the_other_items() {
    for shape in ["256", "4 EXPANSION 2"] {
        let mut keyspace = prepared(&format!("CF.RESERVE k {shape}"));
        assert_eq!(hits(ask(&mut keyspace, "CF.INSERT k ITEMS", 0..2000)), 2000);
        for item in 0..2000 {
            assert_eq!(hits(ask(&mut keyspace, "CF.DEL k", [item * 7 % 2000])), 1, "{shape}");
        }
        assert_eq!(hits(ask(&mut keyspace, "CF.MEXISTS k", 0..2000)), 0);
    }
}

#[test]
fn a_cuckoo_filter_stops_growing_at_32_sub_filters() {
    let mut keyspace = prepared("CF.RESERVE k 4");
    assert_eq!(hits(ask(&mut keyspace, "CF.INSERT k ITEMS", ["a"; 130])), 128);
    assert_eq!(refusal(keyspace.ask("CF.ADD k a")).to_string(), "Maximum expansions reached");
}

#[test]
fn a_cuckoo_filter_is_copied_in_chunks() {
    let mut keyspace = prepared("CF.RESERVE k 64 EXPANSION 32768");
    ask(&mut keyspace, "CF.INSERT k ITEMS", 0..100);
    let (mut iterator, mut chunks) = (0_i64, 0);
    while let [Reply::Integer(next), Reply::Bulk(data)] =
        &ask(&mut keyspace, "CF.SCANDUMP k", [iterator])[..]
    {
        let load = [words(&format!("CF.LOADCHUNK copy {next}")), vec![data.clone()]].concat();
        assert_eq!(keyspace.request(&load), Reply::OK);
        (iterator, chunks) = (*next, chunks + 1);
    }
    assert_eq!(chunks, 4);
    assert!(keyspace.ask("DUMP copy") == keyspace.ask("DUMP k"));
}

#[test]
fn top_k_finds_the_heavy_hitters_and_does_not_overcount() {
    let mut keyspace = prepared("TOPK.RESERVE k 10 200 5 0.9");
    let stream = Vec::from_iter((1..=2000_usize).flat_map(|item| vec![item; 2000 / item]));
    ask(&mut keyspace, "TOPK.ADD k", (0..stream.len()).map(|at| stream[at * 7919 % stream.len()]));
    let expected = (1..=10_u32).map(|item| Reply::bulk(item.to_string())).collect();
    assert_eq!(keyspace.ask("TOPK.LIST k"), Reply::Array(expected));
    for (item, count) in (1_u32..).zip(ask(&mut keyspace, "TOPK.COUNT k", 1..=2000)) {
        let share = number(&count) / f64::from(2000 / item);
        assert!(share <= 1.0 && (item > 10 || share > 0.95), "{item}: {share}");
    }
}

#[test]
fn top_k_lists_exactly_the_items_that_were_not_expelled() {
    let mut keyspace = prepared("TOPK.RESERVE k 13 1000 4 0.9");
    let mut model = BTreeSet::<Bytes>::new();
    for round in 0..600_usize {
        let item = "x".repeat(round * 37 % 101 + 1);
        let reply = ask(&mut keyspace, &format!("TOPK.INCRBY k {item}"), [round * 13 % 50]);
        if let Reply::Bulk(expelled) = &reply[0] {
            assert!(model.remove(expelled));
        }
        if hits(ask(&mut keyspace, "TOPK.QUERY k", [&item])) == 1 {
            model.insert(Bytes::from(item));
        }
        let mut listed =
            Vec::from_iter(ask(&mut keyspace, "TOPK.LIST", ["k"]).into_iter().map(bulk));
        listed.sort();
        assert!(listed.iter().eq(&model), "round {round}");
    }
    assert_eq!((model.len(), restore_copy(&mut keyspace)), (13, Reply::OK));
}

#[test]
fn t_digest_errors_are_small_and_shrink_toward_the_tails() {
    // Ascending, descending and scattered cubes.
    for stride in [1_u64, 19_999, 7919] {
        let mut keyspace = prepared("TDIGEST.CREATE 0; TDIGEST.CREATE 1; TDIGEST.CREATE k");
        for batch in 0..100_u64 {
            let values = (batch * 200..(batch + 1) * 200).map(|at| (at * stride % 20_000).pow(3));
            ask(&mut keyspace, &format!("TDIGEST.ADD {}", batch % 2), values.clone());
            ask(&mut keyspace, "TDIGEST.ADD k", values);
        }
        assert_eq!(keyspace.ask("TDIGEST.MERGE merged 2 0 1"), Reply::OK);
        for key in ["k", "merged"] {
            for quantile in [0.001_f64, 0.01, 0.25, 0.5, 0.9, 0.99, 0.999] {
                let value = ask(&mut keyspace, &format!("TDIGEST.QUANTILE {key}"), [quantile]);
                let cdf = ask(
                    &mut keyspace,
                    &format!("TDIGEST.CDF {key}"),
                    [(quantile * 20_000.0).powi(3)],
                );
                for found in [number(&value[0]).cbrt() / 20_000.0, number(&cdf[0])] {
                    let bound = 0.01 * (quantile * (1.0 - quantile)).sqrt();
                    assert!((found - quantile).abs() < bound, "{stride} {key} {quantile}: {found}");
                }
            }
            assert!(bulk(keyspace.ask(&format!("DUMP {key}"))).len() < 10_000);
        }
    }
}

#[test]
fn t_digest_survives_extreme_values_and_counts() {
    let mut keyspace =
        prepared("TDIGEST.CREATE k COMPRESSION 1; TDIGEST.ADD k -1.7e308 -1e308 1e308 1.7e308");
    for _ in 0..60 {
        assert_eq!(keyspace.ask("TDIGEST.MERGE k 1 k"), Reply::OK);
        for query in ["QUANTILE k 0.5", "CDF k -1e308", "TRIMMED_MEAN k 0", "BYREVRANK k", "RANK k"]
        {
            let replies = ask(&mut keyspace, &format!("TDIGEST.{query}"), [1]);
            assert!(replies.iter().all(|it| number(it).is_finite()), "{query}: {replies:?}");
        }
    }
    assert!(refusal(keyspace.ask("TDIGEST.MERGE k 1 k")).to_string().contains("overflow"));
    assert_eq!(restore_copy(&mut keyspace), Reply::OK);
}

#[test]
fn updates_of_large_values_cost_a_few_chunks() {
    let mut keyspace = prepared("TDIGEST.CREATE d COMPRESSION 100000");
    ask(&mut keyspace, "TDIGEST.ADD d", 0..100_000);
    let lines = "CF.RESERVE f 100000000; CF.ADD f a; CF.DEL f a; TDIGEST.ADD d 1; \
        TOPK.RESERVE t 1000000 1000000 5 0.9; TOPK.ADD t a; TOPK.INCRBY t a 100000; TOPK.QUERY t b";
    for line in lines.split("; ") {
        let (reply, _) = keyspace.commit(|txn| {
            // Writing a byte costs a step, and the smallest value has 1.6 MB.
            txn.steps().grant(1_000_000);
            run(txn, &words(line))
        });
        assert!(!reply.is_error(), "{line}: {reply:?}");
    }
}

/// For each type: requests that fill `k`, and requests that use the key `%`.
const SAMPLES: [[&str; 2]; 3] = [
    ["CF.INSERT k CAPACITY 4 ITEMS a b c d e", "CF.INSERT % ITEMS f g h i; CF.DEL % a; CF.INFO %"],
    [
        "TOPK.RESERVE k 3 2 2 0.9; TOPK.ADD k a b c a",
        "TOPK.INCRBY % d 9 e 40 f 900 a 1; TOPK.LIST %",
    ],
    [
        "TDIGEST.CREATE k COMPRESSION 1; TDIGEST.ADD k 1 2 3 4; TDIGEST.MERGE k 1 k; TDIGEST.ADD k 2",
        "TDIGEST.INFO %; TDIGEST.CDF % 1 2.5; TDIGEST.QUANTILE % 0.5; TDIGEST.MERGE % 1 %",
    ],
];

#[test]
fn a_restored_copy_evolves_like_the_original() {
    for [fill, usage] in SAMPLES {
        let mut keyspace = prepared(fill);
        assert_eq!(restore_copy(&mut keyspace), Reply::OK);
        for line in usage.split("; ").chain(["DUMP %"]) {
            let [original, copy] = ["k", "copy"].map(|key| keyspace.ask(&line.replace('%', key)));
            assert_eq!(original, copy, "{line}");
        }
    }
}

#[test]
fn level_4_knows_neither_the_commands_nor_the_dumps() {
    for [fill, usage] in SAMPLES {
        let mut keyspace = prepared(fill);
        set_level(&mut keyspace, 4);
        assert_eq!(refusal(restore_copy(&mut keyspace)).to_string(), "ERR Bad data format");
        for line in usage.split("; ") {
            assert!(
                refusal(keyspace.touched(line).0).to_string().starts_with("ERR unknown command")
            );
        }
    }
}

#[test]
fn a_truncated_top_k_dump_is_not_charged_for_its_claimed_size() {
    let header = crate::sketches::encode_words([10_000_000, 1, 1, 0.9_f64.to_bits(), 0]);
    let steps = storage::Steps::at_level(COMPATIBILITY_LEVEL);
    steps.grant(1000);
    assert!((top_k::TYPE.restore)(&[Dumped::Buffer(header.into())], &steps).is_none());
    assert_eq!(steps.exceeded(), None);
}

#[test]
fn a_damaged_dump_is_refused_or_works() {
    for (of, [fill, usage]) in [cuckoo::TYPE, top_k::TYPE, t_digest::TYPE].into_iter().zip(SAMPLES)
    {
        let mut keyspace = prepared(fill);
        let (blob, _) =
            keyspace.commit(|txn| Ok(Reply::bulk_or_null(txn.view().whole_blob(b"k", of.kind)?)));
        let blob = bulk(blob);
        for (at, byte) in (0..blob.len()).flat_map(|at| [0_u8, 1, 2, 0xff].map(|byte| (at, byte))) {
            let mut damaged = blob.to_vec();
            damaged[at] = byte;
            let (restored, _) = keyspace.commit(|txn| {
                let restore = |bytes: Bytes| (of.restore)(&[Dumped::Buffer(bytes)], txn.steps());
                assert!(restore(blob.slice(..at)).is_none(), "{fill}: cut at {at}");
                let Some(accepted) = restore(damaged.into()) else { return Ok(Reply::Null) };
                txn.set_blob(b"%", of.kind, &accepted)?;
                Ok(Reply::OK)
            });
            for line in usage.split("; ").filter(|_| restored == Reply::OK) {
                assert!(!keyspace.ask(line).is_error(), "{line}: {byte} at {at}");
            }
        }
    }
}
