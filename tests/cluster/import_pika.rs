//! `import scan` and `migrate verify` against mocks of Pika and Codis.

use super::mock_pika::{Mock, Pika, Proxy};
use super::sources::expect;
use crate::processes::{Cluster, Node, flat};

/// The import and verify commands for a source.
fn commands(source: &str) -> [String; 2] {
    [
        format!("import scan redis://{source} --parallel 1"),
        format!("migrate verify redis://{source}"),
    ]
}

fn serve(pika: Pika) -> [String; 2] {
    commands(&Mock::start(pika, None).address)
}

fn get_in(node: &Node, db: &str, key: &str) -> String {
    flat(&node.client().unwrap().pipeline(&[vec!["SELECT", db], vec!["GET", key]]).unwrap()[1])
}

#[test]
fn all_databases_and_types_arrive_while_other_clients_scan() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for version in ["3.3.6", "3.5.5", "4.0.0"] {
        let mut pika = Pika::new(version, 3);
        pika.has_other_scans = true;
        (0..1100).for_each(|number| pika.put(0, "string", &format!("%41 ü{number}"), "x"));
        for kind in ["hash", "list", "set", "zset"] {
            pika.put(0, kind, kind, "a 1");
        }
        pika.put(2, "string", "other", "2");
        let [import, verify] = serve(pika);
        node.say("FLUSHALL");
        expect(node, &format!("{import} --db 0"), 0, &["1104 keys"]);
        expect(node, &verify, 1, &["differences: 1\n", "\"other\" in db 2: missing"]);
        expect(node, &format!("{import} --db 2"), 0, &["1 keys"]);
        assert_eq!([get_in(node, "2", "other"), node.say("ZSCORE zset a")], ["2", "1"]);
        expect(node, &verify, 0, &["1105 keys were compared"]);
        expect(node, &format!("{import} --db 3"), 1, &["no database 3"]);
    }
}

#[test]
fn a_select_without_effect_does_not_multiply_the_data() {
    let (cluster, mut pika) = (Cluster::start(1), Pika::new("3.0.16", 1));
    pika.put(0, "string", "key", "1");
    let (node, [import, verify]) = (&cluster.nodes[0], serve(pika));
    expect(node, &import, 0, &["1 keys"]);
    assert_eq!(node.say("COPY key key DB 1"), "1");
    expect(node, &verify, 1, &["in db 1: exists only on the target"]);
}

#[test]
fn streams_arrive_without_a_ttl() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for version in ["3.5.5", "4.0.1"] {
        let mut pika = Pika::new(version, 1);
        pika.put(0, "stream", "short", "a b");
        pika.put(0, "stream", "long", &["x"; 600].join(" "));
        let [import, verify] = serve(pika);
        node.say("FLUSHALL");
        expect(node, &verify, 1, &["differences: 2\n"]);
        expect(node, &import, 0, &["2 keys"]);
        let found = ["XRANGE short - +", "XLEN long", "TTL long"].map(|line| node.say(line));
        assert_eq!(found, ["1-0 word a 2-0 word b", "600", "-1"]);
        expect(node, &verify, 0, &["2 keys were compared"]);
    }
}

#[test]
fn a_day_stays_a_day_although_pttl_returns_seconds() {
    let (cluster, mut pika) = (Cluster::start(1), Pika::new("4.0.0", 1));
    pika.put(0, "string", "session", "1");
    pika.expire("string", "session", 86_400);
    let (node, [import, verify]) = (&cluster.nodes[0], serve(pika));
    expect(node, &import, 0, &["1 keys"]);
    assert!((80_000..=86_400).contains(&node.say("TTL session").parse::<i64>().unwrap()));
    node.say("EXPIRE session 860");
    expect(node, &verify, 1, &["the expiry time differs"]);
}

#[test]
fn hyperloglogs_and_shadowed_values_are_listed() {
    let (cluster, mut pika) = (Cluster::start(1), Pika::new("3.5.5", 1));
    pika.put(0, "string", "visitors", &"\0\x03".repeat(1 << 16));
    pika.put(0, "string", "same-size", &"ab".repeat(1 << 16));
    for name in (0..6).map(|number| format!("shared{number}")) {
        ["zset", "set", "stream"].into_iter().for_each(|kind| pika.put(0, kind, &name, "a 1"));
        pika.expire("set", &name, 86_400);
    }
    let (node, [import, verify]) = (&cluster.nodes[0], serve(pika));
    let named = [
        ": 13\n",
        "probably a Pika HyperLogLog",
        "\"shared0\" in db 0: its set value, because the key also holds a zset",
        "its stream value",
    ];
    expect(node, &format!("{import} --on-conflict fail"), 2, &named);
    let found = ["TYPE shared0", "TTL shared0", "STRLEN visitors"].map(|line| node.say(line));
    assert_eq!(found, ["zset", "-1", "131072"]);
    expect(node, &verify, 1, &named);
    expect(node, &format!("{import} --match same*"), 0, &["1 keys"]);
    let list = cluster.dir().join("left-out");
    expect(node, &format!("{import} --dry-run --left-out-file {}", list.display()), 2, &[]);
    assert_eq!(std::fs::read_to_string(list).unwrap().lines().count(), 13);
}

