//! Scans, eviction and expiry with many keys.

use resp::Reply;

use super::node;
use crate::processes::{Cluster, Node, flat, until};

fn eval(node: &Node, script: &str) -> String {
    flat(&node.ask(&["EVAL", script, "0"]))
}

/// Runs `redis.call(arguments)` for each `i` below `count`.
fn repeat(node: &Node, count: usize, arguments: &str) {
    let script = format!("for i = 0, {count} - 1 do redis.call({arguments}) end return 'done'");
    assert_eq!(eval(node, &script), "done");
}

#[test]
fn a_scan_loop_in_a_script_fits_a_small_budget() {
    let (_dir, node) = node(&["--set", "limits.request_steps_max=100000000"]);
    for prefix in ["plain", "{tag}"] {
        repeat(&node, 3000, &format!("'SET', '{prefix}' .. i, ''"));
    }
    let script = "local cursor, deleted = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', '*7')
            cursor = page[1]
            for _, key in ipairs(page[2]) do deleted = deleted + redis.call('DEL', key) end
        until cursor == '0'
        return deleted";
    assert_eq!(eval(&node, script), "600");
    assert_eq!(node.say("DBSIZE"), "5400");
}

#[test]
fn a_scripted_scan_of_a_hash_tag_continues_on_any_replica() {
    let cluster = Cluster::start(3);
    repeat(&cluster.nodes[0], 295, "'SET', '{tag}' .. i, ''");
    let script = "local page = redis.call('SCAN', ARGV[1])
        redis.call('DEL', page[2][#page[2]])
        return page[1]";
    let mut cursor = "0".to_owned();
    for call in 0..30 {
        cursor = flat(&cluster.nodes[call % 3].ask(&["EVAL", script, "0", &cursor]));
        if call == 15 {
            cluster.assert_equal_digests();
        }
    }
    assert_eq!([cursor, cluster.nodes[0].say("DBSIZE")], ["0", "265"]);
}

#[test]
fn eviction_looks_beyond_the_neighbors_in_a_hash_tag() {
    let (_dir, node) = node(&["--set", "storage.eviction_policy=volatile-ttl"]);
    repeat(&node, 4500, "'SET', '{tag}a' .. i, '', 'EX', 90000");
    repeat(&node, 4500, "'SET', '{tag}b' .. i, '', 'EX', 9000");
    assert_eq!(node.say("CONFIG SET storage.evict_above_keys 8950"), "OK");
    until("keys are evicted", || node.say("DBSIZE") == "8950");
    assert_eq!(eval(&node, "return #redis.call('KEYS', '{tag}a*')"), "4500");
}

#[test]
fn expiry_keeps_up_with_a_client_that_writes_many_batches_at_once() {
    let (_dir, node) = node(&["--set", "storage.sweep_keys_max=2"]);
    assert_eq!(node.say("HSET hash stays 1"), "1");
    let script = "for i = ARGV[1] + 1, ARGV[1] + 100 do
            redis.call('SET', i, '', 'PX', 1)
            redis.call('HSETEX', 'hash', 'PX', 1, 'FIELDS', 1, i, '')
        end";
    let mut written = 0_u64;
    // Every check follows another write, so one batch per write or per interval would never catch up.
    until("most keys and fields are removed", || {
        assert_eq!(node.ask(&["EVAL", script, "0", &written.to_string()]), Reply::Null);
        written += 100;
        let removed = ["expired_keys", "expired_subkeys"].map(|field| node.number(field));
        written >= 1000 && removed.iter().all(|removed| *removed > written / 2)
    });
}
