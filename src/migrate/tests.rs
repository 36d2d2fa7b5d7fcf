//! Files that no server here can write, damaged ones, and the steps of a migration without a server.

use std::io::{self, BufReader, ErrorKind, Write};
use std::net::TcpListener;

use bytes::Bytes;
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::*;
use resp::Reply;
use storage::{Options, Shared, Store};

use super::commands::Commands;
use super::server::Server;
use super::*;
use talus_commands::follow::{Follow, ShardState, ShardStep};
use talus_commands::rdb::{self, PART_WEIGHT, Part, Record};
use talus_commands::{Error, attempt, feature_level, run};

const STRING_BYTES_MAX: u64 = 4 << 20;

/// A file without a checksum.
fn file(magic: &str, body: &[&[u8]]) -> Vec<u8> {
    [magic.as_bytes(), &body.concat(), b"\xff", &[0; 8]].concat()
}

fn read(file: &[u8]) -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    // So little at a time that everything is cut somewhere.
    let input = BufReader::with_capacity(7, file);
    rdb::read_file(input, STRING_BYTES_MAX, &mut |record| {
        records.push(record);
        Ok(())
    })?;
    Ok(records)
}

fn loaded(records: Vec<Record>) -> (Local, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Local::create(dir.path()).unwrap();
    records.into_iter().for_each(|record| store.put(record).unwrap());
    store.flush().unwrap();
    (store, dir)
}

fn say(store: &mut Local, line: &'static str) -> String {
    format!("{:?}", store.ask(line.split(' ').map(Bytes::from).collect()).unwrap())
}

/// What Redis has had since version 7.4, after its sources.
fn newest() -> Vec<u8> {
    let id = [&[0; 7][..], &[1], &[0; 8]].concat();
    let node = b"\x1d\x1d\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81a\x02\0\x01\x02\x01\0\x01\0\x01\x81b\x02\x04\x01\xff";
    let stream: &[&[u8]] = &[
        b"\x1b\x01s\x01\x10",
        &id,
        node,
        // Its facts, and a group with one entry that nobody has.
        b"\x01\x01\0\x01\0\0\0\x01\x01\x01g\x01\0\x01\x01",
        &id,
        b"\0\0\0\0\0\0\0\0\x02\0\x01",
        &id,
        // A producer.
        b"\x05\x05\x01\x01p\x01\x01i\x01\0\x01\0",
    ];
    let body: &[&[u8]] = &[
        b"\xfa\x01a\x01b\xf7\x01\x02\x01\x05\x01x\0\xfe\0\xfb\x05\x01\xf4\x01\x01\0",
        b"\xfc\0\0\0\0\0\x04\0\0\xf8\x05\xf3\x01meta\x02\x07\0\0\x01k\x01v",
        b"\x18\x01h\0\0\0\0\0\x04\0\0\x02\x02\x01a\x011\0\x01b\x012",
        b"\x1c\x01a\x02\x01\x05\0\x01\0\0\0\0\0\0\0\0\x07\0\x01x",
        b"\x07\x01m\x81\x4d\x20\xc1\xf9\x36\x0f\x10\x06\x01\x01\x03\0\0\0\0\x05\x01x\0",
        &stream.concat(),
    ];
    file("REDIS0014", body)
}

#[test]
fn the_newest_forms_are_read_or_named() {
    let records = read(&newest()).unwrap();
    let left_out = Vec::from_iter(records.iter().filter_map(import::left_out));
    let module = "\"m\" in db 0: the type TSDB-TYPE (version 6) is unsupported";
    assert!(left_out[0].starts_with("module data") && left_out[1].contains("only the metadata"));
    assert_eq!(left_out[2..], ["\"a\" in db 0: arrays are unsupported", module]);
    let (mut store, _dir) = loaded(records);
    assert_eq!(say(&mut store, "PEXPIRETIME k"), "Integer(4398046511104)");
    assert!(
        say(&mut store, "HPEXPIRETIME h FIELDS 2 a b").contains("(4398046511105), Integer(-1)")
    );
    assert!(say(&mut store, "XPENDING s g - + 1").contains("Integer(-1), Integer(2)"));
    assert!(say(&mut store, "XINFO STREAM s").contains("idmp-duration"));
}

