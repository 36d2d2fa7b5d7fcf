//! What nodes have the log do about shards: `TALUS.SHARD`, which no client can reach.
//!
//! | request | what it does | system row |
//! |---|---|---|
//! | `SETTLE end counts` | takes the keys of the other side of a split out of the counts | |
//! | `GENERATION` | answers with one that no replica of this shard has had | `generation` |
//! | `NOTE name version text` | keeps a text, and answers 1, unless one of that version or a later one is kept | `note/`, name |
//! | `COMMON index digest level limits [row value ...]` | replaces the copy of what all shards have in common | `common` |
//!
//! Users, functions, limits and the feature level are needed while an entry is applied, so each shard has a copy of them.
//! It only goes on to a later state of the system shard.

use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;
use proto::log::v1::Item;
use resp::{Reply, ReplyError, number};
use storage::{Limit, Txn, View};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{level, users};
use talus_commands::{COMPATIBILITY_LEVEL, Merge, Reach, Result, scripting};

const NAME: &str = "TALUS.SHARD";
const GENERATION: &[u8] = b"generation";
const NOTES: &[u8] = b"note/";
const COMMON: &[u8] = b"common";
/// The name under which `COMMON` carries the size of an enabled backlog. It is not stored as a row.
const BACKLOG_SIZE: &str = "backlog-size";

/// The request that settles a shard which ends at a slot; see [`storage::Store::count_foreign`].
pub fn settle(end: u16, counts: Vec<u8>) -> Vec<Bytes> {
    vec![NAME.into(), "SETTLE".into(), end.to_string().into(), counts.into()]
}

/// The request for a new generation.
pub fn generation() -> Vec<Bytes> {
    vec![NAME.into(), "GENERATION".into()]
}

/// The request that keeps a note.
pub fn note(name: &str, version: u64, text: String) -> Vec<Bytes> {
    vec![
        NAME.into(),
        "NOTE".into(),
        name.to_owned().into(),
        version.to_string().into(),
        text.into(),
    ]
}

/// The version and the text of a note.
///
/// # Errors
/// A fault.
pub fn note_in(view: &View<'_>, name: &str) -> storage::Result<Option<(u64, Bytes)>> {
    let row = view.system(&[NOTES, name.as_bytes()].concat())?;
    Ok(row.map(|row| (split_version(&row).0, row.slice_ref(split_version(&row).1))))
}

/// Calls `f` with the name, the version and the text of each note.
///
/// # Errors
/// A fault.
pub fn for_each_note(view: &View<'_>, mut f: impl FnMut(&[u8], u64, &[u8])) -> storage::Result<()> {
    view.for_each_system(NOTES, |name, row| {
        let (version, text) = split_version(row);
        f(&name[NOTES.len()..], version, text);
        ControlFlow::Continue(())
    })
}

/// Deletes all notes.
pub(super) fn forget_notes(txn: &mut Txn<'_>) -> storage::Result<()> {
    let mut rows = Vec::new();
    for_each_note(&txn.view(), |name, _, _| rows.push([NOTES, name].concat()))?;
    rows.iter().for_each(|row| txn.delete_system(row));
    Ok(())
}

fn split_version(row: &[u8]) -> (u64, &[u8]) {
    row.split_first_chunk().map_or((0, row), |(version, rest)| (u64::from_be_bytes(*version), rest))
}

/// What all shards have in common, as one state of the system shard has it.
#[derive(Debug, Clone, Default)]
pub struct Common {
    index: u64,
    /// Equal for equal contents.
    digest: u64,
    /// Makes it a shard's.
    pub request: Vec<Bytes>,
}

impl Common {
    /// That of the state at a log index.
    ///
    /// # Errors
    /// A fault.
    pub fn of(view: &View<'_>, index: u64) -> storage::Result<Self> {
        let limits =
            Limit::ALL.into_iter().flat_map(|limit| view.limits().get(limit).to_be_bytes());
        let mut contents: Vec<Bytes> = vec![view.level().to_string().into(), limits.collect()];
        for_each_common_row(view, |name, value| {
            contents.extend([name, value].map(Bytes::copy_from_slice))
        })?;
        if let Some(backlog) = view.backlog()?.filter(|_| view.level() >= COMPATIBILITY_LEVEL) {
            contents.extend([Bytes::from(BACKLOG_SIZE), backlog.bytes_max.to_string().into()]);
        }
        let digest = contents.iter().fold(0, |digest, word| xxh3_64_with_seed(word, digest));
        let head =
            [NAME.into(), "COMMON".into(), index.to_string().into(), digest.to_string().into()];
        Ok(Self { index, digest, request: head.into_iter().chain(contents).collect() })
    }

    /// The log index of the system shard at which a data shard's copy was taken, or 0.
    #[doc(hidden)]
    pub fn index_in(view: &View<'_>) -> storage::Result<u64> {
        Ok(view.system(COMMON)?.map_or(0, |row| split_version(&row).0))
    }

    /// Whether a shard has an earlier and another one.
    ///
    /// # Errors
    /// A fault.
    pub fn is_news_to(&self, view: &View<'_>) -> storage::Result<bool> {
        let row = view.system(COMMON)?.unwrap_or_default();
        let (index, digest) = split_version(&row);
        Ok(self.index > index && self.digest != split_version(digest).0)
    }
}

