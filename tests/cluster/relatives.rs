//! The ways in, from servers that are too large to be fetched for every run: `make relatives` names them.

use std::path::PathBuf;

use super::sources::{Source, assert_same, expect};
use crate::processes::Cluster;

fn programs(variable: &str) -> Vec<PathBuf> {
    std::env::var(variable).unwrap().split_whitespace().map(PathBuf::from).collect()
}

#[test]
#[ignore = "make relatives"]
fn later_versions_of_redis_are_followed_and_their_files_are_read() {
    for program in programs("TALUS_LATER_REDIS") {
        let source = Source::start(&program, "--appendonly yes --appendfsync always");
        source.fill();
        let cluster = Cluster::start(1);
        let node = &cluster.nodes[0];
        expect(node, &format!("migrate start {}", source.url()), 0, &[]);
        expect(node, "migrate status --wait", 0, &["following"]);
        // Each is refused by the versions before it.
        for line in [
            "HEXPIRE hash 1000 FIELDS 1 b",
            "HSETEX hash FNX EX 1000 FIELDS 1 c 3",
            "HGETEX hash PERSIST FIELDS 1 b",
            "HGETDEL hash FIELDS 1 a",
            "SET text bye IFEQ hello",
            "DELEX number IFNE 1",
            "MSETEX 2 one 1 two 2 NX EX 1000",
            "HEXPIRE hash 2000 FIELDS 1 c GT",
            "HSETEX hash FIELDS 1 d 4 EX 1000",
            "XADD events KEEPREF MAXLEN 9 1-1 a 1",
            "XADD events IDMP producer 1 * a 2",
            "XADD events IDMP producer 1 * a 2",
            "XCFGSET events IDMP-DURATION 1000",
            "XDELEX events IDS 1 1-1",
        ] {
            source.say(line);
        }
        let copy = "return redis.call('RESTORE', 'restored', 0, redis.call('DUMP', 'stream'))";
        assert!(!source.client().request(&["EVAL", copy, "0"]).unwrap().is_error());
        expect(node, "migrate cutover", 0, &[]);
        assert_same(&source, node);
        source.say("SAVE");
        for (kind, name) in [("rdb", "dump.rdb"), ("aof", "appendonlydir")] {
            node.say("FLUSHALL");
            expect(node, &format!("import {kind} {}", source.path(name)), 0, &[]);
            assert_same(&source, node);
        }
    }
}

#[test]
#[ignore = "make relatives"]
fn kvrocks_is_scanned() {
    for program in programs("TALUS_KVROCKS") {
        let (source, cluster) = (Source::start(&program, "--dir ."), Cluster::start(1));
        source.fill();
        source.say("JSON.SET document $ {\"a\":[1]}; SETBIT bits 5000000 1");
        // Without DUMP, a pending entry that was deleted does not arrive.
        source.say("XACK stream group 1-1");
        let left_out = ["left out: 1", "visitors"];
        expect(&cluster.nodes[0], &format!("import scan {}", source.url()), 2, &left_out);
        source.say("DEL visitors");
        assert_same(&source, &cluster.nodes[0]);
    }
}
