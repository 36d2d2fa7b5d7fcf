//! Commands that no model knows, grown from what a server documents of them.
//!
//! They are sent to keys of their own, where nobody judges the answers. But every replica has to come
//! to the same state by them, whatever fails meanwhile, so a new command meets faults without being
//! named here.

use rand::{Rng, RngExt};

use super::Word;
use crate::client::{Client, Reply, Trouble};

/// How the keys begin that are used.
const KEYS: &str = "other:";

/// All commands of a server that write to keys.
#[derive(Debug)]
pub struct Documented {
    /// The words of each name, and its arguments.
    commands: Vec<(Vec<Word>, Reply)>,
    /// The names of those that may keep their client waiting.
    blocking: Vec<Word>,
}

impl Documented {
    /// Asks a server.
    pub fn ask(client: &mut Client) -> Result<Self, Trouble> {
        let names = client.read(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", "write"])?;
        let names = list(&names).iter().filter_map(bytes);
        let request: Vec<&[u8]> = [&b"COMMAND"[..], b"DOCS"].into_iter().chain(names).collect();
        let docs = client.read(&request)?;
        let rows = list(&docs).chunks_exact(2).filter_map(|row| {
            let name = bytes(&row[0])?.split(|byte| *byte == b'|').map(<[u8]>::to_vec);
            Some((name.collect(), fact(&row[1], "arguments")?.clone()))
        });
        // What names no key empties a database, or moves what others judge.
        let commands = rows.filter(|(_, arguments)| names_key(arguments)).collect();
        let blocking = client.read(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", "blocking"])?;
        let blocking = list(&blocking).iter().filter_map(bytes).map(<[u8]>::to_vec).collect();
        Ok(Self { commands, blocking })
    }

    /// Whether a request is for a command that may keep its client waiting.
    pub fn may_wait(&self, request: &[Word]) -> bool {
        request.first().is_some_and(|name| self.blocking.contains(name))
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.commands.len()
    }

    /// A request for the command of that number.
    pub fn request(&self, number: usize, rng: &mut dyn Rng) -> Vec<Word> {
        let (name, arguments) = &self.commands[number % self.commands.len()];
        let mut words = name.clone();
        sequence(list(arguments), rng, &mut words);
        words
    }
}

fn names_key(arguments: &Reply) -> bool {
    let is_key = |argument: &Reply| {
        is(argument, "type", "key") || fact(argument, "arguments").is_some_and(names_key)
    };
    list(arguments).iter().any(is_key)
}

fn sequence(arguments: &[Reply], rng: &mut dyn Rng, words: &mut Vec<Word>) {
    let mut count_at = None;
    for argument in arguments {
        let begin = words.len();
        let times = add(argument, rng, words);
        if let Some(at) = count_at.take() {
            words[at] = times.to_string().into_bytes();
        }
        let counts = ["numkeys", "numfields"].iter().any(|name| is(argument, "name", name));
        count_at = counts.then_some(begin);
    }
}

/// Returns how many times the argument was added.
fn add(argument: &Reply, rng: &mut dyn Rng, words: &mut Vec<Word>) -> usize {
    let flags = fact(argument, "flags").map(list).unwrap_or_default();
    let has = |flag: &str| flags.iter().any(|it| bytes(it) == Some(flag.as_bytes()));
    if has("optional") && rng.random_ratio(2, 3) {
        return 0;
    }
    let times = if has("multiple") { rng.random_range(1..4) } else { 1 };
    for _ in 0..times {
        words.extend(fact(argument, "token").and_then(bytes).map(<[u8]>::to_vec));
        let parts = fact(argument, "arguments").map(list).unwrap_or_default();
        match fact(argument, "type").and_then(bytes).unwrap_or_default() {
            b"pure-token" => {}
            b"oneof" => _ = add(&parts[rng.random_range(0..parts.len())], rng, words),
            b"block" => sequence(parts, rng, words),
            // Nobody is to wait long for what may never come.
            _ if is(argument, "name", "timeout") => words.push(b"0.01".to_vec()),
            kind => words.push(word(kind, rng).into_bytes()),
        }
    }
    times
}

/// Small numbers suit most arguments, and many a string.
fn word(kind: &[u8], rng: &mut dyn Rng) -> String {
    let number = rng.random_range(0..10_u32);
    match kind {
        b"key" => format!("{KEYS}{number}"),
        b"double" => format!("{number}.5"),
        b"unix-time" => format!("{}", 4_200_000_000_u64 + u64::from(number)),
        b"string" if rng.random_ratio(1, 3) => format!("member-{}", rng.random_range(0..1000)),
        _ => number.to_string(),
    }
}

/// What is said of a command or an argument under that name.
fn fact<'r>(facts: &'r Reply, name: &str) -> Option<&'r Reply> {
    let mut pairs = list(facts).chunks_exact(2);
    pairs.find(|pair| bytes(&pair[0]) == Some(name.as_bytes())).map(|pair| &pair[1])
}

fn is(facts: &Reply, name: &str, what: &str) -> bool {
    fact(facts, name).and_then(bytes) == Some(what.as_bytes())
}

fn list(reply: &Reply) -> &[Reply] {
    if let Reply::Array(replies) = reply { replies } else { &[] }
}

fn bytes(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bulk(bytes) => Some(bytes),
        Reply::Simple(text) => Some(text.as_bytes()),
        _ => None,
    }
}
