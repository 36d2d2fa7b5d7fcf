//! JSON.SET, JSON.MSET and JSON.MERGE.

use bytes::Bytes;
use indexmap::IndexMap;
use resp::{Reply, ReplyError};
use storage::Txn;
use storage::json::{BranchMut, Node, Shape, is_large};

use super::compact::parse_opaque;
use super::delete::remove_children;
use super::document::{Target, small_text, text_to_store};
use super::parse::parse;
use super::path::{Path, Segment, Selector, is_root};
use super::print::{print, quote};
use super::slot::{Slot, child_text};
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

enum Outcome {
    NotSet,
    /// The new text of the document, which the caller stores.
    Text(Bytes),
    /// A large document was changed in place.
    Stored,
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
        let old = txn.view().json(&self.target.key)?;
        match self.apply_to(old, txn)? {
            Outcome::NotSet => return Ok(Reply::Null),
            Outcome::Text(new) => txn.set_json(&self.target.key, &new)?,
            Outcome::Stored => {}
        }
        Ok(Reply::OK)
    }
}

impl Set {
    fn with_mode(args: &mut Args<'_>, mode: Mode) -> Result<Self, ReplyError> {
        Ok(Self { target: Target::parse(args)?, json: args.bytes()?, mode })
    }

    fn apply_to(&self, old: Option<Node>, txn: &mut Txn<'_>) -> Result<Outcome> {
        let (steps, is_root) = (txn.steps(), is_root(&self.target.path));
        let read = if self.mode == Mode::Merge && old.is_some() { parse } else { parse_opaque };
        let value = read(&self.json, steps)?;
        let old = match (old, self.mode) {
            (None, Mode::IfPresent) => return Ok(Outcome::NotSet),
            (None, _) | (_, Mode::Always | Mode::IfPresent) if is_root => {
                return print(&value, steps).map(Outcome::Text);
            }
            (None, _) => return Err(refuse("ERR new objects must be created at the root").into()),
            (Some(old), _) => old,
        };
        if let Some(old) = small_text(&old, steps) {
            let mut root = parse(old, steps)?;
            if !self.put(Slot::Value(&mut root, steps), value)? {
                return Ok(Outcome::NotSet);
            }
            return text_to_store(&root, 0, steps).map(Outcome::Text);
        }
        txn.edit_json(&self.target.key, &old, |root| {
            if !self.put(Slot::Branch(root), value)? {
                return Ok(Outcome::NotSet);
            }
            root.touch();
            Ok(Outcome::Stored)
        })
    }

    fn put(&self, mut root: Slot<'_, '_, '_>, value: Value) -> Result<bool> {
        let path = Path::parse(&self.target.path, root.steps())?;
        let places = root.outermost(&path)?;
        if places.is_empty() {
            return Ok(self.mode != Mode::IfPresent && add_member(root, path, value)?);
        }
        if self.mode == Mode::IfMissing {
            return Ok(false);
        }
        root.update(&places, &mut |_, slot| {
            let value = value.copy(slot.steps())?;
            if self.mode == Mode::Merge { merge_into(slot, value) } else { slot.set(value) }
        })?;
        Ok(true)
    }
}

/// Adds the member that a path ends with, if the rest of it leads to an object.
fn add_member(mut root: Slot<'_, '_, '_>, mut path: Path, value: Value) -> Result<bool> {
    if path.0.iter().any(|segment| segment.singular().is_none()) {
        return Err(refuse("ERR wrong static path").into());
    }
    let last = path.0.pop();
    let Some(Selector::Name(name)) = last.as_ref().and_then(Segment::singular) else {
        return Err(refuse("ERR array index out of range").into());
    };
    let (parent, mut value, mut is_added) = (root.outermost(&path)?, Some(value), false);
    root.update(&parent, &mut |_, parent| {
        match (parent, value.take()) {
            (Slot::Value(Value::Object(members), _), Some(value)) => {
                members.insert(name.clone(), value);
            }
            (Slot::Branch(open), Some(value)) if open.branch().shape() == Shape::Object => {
                open.add_member(&quote(name), &child_text(open, &value)?)?;
            }
            _ => return Ok(()),
        }
        is_added = true;
        Ok(())
    })?;
    Ok(is_added)
}

fn merge_into(target: Slot<'_, '_, '_>, patch: Value) -> Result<()> {
    match (target, patch) {
        (Slot::Value(value, _), patch) => {
            merge(value, patch);
            Ok(())
        }
        (Slot::Branch(open), Value::Object(patch)) if open.branch().shape() == Shape::Object => {
            merge_members(open, *patch)
        }
        (target, patch) => target.set(merged_into_null(patch)),
    }
}

/// Reads only the members that the patch names.
fn merge_members(open: &mut BranchMut<'_, '_>, patch: IndexMap<String, Value>) -> Result<()> {
    let (mut removed, mut places, mut patches) = (Vec::new(), Vec::new(), Vec::new());
    for (name, value) in patch {
        let name = quote(&name);
        let position = open.branch().position(&open.view(), &name)?;
        match (position, value) {
            (position, Value::Null) => removed.extend(position),
            (Some(at), value) => {
                places.push([at]);
                patches.push(value);
            }
            (None, value) => {
                open.add_member(&name, &child_text(open, &merged_into_null(value))?)?
            }
        }
    }
    let mut object = Slot::Branch(open);
    object.update(&places, &mut |number, member| {
        merge_into(member, std::mem::replace(&mut patches[number], Value::Null))
    })?;
    removed.sort_unstable();
    remove_children(object, &removed)
}

fn merged_into_null(patch: Value) -> Value {
    let mut value = Value::Null;
    merge(&mut value, patch);
    value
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
        // Within MULTI or a script, an error rolls nothing back by itself.
        let rolls_back = txn.steps().is_calibrated();
        txn.keep_if(|result: &Result<()>| result.is_ok() || !rolls_back, |txn| self.set_all(txn))
            .map(|()| Reply::OK)
    }
}

impl MSet {
    /// Small documents are stored once, at the end.
    fn set_all(&self, txn: &mut Txn<'_>) -> Result<()> {
        let mut texts = IndexMap::<_, Bytes>::new();
        for set in &self.0 {
            let (key, mark) = (&set.target.key, txn.steps().held());
            let old = match texts.get(key) {
                Some(text) => Some(Node::Text(text.clone())),
                None => txn.view().json(key)?,
            };
            let outcome = set.apply_to(old, txn)?;
            txn.steps().release_to(mark);
            let Outcome::Text(new) = outcome else { continue };
            let size = new.len() as u64;
            txn.steps().reserve(size)?;
            let replaced = if is_large(size, txn.steps()) {
                txn.set_json(key, &new)?;
                txn.steps().release(size);
                texts.swap_remove(key)
            } else {
                texts.insert(key, new)
            };
            txn.steps().release(replaced.map_or(0, |text| text.len() as u64));
        }
        Ok(texts.iter().try_for_each(|(key, text)| txn.set_json(key, text))?)
    }
}
