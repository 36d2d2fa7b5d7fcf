//! `talus import`, of files that a real Redis and a real Valkey have written, and of those servers themselves.

use std::io::Write;
use std::process::{Command, Stdio};

use needs::needs;

use super::sources::{Source, assert_same, expect, redis, run, valkey};
use crate::processes::{Cluster, Node, until};

/// A source with data, and its snapshot.
fn saved(program: &std::path::Path) -> (Source, String) {
    let source = Source::start(program, "");
    source.fill();
    assert_eq!(source.say("SAVE"), "OK");
    let file = source.path("dump.rdb");
    (source, file)
}

#[needs(redis, valkey)]
#[test]
fn snapshots_arrive_whole_and_may_be_imported_again() {
    for program in [redis(), valkey()] {
        let ((source, file), cluster) = (saved(&program), Cluster::start(1));
        let (node, import) = (&cluster.nodes[0], format!("import rdb {file}"));
        expect(node, &format!("{import} --dry-run"), 0, &["1519 keys and 1 libraries would be"]);
        assert_eq!(node.say("DBSIZE"), "0");
        expect(node, &format!("{import} --db 0 --match long-l*"), 0, &["1 keys and 0 libraries"]);
        assert_eq!(node.say("KEYS *"), "long-list");
        expect(node, &import, 0, &["and were kept: 1\n", "long-list"]);
        assert_same(&source, node);
        assert_eq!(node.say("FCALL one 0"), "1");

        node.say("SET text changed");
        expect(node, &format!("{import} --match text --on-conflict fail"), 1, &["already exists"]);
        expect(node, &import, 0, &["and were kept: 1520\n"]);
        assert_eq!(node.say("GET text"), "changed");
        expect(node, &format!("{import} --on-conflict replace"), 0, &[]);
        assert_same(&source, node);
    }
}

#[needs(redis)]
#[test]
fn verify_finds_every_kind_of_difference() {
    let program = redis();
    let ((source, file), cluster) = (saved(&program), Cluster::start(1));
    let node = &cluster.nodes[0];
    expect(node, &format!("import rdb {file}"), 0, &[]);
    let changes = [
        ("DEL text", "\"text\" in db 0: missing on the target"),
        ("SET more 1", "\"more\" in db 0: exists only on the target"),
        ("SET set a", "\"set\" in db 0: the type differs"),
        ("PERSIST later", "\"later\" in db 0: the expiry time differs"),
        ("LMOVE long-list long-list LEFT RIGHT", "\"long-list\" in db 0: the content differs"),
        ("ZADD scores 0.2 a", "\"scores\" in db 0: the content differs"),
        ("HEXPIRE hash 1000 FIELDS 1 b", "\"hash\" in db 0: the content differs"),
        ("SETRANGE long 700000 x", "\"long\" in db 0: the content differs"),
        ("XACK stream group 2-1", "\"stream\" in db 0: the consumer group state differs"),
        ("FUNCTION FLUSH", "the function libraries"),
    ];
    changes.iter().for_each(|(change, _)| drop(node.say(change)));
    let verify = format!("migrate verify {} redis://{}", source.url(), node.address());
    expect(node, &verify, 1, &changes.map(|(_, found)| found));
    expect(node, &format!("{verify} --sample 5"), 1, &["6 keys were compared"]);
}

#[needs(redis)]
#[test]
fn of_a_damaged_snapshot_nothing_is_written() {
    let program = redis();
    let ((_source, file), cluster) = (saved(&program), Cluster::start(1));
    let (node, whole) = (&cluster.nodes[0], std::fs::read(&file).unwrap());
    let mut changed = whole.clone();
    *changed.last_mut().unwrap() ^= 1;
    let dir = cluster.dir().join("new").display().to_string();
    let aof = [&whole[..], b"*1\r\n$8\r\nFLUSHALL\r\n"].concat();
    for (bytes, why) in [
        (&whole[..whole.len() - 20], "cut short"),
        (&changed, "checksum is wrong"),
        (&aof, "import aof"),
    ] {
        std::fs::write(&file, bytes).unwrap();
        expect(node, &format!("import rdb {file}"), 1, &["dump.rdb: ", why]);
        assert_eq!(node.say("DBSIZE"), "0");
        expect(node, &format!("import rdb {file} --data-dir {dir}"), 1, &[why]);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    }
}

