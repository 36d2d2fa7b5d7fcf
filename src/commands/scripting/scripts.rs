//! The scripts that are kept: the bytecode of each in a row `script/<digest>`, and from feature level 5 its source in
//! a row `source/<digest>`, which calls do not read.
//!
//! As in Redis 7.4, those of SCRIPT LOAD stay until SCRIPT FLUSH, and those of EVAL give way to newer ones. A list names
//! the latter. From feature level 5, loaded scripts are only counted, so their number is unlimited and does not affect
//! the cost of a load. Those that were loaded at a lower level stay in a second list.

use std::ops::ControlFlow;

use bytes::Bytes;
use storage::{Steps, Txn, View};

use super::compiled::{self, Kind};
use super::rows;
use super::source::{Access, Digest, may_write_through_server};
use crate::Result;
use crate::errors::refuse;

const PREFIX: &[u8] = b"script/";
const LOADED: &[u8] = b"scripts/loaded";
const LOADED_BYTES_MAX: usize = 6 << 20;
/// The number and weight of the loaded scripts that are in no list.
const UNLISTED: &[u8] = b"scripts/unlisted";
/// The oldest first.
const EVALUATED: &[u8] = b"scripts/evaluated";
const EVALUATED_BYTES_MAX: usize = 2 << 20;
/// From feature level 5, this many evaluated scripts stay, as in Redis, while they fit in [`RECENT_BYTES_MAX`].
const RECENT_SCRIPTS: usize = 500;
const RECENT_BYTES_MAX: usize = 64 << 20;

/// Digest and weight.
type Listed = (Digest, usize);

pub struct Script {
    pub digest: Digest,
    pub access: Access,
    pub bytecode: Bytes,
}

/// Without an allocation: every call looks for one.
fn row(digest: &Digest) -> [u8; PREFIX.len() + size_of::<Digest>()] {
    let mut row = [0; _];
    row[..PREFIX.len()].copy_from_slice(PREFIX);
    row[PREFIX.len()..].copy_from_slice(digest);
    row
}

fn source_row(digest: &Digest) -> Vec<u8> {
    [&b"source/"[..], &digest.to_ascii_lowercase()[..]].concat()
}

/// The source of a script that was stored at feature level 5 or later.
pub fn find_source(view: &View<'_>, digest: &[u8]) -> Result<Option<Bytes>> {
    let Ok(digest) = Digest::try_from(digest) else { return Ok(None) };
    Ok(rows::get::<()>(view, &source_row(&digest))?.map(|((), source)| source))
}

fn delete(txn: &mut Txn<'_>, digest: &Digest) -> Result<()> {
    if txn.steps().is_calibrated() {
        rows::delete(txn, &source_row(digest))?;
    }
    rows::delete(txn, &row(digest))
}

/// The digest of a source.
pub fn digest(source: &[u8], steps: &Steps) -> Result<Digest> {
    steps.spend(steps.rate(2, 4) * source.len() as u64)?;
    Ok(lua::sha1_hex(source))
}

impl Script {
    /// The one that is kept under a digest, which may be in any case.
    pub fn find(view: &View<'_>, digest: &[u8]) -> Result<Option<Self>> {
        let Ok(mut digest) = Digest::try_from(digest) else { return Ok(None) };
        digest.make_ascii_lowercase();
        Ok(rows::get(view, &row(&digest))?.map(|(access, bytecode)| Self {
            digest,
            access,
            bytecode,
        }))
    }

    /// The script of a source, and whether it is kept.
    pub fn of(view: &View<'_>, source: &[u8]) -> Result<(Self, bool)> {
        let digest = digest(source, view.steps())?;
        match Self::find(view, &digest)? {
            Some(kept) => Ok((kept.reclassified(source, view.level()), true)),
            None => Ok((Self::compile(digest, source, view.steps(), view.level())?, false)),
        }
    }

    /// Corrects the access of a script that was stored at a level that has no `server` variable.
    pub fn reclassified(mut self, source: &[u8], level: u32) -> Self {
        if self.access.only_reads && may_write_through_server(source, level) {
            self.access.only_reads = false;
        }
        self
    }

    pub fn compile(digest: Digest, source: &[u8], steps: &Steps, level: u32) -> Result<Self> {
        compiled::charge(source, steps)?;
        let access = Access::of(source, level)?;
        Ok(Self { digest, access, bytecode: compiled::compile(Kind::Script, source)? })
    }

    /// Keeps one that is not kept yet, until newer ones need its room.
    pub fn keep_evaluated(&self, txn: &mut Txn<'_>, source: &[u8]) -> Result<()> {
        let mut evaluated = rows::list(&txn.view(), EVALUATED)?;
        self.add_to(txn, source, &mut evaluated)?;
        while needs_eviction(&evaluated, txn.steps()) {
            delete(txn, &evaluated.remove(0).0)?;
            txn.note_evicted_script();
        }
        rows::put_list(txn, EVALUATED, &evaluated)
    }

