//! A value that a command changes, which is either in memory or a branch in the store.
//!
//! Within a branch, only the children on the way to a selected place are read and written.

use std::cmp::Reverse;

use bytes::Bytes;
use storage::Steps;
use storage::json::{BranchMut, Node};

use super::cost::temporarily;
use super::document::text_to_store;
use super::item::Item;
use super::parse::parse;
use super::path::Path;
use super::value::{Place, Value};
use crate::Result;

/// Changed children are written in batches of this many, so that a page is not rewritten for each.
pub const BATCH: usize = 256;

pub enum Slot<'a, 't, 's> {
    Value(&'a mut Value, &'a Steps),
    Branch(&'a mut BranchMut<'t, 's>),
}

/// Changes the value at the place with the given number.
type Change<'c> = &'c mut dyn FnMut(usize, Slot<'_, '_, '_>) -> Result<()>;

/// The number of a place, and the part of it that is still to be followed.
type Route<'p> = (usize, &'p [usize]);

impl Slot<'_, '_, '_> {
    pub fn steps(&self) -> &Steps {
        match self {
            Self::Value(_, steps) => steps,
            Self::Branch(branch) => branch.steps(),
        }
    }

    pub fn read<T>(&self, read: impl FnOnce(Item<'_>) -> T) -> T {
        match self {
            Self::Value(value, _) => read(Item::Value(value)),
            Self::Branch(open) => read(Item::Branch(open.branch(), &open.view())),
        }
    }

    /// The places that a path selects, in its order.
    pub fn places(&self, path: &Path) -> Result<Vec<Place>> {
        self.read(|root| path.places(root, self.steps()))
    }

    /// The selected places that are not within another one, sorted and without duplicates.
    pub fn outermost(&self, path: &Path) -> Result<Vec<Place>> {
        let mut places = self.places(path)?;
        places.sort();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(places)
    }

    /// Replaces the value.
    pub fn set(self, new: Value) -> Result<()> {
        match self {
            Self::Value(value, _) => *value = new,
            Self::Branch(open) => open.replace(text_to_store(&new, open.depth(), open.steps())?),
        }
        Ok(())
    }

    /// Calls `change` for each place. Inner places come first, because changing an array moves its elements.
    pub fn update(&mut self, places: &[impl AsRef<[usize]>], change: Change<'_>) -> Result<()> {
        let mut routes: Vec<Route<'_>> = places.iter().map(AsRef::as_ref).enumerate().collect();
        match self {
            Self::Value(value, steps) => update_value(value, steps, &mut routes, change),
            Self::Branch(open) => {
                routes.sort_by_key(|(_, place)| *place);
                update_branch(open, &mut routes, change)
            }
        }
    }
}

/// The text of a new child of a branch.
pub fn child_text(parent: &BranchMut<'_, '_>, value: &Value) -> Result<Bytes> {
    text_to_store(value, parent.depth() + 1, parent.steps())
}

fn update_value(
    root: &mut Value,
    steps: &Steps,
    routes: &mut [Route<'_>],
    change: Change<'_>,
) -> Result<()> {
    routes.sort_by_key(|(_, place)| Reverse(place.len()));
    for (number, place) in routes {
        if let Some(value) = root.at_mut(place) {
            change(*number, Slot::Value(value, steps))?;
        }
    }
    Ok(())
}

/// The routes are sorted by place.
fn update_branch(
    open: &mut BranchMut<'_, '_>,
    routes: &mut [Route<'_>],
    change: Change<'_>,
) -> Result<()> {
    let (own, inner) = routes.split_at_mut(routes.partition_point(|(_, place)| place.is_empty()));
    let mut changed = Vec::new();
    for routes in inner.chunk_by_mut(|(_, one), (_, other)| one[0] == other[0]) {
        let at = routes[0].1[0];
        routes.iter_mut().for_each(|(_, place)| *place = &place[1..]);
        changed.extend(update_child(open, at, routes, change)?.map(|new| (at, Some(new))));
        if changed.len() == BATCH {
            open.set_children(&std::mem::take(&mut changed))?;
        }
    }
    open.set_children(&changed)?;
    own.iter().try_for_each(|(number, _)| change(*number, Slot::Branch(open)))
}

/// Returns the new value of the child, if it has changed.
fn update_child(
    open: &mut BranchMut<'_, '_>,
    at: usize,
    routes: &mut [Route<'_>],
    change: Change<'_>,
) -> Result<Option<Node>> {
    let child = open.branch().child(&open.view(), at)?;
    match child.node {
        Node::Branch(branch) => {
            let mut child = open.open(branch);
            update_branch(&mut child, routes, change)?;
            Ok(child.finish())
        }
        Node::Text(old) => {
            let steps = open.steps();
            let edit = || {
                let mut value = parse(&old, steps)?;
                update_value(&mut value, steps, routes, change)?;
                child_text(open, &value)
            };
            temporarily(steps, edit, |new| {
                // This covers the pending text if it grew, and a reply with what was removed.
                steps.reserve(new.len().abs_diff(old.len()) as u64)?;
                Ok((new != old).then_some(Node::Text(new)))
            })
        }
    }
}