#[needs(redis, root)]
#[test]
fn a_full_disk_ends_an_import_into_a_directory() {
    let program = redis();
    let (source, disk) = (Source::start(&program, ""), tempfile::tempdir().unwrap());
    let fill = "for key = 1, 50000 do redis.call('SET', key, redis.sha1hex(key)) end";
    source.client().request(&["EVAL", fill, "0"]).unwrap();
    assert_eq!(source.say("SAVE"), "OK");
    // The second has room for the data, but not for merging it.
    for (size, why) in [("1m", "No space left"), ("4m", "could not be merged")] {
        let script =
            "mount -t tmpfs -o size=$3 none $1 && timeout 60 $0 import rdb $2 --data-dir $1/d";
        let mut import = Command::new("unshare");
        import.args(["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_talus")]);
        let ended =
            import.arg(disk.path()).args([&source.path("dump.rdb"), size]).output().unwrap();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(1) && said.contains(why), "{size}: {said}");
    }
}

#[needs(valkey)]
#[test]
fn a_cluster_is_founded_with_a_snapshot() {
    let program = valkey();
    let ((source, file), dir) = (saved(&program), tempfile::tempdir().unwrap());
    let dirs = ["founder", "other"].map(|name| dir.path().join(name));
    let import = format!("import rdb {file} --data-dir {}", dirs[0].display());
    let (code, text) = run(&import);
    assert_eq!(code, 0, "{text}");
    assert!(run(&import).1.contains("has data already"));
    let cluster = Cluster::start_in(&dirs, &[]);
    assert_same(&source, &cluster.nodes[1]);
    assert_eq!(cluster.nodes[1].say("INCR number"), "-69999");
    cluster.assert_equal_digests();
}

#[needs(redis, valkey)]
#[test]
fn append_only_files_are_replayed_as_redis_loads_them() {
    for (program, preamble) in [(redis(), "no"), (valkey(), "yes")] {
        let options =
            format!("--appendonly yes --appendfsync always --aof-use-rdb-preamble {preamble}");
        let (source, cluster) = (
            Source::start(&program, &format!("{options} --aof-timestamp-enabled yes")),
            Cluster::start(1),
        );
        source.fill();
        // Its own rewrite forgets who has yet to acknowledge an entry that was deleted.
        source.say("XACK stream group 1-1; BGREWRITEAOF");
        until("the rewrite", || {
            source.say("INFO persistence").contains("aof_rewrite_in_progress:0")
        });
        source.say(
            "MULTI; SET renewed a PX 300; PERSIST renewed; SET over 1 PX 300; INCR over; EXEC; INCR number; \
             XTRIM long-stream MAXLEN ~ 5950 LIMIT 0; XADD stream MAXLEN ~ 9 LIMIT 5 9-1 a b; SELECT 5; SET a b; FLUSHDB",
        );
        source.say("SET marker 1 PX 300");
        until("the deadlines", || source.say("EXISTS marker") == "0");
        let node = &cluster.nodes[0];
        for _ in 0..2 {
            expect(node, &format!("import aof {}", source.path("appendonlydir")), 0, &[]);
        }
        assert_eq!(node.say("MGET renewed over number"), "a Null -69999");
        assert_same(&source, &cluster.nodes[0]);
    }
}

#[test]
fn what_an_append_only_file_cannot_give_is_named() {
    let cluster = Cluster::start(1);
    let (node, file) = (&cluster.nodes[0], cluster.dir().join("plain.aof"));
    let set = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    let rest =
        "*2\r\n$6\r\nTS.ADD\r\n$1\r\nt\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n";
    std::fs::write(&file, [set, rest].concat()).unwrap();
    let import = format!("import aof {}", file.display());
    expect(node, &import, 1, &["unsupported command `TS.ADD t`"]);
    assert_eq!(node.say("DBSIZE"), "0");
    expect(
        node,
        &format!("{import} --skip-unknown-commands"),
        2,
        &["left out: 2", "TS.ADD t", "is truncated"],
    );
    assert_eq!(node.say("GET a"), "1");
}

