//! Where the keys of a request are, and what becomes of them.
//!
//! Routing, WATCH, ACL, `COMMAND GETKEYS` and cluster clients all read the same specifications,
//! which have Redis's form: where to begin, and how to go on from there.

use std::ops::Range;

use bytes::Bytes;

/// What a command does with a key, as Redis's key specifications put it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyFlags(u16);

impl KeyFlags {
    const RW: Self = Self(1);
    const RO: Self = Self(1 << 1);
    const OW: Self = Self(1 << 2);
    const RM: Self = Self(1 << 3);
    const ACCESS: Self = Self(1 << 4);
    const UPDATE: Self = Self(1 << 5);
    const INSERT: Self = Self(1 << 6);
    const DELETE: Self = Self(1 << 7);
    const NOT_KEY: Self = Self(1 << 8);
    const INCOMPLETE: Self = Self(1 << 9);
    const VARIABLE: Self = Self(1 << 10);

    const NAMES: [(Self, &'static str); 11] = [
        (Self::RW, "RW"),
        (Self::RO, "RO"),
        (Self::OW, "OW"),
        (Self::RM, "RM"),
        (Self::ACCESS, "access"),
        (Self::UPDATE, "update"),
        (Self::INSERT, "insert"),
        (Self::DELETE, "delete"),
        (Self::NOT_KEY, "not_key"),
        (Self::INCOMPLETE, "incomplete"),
        (Self::VARIABLE, "variable_flags"),
    ];

    const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The flags' names, in Redis's order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES.into_iter().filter(move |(flag, _)| self.0 & flag.0 != 0).map(|(_, name)| name)
    }

    /// Whether it is a key. If not, it has a slot as if it were one, and goes where that is.
    pub const fn is_key(self) -> bool {
        self.0 & Self::NOT_KEY.0 == 0
    }

    /// Whether the client learns something of the value, or has it copied.
    pub const fn reveals(self) -> bool {
        self.0 & Self::ACCESS.0 != 0
    }

    /// Whether what the value says may change.
    pub const fn modifies(self) -> bool {
        self.0 & (Self::UPDATE.0 | Self::INSERT.0 | Self::DELETE.0) != 0
    }

    /// Whether the command leaves the key as it is.
    pub const fn is_read(self) -> bool {
        self.0 & Self::RO.0 != 0
    }
}

/// Looks at the key, not at its value.
const LOOKS: KeyFlags = KeyFlags::RO;
/// Reads the value.
const READS: KeyFlags = KeyFlags::RO.with(KeyFlags::ACCESS);
/// Changes the value without telling the client what it was.
const CHANGES: KeyFlags = KeyFlags::RW.with(KeyFlags::UPDATE);
/// Changes the value and returns something of it.
const EDITS: KeyFlags = KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::UPDATE);
/// Adds to the value.
const INSERTS: KeyFlags = KeyFlags::RW.with(KeyFlags::INSERT);
/// Reads the value and adds to it.
const MERGES: KeyFlags = INSERTS.with(KeyFlags::ACCESS);
/// Changes how the value is kept, not what it says.
const REFORMS: KeyFlags = KeyFlags::RW.with(KeyFlags::ACCESS);
/// Replaces the value, whatever it was.
const REPLACES: KeyFlags = KeyFlags::OW.with(KeyFlags::UPDATE);
/// Makes a key that must not be there.
const CREATES: KeyFlags = KeyFlags::OW.with(KeyFlags::INSERT);
/// Returns the value and removes the key.
const TAKES: KeyFlags = KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::DELETE);
/// Removes something of the value.
const SHRINKS: KeyFlags = KeyFlags::RW.with(KeyFlags::DELETE);
/// Removes the key.
const REMOVES: KeyFlags = KeyFlags::RM.with(KeyFlags::DELETE);

