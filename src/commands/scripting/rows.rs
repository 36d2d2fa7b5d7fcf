//! Records in rows of the keyspace's own: a record in bincode's standard form, then perhaps a source or bytecode.

use bincode::config::standard;
use bincode::{Decode, Encode};
use bytes::Bytes;
use storage::{Txn, View};

use super::{libraries, scripts};
use crate::Result;

const ROW_STEPS: u64 = 500;

/// What a source, bytecode or a name counts for where their bytes are limited: so their number is, too.
pub fn weight(bytes: &[u8]) -> usize {
    bytes.len() + 1024
}

/// The record in a row, and what follows it.
pub fn get<T: Decode<()>>(view: &View<'_>, name: &[u8]) -> Result<Option<(T, Bytes)>> {
    view.steps().spend(ROW_STEPS)?;
    let Some(row) = view.system(name)? else { return Ok(None) };
    let (record, bytes) =
        bincode::decode_from_slice(&row, standard()).map_err(|_| damaged(name))?;
    view.steps().spend(4 * bytes as u64)?;
    Ok(Some((record, row.slice(bytes..))))
}

/// A row that is a list; an empty one has no row.
pub fn list<T: Decode<()>>(view: &View<'_>, name: &[u8]) -> Result<Vec<T>> {
    Ok(get(view, name)?.map(|(list, _)| list).unwrap_or_default())
}

pub fn put(txn: &mut Txn<'_>, name: &[u8], record: impl Encode, rest: &[u8]) -> Result<()> {
    let record = bincode::encode_to_vec(record, standard()).expect("memory takes any record");
    txn.steps().spend(ROW_STEPS + (record.len() + rest.len()) as u64)?;
    txn.put_system(name, &[&record, rest].concat());
    Ok(())
}

pub fn put_list(txn: &mut Txn<'_>, name: &[u8], list: &[impl Encode]) -> Result<()> {
    if list.is_empty() { delete(txn, name) } else { put(txn, name, list, b"") }
}

pub fn delete(txn: &mut Txn<'_>, name: &[u8]) -> Result<()> {
    txn.steps().spend(ROW_STEPS)?;
    txn.delete_system(name);
    Ok(())
}

pub fn damaged(name: &[u8]) -> storage::Error {
    storage::Fault::Damaged { what: "row of scripts", detail: name.escape_ascii().to_string() }
        .into()
}

/// How much is kept, for INFO.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// How many scripts.
    pub scripts: usize,
    /// What they count for.
    pub script_bytes: usize,
    /// How many libraries.
    pub libraries: usize,
    /// How many functions they have.
    pub functions: usize,
    /// What they count for.
    pub library_bytes: usize,
}

impl Usage {
    /// That of a state.
    pub fn of(view: &View<'_>) -> Result<Self> {
        let ((scripts, script_bytes), libraries) = (scripts::usage(view)?, libraries::all(view)?);
        Ok(Self {
            scripts,
            script_bytes,
            libraries: libraries.len(),
            functions: libraries.iter().map(|library| library.functions.len()).sum(),
            library_bytes: libraries::weight(&libraries),
        })
    }
}
