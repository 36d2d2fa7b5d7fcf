//! Documents under their keys, and what all commands do alike: load, select, change, store, answer.
//!
//! Invariants
//! * A document is stored after all of its changes have succeeded, so an error leaves it as it was.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Kind, Steps, Txn, View};

use super::parse::{parse, too_deep};
use super::path::{self, Path};
use super::print::print;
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
    dump: |view, key| Ok(load(view, key)?.map(Dumped::Buffer).into_iter().collect()),
    restore: |parts, steps| {
        let [Dumped::Buffer(text)] = parts else { return None };
        print(&parse(text, steps).ok()?, steps).ok()
    },
};

/// The text of a document.
pub fn load(view: &View<'_>, key: &[u8]) -> Result<Option<Bytes>> {
    Ok(view.whole_blob(key, Kind::Json)?)
}

/// The text that is stored for a document.
pub fn text_to_store(root: &Value, steps: &Steps) -> Result<Bytes> {
    if root.depth() > DEPTH_MAX { Err(too_deep().into()) } else { print(root, steps) }
}

pub fn no_key() -> ReplyError {
    refuse("ERR could not perform this operation on a key that doesn't exist")
}

pub fn no_path(path: &[u8]) -> ReplyError {
    let path = path::with_root(&path[..path.len().min(QUOTED_BYTES_MAX)]);
    refuse(format!("ERR Path '{}' does not exist", String::from_utf8_lossy(&path)))
}

pub fn wrong_type(expected: &str, found: &Value) -> ReplyError {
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
        edit: impl FnOnce(&mut Value, &Path, &Steps) -> Result<T>,
    ) -> Result<T> {
        let (old, steps) = (load(&txn.view(), &self.key)?.ok_or_else(no_key)?, txn.steps());
        let (path, mut root) = (Path::parse(&self.path, steps)?, parse(&old, steps)?);
        let result = edit(&mut root, &path, steps)?;
        let new = text_to_store(&root, steps)?;
        if new != old {
            txn.set_blob(&self.key, Kind::Json, &new)?;
        }
        Ok(result)
    }

    /// Changes each value that is selected. `change` has no result for one of another type than it works on.
    pub fn change_each<T>(
        &self,
        txn: &mut Txn<'_>,
        change: impl Fn(&mut Value, &Steps) -> Result<Option<T>>,
    ) -> Result<Vec<Option<T>>> {
        self.edit(txn, |root, path, steps| {
            let places = path.select(root, steps)?.into_iter().map(|node| node.place);
            let mut places: Vec<_> = places.enumerate().collect();
            let mut results: Vec<_> = places.iter().map(|_| None).collect();
            // The deepest first: a change of an array moves what is in it.
            places.sort_by_key(|(_, place)| std::cmp::Reverse(place.len()));
            for (number, place) in places {
                results[number] = root.at_mut(&place).map_or(Ok(None), |it| change(it, steps))?;
            }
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