/// Makes it a shard's, even if that has a later one: the system shard is going to use those log indexes again.
pub(super) fn replace_common(txn: &mut Txn<'_>, common: &Common) -> io::Result<()> {
    txn.delete_system(COMMON);
    apply(txn, &common.request[1..]).map(drop).map_err(|why| io::Error::other(format!("{why:?}")))
}

/// Gives a recovered system shard the contents of a [`Common::request`].
pub(super) fn restore_common(txn: &mut Txn<'_>, request: &[Bytes]) -> io::Result<()> {
    txn.steps().grant(u64::MAX);
    let contents = request.get(4..).unwrap_or_default();
    adopt(txn, contents).map_err(|why| io::Error::other(format!("{why:?}")))
}

/// Ensures that new replicas get generations above `used`.
pub(super) fn skip_generations(txn: &mut Txn<'_>, used: u16) -> storage::Result<()> {
    let last = txn.get_system(GENERATION)?.map_or(0, |row| split_version(&row).0);
    txn.put_system(GENERATION, &last.max(used.into()).to_be_bytes());
    Ok(())
}

fn for_each_common_row(view: &View<'_>, mut f: impl FnMut(&[u8], &[u8])) -> storage::Result<()> {
    users::ROWS.into_iter().chain(scripting::LIBRARY_ROWS).try_for_each(|prefix| {
        view.for_each_system(prefix, |name, value| {
            f(name, value);
            ControlFlow::Continue(())
        })
    })
}

/// The arguments of an item that is such a request.
pub(super) fn request_in(item: &Item) -> Option<&[Bytes]> {
    let request = item.requests.first().filter(|_| item.user == users::SERVER)?;
    request.args.split_first().filter(|(name, _)| **name == NAME).map(|(_, args)| args)
}

pub(super) fn reach(item: &Item) -> Option<Reach> {
    let is_for_all = *request_in(item)?.first()? == "COMMON";
    Some(if is_for_all { Reach::All(Merge::Same) } else { Reach::Own })
}

pub(super) fn apply(txn: &mut Txn<'_>, args: &[Bytes]) -> Result<Reply> {
    // If it failed, so would the next one.
    txn.steps().grant(u64::MAX);
    match args {
        [verb, end, counts] if verb == "SETTLE" => {
            // Else it comes late, and is about an earlier split.
            if integer(end)? == u64::from(txn.view().slots().end) {
                txn.settle(counts)?;
            }
            Ok(Reply::OK)
        }
        [verb] if verb == "GENERATION" => {
            let next = version_of(txn, GENERATION)? + 1;
            txn.put_system(GENERATION, &next.to_be_bytes());
            Ok(Reply::count(next))
        }
        [verb, name, version, text] if verb == "NOTE" => {
            Ok(Reply::count(keep_if_later(txn, &[NOTES, name].concat(), integer(version)?, text)?))
        }
        [verb, index, digest, contents @ ..] if verb == "COMMON" => {
            let is_system = txn.view().slots().is_empty();
            if !is_system
                && keep_if_later(txn, COMMON, integer(index)?, &integer(digest)?.to_be_bytes())?
            {
                adopt(txn, contents)?;
            }
            Ok(Reply::OK)
        }
        _ => Err(ReplyError::Syntax.into()),
    }
}

fn adopt(txn: &mut Txn<'_>, contents: &[Bytes]) -> Result<()> {
    let [level, limits, rows @ ..] = contents else { return Err(ReplyError::Syntax.into()) };
    level::rise(txn, integer(level)? as u32)
        .unwrap_or_else(|unknown| talus_base::fault::fatal(&unknown));
    for (limit, value) in Limit::ALL.into_iter().zip(limits.as_chunks().0) {
        txn.set_limit(limit, i64::from_be_bytes(*value));
    }
    let mut old = Vec::new();
    for_each_common_row(&txn.view(), |name, _| old.push(name.to_vec()))?;
    old.iter().for_each(|name| txn.delete_system(name));
    let mut backlog_size = 0;
    for [name, value] in rows.as_chunks::<2>().0 {
        match name == BACKLOG_SIZE {
            true => backlog_size = integer(value)?,
            false => txn.put_system(name, value),
        }
    }
    if txn.level() >= COMPATIBILITY_LEVEL
        && txn.view().backlog()?.map_or(0, |it| it.bytes_max) != backlog_size
    {
        txn.limit_backlog(backlog_size)?;
    }
    Ok(())
}

fn keep_if_later(txn: &mut Txn<'_>, row: &[u8], version: u64, rest: &[u8]) -> Result<bool> {
    let is_later = version > version_of(txn, row)?;
    if is_later {
        txn.put_system(row, &[&version.to_be_bytes(), rest].concat());
    }
    Ok(is_later)
}

fn version_of(txn: &Txn<'_>, row: &[u8]) -> Result<u64> {
    Ok(txn.get_system(row)?.map_or(0, |row| split_version(&row).0))
}

fn integer(word: &[u8]) -> Result<u64, ReplyError> {
    number::parse_u64(word).ok_or(ReplyError::NotAnInteger)
}
