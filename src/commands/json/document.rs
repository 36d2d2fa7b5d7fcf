//! Documents under their keys, and what all commands do alike: load, select, change, store, answer.
//!
//! Invariants
//! * An error leaves a document as it was: text is stored last, and changes to branches are rolled back.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::json::{Node, is_large};
use storage::{Kind, Steps, Txn};

use super::compact::parse_opaque;
use super::item::Item;
use super::parse::{parse, too_deep};
use super::path::{self, Path};
use super::print::print;
use super::slot::Slot;
use super::value::{DEPTH_MAX, Value};
use crate::errors::refuse;
use crate::modules::{Dumped, ModuleType};
use crate::{Args, Parse, Result};

/// The path of a request that names none.
pub const ROOT: Bytes = Bytes::from_static(b".");
/// An error quotes no more of a path.
const QUOTED_BYTES_MAX: usize = 128;

pub const TYPE: ModuleType = ModuleType {
    kind: Kind::Json,
    version: 3,
    dump: |view, key| {
        Ok(view.whole_blob(key, Kind::Json)?.map(Dumped::Buffer).into_iter().collect())
    },
    restore: |parts, steps| {
        let [Dumped::Buffer(text)] = parts else { return None };
        print(&parse_opaque(text, steps).ok()?, steps).ok()
    },
};

/// The text of a document that is edited in memory. `None` if it is edited as a branch.
pub fn small_text<'n>(root: &'n Node, steps: &Steps) -> Option<&'n Bytes> {
    match root {
        Node::Text(text) if !is_large(text.len() as u64, steps) => Some(text),
        _ => None,
    }
}

/// The text that is stored for a value within `depth` arrays and objects.
pub fn text_to_store(value: &Value, depth: usize, steps: &Steps) -> Result<Bytes> {
    if depth + value.depth() > DEPTH_MAX { Err(too_deep().into()) } else { print(value, steps) }
}

pub fn no_key() -> ReplyError {
    refuse("ERR could not perform this operation on a key that doesn't exist")
}

pub fn no_path(path: &[u8]) -> ReplyError {
    let path = path::with_root(&path[..path.len().min(QUOTED_BYTES_MAX)]);
    refuse(format!("ERR Path '{}' does not exist", String::from_utf8_lossy(&path)))
}

pub fn wrong_type(expected: &str, found: Item<'_>) -> ReplyError {
    let found = found.type_name();
    refuse(format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}"))
}

/// key [path]
pub struct Target {
    pub key: Bytes,
    pub path: Bytes,
}

impl Parse for Target {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, path: args.bytes().unwrap_or(ROOT) })
    }
}

impl Target {
    pub fn is_legacy(&self) -> bool {
        path::is_legacy(&self.path)
    }

    /// Lets `edit` work on the document, which must exist, and stores it if it has become another one.
    pub fn edit<T>(
        &self,
        txn: &mut Txn<'_>,
        edit: impl FnOnce(Slot<'_, '_, '_>, &Path) -> Result<T>,
    ) -> Result<T> {
        let (stored, steps) = (txn.view().json(&self.key)?.ok_or_else(no_key)?, txn.steps());
        let path = Path::parse(&self.path, steps)?;
        let Some(old) = small_text(&stored, steps) else {
            return txn.edit_json(&self.key, &stored, |root| edit(Slot::Branch(root), &path));
        };
        let mut root = parse(old, steps)?;
        let result = edit(Slot::Value(&mut root, steps), &path)?;
        let new = text_to_store(&root, 0, steps)?;
        if new != old {
            txn.set_json(&self.key, &new)?;
        }
        Ok(result)
    }

    /// Changes each value that is selected. `change` has no result for one of another type than it works on.
    pub fn change_each<T>(
        &self,
        txn: &mut Txn<'_>,
        change: impl Fn(Slot<'_, '_, '_>) -> Result<Option<T>>,
    ) -> Result<Vec<Option<T>>> {
        self.edit(txn, |mut root, path| {
            let places = root.places(path)?;
            let mut results: Vec<_> = places.iter().map(|_| None).collect();
            root.update(&places, &mut |number, slot| change(slot).map(|it| results[number] = it))?;
            Ok(results)
        })
    }

    /// All results of [`Target::change_each`], or the last one for a legacy path.
    pub fn reply(&self, results: Vec<Option<Reply>>, expected: &str) -> Result<Reply> {
        if self.is_legacy() {
            return Ok(self.last(results, expected)?);
        }
        Ok(Reply::Array(results.into_iter().map(|it| it.unwrap_or(Reply::Null)).collect()))
    }

    /// The last result, or the error that nothing selected was what is `expected`.
    pub fn last<T>(&self, results: Vec<Option<T>>, expected: &str) -> Result<T, ReplyError> {
        let last = results.into_iter().flatten().next_back();
        last.ok_or_else(|| refuse(format!("{} or not {expected}", no_path(&self.path))))
    }
}