#[needs(redis, valkey)]
#[test]
fn a_scan_needs_no_dump_and_goes_on_where_it_has_failed() {
    let lacks = "--rename-command DUMP X1 --rename-command PEXPIRETIME X2";
    for (program, options) in [(redis(), lacks), (valkey(), "")] {
        let (source, cluster) = (Source::start(&program, options), Cluster::start(1));
        source.fill();
        if !options.is_empty() {
            source.say("XACK stream group 1-1");
        }
        let (node, place) = (&cluster.nodes[0], cluster.dir().join("place"));
        node.client()
            .unwrap()
            .pipeline(&[vec!["SELECT", "3"], vec!["SET", "elsewhere", "2"]])
            .unwrap();
        let import =
            format!("import scan {} --parallel 2 --resume {}", source.url(), place.display());
        expect(
            node,
            &format!("{import} --on-conflict fail"),
            1,
            &["\"elsewhere\" in db 3 already exists"],
        );
        expect(node, &format!("{import} --on-conflict replace"), 0, &["1 keys and 1 libraries"]);
        assert!(!place.exists());
        assert_same(&source, node);
    }
}

#[needs(redis)]
#[test]
fn a_scan_that_goes_on_names_what_the_one_before_has_left_out() {
    let program = redis();
    let (source, cluster) = (Source::start(&program, ""), Cluster::start(1));
    source.say("SET closed 1; SELECT 1; SET app:taken 1; ACL SETUSER app on >word ~app:* +@all");
    let (node, place) = (&cluster.nodes[0], cluster.dir().join("place"));
    let taken = [vec!["SELECT", "1"], vec!["SET", "app:taken", "2"]];
    node.client().unwrap().pipeline(&taken).unwrap();
    let import = format!(
        "import scan redis://app:word@127.0.0.1:{} --resume {}",
        source.port,
        place.display()
    );
    expect(node, &format!("{import} --on-conflict fail"), 1, &["already exists"]);
    expect(node, &format!("{import} --db 1"), 1, &["to another scan"]);
    expect(node, &import, 2, &["left out: 1", "closed"]);
}

#[needs(valkey)]
#[test]
fn what_a_user_may_not_ask_is_not_taken_to_be_absent() {
    let program = valkey();
    let (source, cluster) = (Source::start(&program, ""), Cluster::start(1));
    source.say("HSET app:hash a 1; HEXPIRE app:hash 100000 FIELDS 1 a; ACL SETUSER app on >word ~app:* +@all -function");
    let (node, url) = (&cluster.nodes[0], format!("redis://app:word@127.0.0.1:{}", source.port));
    expect(node, &format!("import scan {url}"), 2, &["function libraries: NOPERM"]);
    assert_same(&source, node);
    expect(
        node,
        &format!("migrate verify {url}"),
        1,
        &["differences: 1", "function libraries: NOPERM"],
    );
}

#[needs(redis)]
#[test]
fn redis_moves_keys_here_with_its_own_tools() {
    let program = redis();
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    // A node of Redis Cluster sends RESTORE-ASKING.
    for (options, restore) in [("", "restore"), ("--cluster-enabled yes", "restore-asking")] {
        let source = Source::start(&program, options);
        source.say("CLUSTER ADDSLOTSRANGE 0 16383");
        until("the source to serve", || source.say("HSET {a}hash a 1") == "1");
        source.say("SET {a}text b EX 1000");
        let migrate =
            format!("MIGRATE 127.0.0.1 {}  0 9000 REPLACE KEYS {{a}}hash {{a}}text", node.port);
        assert_eq!(source.say(&migrate), "OK");
        assert!(node.info(&format!("cmdstat_{restore}")).starts_with("calls=2,"));
        assert_eq!((source.say("DBSIZE"), node.say("HGETALL {a}hash")), ("0".into(), "a 1".into()));
    }
    assert!(pipe(node, &"INCR piped\r\n".repeat(5000)).contains("errors: 0, replies: 5000"));
    assert_eq!(node.say("GET piped"), "5000");
}

fn pipe(node: &Node, requests: &str) -> String {
    let mut command = Command::new("redis-cli");
    command
        .args(["-p", &node.port.to_string(), "--pipe"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(requests.as_bytes()).unwrap();
    String::from_utf8_lossy(&child.wait_with_output().unwrap().stdout).into_owned()
}
