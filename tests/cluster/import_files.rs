//! Imports of compressed, piped and unusual RDB and AOF files.

use std::io::Write;
use std::process::{Command, Stdio};

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::sources::expect;
use crate::processes::{Cluster, Node, flat, url_at};

const KEY: &[u8] = b"\0\x03key\x05value";

fn rdb(body: &[&[u8]]) -> Vec<u8> {
    [&b"REDIS0012"[..], &body.concat(), b"\xff", &[0; 8]].concat()
}

fn aof(lines: &[&'static str]) -> Vec<u8> {
    let mut file = BytesMut::new();
    for line in lines {
        resp::encode_request(&Vec::from_iter(line.split(' ').map(Bytes::from)), &mut file);
    }
    file.to_vec()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

/// Runs `talus import WORDS FILE`.
#[track_caller]
fn import(cluster: &Cluster, words: &str, content: &[u8], code: i32, said: &[&str]) {
    let file = cluster.dir().join("input");
    std::fs::write(&file, content).unwrap();
    expect(&cluster.nodes[0], &format!("import {words} {}", file.display()), code, said);
}

/// Pipes into `talus import KIND -` without a temporary directory, as in a read-only container.
#[track_caller]
fn pipe(node: &Node, kind: &str, content: &[u8], code: i32, said: &str) {
    let volume = tempfile::tempdir().unwrap();
    let (input, mut writer) = std::io::pipe().unwrap();
    writer.write_all(content).unwrap();
    drop(writer);
    let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
    command.args(["import", kind, "-", "--url", &url_at(node.port, "")]).stdin(Stdio::from(input));
    command.env("TMPDIR", volume.path().join("missing")).env("TALUS_NODE__DATA_DIR", volume.path());
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(said), "{text}");
    assert_eq!(volume.path().read_dir().unwrap().count(), 0);
}

#[test]
fn compressed_and_piped_files_arrive() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let with_preamble = [rdb(&[b"\0\x03key\x03val"]), aof(&["APPEND key ue"])].concat();
    for (kind, content) in [("rdb", rdb(&[KEY])), ("aof", with_preamble)] {
        import(&cluster, kind, &gzip(&content), 0, &["1 keys"]);
        assert_eq!(node.say("GETDEL key"), "value");
        for content in [gzip(&content), content] {
            pipe(node, kind, &content, 0, "1 keys");
            assert_eq!(node.say("GETDEL key"), "value");
        }
    }
}

#[test]
fn truncated_or_unreadable_input_imports_nothing() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for (kind, content, cut, empty) in [
        ("rdb", rdb(&[KEY; 100]), "cut short", "cut short"),
        ("aof", aof(&["SET key value"; 50]), "truncated", "is empty"),
    ] {
        let mut compressed = gzip(&content);
        let checksum = compressed.len() - 8;
        import(&cluster, kind, &compressed[..checksum], 1, &["gzip data is truncated"]);
        compressed[checksum] ^= 1;
        import(&cluster, kind, &compressed, 1, &["or damaged"]);
        pipe(node, kind, &content[..content.len() - 3], 1, cut);
        pipe(node, kind, b"", 1, empty);
        import(
            &cluster,
            kind,
            b"\x28\xb5\x2f\xfd",
            1,
            &[&format!("zstd -dc FILE | talus import {kind} -")],
        );
    }
    pipe(node, "rdb", &rdb(&[KEY]).repeat(2), 1, "several RDB files");
    let missing = format!("aof --scratch-dir {}/missing", cluster.dir().display());
    import(&cluster, &missing, b"", 1, &["writable directory with --scratch-dir"]);
    assert_eq!(node.say("DBSIZE"), "0");
}

