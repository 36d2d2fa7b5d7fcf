//! Commands that no model knows, grown from what a server documents of them.
//!
//! They are sent to keys of their own, where nobody judges the answers. But every replica has to come
//! to the same state by them, whatever fails meanwhile, so a new command meets faults without being
//! named here. Some are called by a script that stores the reply, so replicas must agree on that, too.

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};

use super::Word;
use crate::client::{Client, Reply, Trouble};

/// Calls a command. Its reply, and what else might differ between nodes, goes into a running checksum.
const SCRIPT: &str = "local reply = cjson.encode(redis.pcall(unpack(ARGV))) \
    local seen = {reply, redis.call('GET', KEYS[1]), redis.call('TIME'), math.random(), tostring({})} \
    redis.call('SET', KEYS[1], redis.sha1hex(cmsgpack.pack(seen))) \
    return reply";

/// Values for arguments that a small number does not suit, by their names.
const SAMPLES: &[(&str, &[&str])] = &[
    ("timeout", &["0.01"]),
    ("group", &["group"]),
    ("consumer", &["alice", "bob"]),
    ("id", &[">", ">", "0", "1-1", "1-2", "1-*"]),
    ("path", &["$", "$", "$..*", "$.*", ".list", "$.list[-1]", "$.new", "$..[?(@>1)]"]),
    ("json", &[DOCUMENT, DOCUMENT, "[1,[2]]", "\"text\"", "0.1", "null"]),
    ("error-rate", &["0.1", "0.001"]),
];
const DOCUMENT: &str = r#"{"list":[1,2.5,"x"],"text":"abc","inner":{"flag":true,"number":3}}"#;

/// All commands of a server that read or write keys.
#[derive(Debug)]
pub struct Documented {
    commands: Vec<Command>,
}

#[derive(Debug)]
struct Command {
    name: Word,
    /// Such as `stream`. Each has keys of its own, so that commands mostly meet their type.
    group: Word,
    arguments: Reply,
    writes: bool,
}

impl Documented {
    /// Asks a server.
    pub fn ask(client: &mut Client) -> Result<Self, Trouble> {
        let mut commands = of_category(client, "write")?;
        commands.extend(of_category(client, "read")?);
        // What names no key empties a database, or moves what others judge.
        commands.retain(|command| names_key(&command.arguments));
        // It needs a second server, and no transaction takes it.
        commands.retain(|command| command.name != b"migrate");
        Ok(Self { commands })
    }

    /// So many requests, for commands of one group. They are for a transaction, in which none blocks.
    pub fn requests(&self, count: usize, rng: &mut dyn Rng) -> Vec<Vec<Word>> {
        let group = &pick(&self.commands, rng).group;
        let commands: Vec<&Command> =
            self.commands.iter().filter(|it| it.group == *group).collect();
        let is_for_any_type = group == b"generic";
        let keys = if is_for_any_type { &pick(&self.commands, rng).group } else { group };
        (0..count).map(|_| pick(&commands, rng).request(keys, rng)).collect()
    }
}

fn of_category(client: &mut Client, category: &str) -> Result<Vec<Command>, Trouble> {
    let names = client.read(&["COMMAND", "LIST", "FILTERBY", "ACLCAT", category])?;
    let names = list(&names).iter().filter_map(bytes);
    let request: Vec<&[u8]> = [&b"COMMAND"[..], b"DOCS"].into_iter().chain(names).collect();
    let command = |row: &[Reply]| {
        let name = bytes(&row[0])?;
        // All modules are documented as one group; their types show in prefixes, as in JSON.SET.
        let prefix = name.iter().position(|byte| *byte == b'.').map(|dot| &name[..dot]);
        Some(Command {
            name: name.to_vec(),
            group: prefix.or(bytes(fact(&row[1], "group")?))?.to_vec(),
            arguments: fact(&row[1], "arguments")?.clone(),
            writes: category == "write",
        })
    };
    Ok(list(&client.read(&request)?).chunks_exact(2).filter_map(command).collect())
}

