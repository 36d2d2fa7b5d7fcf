//! Random requests, grown from the syntax that the rows of the command table document: a command is
//! tried as soon as it has a row.
//!
//! Keys and members are few, so that requests meet what others have left, and most requests are such
//! that they succeed. Now and then a number is at the end of its range, a count of keys is wrong, or
//! there is a word too many or too few. What a row cannot say stands in [`WEIGHTS`] and [`WORDS`].
//!
//! Unit tests of the server use this file, too.

use std::ops::Range;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use talus_commands::introspection::syntax::{Argument, Kind, parse};
use talus_commands::{Command, Group};

/// How often a row is drawn, where its kind does not say it.
const WEIGHTS: &[(&str, u32)] = &[
    // There should be something to work on.
    ("flushall", 1),
    ("flushdb", 1),
    ("select", 5),
    ("swapdb", 3),
];

/// What arguments are drawn from whose type does not say what is worth trying: by name, which may
/// stand after that of the command.
const WORDS: &[(&str, &[&str])] = &[
    ("capacity", &["1", "2", "100", "60000", "0"]),
    ("consumer", &["alice", "bob"]),
    ("cursor", &["0", "0", CURSOR]),
    ("db", DATABASES),
    ("decay", RATES),
    ("depth", &["2", "2", "0"]),
    ("destination-db", DATABASES),
    ("encoding", &["u1", "u2", "i5", "u8", "i8", "u16", "u63", "i64", "u64", "i0", "x8"]),
    ("error-rate", RATES),
    ("expansion", &["0", "1", "2", "-1"]),
    ("function", &["f", "f", "x"]),
    ("function-code", LIBRARIES),
    ("group", &["g", "g", "h"]),
    ("id", &["0", "1-1", "2", "9-0", "9-1", "9-2", "9-3", "$", "x"]),
    ("ifdeq-digest", DIGESTS),
    ("ifdne-digest", DIGESTS),
    ("ifeq-value", COMPARED),
    ("ifne-value", COMPARED),
    ("iid", &["1", "2", "3", ""]),
    ("index1", DATABASES),
    ("index2", DATABASES),
    ("json", DOCUMENTS),
    ("last-id", &["9-0", "9-5", "x"]),
    ("lastid", &["1-1", "9-1"]),
    ("lat", DEGREES),
    ("library-name", &["a", "b"]),
    ("lon", DEGREES),
    ("lowerbound", &["-100", "-4", "0", "0", "2", "0.5", "-inf", "x"]),
    ("max", BOUNDS),
    ("max-deleted-id", &["0-0", "1-1", "9-0"]),
    ("min", BOUNDS),
    // Between none and more than a session lasts.
    ("min-idle-time", &["0", "0", "1000000", "x"]),
    ("ms", &["0", "2000000", "x"]),
    // No offset at which a string of hundreds of megabytes would begin.
    ("offset", &["0", "1", "2", "3", "7", "8", "20", "100", "1000", "70000", "-1", "4294967296"]),
    ("parameter", LIMITS),
    ("path", PATHS),
    ("pid", &["p", "p", "q"]),
    ("probability", RATES),
    ("quantile", RATES),
    ("script", SCRIPTS),
    ("select index", DATABASES),
    ("serialized-value", &[DUMPED, DUMPED, "x"]),
    // Of the first script.
    ("sha1", &["e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "x"]),
    ("threshold", &["0", "1", "2", "5", "9-1"]),
    // Redis adds the time that it is to the largest number, and comes out in the past.
    ("ttl", &["0", "0", "5000000", "7000000", "-1", "x"]),
    ("type", &["string", "list", "set", "zset", "hash", "stream", "x"]),
    ("upperbound", &["-1", "1", "3", "10", "500", "2.5", "inf", "x"]),
    ("width", &["3", "3", "9000"]),
    ("xadd id", &["1-1", "2", "9-*", "9-*", "9-*", "9-*", "x"]),
    ("xautoclaim start", IDS),
    ("xclaim unix-time-milliseconds", &["1", "x"]),
    ("xpending end", IDS),
    ("xpending start", IDS),
    ("xrange end", IDS),
    ("xrange start", IDS),
    ("xreadgroup id", &[">", ">", ">", "0", "9-1"]),
    ("xrevrange end", IDS),
    ("xrevrange start", IDS),
    ("zrange start", BOUNDS),
    ("zrange stop", BOUNDS),
];

/// Stands for the cursor that was answered last.
pub const CURSOR: &str = "<cursor>";
const DATABASES: &[&str] = &["0", "0", "0", "0", "1", "1", "2", "2", "15", "15", "16"];
/// What DUMP of Redis 7 answers for 10, from its documentation, as [`bytes`] reads it.
const DUMPED: &str = "\0À\n\n\0n\u{9f}WE\u{e}®c»";
const SCRIPTS: &[&str] = &[
    "return 1",
    "return {KEYS, ARGV}",
    "return redis.pcall('get', KEYS[1] or '')",
    "for _, key in ipairs(KEYS) do redis.pcall('append', key, #ARGV) end return {err = 'ERR late'}",
];
const LIBRARIES: &[&str] = &[
    "#!lua name=a\nredis.register_function('f', function(keys) redis.call('incr', keys[1]) end)",
    "#!lua name=b\nredis.register_function('f', function() return math.random(99) end)",
];
/// Settings that all replicas share.
const LIMITS: &[&str] = &[
    "hash-max-listpack-entries",
    "hash-max-listpack-value",
    "list-max-listpack-size",
    "set-max-intset-entries",
    "set-max-listpack-entries",
    "zset-max-listpack-entries",
    "hll-sparse-max-bytes",
];
/// Ends of a range of scores or of members.
const BOUNDS: &[&str] = &[
    "-inf", "+inf", "0", "-1", "1", "(1", "2.5", "(3", "10", "-", "+", "[a", "(a", "[c", "(c", "x",
];

/// Values that strings often have, and the digests of the first two.
const COMPARED: &[&str] = &["1", "-1", "1", "-1", "2", "", "1.5"];
const DIGESTS: &[&str] = &["65cd25028f98f158", "bc25a7b612cba21f"];
/// Coordinates of polygon vertices.
const DEGREES: &[&str] = &["-20.3", "-9.1", "-3.7", "0.6", "1.8", "7.9", "21.2", "44.4"];

const RATES: &[&str] = &["0.01", "0.2", "0.0001", "1"];
const DOCUMENTS: &[&str] =
    &[r#"{"a":[1,[2.5],"x"],"b":{"a":true}}"#, r#"{"a":null}"#, "[[],1e308]", r#""s""#, "1", "{"];
const PATHS: &[&str] = &[
    "$",
    "$",
    "$",
    ".",
    "a",
    "$.c",
    "$..a",
    "$..*",
    "$..[0,0,-1]",
    "$.a[1:]",
    "$..[?(@>1)]",
    "$[",
];

/// Ends of a range of ids.
const IDS: &[&str] = &["-", "-", "+", "+", "0", "1-1", "(1-1", "2", "9-1", "(9-2", "x"];

/// Numbers at the ends of their ranges, and words that are none.
const STRANGE: &[&str] = &[
    "0",
    "-1",
    "x",
    "",
    "1.5",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775",
    "4294967296",
];
const DOUBLES: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "1.5",
    "-0.1",
    "-7.25",
    "2.5e2",
    "13.361389",
    "38.115556",
    "100",
    "inf",
    "-inf",
    "nan",
    "1.x",
];
const PATTERNS: &[&str] = &["*", "*1", "?", "[a-c]", "s*", "x", "\\", "#", "hash*->a", "string*"];
/// Members, fields, and whatever else has a name.
const NAMES: &[&str] = &["a", "b", "c", "d", "e", "1", "2", "3", "-4", "1.5", "", "10"];

/// Keys have the name of what mostly lies there, so that it can be used; but anything may be renamed.
const KINDS: [Group; 7] = [
    Group::String,
    Group::Hash,
    Group::List,
    Group::Set,
    Group::SortedSet,
    Group::HyperLogLog,
    Group::Stream,
];

type Words = BoxedStrategy<Vec<Bytes>>;

/// Which times are drawn, in milliseconds.
#[derive(Debug, Clone)]
pub struct Times {
    /// What absolute times are near to.
    pub now: i64,
    /// How long a key is to live.
    pub lives: Range<i64>,
}

/// Requests for these commands.
pub fn requests(rows: impl Iterator<Item = &'static Command>, times: &Times) -> Words {
    let choices = rows.map(|row| (weight(row), Grower { row, times }.request()));
    Union::new_weighted(choices.collect()).boxed()
}

/// All keys that are used.
pub fn keys() -> Vec<Bytes> {
    let kinds = KINDS.into_iter().flat_map(keys_of);
    kinds.chain([Bytes::new(), Bytes::from(vec![b'k'; 200])]).collect()
}

fn keys_of(kind: Group) -> Vec<Bytes> {
    (1..=3).map(|number| Bytes::from(format!("{}{number}", kind.name()))).collect()
}

fn weight(row: &Command) -> u32 {
    match WEIGHTS.iter().find(|(name, _)| *name == row.name) {
        Some((_, weight)) => *weight,
        // These are the ones that create something.
        None if row.is_denied_on_oom() => 30,
        None if row.is_write() => 10,
        None if row.is_read() => 5,
        None => 1,
    }
}

/// Grows requests for one row.
#[derive(Clone, Copy)]
struct Grower<'t> {
    row: &'static Command,
    times: &'t Times,
}

impl Grower<'_> {
    fn request(self) -> Words {
        let name: Vec<Bytes> = self.row.name.to_ascii_uppercase().split('|').map(bytes).collect();
        let arguments = self.sequence(&parse(self.row.docs.syntax));
        (arguments, spoiling())
            .prop_map(move |(arguments, spoiling)| spoiling.spoil([&name[..], &arguments].concat()))
            .boxed()
    }

    fn sequence(self, arguments: &[Argument]) -> Words {
        let mut grown = Vec::new();
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            grown.push(match rest.as_slice() {
                [counted, ..] if ["numkeys", "numfields", "numids"].contains(&&*argument.name) => {
                    rest.next();
                    counted_run(self.once(counted), 1..4)
                }
                [vertex, ..] if argument.name == "num-vertices" => {
                    rest.by_ref().for_each(drop);
                    counted_run(self.once(vertex), 3..7)
                }
                [ids, ..] if argument.multiple && ids.name == "id" => {
                    rest.next();
                    as_many_of_each(self.once(argument), self.once(ids))
                }
                _ => self.argument(argument),
            });
        }
        concatenated(grown)
    }

    fn argument(self, argument: &Argument) -> Words {
        let once = self.once(argument);
        let given = if argument.multiple { repeated(once) } else { once };
        if argument.optional {
            prop_oneof![3 => Just(Vec::new()), 2 => given].boxed()
        } else {
            given
        }
    }

    fn once(self, argument: &Argument) -> Words {
        let inner = match argument.kind {
            Kind::Token => concatenated(Vec::new()),
            Kind::OneOf => Union::new(argument.parts.iter().map(|it| self.argument(it))).boxed(),
            Kind::Block => self.sequence(&argument.parts),
            _ => self.word(argument),
        };
        match argument.token {
            Some(token) => concatenated(vec![one_of(&[token]), inner]),
            None => inner,
        }
    }

    fn word(self, argument: &Argument) -> Words {
        let name = &argument.name[..];
        let full_name = format!("{} {name}", self.row.name);
        let told = WORDS.iter().find(|(known, _)| *known == name || *known == full_name);
        match argument.kind {
            _ if told.is_some() => one_of(told.map_or(&[], |(_, words)| words)),
            Kind::Key => self.key(),
            Kind::Integer if name.contains("seconds") => self.time(name, 0),
            Kind::UnixTime => self.time(name, self.times.now),
            Kind::Integer => prop_oneof![3 => integer(-4..10), 1 => integer(-50..200)].boxed(),
            Kind::Double => one_of(DOUBLES),
            Kind::Pattern => one_of(PATTERNS),
            _ if ["value", "element"].contains(&name) => value().prop_map(single).boxed(),
            _ => prop_oneof![3 => one_of(NAMES), 1 => integer(0..3000), 1 => long_name()].boxed(),
        }
    }

    fn key(self) -> Words {
        let own = match self.row.group {
            Group::Bitmap => Group::String,
            Group::Geo => Group::SortedSet,
            group => group,
        };
        let any = select(keys()).prop_map(single);
        if KINDS.contains(&own) || own.module().is_some() {
            prop_oneof![12 => select(keys_of(own)).prop_map(single), 1 => any].boxed()
        } else {
            any.boxed()
        }
    }

    /// A time after `base`, in the unit that the name of the argument tells.
    fn time(self, name: &str, base: i64) -> Words {
        let unit = if name.contains("milliseconds") { 1 } else { 1000 };
        let Range { start, end } = self.times.lives;
        integer((base + start) / unit..(base + end) / unit + 1)
    }
}

