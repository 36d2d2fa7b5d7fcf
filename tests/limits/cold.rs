//! Reads and writes of data that exceeds the caches.

use resp::client::Client;

use super::node;
use crate::processes::flat;

const CLIENTS: usize = 6;
const KEYS: usize = 1200;

/// Some values are too large for a reader to keep.
fn value(key: &str, at: usize, round: usize) -> String {
    let padding = if at.is_multiple_of(400) { 65_500 } else { 2000 };
    format!("{key}:{round}{}", "x".repeat(padding))
}

#[test]
fn concurrent_clients_read_their_latest_writes_above_the_cache() {
    let (_dir, node) = node(&["--set=storage.memory_bytes=32mb"]);
    let work = |mut client: Client, id: usize, round: usize| {
        let keys = Vec::from_iter((0..KEYS).map(|at| (format!("{id}:{at}"), at)));
        for keys in keys.chunks([3, 16, 300][id % 3]) {
            if round > 0 {
                let gets = Vec::from_iter(keys.iter().map(|(key, _)| vec!["GET", key.as_str()]));
                for ((key, at), reply) in keys.iter().zip(client.pipeline(&gets).unwrap()) {
                    assert!(flat(&reply) == value(key, *at, round - 1), "{key} in round {round}");
                }
            }
            let sets = keys
                .iter()
                .map(|(key, at)| vec!["SET".to_owned(), key.clone(), value(key, *at, round)]);
            for reply in client.pipeline(&Vec::from_iter(sets)).unwrap() {
                assert_eq!(flat(&reply), "OK");
            }
        }
    };
    for round in 0..3 {
        std::thread::scope(|scope| {
            for id in 0..CLIENTS {
                let client = node.client().unwrap();
                scope.spawn(move || work(client, id, round));
            }
        });
    }
    assert!(node.number("store_disk_reads") > 1000);
}
