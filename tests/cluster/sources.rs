//! A Redis or a Valkey to move away from, with data of every kind.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use resp::client::Client;

use crate::processes::{Node, flat, free_port, installed, until, url_at};

/// A process. Dropping it kills it.
pub struct Source {
    pub port: u16,
    child: Child,
    dir: tempfile::TempDir,
}

/// The Redis in `PATH`.
pub fn redis() -> PathBuf {
    "redis-server".into()
}

/// The Valkey that the environment names.
pub fn valkey() -> PathBuf {
    installed("TALUS_VALKEY")
}

impl Source {
    pub fn start(program: &Path, options: &str) -> Self {
        let (port, dir) = (free_port(), tempfile::tempdir().unwrap());
        let mut command = Command::new(program);
        command.args([
            "--port",
            &port.to_string(),
            "--save",
            "",
            "--repl-diskless-sync-delay",
            "0",
        ]);
        command.args(options.split_whitespace()).current_dir(dir.path()).stdout(Stdio::null());
        let source = Self { port, child: command.spawn().unwrap(), dir };
        until("the source to start", || Client::connect(("127.0.0.1", port)).is_ok());
        source
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub fn client(&self) -> Client {
        Client::connect(("127.0.0.1", self.port)).unwrap()
    }

    /// The reply to the last of some requests, with `; ` between them. None before it may be an error.
    pub fn say(&self, lines: &str) -> String {
        let requests =
            Vec::from_iter(lines.split("; ").map(|line| Vec::from_iter(line.split(' '))));
        let mut replies = self.client().pipeline(&requests).unwrap();
        let last = replies.pop().unwrap();
        assert!(!replies.iter().any(resp::Reply::is_error), "{replies:?}");
        flat(&last)
    }

    /// Values of every type, in each of its encodings, and in sizes that take several parts.
    pub fn fill(&self) {
        let filled = self.say(
            "SET text hello; SET number -70000; SET later x EX 100000; SETRANGE long 1200000 end; \
             EXPIRE long 100000; RPUSH list a 1 b; SADD integers 1 2 70000; SADD set a b; HSET hash a 1 b two; \
             ZADD scores 0.1 a -inf b 1e300 c; PFADD visitors a b c; PFCOUNT visitors; GEOADD places 13.4 52.5 b; \
             XADD stream 1-1 a 1; XADD stream 2-1 a 2; XADD stream 3-1 b 3; XGROUP CREATE stream group 0; \
             XREADGROUP GROUP group worker COUNT 2 STREAMS stream >; XDEL stream 1-1; \
             XGROUP CREATE empty-stream group $ MKSTREAM; SELECT 3; SET elsewhere 1",
        );
        assert_eq!(filled, "OK");
        let large = "for i = 1, 6000 do local word = i .. string.rep('x', 40) \
             redis.call('RPUSH', 'long-list', word) redis.call('SADD', 'long-set', word) \
             redis.call('HSET', 'long-hash', word, i) redis.call('ZADD', 'long-scores', i / 7, word) \
             redis.call('XADD', 'long-stream', i .. '-0', 'word', word) \
             if i <= 1500 then redis.call('SET', 'key:' .. i, word) end end";
        let library = "#!lua name=library\nredis.register_function('one', function() return 1 end)";
        let replies =
            self.client().pipeline(&[vec!["EVAL", large, "0"], vec!["FUNCTION", "LOAD", library]]);
        assert!(!replies.unwrap().iter().any(resp::Reply::is_error));
        self.say(
            "XGROUP CREATE long-stream group 0; XREADGROUP GROUP group worker COUNT 600 STREAMS long-stream >; \
             XGROUP CREATECONSUMER long-stream group idle; XDEL long-stream 6000-0; PEXPIRE long-list 100000000",
        );
        // Redis 7.0 refuses these.
        self.say("HEXPIRE hash 100000 FIELDS 1 a");
        self.say(&format!("HEXPIRE long-hash 100000 FIELDS 1 77{}", "x".repeat(40)));
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.kill();
    }
}

/// `talus WORDS`: exit code and output.
pub fn run(words: &str) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_talus")).args(words.split(' ')).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
}

/// Fails unless `talus WORDS`, for the cluster of a node, exits with `code` and says all of `said`.
#[track_caller]
pub fn expect(node: &Node, words: &str, code: i32, said: &[&str]) {
    let (found, text) = run(&format!("{words} --url {}", url_at(node.port, "")));
    assert!(
        found == code && said.iter().all(|it| text.contains(it)),
        "{words} exits with {found}: {text}"
    );
}

/// Fails unless the cluster of a node has what a source has.
#[track_caller]
pub fn assert_same(source: &Source, node: &Node) {
    expect(node, &format!("migrate verify {}", source.url()), 0, &["no difference"]);
}