/// One or some; seldom so many that a collection takes another form.
fn repeated(once: Words) -> Words {
    let times = prop_oneof![40 => 1..4_usize, 1 => 100..600_usize];
    times.prop_flat_map(move |times| vec(once.clone(), times)).prop_map(|all| all.concat()).boxed()
}

/// Keys or fields after how many they are, which seldom is wrong.
fn counted_run(one: Words, lengths: Range<usize>) -> Words {
    let error = prop_oneof![30 => Just(0), 1 => -3..3_i64];
    (vec(one, lengths), error)
        .prop_map(|(all, error)| {
            let count = bytes(&(all.len() as i64 + error).to_string());
            [vec![count], all.concat()].concat()
        })
        .boxed()
}

/// Keys, then as many ids.
fn as_many_of_each(one: Words, other: Words) -> Words {
    vec((one, other), 1..4)
        .prop_map(|pairs| {
            let (ones, others): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
            [ones.concat(), others.concat()].concat()
        })
        .boxed()
}

fn concatenated(parts: Vec<Words>) -> Words {
    parts.prop_map(|words| words.concat()).boxed()
}

fn one_of(words: &[&str]) -> Words {
    select(words.iter().map(|word| single(bytes(word))).collect::<Vec<_>>()).boxed()
}

fn single(word: Bytes) -> Vec<Bytes> {
    vec![word]
}