impl Command {
    /// A request with the keys of a group. A read leaves a trace only through the script.
    fn request(&self, group: &[u8], rng: &mut dyn Rng) -> Vec<Word> {
        let mut words = Vec::new();
        if !self.writes || rng.random_ratio(1, 3) {
            words.extend(
                ["EVAL", SCRIPT, "1", &format!("{}checksum", prefix(group))].map(Word::from),
            );
        }
        words.extend(self.name.split(|byte| *byte == b'|').map(Word::from));
        let mut request = Request { words, group, rng };
        request.add_all(list(&self.arguments));
        request.words
    }
}

/// How the keys of a group begin. They meet in transactions, so they are of one slot.
fn prefix(group: &[u8]) -> String {
    format!("{{other:{}}}", group.escape_ascii())
}

fn names_key(arguments: &Reply) -> bool {
    let is_key = |argument: &Reply| {
        is(argument, "type", "key") || fact(argument, "arguments").is_some_and(names_key)
    };
    list(arguments).iter().any(is_key)
}

/// A request that grows.
struct Request<'a> {
    words: Vec<Word>,
    /// Whose keys it names.
    group: &'a [u8],
    rng: &'a mut dyn Rng,
}

impl Request<'_> {
    fn add_all(&mut self, arguments: &[Reply]) {
        let mut count_at = None;
        for argument in arguments {
            let times = self.add(argument);
            if let Some(at) = count_at.take() {
                self.words[at] = times.to_string().into_bytes();
            }
            let counts = ["numkeys", "numfields"].iter().any(|name| is(argument, "name", name));
            count_at = counts.then_some(self.words.len() - 1);
        }
    }

    /// Returns how many times the argument was added.
    fn add(&mut self, argument: &Reply) -> usize {
        let flags = fact(argument, "flags").map(list).unwrap_or_default();
        let has = |flag: &str| flags.iter().any(|it| bytes(it) == Some(flag.as_bytes()));
        if has("optional") && self.rng.random_ratio(2, 3) {
            return 0;
        }
        let times = if has("multiple") { *pick(&[1, 1, 1, 2, 3], self.rng) } else { 1 };
        (0..times).for_each(|_| self.add_once(argument));
        times
    }

    fn add_once(&mut self, argument: &Reply) {
        self.words.extend(fact(argument, "token").and_then(bytes).map(Word::from));
        let parts = fact(argument, "arguments").map(list).unwrap_or_default();
        match fact(argument, "type").and_then(bytes).unwrap_or_default() {
            b"pure-token" => {}
            b"oneof" => {
                let choice = pick(parts, self.rng);
                self.add(choice);
            }
            b"block" => self.add_all(parts),
            kind => {
                let word = self.sample(argument).unwrap_or_else(|| self.word(kind));
                self.words.push(word.into_bytes());
            }
        }
    }

    fn sample(&mut self, argument: &Reply) -> Option<String> {
        let (_, samples) = SAMPLES.iter().find(|(name, _)| is(argument, "name", name))?;
        Some((*pick(samples, self.rng)).to_owned())
    }

    /// Small numbers suit most arguments, and many a string.
    fn word(&mut self, kind: &[u8]) -> String {
        let number = self.rng.random_range(0..10_u64);
        match kind {
            b"key" => format!("{}{}", prefix(self.group), number % 3),
            b"double" => format!("{number}.5"),
            b"unix-time" => (4_200_000_000 + number).to_string(),
            b"string" if self.rng.random_ratio(1, 3) => {
                format!("member-{}", self.rng.random_range(0..1000))
            }
            _ => number.to_string(),
        }
    }
}

fn pick<'a, T>(among: &'a [T], rng: &mut dyn Rng) -> &'a T {
    among.choose(rng).expect("a server documents commands, and every choice has parts")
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
