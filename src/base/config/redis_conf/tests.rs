//! Files as users have them: read, rewritten and converted.

use std::fs;
use std::path::PathBuf;

use crate::config::convert::convert;
use crate::config::value::{Level, Value};
use crate::config::{Config, Live, Loaded, SETTINGS, Sources, lines};

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, bytes).unwrap();
        path
    }

    fn load(&self, name: &str, bytes: impl AsRef<[u8]>) -> Result<Loaded, String> {
        let sources = Sources { file: Some(self.write(name, bytes)), ..Sources::default() };
        sources.load().map_err(|problems| format!("{problems:?}"))
    }
}

fn load(bytes: impl AsRef<[u8]>) -> Result<Loaded, String> {
    Files::new().load("redis.conf", bytes)
}

#[test]
fn encodings_and_line_endings_do_not_change_the_result() {
    let redis = "# note\ntimeout 5\nrequirepass grün\n";
    let toml = "# note\n[server]\nidle_timeout_s = 5\npassword = 'grün'\n";
    for (name, text) in
        [("a.conf", redis), ("a.conf.bak", redis), ("a.toml", toml), ("a", toml), ("a.conf", toml)]
    {
        let marked = format!("\u{feff}{text}");
        let variants: [Vec<u8>; 7] = [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            text.replace(' ', "\t").trim_end().into(),
            [b"# gr\xfcn\n", text.as_bytes()].concat(),
        ];
        for bytes in variants {
            let server = Files::new().load(name, &bytes).unwrap().config.server;
            assert_eq!((server.idle_timeout_s.0, &*server.password), (5, "grün"), "{bytes:?}");
        }
    }
}

