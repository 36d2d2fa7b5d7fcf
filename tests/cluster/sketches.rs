//! Cuckoo filters, top-k sketches and t-digests in replication, splits, exports, imports and migrations.

use needs::needs;
use resp::Reply;

use super::export::export;
use super::shards::await_steady;
use super::sources::{Source, expect};
use crate::processes::{Cluster, Node, installed, until};

const CREATE: &str = "CF.RESERVE a 8; TOPK.RESERVE b 2 2 2 0.9; TDIGEST.CREATE c COMPRESSION 1";
/// Grows the filter, decays counts and merges centroids.
const UPDATE: &str = "CF.INSERT a ITEMS 1 2 3 4 5 6 7 8 9; CF.DEL a 1; TOPK.INCRBY b x 9 y 30 z 50; \
    TDIGEST.ADD c 1 2 3 4 5 6 7 8 9; TDIGEST.MERGE c 1 c; TDIGEST.ADD c 0.1";

fn run(node: &Node, lines: &str) {
    for line in lines.split("; ") {
        let reply = node.ask(&Vec::from_iter(line.split(' ')));
        assert!(!reply.is_error(), "{line}: {reply:?}");
    }
}

fn dumps(node: &Node) -> [Reply; 3] {
    ["a", "b", "c"].map(|key| node.ask(&["DUMP", key]))
}

#[test]
fn replicas_agree_after_a_crash() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    run(&cluster.nodes[(leader + 1) % 3], &[CREATE, UPDATE, UPDATE].join("; "));
    let expected = dumps(&cluster.nodes[leader]);
    cluster.nodes[leader].kill();
    cluster.nodes[leader].restart();
    cluster.await_health();
    assert_eq!(dumps(&cluster.nodes[leader]), expected);
    cluster.assert_equal_digests();
}

#[test]
fn values_survive_a_split_an_export_and_an_import() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    run(node, CREATE);
    node.expect(&["split", "--shards", "2"], 0, &[]);
    await_steady(&cluster, 2);
    until("the key counts", || {
        node.info("types_db0").ends_with("MBbloomCF=1,TopK-TYPE=1,TDIS-TYPE=1")
    });
    run(node, UPDATE);
    let expected = dumps(node);
    for (format, importer) in [("rdb", "rdb"), ("resp", "aof")] {
        let file = export(&cluster, &[format]);
        assert_eq!(node.say("DEL a b c"), "3");
        expect(node, &format!("import {importer} {}", file.display()), 0, &[]);
        assert_eq!(dumps(node), expected, "{format}");
    }
}

#[test]
fn replaying_the_change_stream_gives_equal_values() {
    let clusters = [Cluster::start(1), Cluster::start(1)];
    let (source, target) = (&clusters[0].nodes[0], &clusters[1].nodes[0]);
    run(source, &[CREATE, UPDATE].join("; "));
    expect(target, &format!("migrate start redis://127.0.0.1:{}", source.port), 0, &[]);
    expect(target, "migrate status --wait", 0, &["following"]);
    let cursor = source.say("TALUS CHANGES");
    run(source, UPDATE);
    until("equal values", || dumps(target) == dumps(source));
    let changes = source.say(&format!("TALUS CHANGES AFTER {} TYPE TopK-TYPE", cursor.trim()));
    assert!(changes.ends_with("TOPK.INCRBY b x 9 y 30 z 50"), "{changes}");
}

#[needs(redis8)]
#[test]
fn an_import_lists_arrays_and_vector_sets() {
    let source = Source::start(&installed("TALUS_REDIS8"), "--appendonly no");
    source.say("ARSET items 0 text 5 1.5; VADD vectors VALUES 2 1 2 element; SET key value; SAVE");
    let cluster = Cluster::start(1);
    let listed = ["left out: 2", "\"items\"", "\"vectors\"", "unsupported", "array", "vectorset"];
    for input in [format!("rdb {}", source.path("dump.rdb")), format!("scan {}", source.url())] {
        expect(&cluster.nodes[0], &format!("import {input}"), 2, &listed);
        assert_eq!(cluster.nodes[0].say("GETDEL key"), "value");
    }
}
