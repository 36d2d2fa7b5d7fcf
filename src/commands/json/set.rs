//! JSON.SET, JSON.MSET and JSON.MERGE.

use bytes::Bytes;
use indexmap::IndexMap;
use resp::{Reply, ReplyError};
use storage::{Kind, Steps, Txn};

use super::document::{Target, load, text_to_store};
use super::parse::parse;
use super::path::{Path, Segment, Selector, is_root};
use super::print::print;
use super::value::Value;
use crate::errors::refuse;
use crate::{Args, Parse, Result, Write};

/// JSON.SET key path json [NX | XX]
pub(super) struct Set {
    target: Target,
    json: Bytes,
    mode: Mode,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Always,
    IfMissing,
    IfPresent,
    Merge,
}

impl Parse for Set {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let set = Self::with_mode(args, Mode::Always)?;
        Ok(match args.either("NX", "XX") {
            Some(true) => Self { mode: Mode::IfMissing, ..set },
            Some(false) => Self { mode: Mode::IfPresent, ..set },
            None => set,
        })
    }
}

impl Write for Set {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let old = load(&txn.view(), &self.target.key)?;
        let Some(new) = self.applied_to(old, txn.steps())? else {
            return Ok(Reply::Null);
        };
        txn.set_blob(&self.target.key, Kind::Json, &new)?;
        Ok(Reply::OK)
    }
}

impl Set {
    fn with_mode(args: &mut Args<'_>, mode: Mode) -> Result<Self, ReplyError> {
        Ok(Self { target: Target::parse(args)?, json: args.bytes()?, mode })
    }

    /// The new text of the document, if anything is set.
    fn applied_to(&self, old: Option<Bytes>, steps: &Steps) -> Result<Option<Bytes>> {
        let (value, is_root) = (parse(&self.json, steps)?, is_root(&self.target.path));
        match (old, self.mode) {
            (None, Mode::IfPresent) => Ok(None),
            (None, _) | (_, Mode::Always | Mode::IfPresent) if is_root => {
                print(&value, steps).map(Some)
            }
            (None, _) => Err(refuse("ERR new objects must be created at the root").into()),
            (Some(old), _) => {
                let mut root = parse(&old, steps)?;
                let is_set = self.put(&mut root, value, steps)?;
                is_set.then(|| text_to_store(&root, steps)).transpose()
            }
        }
    }

    fn put(&self, root: &mut Value, value: Value, steps: &Steps) -> Result<bool> {
        let path = Path::parse(&self.target.path, steps)?;
        let places = path.outermost(root, steps)?;
        if places.is_empty() {
            return Ok(self.mode != Mode::IfPresent && add_member(root, path, value, steps)?);
        }
        for place in places {
            match (root.at_mut(&place), self.mode) {
                (None, _) | (_, Mode::IfMissing) => return Ok(false),
                (Some(old), Mode::Merge) => merge(old, value.copy(steps)?),
                (Some(old), _) => *old = value.copy(steps)?,
            }
        }
        Ok(true)
    }
}

/// Adds the member that a path ends with, if the rest of it leads to an object.
fn add_member(root: &mut Value, mut path: Path, value: Value, steps: &Steps) -> Result<bool> {
    if path.0.iter().any(|segment| segment.singular().is_none()) {
        return Err(refuse("ERR wrong static path").into());
    }
    let last = path.0.pop();
    let Some(Selector::Name(name)) = last.as_ref().and_then(Segment::singular) else {
        return Err(refuse("ERR array index out of range").into());
    };
    let parent = path.outermost(root, steps)?.pop().and_then(|place| root.at_mut(&place));
    let Some(Value::Object(members)) = parent else { return Ok(false) };
    members.insert(name.clone(), value);
    Ok(true)
}

/// RFC 7396.
fn merge(target: &mut Value, patch: Value) {
    let Value::Object(patch) = patch else {
        *target = patch;
        return;
    };
    let mut members = match std::mem::replace(target, Value::Null) {
        Value::Object(members) => members,
        _ => Box::default(),
    };
    members.retain(|name, _| patch.get(name) != Some(&Value::Null));
    for (name, value) in patch.into_iter().filter(|(_, value)| *value != Value::Null) {
        merge(members.entry(name).or_insert(Value::Null), value);
    }
    *target = Value::Object(members);
}

/// JSON.MERGE key path json
pub(super) struct Merge(Set);

impl Parse for Merge {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Set::with_mode(args, Mode::Merge).map(Self)
    }
}

impl Write for Merge {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.apply(txn)
    }
}

/// JSON.MSET key path json [key path json ...]
pub(super) struct MSet(Vec<Set>);

impl Parse for MSet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        if !args.len().is_multiple_of(3) {
            return Err(ReplyError::arity(args.command().name));
        }
        let sets = (0..args.len() / 3).map(|_| Set::with_mode(args, Mode::Always));
        sets.collect::<Result<_, _>>().map(Self)
    }
}

impl Write for MSet {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        // Nothing is stored before all have succeeded: within MULTI an error takes nothing back.
        let (mut texts, steps) = (IndexMap::<_, Bytes>::new(), txn.steps());
        for set in &self.0 {
            let key = &set.target.key;
            let old = match texts.get(key) {
                Some(text) => Some(text.clone()),
                None => load(&txn.view(), key)?,
            };
            texts.extend(set.applied_to(old, steps)?.map(|new| (key, new)));
        }
        texts.iter().try_for_each(|(key, text)| txn.set_blob(key, Kind::Json, text))?;
        Ok(Reply::OK)
    }
}