#[test]
fn passwords_are_read_exactly() {
    for (line, password) in [
        (r#"requirepass "gr\xc3\xbcn\a""#, "grün\x07"),
        (r"RequirePass 'a\x41 b'", r"a\x41 b"),
        ("requirepass it's", "it's"),
        ("requirepass :a", ":a"),
        ("\u{a0}requirepass\u{a0}#a", "#a"),
    ] {
        assert_eq!(load(line).unwrap().config.server.password, password);
    }
    assert!(load("requirepass a # b").unwrap().warnings[0].contains("whole rest of the line"));
}

#[test]
fn refusals_name_the_cause_and_no_secret() {
    for (text, cause) in [
        (&b"requirepass hunter2\xfc"[..], "not UTF-8"),
        (b"[server]\npassword = 'hunter2\xfc'", "not UTF-8"),
        (b"requirepass=hunter2", "unexpected '='"),
        (b"requirepass : hunter2", "talus config convert"),
        (b"requirpass hunter2", "did you mean 'requirepass'"),
        (b"sever.password hunter2", "did you mean 'server.password'"),
        (b"rename-command CONFIG hunter2 x", "a command and its new name"),
        (b"sentinel auth-pass a hunter2", "Sentinel"),
        (b"#\0 \0", "UTF-16"),
        (b"include redis.conf", "includes itself"),
        (b"include missing.conf", "missing.conf: No such file"),
        (b"[server]\nport =\xc2\xa01", "no-break space"),
        (b"port 70000", "between 0 and 65535"),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn includes_are_read_in_place_and_in_order() {
    let files = Files::new();
    files.write("d/2.conf", "timeout 2\nmaxclients 2\nuser c");
    files.write("d/1.conf", "\u{feff}timeout 1\ninclude nested");
    files.write("d/nested", "user b \">x y\\xff\"");
    files.write("d/.3.conf", "nonsense");
    let text = "timeout 9\nuser a\ninclude d/*.conf\ninclude none/*\nmaxclients 9";
    let server = files.load("redis.conf", text).unwrap().config.server;
    assert_eq!((server.idle_timeout_s.0, server.clients_max), (2, 9));
    assert_eq!(server.users.text(), "a\nb \">x y\\xff\"\nc");
}

#[test]
fn each_ignored_directive_gets_one_warning() {
    let text = "unixsocketperm 700\nsave 900 1\nSAVE 60 5\nx.y 1\nloadmodule x.so\ntls-key-file-pass hunter2";
    let loaded = load(text).unwrap();
    let names = Vec::from_iter(loaded.warnings.iter().map(|it| it.split('\'').nth(1).unwrap()));
    assert_eq!(names, ["save", "x.y", "unixsocketperm", "loadmodule", "tls-key-file-pass"]);
    assert!(loaded.warnings[2].contains("do NOT restrict access"));
    assert!(!loaded.warnings.concat().contains("hunter2"));
    assert_eq!(loaded.config, Config::default());
}

#[test]
fn aliases_and_unsupported_values_map_to_settings() {
    for (line, equivalent, warnings) in [
        ("primaryauth a", "masterauth a", 0),
        ("min-slaves-to-write 2", "raft.replicas_min 2", 0),
        ("commandlog-slow-execution-max-len 7", "slowlog-max-len 7", 0),
        ("timeout 3000m", "timeout 180000", 0),
        ("bind 127.1", "bind 127.0.0.1", 0),
        ("proto-max-bulk-len 2GB", "proto-max-bulk-len 512mb", 1),
        ("tcp-backlog 65536", "tcp-backlog 65535", 1),
        ("loglevel nothing", "log.level error", 1),
        ("log-format legacy", "log.format text", 1),
        ("notify-keyspace-events KEAocr", "notify-keyspace-events KEAoc", 1),
    ] {
        let loaded = load(line).unwrap();
        assert_eq!(loaded.config, load(equivalent).unwrap().config, "{line}");
        assert_eq!(loaded.warnings.len(), warnings, "{line}");
    }
}

#[test]
fn only_a_directory_without_talus_data_gets_a_subdirectory() {
    let files = Files::new();
    let acl = files.write("data/users.acl", "");
    let dir = acl.parent().unwrap();
    let config = || load(format!("aclfile users.acl\ndir {}", dir.display())).unwrap().config;
    assert_eq!(config().server.acl_file, acl.to_str().unwrap());
    assert_eq!(config().node.data_dir, dir.join("talus-data").to_str().unwrap());
    files.write("data/life-1/IDENTITY", "");
    assert_eq!(config().node.data_dir, dir.to_str().unwrap());
}

#[test]
fn lists_accumulate_within_a_source_and_stay_secret() {
    let file = Files::new();
    let file = Some(
        file.write("a.toml", "[server]\nusers = ['a >hunter2', 'b']\nrenamed_commands = ['x y']"),
    );
    let option = |text: &str| ("rename-command".into(), text.into(), "--set".into());
    let options = vec![option("KEYS ''"), option("CONFIG hunter2")];
    let live = Live::new(Sources { file, options, ..Sources::default() }.load().unwrap());
    assert_eq!(live.now().server.users.text(), "a >hunter2\nb");
    assert_eq!(live.now().server.renamed_commands.text(), "KEYS \"\"\nCONFIG hunter2");
    assert!(!format!("{:?}", (live.get(&["*"]), live.show(), live.config())).contains("hunter2"));
    let words = [Vec::from_iter(0..=u8::MAX), Vec::new()];
    assert_eq!(resp::split_arguments(lines::join(&words).as_bytes()).unwrap(), words);
}

#[test]
fn a_rewrite_keeps_other_lines_and_overrides_includes() {
    let files = Files::new();
    files.write("more.conf", "timeout 2");
    let target = files.write("target", "");
    std::os::unix::fs::symlink(&target, files.0.path().join("a.conf")).unwrap();
    let text = b"# gr\xfcn\r\ntimeout 1\r\nuser a on\r\ninclude more.conf\r\nslave-priority 1\r\n";
    let live = Live::new(files.load("a.conf", text).unwrap());
    live.set(&[("timeout".into(), "3".into()), ("replica-priority".into(), "4".into())]).unwrap();
    live.rewrite().unwrap();
    let expected =
        b"# gr\xfcn\r\nuser a on\r\ninclude more.conf\r\nreplica-priority 4\r\ntimeout 3\r\n";
    assert_eq!(fs::read(target).unwrap(), expected);
}

#[test]
fn every_live_setting_survives_a_rewrite() {
    for name in ["a.conf", "a.toml"] {
        for password in ["a  b ", "ü\r\n\t\0'\"\\", "#", ""] {
            let files = Files::new();
            let live = Live::new(files.load(name, "").unwrap());
            let rows = SETTINGS.iter().filter(|row| row.is_live);
            live.set(&Vec::from_iter(rows.map(|row| (row.path(), row.default.into())))).unwrap();
            let changes = [
                ("requirepass", password),
                ("loglevel", "error"),
                ("maxmemory", "1g"),
                ("save", "1 2"),
            ];
            live.set(&changes.map(|(name, value)| (name.into(), value.into()))).unwrap();
            live.rewrite().unwrap();
            let again = files.load(name, fs::read(live.file().unwrap()).unwrap()).unwrap();
            assert_eq!(again.config, *live.config());
            assert_eq!((again.config.log.level, again.warnings), (Level::Error, Vec::new()));
        }
    }
}

#[test]
fn files_of_pika_and_redis_convert_to_the_same_settings() {
    let pika = "port : 9221 # note\nport : 1\nthread-num : 4\nmasterauth :\nrequirepass : a\"b:c\ndb-path : ./db/\n\
                max-conn-rbuf-size: 64M\nuserpass : u\nuserblacklist : FLUSHALL, keys\nrename-command : FLUSHDB x";
    let redis = "port 9221\nrequirepass 'a\"b:c'\ndir ./db-talus\nclient-query-buffer-limit 64mb\nhz 5\n\
                 user limit on ~* &* +@all >u -flushall -keys\nrename-command FLUSHDB x";
    let files = Files::new();
    for (text, dropped) in [(pika, "thread-num"), (redis, "'hz'")] {
        let converted = convert(&files.write("a.conf", text)).unwrap();
        assert!(converted.warnings[0].contains(dropped));
        assert_eq!(
            files.load("a.toml", converted.toml).unwrap().config,
            load(redis).unwrap().config
        );
    }
    let converted = convert(&files.write("a.conf", "requirepass :\nuserpass : u")).unwrap();
    assert_eq!(converted.toml, "[server]\nusers = [\"default on ~* &* +@all >u\"]\n");
}