    /// Keeps it until all are flushed.
    pub fn keep_loaded(&self, txn: &mut Txn<'_>, source: &[u8], is_kept: bool) -> Result<()> {
        if !txn.steps().is_calibrated() {
            return self.keep_listed(txn, source);
        }
        let (count, bytes) = unlisted(&txn.view())?;
        // Scripts must not fill the rest of a full disk, but clients may need new ones to delete data.
        if txn.restrictions.lacks_room && bytes > LOADED_BYTES_MAX {
            return if is_kept { Ok(()) } else { self.keep_evaluated(txn, source) };
        }
        if !is_kept || find_source(&txn.view(), &self.digest)?.is_none() {
            self.store(txn, source)?;
        }
        if is_kept {
            let mut evaluated: Vec<Listed> = rows::list(&txn.view(), EVALUATED)?;
            let Some(at) = evaluated.iter().position(|(digest, _)| *digest == self.digest) else {
                return Ok(());
            };
            evaluated.remove(at);
            rows::put_list(txn, EVALUATED, &evaluated)?;
        }
        let totals = (count + 1, bytes + self.weight(txn, source));
        rows::put(txn, UNLISTED, totals, b"")
    }

    /// SCRIPT LOAD below feature level 5.
    fn keep_listed(&self, txn: &mut Txn<'_>, source: &[u8]) -> Result<()> {
        let is_this = |(digest, _): &Listed| *digest == self.digest;
        let mut loaded = rows::list(&txn.view(), LOADED)?;
        if loaded.iter().any(is_this) {
            return Ok(());
        }
        self.add_to(txn, source, &mut loaded)?;
        if weight(&loaded) > LOADED_BYTES_MAX {
            let why =
                format!("OOM loaded scripts may take {LOADED_BYTES_MAX} bytes; see SCRIPT FLUSH");
            return Err(refuse(why).into());
        }
        let mut evaluated = rows::list(&txn.view(), EVALUATED)?;
        evaluated.retain(|listed| !is_this(listed));
        rows::put_list(txn, EVALUATED, &evaluated)?;
        rows::put_list(txn, LOADED, &loaded)
    }

    fn add_to(&self, txn: &mut Txn<'_>, source: &[u8], list: &mut Vec<Listed>) -> Result<()> {
        list.push((self.digest, self.weight(txn, source)));
        self.store(txn, source)
    }

    fn weight(&self, txn: &Txn<'_>, source: &[u8]) -> usize {
        rows::weight(&self.bytecode) + if txn.steps().is_calibrated() { source.len() } else { 0 }
    }

    fn store(&self, txn: &mut Txn<'_>, source: &[u8]) -> Result<()> {
        if txn.steps().is_calibrated() {
            rows::put(txn, &source_row(&self.digest), (), source)?;
        }
        rows::put(txn, &row(&self.digest), self.access, &self.bytecode)
    }
}

fn needs_eviction(evaluated: &[Listed], steps: &Steps) -> bool {
    match evaluated.len() {
        ..=1 if steps.is_calibrated() => false,
        2..=RECENT_SCRIPTS if steps.is_calibrated() => weight(evaluated) > RECENT_BYTES_MAX,
        _ => weight(evaluated) > EVALUATED_BYTES_MAX,
    }
}

/// The number and weight of all scripts.
pub fn usage(view: &View<'_>) -> Result<(usize, usize)> {
    let (listed, (count, bytes)) = (listed(view)?, unlisted(view)?);
    Ok((listed.len() + count, weight(&listed) + bytes))
}

fn unlisted(view: &View<'_>) -> Result<(usize, usize)> {
    Ok(rows::get(view, UNLISTED)?.map(|(totals, _)| totals).unwrap_or_default())
}

/// The digests of all scripts, from their rows.
fn scan(view: &View<'_>) -> Result<Vec<Digest>> {
    let (steps, mut digests) = (view.steps(), Vec::new());
    view.for_each_system(PREFIX, |name, value| {
        digests.extend(name.last_chunk::<{ size_of::<Digest>() }>().copied());
        let charged = steps.spend(500 + value.len() as u64).and_then(|()| steps.reserve(80));
        if charged.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    steps.check()?;
    Ok(digests)
}

fn listed(view: &View<'_>) -> Result<Vec<Listed>> {
    Ok([rows::list(view, LOADED)?, rows::list(view, EVALUATED)?].concat())
}

fn weight(list: &[Listed]) -> usize {
    list.iter().map(|(_, weight)| weight).sum()
}

pub fn flush(txn: &mut Txn<'_>) -> Result<()> {
    let digests = if txn.steps().is_calibrated() {
        rows::delete(txn, UNLISTED)?;
        scan(&txn.view())?
    } else {
        listed(&txn.view())?.into_iter().map(|(digest, _)| digest).collect()
    };
    digests.iter().try_for_each(|digest| delete(txn, digest))?;
    [LOADED, EVALUATED].into_iter().try_for_each(|list| rows::delete(txn, list))
}
