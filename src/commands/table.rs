//! The table of all commands, and how a request finds its row.
//!
//! The rows are constants of their families. Once per process they are copied into one table that
//! numbers them, subcommands included, so that counters can live in arrays, and an index that
//! finds a name without allocating and in a few nanoseconds.

use std::sync::OnceLock;

use bytes::Bytes;
use resp::ReplyError;

use super::{Command, FEATURE_LEVEL};
use super::{bitmaps, cluster, connection, geo, hashes, hyperloglog, introspection, keys};
use super::{bloom, count_min, cuckoo, json, pika, t_digest, top_k};
use super::{lists, pubsub, scripting, server, sets, sorted_sets, streams, strings, transactions};

/// Every family's rows, in the order `COMMAND` prints them.
static FAMILIES: [&[&[Command]]; 19] = [
    &[strings::TABLE],
    &[bitmaps::TABLE],
    &[hashes::TABLE],
    &[lists::TABLE],
    &[sets::TABLE],
    &[sorted_sets::TABLE],
    &[geo::TABLE],
    &[hyperloglog::TABLE],
    &[streams::TABLE],
    &[json::TABLE, bloom::TABLE, count_min::TABLE, cuckoo::TABLE, top_k::TABLE, t_digest::TABLE],
    &[keys::TABLE],
    &[pubsub::TABLE],
    &[transactions::TABLE, super::spanning::TABLE],
    &[scripting::TABLE],
    &[connection::TABLE],
    &[introspection::TABLE],
    &server::TABLES,
    &[cluster::TABLE, cluster::sentinel::TABLE],
    &pika::TABLES,
];

/// A power of two several times the number of top-level rows, so that probes are short.
const BUCKETS: usize = 1024;

/// No top-level row has a longer name.
const NAME_BYTES: usize = 24;

static TABLE: OnceLock<Table> = OnceLock::new();

fn table() -> &'static Table {
    TABLE.get_or_init(|| Table::new(&[]))
}

/// Makes this process a later version, which has these commands, too. That is how two versions are
/// tested side by side: see `examples/next.rs`.
///
/// # Panics
/// When somebody has looked into the table before.
pub fn extend(later: &[Command]) {
    assert!(TABLE.set(Table::new(later)).is_ok(), "the table of commands is in use");
}

/// The feature level up to which this process knows what the log means.
pub fn feature_level() -> u32 {
    table().level
}

struct Table {
    level: u32,
    rows: &'static [Command],
    /// Of the row at the same position.
    names: Vec<Name>,
    /// All rows, subcommands included, at the position of their id.
    by_id: Vec<&'static Command>,
    /// Positions in `rows` plus one, by hash; 0 is free. Collisions move on to the next bucket.
    index: Box<[u16; BUCKETS]>,
}

impl Table {
    fn new(later: &[Command]) -> Self {
        let families = FAMILIES.into_iter().flatten().copied().flatten();
        let rows: Vec<Command> = families.chain(later).copied().collect();
        let level = later.iter().map(|row| row.since_level).fold(FEATURE_LEVEL, u32::max);
        let rows = number(&rows, &mut 0);
        assert!(rows.len() * 2 < BUCKETS, "the index is kept at most half full");
        let by_id = rows.iter().flat_map(family_of).collect();
        let name = |row: &Command| Name::of(row.name.as_bytes()).expect("names are short");
        let names: Vec<Name> = rows.iter().map(name).collect();
        let mut index = Box::new([0; BUCKETS]);
        for (at, name) in (1..).zip(&names) {
            let mut bucket = name.bucket();
            while index[bucket] != 0 {
                bucket = (bucket + 1) % BUCKETS;
            }
            index[bucket] = at;
        }
        Self { level, rows, names, by_id, index }
    }

    fn find(&self, name: &[u8]) -> Option<&'static Command> {
        let name = Name::of(name)?;
        let mut bucket = name.bucket();
        loop {
            let at = usize::from(self.index[bucket]).checked_sub(1)?;
            if self.names[at] == name {
                return Some(&self.rows[at]);
            }
            bucket = (bucket + 1) % BUCKETS;
        }
    }
}

/// A name in lower case, of a fixed size so that comparing it takes a few instructions.
#[derive(PartialEq, Eq)]
struct Name {
    len: usize,
    words: [u64; NAME_BYTES / 8],
}

impl Name {
    /// `None` if no row has so long a name.
    fn of(name: &[u8]) -> Option<Self> {
        let mut words = [0; NAME_BYTES / 8];
        let add = |word: u64, byte: &u8| word << 8 | u64::from(byte.to_ascii_lowercase());
        for (at, bytes) in name.chunks(8).enumerate() {
            *words.get_mut(at)? = bytes.iter().fold(0, add);
        }
        Some(Self { len: name.len(), words })
    }