/// One run of keys among the words of a request.
#[derive(Debug, Clone, Copy)]
pub struct KeySpec {
    /// What happens to these keys, at most.
    pub flags: KeyFlags,
    /// What happens to them in one request, where that depends on its arguments.
    pub in_request: Option<fn(&[Bytes]) -> KeyFlags>,
    /// Where the run begins.
    pub begin: Begin,
    /// How to go on from there.
    pub find: Find,
}

/// Where a run of keys begins.
#[derive(Debug, Clone, Copy)]
pub enum Begin {
    /// At this word; the command's name is word 0.
    Word(usize),
    /// After this word, which is looked for from a position on.
    After(&'static str, usize),
    /// Nobody can tell without knowing the command.
    Unknown,
}

/// How to find the keys of a run.
#[derive(Debug, Clone, Copy)]
pub enum Find {
    /// Up to a word.
    Range {
        /// The last word of the run, counted from its beginning, or from the end when negative.
        last: isize,
        /// How many words each key and its values take.
        step: usize,
    },
    /// The word where the run begins says how many there are; they follow it.
    Counted,
    /// The same, with a value after each key.
    CountedPairs,
    /// The first half of all words from there on: each has one in the second half.
    FirstHalf,
    /// There is one at most; clients cannot tell where, but this function can.
    One(fn(&[Bytes]) -> Option<usize>),
    /// The same of a run of them.
    Run(fn(&[Bytes]) -> Range<usize>),
    /// They may be any keys. The function tells what in a request reaches them, if anything does.
    Unnamed(fn(&[Bytes]) -> Option<&'static str>),
}

impl Find {
    /// The distance from one key to the next, in words.
    pub(crate) fn step(self) -> usize {
        match self {
            Self::Range { step, .. } => step,
            Self::CountedPairs => 2,
            _ => 1,
        }
    }
}

const ONE: Find = Find::Range { last: 0, step: 1 };

impl KeySpec {
    const fn new(flags: KeyFlags, begin: Begin, find: Find) -> Self {
        Self { flags, in_request: None, begin, find }
    }

    const fn one(begin: usize, flags: KeyFlags) -> Self {
        Self::new(flags, Begin::Word(begin), ONE)
    }

    const fn one_depending(
        begin: usize,
        flags: KeyFlags,
        in_request: fn(&[Bytes]) -> KeyFlags,
    ) -> Self {
        let flags = flags.with(KeyFlags::VARIABLE);
        Self { in_request: Some(in_request), ..Self::one(begin, flags) }
    }

    const fn to_end(begin: usize, step: usize, flags: KeyFlags) -> Self {
        Self::new(flags, Begin::Word(begin), Find::Range { last: -1, step })
    }

    const fn counted(begin: usize, flags: KeyFlags) -> Self {
        Self::new(flags, Begin::Word(begin), Find::Counted)
    }

