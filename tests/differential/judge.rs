//! Plays a session to Talus and to the references of a dialect, and compares the replies and the keys.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Mutex;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use resp::{Reply, ReplyError, encode_request};
use talus::clock::wall_clock_ms;
use talus::commands::{Command, all, find};

use super::Request;
use super::dialect::{Dialect, is_newer};
use super::rules::Rule;
use crate::runner::render::render;
use crate::runner::target::{Link, Target};
use crate::runner::{Machine, Process, Sharded};

/// What is asked of every key at the end: all types, of which it has one.
const CONTENTS: [&str; 9] = [
    "TYPE <key>",
    "PEXPIRETIME <key>",
    "GET <key>",
    "HGETALL <key>",
    "HPEXPIRETIME <key> FIELDS 8 a b c d e 1 2 3",
    "LRANGE <key> 0 -1",
    "SMEMBERS <key>",
    "ZRANGE <key> 0 -1 WITHSCORES",
    "XRANGE <key> - +",
];
const DATABASES: [&str; 4] = ["0", "1", "2", "15"];

/// The servers. Talus is a sharded node, or runs in this process, where time stands still during a session.
pub struct Judge {
    talus: Box<dyn Target>,
    /// The time of a Talus in this process.
    talus_ms: Option<u64>,
    pub dialect: Dialect,
    /// One or two.
    references: Vec<Process>,
    /// Commands that a reference lacks, such as Pika's.
    own: Vec<&'static Command>,
    answers: usize,
    /// How often Redis and Valkey differed from each other, by command.
    apart: BTreeMap<&'static str, usize>,
}

/// What Talus answered, and what the references did.
pub struct Difference {
    request: Request,
    ours: Option<Reply>,
    theirs: Reply,
}

/// What comparing some answers came to.
enum Verdict {
    Alike,
    Different(Difference),
    /// From some point on there is nothing to compare with.
    Open,
}

impl Judge {
    pub fn start(dialect: Dialect) -> Self {
        Self::of(Box::new(Machine::new()), Some(Machine::BEGIN_MS), dialect)
    }

    pub fn start_sharded(dialect: Dialect) -> Self {
        Self::of(Box::new(Sharded::start()), None, dialect)
    }

    fn of(talus: Box<dyn Target>, talus_ms: Option<u64>, dialect: Dialect) -> Self {
        let references = dialect.start_references();
        let own = references.iter().flat_map(unknown_to).collect();
        Self { talus, talus_ms, dialect, references, own, answers: 0, apart: BTreeMap::new() }
    }

    /// Whether there is anybody to compare a command with.
    pub fn knows(&self, row: &Command) -> bool {
        self.own.iter().all(|own| row.name.split('|').next() != Some(own.name))
    }

    /// Whether this Talus answers a request as Redis does, in any transaction or pipeline.
    pub fn supports(&self, request: &Request) -> bool {
        // With shards, a pipeline is ordered only by the keys that its scripts declare.
        let declares_nothing =
            request[0].starts_with(b"EVAL") && request.get(2).is_some_and(|count| count == "0");
        self.talus_ms.is_some()
            || Sharded::allows_in_transaction(request)
                && !Sharded::lacks(request)
                && !declares_nothing
    }

    /// Talus uses the error texts of Redis 7.0, and those of Redis 8 for commands that were added later.
    fn compares_error_texts(&self, request: &Request) -> bool {
        self.dialect == Dialect::Common || self.dialect == Dialect::Redis8 && is_newer(request)
    }

    /// The first answer in which Talus differs. In every other session RESP3 is spoken.
    pub fn difference(&mut self, session: &[Request], seed: u64) -> Option<Difference> {
        self.wind_the_clock();
        let protocol = if seed.is_multiple_of(2) { "2" } else { "3" };
        let mut links = vec![self.talus.connect(0).unwrap()];
        links.extend(self.references.iter().map(|server| server.connect(0).unwrap()));
        let begin = [request(&["FLUSHALL"]), request(&["HELLO", protocol])];
        for link in &mut links {
            ask(&mut **link, &begin);
        }
        match self.compare(&mut links, session) {
            Verdict::Different(difference) => Some(difference),
            Verdict::Open => None,
            Verdict::Alike => self.compare_keys(&mut links),
        }
    }

    fn wind_the_clock(&mut self) {
        let Some(before) = self.talus_ms else { return };
        let now = wall_clock_ms();
        self.talus.advance(Duration::from_millis(now - before));
        self.talus_ms = Some(now);
    }