#[test]
fn values_of_foreign_modules_are_listed_as_unsupported() {
    const ALPHABET: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    for name in ["MBbloomCF", "TopK-TYPE", "TDIS-TYPE", "trietype0", "vectorset"] {
        let id = name.chars().fold(0_u64, |id, it| id * 64 + ALPHABET.find(it).unwrap() as u64);
        let body: &[&[u8]] = &[b"\x07\x01m\x81", &(id << 10).to_be_bytes(), b"\x05\x01x\0"];
        let records = read(&file("REDIS0012", body)).unwrap();
        let expected = format!("\"m\" in db 0: the type {name} (version 0) is unsupported");
        assert_eq!(Vec::from_iter(records.iter().filter_map(import::left_out)), [expected]);
    }
}

#[test]
fn the_oldest_forms_are_read() {
    // Deadlines in seconds, scores as text, a list without elements, and no checksum at all.
    let file = b"REDIS0001\xfd\x10\0\0\x7f\x03\x01z\x02\x01a\x031.5\x01b\xfe\x01\x01l\0\xff";
    let (mut store, _dir) = loaded(read(file).unwrap());
    assert_eq!(say(&mut store, "EXPIRETIME z"), "Integer(2130706448)");
    assert_eq!(say(&mut store, "ZCOUNT z 1.5 +inf"), "Integer(2)");
    assert_eq!(say(&mut store, "DBSIZE"), "Integer(1)");
}

#[test]
fn a_number_means_what_the_writer_of_the_file_means_by_it() {
    let hash: &[u8] = b"\x16\x01h\x01\x01a\x011\xff\xff\xff\xff\xff\xff\xff\xff";
    assert_eq!(read(&file("VALKEY080", &[hash])).unwrap().len(), 1);
    for (file, why) in [
        (file("REDIS0012", &[hash]), "cut short"),
        (file("VALKEY080", &[b"\x17\x01h"]), "the kind 23"),
        (file("VALKEY080", &[b"\xf3\x01a\0"]), "slots were on their way"),
        (file("REDIS0015", &[]), "version 15"),
        (file("REDIS0080", &[]), "version 80"),
        (file("REDIS0011", &[b"\0\x01k\x81\x7f\0\0\0\0\0\0\0"]), "too large"),
        (file("REDIS0011", &[b"\0\x01k\xc3\x01\x80\x10\0\0\0a"]), "too large"),
    ] {
        let error = read(&file).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn large_values_come_in_parts_of_a_bounded_weight() {
    let list = [&b"\x01\x01l\x80\0\x01\0\0"[..], &b"\x01a".repeat(1 << 16)].concat();
    let string = [&b"\0\x01s\x80\0\x20\0\0"[..], &[b'x'; 2 << 20]].concat();
    let records = read(&file("REDIS0009", &[&list, &string])).unwrap();
    for record in &records {
        let is_light = matches!(record, Record::Part(_, part) if part.weight() <= 2 * PART_WEIGHT);
        assert!(is_light || matches!(record, Record::End(_)));
    }
    let (mut store, _dir) = loaded(records);
    assert_eq!(
        say(&mut store, "LLEN l") + &say(&mut store, "STRLEN s"),
        "Integer(65536)Integer(2097152)"
    );
}

#[test]
fn a_file_that_is_cut_anywhere_says_so() {
    let file = newest();
    for end in 0..file.len() {
        assert_eq!(read(&file[..end]).unwrap_err().kind(), ErrorKind::UnexpectedEof, "{end}");
    }
}

const COMMANDS: &[u8] = b"*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n\
    *7\r\n$5\r\nXTRIM\r\n$1\r\ns\r\n$6\r\nMAXLEN\r\n$1\r\n=\r\n$1\r\n5\r\n$5\r\nLIMIT\r\n$1\r\n9\r\n*1\r\n$4\r\nEXEC\r\n";

fn changed(mut bytes: Vec<u8>, changes: Vec<(prop::sample::Index, u8)>) -> Vec<u8> {
    changes.into_iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = byte);
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// What passes as a payload of DUMP is decoded, too.
    #[test]
    fn no_file_makes_it_panic(changes in vec(any::<(prop::sample::Index, u8)>(), 1..5)) {
        for record in read(&changed(newest(), changes)).unwrap_or_default() {
            if let Record::Whole(_, Part::Dump(payload)) = &record {
                Part::decode(payload);
            }
            requests::InPlace::default().requests(&record);
        }
    }

    #[test]
    fn no_commands_make_it_panic(changes in vec(any::<(prop::sample::Index, u8)>(), 1..5)) {
        let mut commands = Commands::new(0, 0, 1000);
        commands.feed(&changed(COMMANDS.to_vec(), changes));
        while let Ok(Some(_)) = commands.next() {}
    }
}

#[test]
fn a_transaction_is_one_unit_however_it_is_cut() {
    for cut in 0..COMMANDS.len() {
        let (mut commands, mut units) = (Commands::new(100, 0, 1000), Vec::new());
        for bytes in [&COMMANDS[..cut], &COMMANDS[cut..]] {
            commands.feed(bytes);
            units.extend(std::iter::from_fn(|| commands.next().unwrap()));
        }
        let requests =
            vec![(3, request!["INCR", "a"]), (3, request!["XTRIM", "s", "MAXLEN", "=", "5"])];
        assert_eq!((units.len(), &units[1].requests), (2, &requests));
        assert_eq!((units[0].offset, units[1].offset), (123, 100 + COMMANDS.len() as u64));
    }
}

/// A store to which each request is an entry.
struct Log {
    store: std::sync::Arc<Store>,
    _dir: tempfile::TempDir,
}

impl Log {
    fn empty() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            store: Store::open(dir.path(), &Options::default(), &Shared::new(16 << 20)).unwrap(),
            _dir: dir,
        }
    }

    /// One in which a migration has come so far.
    fn begin(source: &Source, progress: &Progress) -> Self {
        let log = Self::empty();
        let source = serde_json::to_vec(source).unwrap().into();
        let begin = Follow { progress: progress.row(), source, ..Follow::default() };
        assert_eq!(log.apply_at(4, &begin.into_request()), Reply::OK);
        log
    }

    fn apply(&self, request: &[Bytes]) -> Reply {
        self.apply_at(feature_level(), request)
    }

    fn apply_at(&self, level: u32, request: &[Bytes]) -> Reply {
        let mut txn = self.store.begin();
        txn.set_level(level);
        txn.set_entry(1, 0, 1);
        let reply = attempt(&mut txn, |txn| run(txn, request));
        self.store.commit(txn, Bytes::new()).unwrap();
        reply.unwrap_or_else(|error| {
            if let Error::Reply(error) = error { error.into() } else { panic!("{error:?}") }
        })
    }

    fn plan(&self) -> Plan {
        Progress::load(&self.store.view(0, 0)).unwrap().unwrap().0
    }

    fn progress(&self) -> Progress {
        Progress::load(&self.store.view(0, 0)).unwrap().unwrap().1
    }
}