    /// The words of a request that are keys: the first, one after the last, and the step. Missing words
    /// are passed over: arity is checked elsewhere.
    fn words(&self, request: &[Bytes]) -> (usize, usize, usize) {
        let words = request.len();
        let begin = match self.begin {
            Begin::Word(begin) => begin,
            // The keys end the options; a group may have the name of one.
            Begin::After(word, _) if matches!(self.find, Find::FirstHalf) => {
                values_of(word, request, 1).next().unwrap_or(words)
            }
            Begin::After(word, from) => values_of(word, request, from).last().unwrap_or(words),
            Begin::Unknown => words,
        };
        match self.find {
            Find::Range { last, step } if last >= 0 => {
                (begin, (begin + last.unsigned_abs() + 1).min(words), step)
            }
            Find::Range { last, step } => {
                (begin, (words + 1).saturating_sub(last.unsigned_abs()), step)
            }
            Find::Counted | Find::CountedPairs => {
                let step = self.find.step();
                let count = request.get(begin).and_then(|count| resp::number::parse_u64(count));
                let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
                (begin + 1, count.saturating_mul(step).saturating_add(begin + 1).min(words), step)
            }
            Find::FirstHalf => (begin, begin.midpoint(words), 1),
            Find::One(find) => find(request).map_or((words, words, 1), |at| (at, at + 1, 1)),
            Find::Run(find) => {
                let Range { start, end } = find(request);
                (start, end.min(words), 1)
            }
            Find::Unnamed(_) => (words, words, 1),
        }
    }
}

/// The keys of a command: every run, in order.
#[derive(Debug, Clone, Copy)]
pub struct Keys(pub &'static [KeySpec]);

/// No keys.
pub const NO_KEYS: Keys = Keys(&[]);
/// One key, looked at.
pub const LOOK: Keys = Keys(&[KeySpec::one(1, LOOKS)]);
/// One key after a subcommand's name, looked at.
pub const LOOK_SECOND: Keys = Keys(&[KeySpec::one(2, LOOKS)]);
/// Any number of keys, looked at.
pub const LOOK_ALL: Keys = Keys(&[KeySpec::to_end(1, 1, LOOKS)]);
/// One key, read.
pub const READ: Keys = Keys(&[KeySpec::one(1, READS)]);
/// Two keys, read.
pub const READ_TWO: Keys =
    Keys(&[KeySpec::new(READS, Begin::Word(1), Find::Range { last: 1, step: 1 })]);
/// Any number of keys, read.
pub const READ_ALL: Keys = Keys(&[KeySpec::to_end(1, 1, READS)]);
/// One key, changed.
pub const CHANGE: Keys = Keys(&[KeySpec::one(1, CHANGES)]);
/// One key, changed, and something of it returned.
pub const EDIT: Keys = Keys(&[KeySpec::one(1, EDITS)]);
/// One key, replaced; edited if the request says GET or VX. As in Redis, IFEQ needs no read permission.
pub const SET: Keys = Keys(&[KeySpec::one_depending(1, EDITS, |request| {
    if says(request, 3, &["GET", "VX"]) {
        EDITS
    } else if says(request, 3, &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]) {
        CHANGES
    } else {
        REPLACES
    }
})]);
/// One key, removed, possibly after a comparison.
pub const DELEX: Keys =
    Keys(&[KeySpec::one_depending(
        1,
        SHRINKS,
        |request| {
            if request.len() > 2 { SHRINKS } else { REMOVES }
        },
    )]);
/// One key, removed.
pub const REMOVE: Keys = Keys(&[KeySpec::one(1, REMOVES)]);
/// A number of keys and those keys, each with a value that replaces it.
pub const REPLACE_COUNTED_PAIRS: Keys =
    Keys(&[KeySpec::new(REPLACES, Begin::Word(1), Find::CountedPairs)]);
/// One key, read; edited if the request says SET or INCRBY.
pub const BITFIELD: Keys = Keys(&[KeySpec::one_depending(1, EDITS, |request| {
    if says(request, 2, &["SET", "INCRBY"]) { EDITS } else { READS }
})]);
/// One key, added to.
pub const INSERT: Keys = Keys(&[KeySpec::one(1, INSERTS)]);
/// A key that the values of others are added to, and those.
pub const MERGE: Keys = Keys(&[KeySpec::one(1, MERGES), KeySpec::to_end(2, 1, READS)]);
/// One key after a subcommand's name, put into another form.
pub const REFORM_SECOND: Keys = Keys(&[KeySpec::one(2, REFORMS)]);
/// One key after a subcommand's name, read.
pub const READ_SECOND: Keys = Keys(&[KeySpec::one(2, READS)]);
/// One key after a subcommand's name, changed.
pub const CHANGE_SECOND: Keys = Keys(&[KeySpec::one(2, CHANGES)]);
/// One key after a subcommand's name, added to.
pub const INSERT_SECOND: Keys = Keys(&[KeySpec::one(2, INSERTS)]);
/// One key after a subcommand's name, something of which is removed.
pub const REMOVE_FROM_SECOND: Keys = Keys(&[KeySpec::one(2, SHRINKS)]);
/// Keys after STREAMS, read.
pub const XREAD: Keys = Keys(&[KeySpec::new(READS, Begin::After("STREAMS", 1), Find::FirstHalf)]);
/// The same behind the names of a group and a consumer.
pub const XREADGROUP: Keys =
    Keys(&[KeySpec::new(READS, Begin::After("STREAMS", 4), Find::FirstHalf)]);
/// One key, replaced.
pub const REPLACE: Keys = Keys(&[KeySpec::one(1, REPLACES)]);
/// One key, created.
pub const CREATE: Keys = Keys(&[KeySpec::one(1, CREATES)]);
/// One key, returned and removed.
pub const TAKE: Keys = Keys(&[KeySpec::one(1, TAKES)]);
/// One key, something of which is removed.
pub const REMOVE_FROM: Keys = Keys(&[KeySpec::one(1, SHRINKS)]);
/// One key, which is updated and loses elements.
pub const CHANGE_AND_REMOVE_FROM: Keys = Keys(&[KeySpec::one(1, CHANGES.with(KeyFlags::DELETE))]);
/// A key something of which is taken, then a key that it is added to.
pub const TRANSFER: Keys = Keys(&[KeySpec::one(1, TAKES), KeySpec::one(2, INSERTS)]);
/// Any number of keys, removed.
pub const REMOVE_ALL: Keys = Keys(&[KeySpec::to_end(1, 1, REMOVES)]);
/// Any number of keys, each with a value that replaces it.
pub const REPLACE_PAIRS: Keys = Keys(&[KeySpec::to_end(1, 2, REPLACES)]);
/// Any number of keys, each with a value that creates it.
pub const CREATE_PAIRS: Keys = Keys(&[KeySpec::to_end(1, 2, CREATES)]);
/// A key read, then a key replaced by it.
pub const COPY: Keys = Keys(&[KeySpec::one(1, READS), KeySpec::one(2, REPLACES)]);
/// A key replaced by something of the next one.
pub const STORE: Keys = Keys(&[KeySpec::one(1, REPLACES), KeySpec::one(2, READS)]);
/// A key read, and one after STORE or STOREDIST replaced.
pub const GEORADIUS: Keys = Keys(&[
    KeySpec::one(1, READS),
    KeySpec::new(REPLACES, Begin::After("STORE", 6), ONE),
    KeySpec::new(REPLACES, Begin::After("STOREDIST", 6), ONE),
]);
/// The same with options that begin a word earlier.
pub const GEORADIUS_BY_MEMBER: Keys = Keys(&[
    KeySpec::one(1, READS),
    KeySpec::new(REPLACES, Begin::After("STORE", 5), ONE),
    KeySpec::new(REPLACES, Begin::After("STOREDIST", 5), ONE),
]);
/// A key taken, then a key replaced by it.
pub const RENAME: Keys = Keys(&[KeySpec::one(1, TAKES), KeySpec::one(2, REPLACES)]);
/// A key taken, then a key created from it.
pub const RENAME_NEW: Keys = Keys(&[KeySpec::one(1, TAKES), KeySpec::one(2, CREATES)]);
/// A number of keys and those keys, read.
pub const READ_COUNTED: Keys = Keys(&[KeySpec::counted(1, READS)]);
/// A number of keys and those keys, each returned or changed.
pub const TAKE_COUNTED: Keys = Keys(&[KeySpec::counted(1, TAKES)]);
/// The same behind another argument.
pub const TAKE_COUNTED_SECOND: Keys = Keys(&[KeySpec::counted(2, TAKES)]);
/// A script, a number of keys and those keys, with which it may do anything.
pub const SCRIPT: Keys = Keys(&[KeySpec::counted(2, EDITS)]);
/// The same of a script that only reads.
pub const SCRIPT_RO: Keys = Keys(&[KeySpec::counted(2, READS)]);
/// All arguments but the last are keys from which something may be taken.
pub const TAKE_BUT_LAST: Keys =
    Keys(&[KeySpec::new(TAKES, Begin::Word(1), Find::Range { last: -2, step: 1 })]);
/// A key replaced, then a number of keys and those keys that it is made of.
pub const COMBINE_COUNTED: Keys = Keys(&[KeySpec::one(1, REPLACES), KeySpec::counted(2, READS)]);
/// A key replaced, then the keys it is made of.
pub const COMBINE_ALL: Keys = Keys(&[KeySpec::one(1, REPLACES), KeySpec::to_end(2, 1, READS)]);
/// All arguments but the last are keys, read.
pub const READ_BUT_LAST: Keys =
    Keys(&[KeySpec::new(READS, Begin::Word(1), Find::Range { last: -2, step: 1 })]);
/// Any number of keys, each with two words that say how it is changed.
pub const CHANGE_TRIPLES: Keys = Keys(&[KeySpec::to_end(1, 3, CHANGES)]);
/// A channel that belongs to a slot.
pub const SHARD_CHANNEL: Keys = Keys(&[KeySpec::one(1, KeyFlags::NOT_KEY)]);
/// Any number of them.
pub const SHARD_CHANNELS: Keys = Keys(&[KeySpec::to_end(1, 1, KeyFlags::NOT_KEY)]);
/// A word, a key replaced, and the keys it is made of.
pub const COMBINE: Keys = Keys(&[KeySpec::one(2, REPLACES), KeySpec::to_end(3, 1, READS)]);
/// A key read, and others that its elements name.
pub const SORT_RO: Keys = Keys(&[KeySpec::one(1, READS), NAMED]);
/// The same, and a key replaced by the result.
pub const SORT: Keys = Keys(&[
    KeySpec::one(1, READS),
    NAMED,
    KeySpec::new(REPLACES, Begin::Unknown, Find::One(|it| values_of("STORE", it, 2).last())),
]);
/// The third argument, or all those after KEYS, taken.
pub const MIGRATE: Keys = Keys(&[KeySpec::new(TAKES, Begin::Unknown, Find::Run(migrated))]);
/// Any keys, read if the request asks for their values.
pub const READ_RANGE: Keys = Keys(&[KeySpec::new(
    READS,
    Begin::Unknown,
    Find::Unnamed(|request| {
        Some("STRING_WITH_VALUE").filter(|word| position(request, 1, word) == Some(1))
    }),
)]);
/// Any keys, removed.
pub const REMOVE_MATCHING: Keys =
    Keys(&[KeySpec::new(REMOVES, Begin::Unknown, Find::Unnamed(|_| Some("Deletion by pattern")))]);

/// Keys whose names follow from what other keys hold.
const NAMED: KeySpec = KeySpec::new(READS, Begin::Unknown, Find::Unnamed(looked_up_by_sort));

fn migrated(request: &[Bytes]) -> Range<usize> {
    values_of("KEYS", request, 6).next().map_or(3..4, |first| first..request.len())
}

/// The option by which a SORT looks up other keys.
fn looked_up_by_sort(request: &[Bytes]) -> Option<&'static str> {
    let has_pattern = |option| values_of(option, request, 2).any(|at| request[at].contains(&b'*'));
    let options = [("BY", "BY option of SORT"), ("GET", "GET option of SORT")];
    options.into_iter().find(|(option, _)| has_pattern(*option)).map(|(_, name)| name)
}

/// Where the value of an option is, each time that it is given from a position on. Permissions depend on it: a value
/// that looks like an option must not be taken for one.
fn values_of(option: &str, request: &[Bytes], from: usize) -> impl Iterator<Item = usize> {
    /// The options whose values may be any text, and how many they have.
    const TEXTS: [(&str, usize); 8] = [
        ("AUTH", 1),
        ("AUTH2", 2),
        ("BY", 1),
        ("GET", 1),
        ("GROUP", 2),
        ("LIMIT", 2),
        ("STORE", 1),
        ("STOREDIST", 1),
    ];
    let is = move |at: usize, word: &str| {
        request.get(at).is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    };
    let values = move |at| TEXTS.into_iter().find(|(word, _)| is(at, word)).map_or(0, |it| it.1);
    let options = std::iter::successors(Some(from), move |at| Some(at + 1 + values(*at)));
    options
        .take_while(move |at| at + 1 < request.len())
        .filter(move |at| is(*at, option))
        .map(|at| at + 1)
}

impl Keys {
    /// Whether the command has no keys at all.
    pub fn is_empty(&self) -> bool {
        !self.0.iter().any(|spec| spec.flags.is_key())
    }