#[test]
fn a_fallback_to_scan_ends_and_is_reported() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for (blocked, streams, said) in [
        (&["KEYS", "SCAN"][..], 2, ["1 keys", "SCAN is refused"]),
        (&["KEYS"][..], 2, ["3 keys", "`KEYS * stream` is refused"]),
        (&["SCANX"][..], 2, ["3 keys", "SCANX is refused"]),
        (&["KEYS"][..], 1000, ["998 keys", "lost the SCAN cursor"]),
    ] {
        let mut pika = Pika::new("3.5.5", 1);
        pika.blocked = blocked;
        pika.put(0, "string", "key", "1");
        (0..streams).for_each(|number| pika.put(0, "stream", &format!("s{number}"), "a"));
        let [import, verify] = serve(pika);
        expect(node, &format!("{import} --dry-run"), 2, &said);
        expect(node, &format!("{verify} --sample 2"), 1, &["not compared: possibly some"]);
    }
}

#[test]
fn a_value_is_read_again_after_a_lost_connection() {
    let (cluster, mut pika) = (Cluster::start(1), Pika::new("4.0.1", 1));
    pika.put(0, "list", "queue", &["x"; 600].join(" "));
    pika.hang_up_at = Some(["LRANGE", "512"]);
    let (node, [import, _]) = (&cluster.nodes[0], serve(pika));
    expect(node, &import, 0, &["1 keys", "retrying"]);
    assert_eq!([node.say("KEYS *"), node.say("LLEN queue")], ["queue", "600"]);
}

/// A backend with a copy of every key, as slot migrations can leave behind.
fn backend(value: &str) -> String {
    let mut pika = Pika::new("3.5.5", 1);
    // CRC-32 puts these in slots 294, 579, 579 and 0.
    for key in ["123456789", "a", "tagged{a}", "a{}"] {
        pika.put(0, "string", key, value);
    }
    pika.put(0, "set", "_internal:slotkey:4migrate:579", "ka");
    pika.put(0, "set", "_internal:slottag:4migrate:1", "ka");
    Mock::start(pika, Some("inner")).address
}

fn table(low: &str, high: &str, split: usize) -> Vec<[String; 2]> {
    (0..1024).map(|slot| [if slot < split { low } else { high }, ""].map(String::from)).collect()
}

#[test]
fn codis_is_read_through_its_slot_table() {
    let (cluster, [low, high, promoted]) = (Cluster::start(1), ["low", "high", "new"].map(backend));
    let proxy = Mock::start(Proxy { slots: table(&low, &high, 512), next: None }, Some("outer"));
    let (node, password) = (&cluster.nodes[0], cluster.dir().join("password"));
    let plain = commands(&format!(":outer@{}", proxy.address));
    expect(node, &plain[0], 1, &["rejected the password", "--backend-password-file"]);
    std::fs::write(&password, "inner\n").unwrap();
    let [import, verify] =
        plain.map(|it| format!("{it} --backend-password-file {}", password.display()));
    expect(node, &import, 0, &["4 keys"]);
    assert_eq!(node.say("MGET 123456789 a tagged{a} a{}"), "low high high low");
    expect(node, &verify, 0, &["4 keys were compared"]);

    proxy.state.lock().next = Some(table(&promoted, &high, 512));
    expect(node, &format!("{import} --on-conflict replace"), 0, &["4 keys", "failed over"]);
    assert_eq!(node.say("MGET 123456789 a"), "new high");
    proxy.state.lock().next = Some(table(&low, &high, 512));
    expect(node, &verify, 1, &["4 keys were compared", "differences: 2\n", "failed over"]);

    for (command, split) in [(&import, 500), (&verify, 400)] {
        proxy.state.lock().next = Some(table(&low, &high, split));
        expect(node, command, 1, &["resharded"]);
    }
    proxy.state.lock().slots[7][1] = high;
    expect(node, &import, 1, &["slot 7 is being migrated"]);
    proxy.state.lock().slots[3][0].clear();
    expect(node, &import, 1, &["slot 3 has no backend"]);
}