    fn compare(&mut self, links: &mut [Box<dyn Link>], requests: &[Request]) -> Verdict {
        let (talus, references) = links.split_first_mut().unwrap();
        // Of a session in which Talus panics every answer is missing.
        let ours = quietly(|| ask(&mut **talus, requests)).unwrap_or_else(|| {
            assert!(self.talus_ms.is_some(), "the node did not answer {requests:?}");
            self.talus = Box::new(Machine::new());
            self.talus_ms = Some(Machine::BEGIN_MS);
            Vec::new()
        });
        let first = ask(&mut *references[0], requests);
        // A single reference agrees with itself.
        let second =
            references.get_mut(1).map_or_else(|| first.clone(), |it| ask(&mut **it, requests));
        let theirs = first.into_iter().zip(second);
        self.answers += requests.len();
        let (mut ours, mut queued) = (ours.into_iter(), Vec::new());
        for (request, (mut redis, mut valkey)) in requests.iter().zip(theirs) {
            let mut ours = ours.next();
            if !self.compares_error_texts(request) {
                let all = [ours.as_mut(), Some(&mut redis), Some(&mut valkey)];
                all.into_iter().flatten().for_each(forget_words);
            }
            let rule = Rule::of(request, &mut queued);
            let is_ours = |theirs| ours.as_ref().is_some_and(|ours| rule.admits(ours, theirs));
            match (is_ours(&redis), is_ours(&valkey)) {
                (true, true) if rule.leaves_open(request) => return Verdict::Open,
                (true, true) => {}
                (false, false) if rule.admits(&redis, &valkey) => {
                    let request = request.clone();
                    return Verdict::Different(Difference { request, ours, theirs: redis });
                }
                // Refused in other words: nothing comes of it.
                _ if redis.is_error() && valkey.is_error() => {}
                _ => {
                    let name = find(request).map_or("", |row| row.name);
                    *self.apart.entry(name).or_default() += 1;
                    return Verdict::Open;
                }
            }
            if redis == Reply::QUEUED {
                queued.push(rule);
            }
        }
        Verdict::Alike
    }

    fn compare_keys(&mut self, links: &mut [Box<dyn Link>]) -> Option<Difference> {
        for link in links.iter_mut() {
            ask(&mut **link, &[request(&["DISCARD"])]);
        }
        for db in DATABASES {
            let list = [request(&["SELECT", db]), request(&["KEYS", "*"])];
            if let Verdict::Different(difference) = self.compare(links, &list) {
                return Some(difference);
            }
            let Some(Reply::Array(keys)) = ask(&mut *links[0], &list).pop() else { return None };
            let mut contents: Vec<Request> = keys.iter().flat_map(contents).collect();
            contents.retain(|request| find(request).is_ok_and(|row| self.knows(row)));
            if let Verdict::Different(difference) = self.compare(links, &contents) {
                return Some(difference);
            }
        }
        None
    }
}

/// The commands that a server does not know.
fn unknown_to(server: &Process) -> Vec<&'static Command> {
    let mut link = server.connect(0).unwrap();
    let about = |row: &Command| request(&["COMMAND", "INFO", row.name]);
    let requests: Vec<_> = all().map(about).collect();
    let is_unknown = |reply: &Reply| match reply {
        Reply::Array(rows) => matches!(rows[..], [Reply::Null | Reply::NullArray]),
        _ => false,
    };
    let answers = all().zip(ask(&mut *link, &requests));
    answers.filter(|(_, reply)| is_unknown(reply)).map(|(row, _)| row).collect()
}

/// Leaves of errors that they are some.
fn forget_words(reply: &mut Reply) {
    match reply {
        Reply::Error(error) => *error = ReplyError::Syntax,
        Reply::Array(replies) => replies.iter_mut().for_each(forget_words),
        _ => {}
    }
}

/// Where the last panic was.
static PANIC: Mutex<String> = Mutex::new(String::new());

/// What `action` gives, if it does not panic. Shortening a session repeats a panic many times.
fn quietly<T>(action: impl FnOnce() -> T) -> Option<T> {
    let loud = take_hook();
    set_hook(Box::new(|panic| *PANIC.lock().unwrap() = panic.to_string()));
    let result = catch_unwind(AssertUnwindSafe(action));
    set_hook(loud);
    result.ok()
}

fn contents(key: &Reply) -> impl Iterator<Item = Request> {
    let Reply::Bulk(key) = key.clone() else { panic!("{key:?} is no key") };
    CONTENTS.into_iter().map(move |line| {
        let word = |word: &str| if word == "<key>" { key.clone() } else { word.to_owned().into() };
        line.split(' ').map(word).collect()
    })
}

fn request(words: &[&str]) -> Request {
    words.iter().map(|word| Bytes::from((*word).to_owned())).collect()
}

/// The replies to requests that are sent in one go.
fn ask(link: &mut dyn Link, requests: &[Request]) -> Vec<Reply> {
    let mut bytes = BytesMut::new();
    requests.iter().for_each(|request| encode_request(request, &mut bytes));
    link.send(&bytes).unwrap();
    requests.iter().map(|_| link.receive().unwrap()).collect()
}

impl fmt::Display for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { answers, apart, .. } = self;
        write!(f, "{answers} answers; Redis and Valkey differed from each other in {apart:?}")
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = |reply: &Reply| format!("{:.2000}", render(reply).join("\n  "));
        let ours = self.ours.as_ref().map_or_else(|| PANIC.lock().unwrap().clone(), lines);
        let request: Vec<String> = self.request.iter().map(|word| super::shown(word)).collect();
        let request = request.join(" ");
        writeln!(f, "{request} is answered\n  {ours}\ninstead of\n  {}", lines(&self.theirs))
    }
}