    /// Whether the word after the command's name is a key, and there is no other.
    pub fn is_first_word(&self) -> bool {
        matches!(
            self.0,
            [KeySpec { begin: Begin::Word(1), find: Find::Range { last: 0, .. }, flags, .. }]
                if flags.is_key()
        )
    }

    /// The keys of `request`, each with what happens to it.
    pub fn of<'r>(&self, request: &'r [Bytes]) -> impl Iterator<Item = (&'r Bytes, KeyFlags)> {
        self.positions(request).map(move |(at, flags)| (&request[at], flags))
    }

    /// The positions of those keys in the request.
    #[inline]
    pub(crate) fn positions(&self, request: &[Bytes]) -> impl Iterator<Item = (usize, KeyFlags)> {
        let specs = self.0.iter().filter(|spec| spec.flags.is_key());
        specs.flat_map(move |spec| {
            let (begin, end, step) = spec.words(request);
            let flags = spec.in_request.map_or(spec.flags, |flags| flags(request));
            (begin..end).step_by(step).map(move |at| (at, flags))
        })
    }

    /// What in `request` reaches keys that it does not name, and what happens to those.
    pub fn unnamed(&self, request: &[Bytes]) -> Option<(&'static str, KeyFlags)> {
        self.0.iter().find_map(|spec| match spec.find {
            Find::Unnamed(find) => Some((find(request)?, spec.flags)),
            _ => None,
        })
    }