/// The bytes that a text's characters are the numbers of.
fn bytes(text: &str) -> Bytes {
    text.chars().map(|it| u8::try_from(u32::from(it)).expect("a byte")).collect()
}

fn integer(range: Range<i64>) -> Words {
    let usual = range.prop_map(|number| single(bytes(&number.to_string())));
    prop_oneof![25 => usual, 1 => one_of(STRANGE)].boxed()
}

/// Longer than what small collections hold.
fn long_name() -> Words {
    (0..5_u8).prop_map(|number| single(Bytes::from(vec![b'a' + number; 65]))).boxed()
}

/// Numbers and text; lengths around the limits of encodings, of values that lie with their key, and
/// of chunks.
fn value() -> impl Strategy<Value = Bytes> {
    let filled =
        |len: Range<usize>| (len, any::<u8>()).prop_map(|(len, byte)| Bytes::from(vec![byte; len]));
    prop_oneof![
        10 => (-50..1000_i64).prop_map(|number| Bytes::from(number.to_string())),
        3 => select(&["9223372036854775807", "1.5", "-0", "", "007", "1e3"][..]).prop_map(bytes),
        6 => "[ab]{1,12}".prop_map(Bytes::from),
        6 => filled(0..60),
        5 => filled(90..110),
        1 => filled(8_100..8_300),
        1 => filled(65_400..90_000),
    ]
}

/// What is wrong with the number of words.
#[derive(Debug, Clone, Copy)]
enum Spoiling {
    Nothing,
    OneLess,
    OneMore(&'static str),
}

fn spoiling() -> impl Strategy<Value = Spoiling> {
    prop_oneof![
        60 => Just(Spoiling::Nothing),
        1 => Just(Spoiling::OneLess),
        1 => select(&["x", "NX", "1"][..]).prop_map(Spoiling::OneMore),
    ]
}

impl Spoiling {
    fn spoil(self, mut words: Vec<Bytes>) -> Vec<Bytes> {
        match self {
            Self::OneLess if words.len() > 1 => drop(words.pop()),
            Self::OneMore(word) => words.push(bytes(word)),
            _ => {}
        }
        words
    }
}
