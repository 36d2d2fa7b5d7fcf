//! The scripts that are kept: the bytecode of each in a row `script/<digest>`, and named in one of two lists.
//!
//! As in Redis 7.4, those of SCRIPT LOAD stay until SCRIPT FLUSH, and those of EVAL give way to newer ones.

use bytes::Bytes;
use storage::{Steps, Txn, View};

use super::compiled::{self, Kind};
use super::rows;
use super::source::{Access, Digest};
use crate::Result;
use crate::errors::refuse;

const PREFIX: &[u8] = b"script/";
const LOADED: &[u8] = b"scripts/loaded";
const LOADED_BYTES_MAX: usize = 6 << 20;
/// The oldest first.
const EVALUATED: &[u8] = b"scripts/evaluated";
const EVALUATED_BYTES_MAX: usize = 2 << 20;
pub const BYTES_MAX: usize = LOADED_BYTES_MAX + EVALUATED_BYTES_MAX;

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

/// The digest of a source.
pub fn digest(source: &[u8], steps: &Steps) -> Result<Digest> {
    steps.spend(2 * source.len() as u64)?;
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
        if let Some(kept) = Self::find(view, &digest)? {
            return Ok((kept, true));
        }
        view.steps().spend(lua::compile_steps(source))?;
        let access = Access::of(source)?;
        Ok((Self { digest, access, bytecode: compiled::compile(Kind::Script, source)? }, false))
    }

    /// Keeps one that is not kept yet, until newer ones need its room.
    pub fn keep_evaluated(&self, txn: &mut Txn<'_>) -> Result<()> {
        let mut evaluated = rows::list(&txn.view(), EVALUATED)?;
        self.add_to(txn, &mut evaluated)?;
        while weight(&evaluated) > EVALUATED_BYTES_MAX {
            rows::delete(txn, &row(&evaluated.remove(0).0))?;
            txn.note_evicted_script();
        }
        rows::put_list(txn, EVALUATED, &evaluated)
    }

    /// Keeps it until all are flushed.
    pub fn keep_loaded(&self, txn: &mut Txn<'_>) -> Result<()> {
        let is_this = |(digest, _): &Listed| *digest == self.digest;
        let mut loaded = rows::list(&txn.view(), LOADED)?;
        if loaded.iter().any(is_this) {
            return Ok(());
        }
        self.add_to(txn, &mut loaded)?;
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

    fn add_to(&self, txn: &mut Txn<'_>, list: &mut Vec<Listed>) -> Result<()> {
        list.push((self.digest, rows::weight(&self.bytecode)));
        rows::put(txn, &row(&self.digest), self.access, &self.bytecode)
    }
}

pub fn all(view: &View<'_>) -> Result<Vec<Listed>> {
    Ok([rows::list(view, LOADED)?, rows::list(view, EVALUATED)?].concat())
}

pub fn weight(list: &[Listed]) -> usize {
    list.iter().map(|(_, weight)| weight).sum()
}

pub fn flush(txn: &mut Txn<'_>) -> Result<()> {
    let all = all(&txn.view())?;
    all.iter().try_for_each(|(digest, _)| rows::delete(txn, &row(digest)))?;
    [LOADED, EVALUATED].into_iter().try_for_each(|list| rows::delete(txn, list))
}