#[test]
fn hashes_of_the_redis_7_4_release_candidates_keep_their_field_ttls() {
    let (cluster, time) = (Cluster::start(1), 4_000_000_000_000_u64);
    let file = rdb(&[
        b"\x16\x05plain\x02\x81",
        &time.to_be_bytes(),
        b"\x01a\x01x\0\x01b\x01y",
        b"\x17\x06packed\x1f\x1f\0\0\0\x06\0\x81a\x02\x81x\x02\xf4",
        &time.to_le_bytes(),
        b"\x09\x81b\x02\x81y\x02\0\x01\xff",
    ]);
    import(&cluster, "rdb", &file, 0, &["2 keys"]);
    for key in ["plain", "packed"] {
        assert_eq!(cluster.nodes[0].say(&format!("HMGET {key} a b")), "x y");
        assert_eq!(
            cluster.nodes[0].say(&format!("HPEXPIRETIME {key} FIELDS 2 a b")),
            format!("{time} -1")
        );
    }
}

#[test]
fn module_state_is_reported_unless_it_is_empty() {
    let cluster = Cluster::start(1);
    let module = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x01\x02\x01";
    import(&cluster, "rdb", &rdb(&[module, b"\x02\0\0", KEY]), 0, &["1 keys"]);
    for kind in ["rdb", "aof"] {
        let file = rdb(&[module, b"\x02\x01\x05\x03idx\0", KEY]);
        import(&cluster, kind, &file, 2, &["1 keys", "left out: 1\n", "ft_index0"]);
    }
}

#[test]
fn newer_options_are_translated_or_skipped() {
    let cluster = Cluster::start(1);
    let file = aof(&[
        "XADD s KEEPREF IDMP p i 1-0 a 1",
        "XADD s IDMP p i * a 1",
        "HSETEX h FIELDS 1 a 1 PXAT 4000000000000",
        "MSETEX 2 a c b B",
        "BITOP DIFF d a b",
        "DELEX a",
        "ZADD z 7 m",
        "ZUNIONSTORE y 2 z z AGGREGATE COUNT",
        "BITOP NAND d a b",
        "ZUNIONSTORE y 1 z AGGREGATE MEDIAN",
    ]);
    import(&cluster, "aof", &file, 1, &["`BITOP NAND`", "--skip-unknown-commands"]);
    import(&cluster, "aof --skip-unknown-commands", &file, 2, &["left out: 2\n", "ZUNIONSTORE y"]);
    let found =
        ["XRANGE s - +", "HPEXPIRETIME h FIELDS 1 a"].map(|line| cluster.nodes[0].say(line));
    assert_eq!(found, ["1-0 a 1", "4000000000000"]);
    assert_eq!(["MGET a d", "ZSCORE y m"].map(|line| cluster.nodes[0].say(line)), ["Null !", "2"]);
}

#[test]
fn high_databases_arrive_or_the_setting_is_named() {
    let cluster = Cluster::start(1);
    let snapshot = rdb(&[b"\xfe\x0f", KEY, b"\xfe\x28", KEY]);
    let log = aof(&["SELECT 15", "SET log 1", "COPY log log DB 30", "SELECT 30", "MOVE log 40"]);
    for (kind, file) in [("rdb", &snapshot), ("aof", &log)] {
        import(&cluster, kind, file, 2, &["1 keys", "only 16 databases; set `databases 41`"]);
    }
    let dir = cluster.dir().join("offline");
    import(&cluster, &format!("rdb --data-dir {}", dir.display()), &snapshot, 0, &["2 keys"]);
    let larger = Cluster::start_in(&[dir], &[]);
    import(&larger, "aof", &log, 0, &["2 keys"]);
    let read = [vec!["SELECT", "40"], vec!["MGET", "key", "log"]];
    assert_eq!(flat(&larger.nodes[0].client().unwrap().pipeline(&read).unwrap()[1]), "value 1");
    let source = format!("redis://{}", larger.nodes[0].address());
    expect(
        &cluster.nodes[0],
        &format!("import scan {source}"),
        2,
        &["left out: 2\n", "`databases 41`"],
    );
    expect(
        &cluster.nodes[0],
        &format!("migrate verify {source}"),
        1,
        &["db 40: missing on the target"],
    );
}
