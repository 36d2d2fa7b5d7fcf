//! A read-only view of a format 1 store. README.md lists how its rows differ from the current ones.

use std::path::Path;

use bytes::{Buf, Bytes, TryGetError};
use rocksdb::{ColumnFamily, DB, ReadOptions};

use crate::error::{Error, Result, damaged};
use crate::header::{Body, Encoding, Entry, Header, Kind};
use crate::layout::{FORMAT_KEY, Home, PREFIX_BYTES, ROOT_KEY, slot_in, space_in};
use crate::options::OPEN_FILES_MAX;
use crate::rocks::quiet;
use crate::root::{Root, Space};

pub(super) const FAMILIES: [&str; 4] = ["meta", "sub", "score", "system"];
const STRING: u8 = 0x11;
const HAS_DEADLINE: u8 = 0x80;
const IS_CHUNKED: u8 = 0x40;

/// A store in format 1. Its files are never modified.
pub struct Format1Store {
    db: DB,
    /// Lacks the sums of expiry times, which format 1 does not record.
    pub(super) root: Root,
    pub(super) applied: Option<Bytes>,
}

/// A key of a database that has not been flushed. It may have expired.
pub(super) struct Key<'a> {
    pub db: u32,
    /// The row key in `meta`, which is the same in both formats.
    pub row: &'a [u8],
    pub entry: Entry,
    /// The value, unless it is chunked.
    pub inline: &'a [u8],
}

impl Format1Store {
    /// Opens the store or checkpoint in `dir`.
    pub fn open(dir: &Path) -> Result<Self> {
        let mut options = quiet();
        options.set_max_open_files(OPEN_FILES_MAX as i32 / 4);
        let db = DB::open_cf_for_read_only(&options, dir, FAMILIES, false)?;
        let mut store = Self { db, root: Root::default(), applied: None };
        let system = |key| store.db.get_cf(store.family("system"), key);
        if system(FORMAT_KEY)?.is_none_or(|format| format != 1_u32.to_be_bytes()) {
            return Err(damaged("format row", "expected format 1"));
        }
        if let Some(row) = system(ROOT_KEY)? {
            let [1, row @ ..] = &row[..] else { return Err(damaged("root row", "bad version")) };
            (store.root, store.applied) = decode_root(row).map_err(truncated)?;
        }
        Ok(store)
    }

    /// The record of the last applied entry.
    pub fn applied(&self) -> Option<&Bytes> {
        self.applied.as_ref()
    }

    /// The number of keys in all databases.
    pub fn keys(&self) -> u64 {
        self.root.keys()
    }

    pub(super) fn for_each_key(&self, mut visit: impl FnMut(Key<'_>) -> Result<()>) -> Result<()> {
        self.for_each_row("meta", b"", |row, value| {
            if row.len() < PREFIX_BYTES {
                return Err(damaged("row key", "truncated"));
            }
            let Some(db) = self.root.db_of(space_in(row)) else { return Ok(()) };
            let (entry, inline) = decode_entry(row, value)?;
            visit(Key { db, row, entry, inline })
        })
    }

    /// Visits the stored chunks of a key with their numbers, in order.
    pub(super) fn for_each_chunk(
        &self,
        key: &Key<'_>,
        mut visit: impl FnMut(Home, u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let Some(home) = key.entry.body.home() else { return Ok(()) };
        let (slot_and_space, name) = key.row.split_at(PREFIX_BYTES);
        let length = (name.len() as u32).to_be_bytes();
        let prefix = [slot_and_space, &length, name, &home.generation.to_be_bytes()].concat();
        self.for_each_row("sub", &prefix, |row, chunk| {
            let number = (&row[prefix.len()..]).try_get_u32().map_err(truncated)?;
            visit(home, number.into(), chunk)
        })
    }

    pub(super) fn for_each_row(
        &self,
        family: &str,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_range(rocksdb::PrefixRange(prefix));
        let mut rows = self.db.raw_iterator_cf_opt(self.family(family), options);
        rows.seek(prefix);
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            rows.next();
        }
        Ok(rows.status()?)
    }

    fn family(&self, name: &str) -> &ColumnFamily {
        self.db.cf_handle(name).expect("every family is opened with the database")
    }
}

fn decode_root(mut row: &[u8]) -> Result<(Root, Option<Bytes>), TryGetError> {
    let mut root = Root {
        log_time: row.try_get_u64()?,
        next_space: row.try_get_u32()?,
        next_generation: row.try_get_u64()?,
        ..Root::default()
    };
    for _ in 0..row.try_get_u32()? {
        let db = row.try_get_u32()?;
        let mut space = Space { id: row.try_get_u32()?, ..Space::default() };
        space.kinds[Kind::String as usize] = row.try_get_u64()?;
        space.deadlines = row.try_get_u64()?;
        root.spaces.push((db, space));
    }
    let has_applied = row.try_get_u8()? != 0;
    Ok((root, has_applied.then(|| Bytes::copy_from_slice(row))))
}

fn decode_entry<'a>(row: &[u8], value: &'a [u8]) -> Result<(Entry, &'a [u8])> {
    let Some((&[STRING, flags], mut rest)) = value.split_first_chunk() else {
        return Err(damaged("header", "not a string"));
    };
    let encoding = match flags & !(HAS_DEADLINE | IS_CHUNKED) {
        0 => Encoding::Raw,
        1 => Encoding::Int,
        2 => Encoding::Embstr,
        other => return Err(damaged("header", format!("encoding {other}"))),
    };
    let mut number = || rest.try_get_u64().map_err(truncated);
    let version = number()?;
    let deadline = if flags & HAS_DEADLINE == 0 { None } else { Some(number()?) };
    let (size, body) = if flags & IS_CHUNKED == 0 {
        (rest.len() as u64, Body::Inline(0))
    } else {
        let (size, generation) = (number()?, number()?);
        (size, Body::Rows(Home { slot: slot_in(row), space: space_in(row), generation }, 0))
    };
    let header =
        Header { kind: Kind::String, encoding, version, deadline, fields: None, fence: 0, size };
    Ok((Entry { header, body }, rest))
}

fn truncated(error: TryGetError) -> Error {
    damaged("row", error.to_string())
}