/// A master that answers each request of two followers in turn, and then sends each the same commands.
fn master(commands: &'static str) -> Source {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(2).flatten() {
            for reply in
                ["*2\r\n:1\r\n:0\r\n", "+OK\r\n", "+OK\r\n", &format!("+CONTINUE\r\n{commands}")]
            {
                io::Read::read(&mut stream, &mut [0; 1000])
                    .and_then(|_| stream.write_all(reply.as_bytes()))
                    .unwrap();
            }
            let _ = io::copy(&mut stream, &mut io::sink());
        }
    });
    Source {
        server: Endpoint { host: "127.0.0.1".into(), port, ..Endpoint::default() },
        skips_unknown_commands: false,
    }
}

#[test]
fn steps_apply_once_and_end_before_a_command_that_fails() {
    let source = master("INCR a\r\nINCR a\r\nINCR a\r\nLPUSH a x\r\nINCR a\r\n");
    let first = Progress::new(1).next(0, |stream| stream.replication_id = Some("id".into()));
    let (log, proposed) = (Log::begin(&source, &first), Mutex::new(Vec::new()));
    let plan = log.plan();
    // Every other answer is lost.
    let propose = |request: resp::Request| {
        let reply = log.apply(&request);
        proposed.lock().push(request);
        if proposed.lock().len().is_multiple_of(2) {
            resp::ReplyError::Raw("UNCERTAIN".into()).into()
        } else {
            reply
        }
    };
    let node = follow::Node {
        propose: &propose,
        send: &|_| unreachable!("there are no data shards"),
        is_wanted: &|| true,
        source: &|| Ok((log.plan(), source.server.clone())),
        store: &|| Ok(log.store.clone()),
        log_time: 0,
        limits: &|| follow::Limits { unit_bytes: 100, ..follow::Limits::default() },
    };
    let why = follow::follow(&node, &plan, first.clone()).to_string();
    assert!(why.contains("LPUSH fails here: WRONGTYPE"), "{why}");
    let last = log.progress();
    assert_eq!((last.offset(), last.phase()), (Some(24), Phase::Stopped));

    // A leader that has missed all this, and steps that were held up on their way.
    assert!(follow::follow(&node, &plan, first).to_string().contains("previous leader"));
    proposed.lock().iter().for_each(|request| drop(log.apply(request)));
    assert_eq!(
        (log.progress(), log.apply(&["GET", "a"].map(Bytes::from))),
        (last, Reply::bulk("3"))
    );
}