    /// Multiplications that do not wait for one another.
    fn bucket(&self) -> usize {
        const FACTORS: [u64; NAME_BYTES / 8] =
            [0x9e37_79b9_7f4a_7c15, 0xc2b2_ae3d_27d4_eb4f, 0x1656_67b1_9e37_79f9];
        let products = self.words.iter().zip(FACTORS).map(|(word, by)| word.wrapping_mul(by));
        let hash = products.fold(0, |hash, product| hash ^ product);
        (hash >> 40) as usize % BUCKETS
    }
}

/// Copies rows with their subcommands to where they stay, giving each the next number.
fn number(rows: &[Command], next: &mut usize) -> &'static [Command] {
    let mut numbered = Vec::with_capacity(rows.len());
    for &(mut row) in rows {
        row.id = *next;
        *next += 1;
        row.subcommands = number(row.subcommands, next);
        numbered.push(row);
    }
    Box::leak(numbered.into_boxed_slice())
}

/// A row, then its subcommands: the order they are numbered in.
fn family_of(row: &'static Command) -> impl Iterator<Item = &'static Command> {
    std::iter::once(row).chain(row.subcommands)
}

/// The top-level row of that name, in any case.
pub fn lookup(name: &[u8]) -> Option<&'static Command> {
    table().find(name)
}

/// The row of `name`, which may be `container|subcommand`, as `COMMAND INFO` takes it.
pub fn lookup_path(name: &[u8]) -> Option<&'static Command> {
    match name.iter().position(|&byte| byte == b'|') {
        None => lookup(name),
        Some(at) => subcommand(lookup(&name[..at])?, &name[at + 1..]),
    }
}

fn subcommand(container: &Command, verb: &[u8]) -> Option<&'static Command> {
    container.subcommands.iter().find(|row| row.verb().as_bytes().eq_ignore_ascii_case(verb))
}

/// Every top-level row a client may call, in the order `COMMAND` prints them.
pub fn all() -> impl Iterator<Item = &'static Command> {
    table().rows.iter().filter(|row| !row.is_internal())
}

/// The name of every row, subcommands and internal ones included, in the order of their ids.
pub fn names() -> impl Iterator<Item = &'static str> {
    table().by_id.iter().map(|row| row.name)
}

/// The row with that id.
pub fn by_id(id: usize) -> Option<&'static Command> {
    table().by_id.get(id).copied()
}

/// The row that carries out `request`, if it exists and has as many words as it should.
pub fn resolve(request: &[Bytes]) -> Result<&'static Command, ReplyError> {
    let command = find(request)?;
    command.check_arity(request).map(|()| command)
}

/// The keys that a request names; none, if it is ill-formed.
pub fn keys_of(request: &[Bytes]) -> impl Iterator<Item = &Bytes> {
    resolve(request).into_iter().flat_map(|row| row.keys_of(request)).map(|(key, _)| key)
}

/// The command that a client's request names, whatever its arguments.
///
/// # Errors
/// There is none.
pub fn find(request: &[Bytes]) -> Result<&'static Command, ReplyError> {
    let advice = || super::unsupported::explain(request).or(pika::replacement(request.first()?));
    let command = find_at(u32::MAX, request).map_err(|unknown| advice().unwrap_or(unknown))?;
    if command.is_internal() { Err(ReplyError::unknown_command(request)) } else { Ok(command) }
}

/// As [`resolve`], for the log: requests of the server itself are in it, and commands of a later
/// feature level than `level` are not.
///
/// # Errors
/// There is none, or the request has too few or too many words.
pub fn resolve_at(level: u32, request: &[Bytes]) -> Result<&'static Command, ReplyError> {
    let command = find_at(level, request)?;
    command.check_arity(request).map(|()| command)
}

fn find_at(level: u32, request: &[Bytes]) -> Result<&'static Command, ReplyError> {
    let exists = |row: &&Command| row.since_level <= level;
    let name = request.first().map(Bytes::as_ref).unwrap_or_default();
    let command = lookup(name).filter(exists);
    let mut command = command.ok_or_else(|| ReplyError::unknown_command(request))?;
    if let Some(verb) = request.get(1).filter(|_| !command.subcommands.is_empty()) {
        command = subcommand(command, verb)
            .filter(exists)
            .ok_or_else(|| ReplyError::unknown_subcommand(command.name, verb))?;
    }
    Ok(command)
}