    /// Whether the keys can only be told from a whole request.
    pub fn are_movable(&self) -> bool {
        self.0.iter().any(|spec| spec.range().is_none())
    }

    /// First key, last key and step, as `COMMAND` printed them before there were specifications.
    pub fn range(&self) -> (i64, i64, i64) {
        let ranges = || self.0.iter().filter_map(KeySpec::range);
        let Some(first) = ranges().map(|(first, ..)| first).min() else { return (0, 0, 0) };
        let last = ranges().map(|(_, last, _)| last).max_by_key(|&last| (last < 0, last));
        let step = ranges().map(|(_, _, step)| step).max();
        (first, last.unwrap_or_default(), step.unwrap_or(1))
    }
}

impl KeySpec {
    /// First word, last word and step, if they are the same in every request. The last one is counted
    /// from the request's start, or from its end when negative.
    fn range(&self) -> Option<(i64, i64, i64)> {
        let (Begin::Word(begin), Find::Range { last, step }) = (self.begin, self.find) else {
            return None;
        };
        let last = last as i64;
        Some((index(begin), if last < 0 { last } else { index(begin) + last }, index(step)))
    }
}

/// Whether one of `words` is in a request, from a position on.
fn says(request: &[Bytes], from: usize, words: &[&str]) -> bool {
    words.iter().any(|word| position(request, from, word).is_some())
}

/// Where a word is in a request, from a position on.
fn position(request: &[Bytes], from: usize, word: &str) -> Option<usize> {
    let is_word = |at: &usize| request[*at].eq_ignore_ascii_case(word.as_bytes());
    (from..request.len()).find(is_word)
}

fn index(word: usize) -> i64 {
    i64::try_from(word).expect("a request has fewer words than i64 can count")
}