#[test]
fn the_plan_is_replaced_only_from_level_5_and_only_if_unchanged() {
    let source = Source { server: Endpoint::default(), skips_unknown_commands: false };
    let progress = Progress::new(1);
    let log = Log::begin(&source, &progress);
    let mut plan = log.plan();
    plan.server.port = 1;
    let update = plan.update().into_request();
    assert!(log.apply_at(4, &update).is_error());
    assert_eq!(log.apply(&update), Reply::OK);
    assert_eq!((log.plan().server.port, log.progress()), (1, progress));
    assert!(log.apply(&update).is_error());

    let delayed = log.plan().update().into_request();
    assert_eq!(log.apply(&Follow::default().into_request()), Reply::OK);
    assert!(log.apply(&delayed).is_error());
}

#[test]
fn repeated_and_delayed_steps_do_not_change_a_shard() {
    let (log, id) = (Log::empty(), u64::MAX);
    let accepts = |step: ShardStep| !log.apply(&step.into_request()).is_error();
    let open = |id| ShardStep::Open { id, end: storage::SLOTS };
    let abort = |id| ShardStep::Close { id, requests: vec![(0, request!["FLUSHALL"])] };
    let increment = |expected: &'static str, mark: &'static str| ShardStep::Apply {
        id,
        stream: 3,
        expected: expected.into(),
        mark: mark.into(),
        requests: vec![(0, request!["INCR", "a"])],
    };
    let state = || ShardState::from_reply(&log.apply(&ShardStep::Inspect.into_request())).unwrap();
    assert!(log.apply_at(4, &open(id).into_request()).is_error());
    assert!(accepts(abort(1)) && !accepts(open(1)), "an abort overtook the start");
    assert!(!accepts(ShardStep::Open { id, end: 100 }), "the shard has other slots");
    assert!(accepts(open(id)) && !accepts(open(2)));

    let steps = [("", "x"), ("", "x"), ("x", "y"), ("", "x"), ("x", "z")];
    assert_eq!(
        steps.map(|(old, new)| accepts(increment(old, new))),
        [true, true, true, false, false]
    );
    assert!(accepts(open(id)) && accepts(abort(1)));
    assert_eq!((state().migration, state().mark(3)), (Some(id), Bytes::from("y")));

    assert!(accepts(ShardStep::Close { id, requests: Vec::new() }) && accepts(abort(id)));
    assert!(!accepts(increment("", "x")) && !accepts(open(2)));
    assert_eq!((state().migration, state().mark(3)), (None, Bytes::new()));
    assert_eq!(log.apply(&["GET", "a"].map(Bytes::from)), Reply::bulk("2"));
}

#[test]
fn a_shard_that_was_rolled_back_is_detected() {
    let log = Log::empty();
    let progress = Progress::new(2).next(1, |stream| stream.shard_steps = vec![(0, 1)]);
    let matches = || {
        let state = ShardState::from_reply(&log.apply(&ShardStep::Inspect.into_request()));
        follow::check_shard(&progress, 0, &state.unwrap()).is_ok()
    };
    let (id, mark) = (progress.id, Bytes::from(r#"{"token":7,"steps":1,"rewritten":1}"#));
    let first = ShardStep::Apply { id, stream: 1, expected: Bytes::new(), mark, requests: vec![] };
    for step in [ShardStep::Open { id, end: storage::SLOTS }, first] {
        assert!(!matches());
        assert_eq!(log.apply(&step.into_request()), Reply::OK);
    }
    assert!(matches());
}

#[test]
fn the_progress_of_one_stream_keeps_its_released_format() {
    let released = concat!(
        r#"{"id":18446744073709551615,"epoch":2,"step":3,"replication_id":"r","offset":4,"db":5,"#,
        r#""copies":1,"keys":6,"left_out":{"count":0,"first":[]},"problem":null,"has_stopped":false}"#
    );
    let progress: Progress = serde_json::from_str(released).unwrap();
    assert_eq!(progress.offset(), Some(4));
    assert_eq!(progress.row(), format!("2 3 {released}"));
}

#[test]
fn a_url_is_never_repeated() {
    let endpoint = Endpoint::parse("rediss://ann:a%2Fb@[::1]").unwrap();
    assert_eq!(
        (endpoint.to_string(), endpoint.password),
        ("[::1]:6379".into(), Some("a/b".into()))
    );
    for url in
        ["http://:secret@a", "redis://:secret@a/3", "redis://:secret@a:b", "redis://a?secret=1"]
    {
        assert!(Endpoint::parse(url).err().is_some_and(|why| !why.contains("secret")), "{url}");
    }
}
