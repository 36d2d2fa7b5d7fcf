//! Bloom filters: how often they err, what a large one costs, and what comes of damaged dumps.

use std::ops::Range;

use bytes::Bytes;
use resp::Reply;

use super::Keyspace;
use super::keyspace::words;
use crate::run;

/// Of how many of these items a command says yes.
fn count(keyspace: &mut Keyspace, command: &str, items: Range<u32>) -> usize {
    let items: String = items.map(|item| format!(" item:{item}")).collect();
    let Reply::Array(replies) = keyspace.ask(&format!("{command}{items}")) else { panic!() };
    replies.iter().filter(|reply| **reply == Reply::Bool(true)).count()
}

fn scan(keyspace: &mut Keyspace, iterator: i64) -> (i64, Bytes) {
    let Reply::Array(pair) = keyspace.ask(&format!("BF.SCANDUMP k {iterator}")) else { panic!() };
    let [Reply::Integer(next), Reply::Bulk(data)] = &pair[..] else { panic!("{pair:?}") };
    (*next, data.clone())
}

fn load(keyspace: &mut Keyspace, iterator: i64, data: Bytes) -> Reply {
    keyspace.request(&[words(&format!("BF.LOADCHUNK copy {iterator}")), vec![data]].concat())
}

#[test]
fn nothing_is_forgotten_and_false_positives_are_as_rare_as_asked_for() {
    for shape in ["6000 NONSCALING", "400", "1000 EXPANSION 1"] {
        let mut keyspace = Keyspace::new();
        keyspace.ask(&format!("BF.RESERVE k 0.02 {shape}"));
        for from in (0..6000).step_by(500) {
            count(&mut keyspace, "BF.MADD k", from..from + 500);
        }
        assert_eq!(count(&mut keyspace, "BF.MEXISTS k", 0..6000), 6000, "{shape}");
        let wrong = count(&mut keyspace, "BF.MEXISTS k", 10_000..30_000);
        assert!((300..460).contains(&wrong), "{shape}: {wrong} where 400 are expected");
    }
}

#[test]
fn a_new_layer_has_no_bits_but_those_of_its_item() {
    let mut keyspace = Keyspace::new();
    keyspace.ask("BF.INSERT k CAPACITY 1 EXPANSION 1000 ITEMS a");
    keyspace.ask("BF.ADD k b");
    let (_, second_layer) = scan(&mut keyspace, 9);
    assert_eq!(second_layer.iter().map(|byte| byte.count_ones()).sum::<u32>(), 9);
}

#[test]
fn a_filter_of_a_hundred_megabytes_costs_a_few_chunks() {
    let mut keyspace = Keyspace::new();
    for line in ["BF.RESERVE k 0.01 80000000", "BF.ADD k a", "BF.EXISTS k a"] {
        let (reply, _) = keyspace.commit(|txn| {
            txn.steps().grant(100_000);
            run(txn, &words(line))
        });
        assert!([Reply::OK, Reply::Bool(true)].contains(&reply), "{line}: {reply:?}");
    }
    assert!(matches!(keyspace.ask("MEMORY USAGE k"), Reply::Integer(100_000_000..)));
}

#[test]
fn layers_longer_than_a_chunk_are_dumped_and_loaded() {
    let mut keyspace = Keyspace::new();
    keyspace.ask("BF.RESERVE k 0.01 100 EXPANSION 8000");
    count(&mut keyspace, "BF.MADD k", 0..300);
    let mut iterator = 0;
    while let (next @ 1.., data) = scan(&mut keyspace, iterator) {
        assert_eq!(load(&mut keyspace, next, data), Reply::OK);
        iterator = next;
    }
    assert!(keyspace.ask("DUMP copy") == keyspace.ask("DUMP k"));
}

#[test]
fn a_damaged_description_is_refused_or_works() {
    let mut keyspace = Keyspace::new();
    keyspace.ask("BF.INSERT k CAPACITY 1 ITEMS a b");
    let (_, whole) = scan(&mut keyspace, 0);
    for (at, byte) in (0..whole.len()).flat_map(|at| [0, 0x7f, 0xff].map(|byte| (at, byte))) {
        let mut damaged = whole.to_vec();
        damaged[at] = byte;
        if load(&mut keyspace, 1, damaged.into()) == Reply::OK {
            let added = count(&mut keyspace, "BF.MADD copy", 0..9);
            assert!(count(&mut keyspace, "BF.MEXISTS copy", 0..9) >= added);
            keyspace.ask("DEL copy");
        }
    }
}
