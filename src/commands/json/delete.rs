//! JSON.DEL, which is also called JSON.FORGET, and JSON.CLEAR.

use std::collections::BTreeMap;

use resp::{Reply, ReplyError};
use storage::Txn;
use storage::json::Shape;

use super::document::Target;
use super::item::Item;
use super::path::is_root;
use super::slot::{BATCH, Slot};
use super::value::{Place, Value};
use crate::{Args, Parse, Result, Write};

/// JSON.DEL key [path]
pub(super) struct Del(Target);

impl Parse for Del {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Target::parse(args).map(Self)
    }
}

impl Write for Del {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        let Target { key, path } = &self.0;
        if !txn.view().has_json(key)? || is_root(path) {
            return Ok(Reply::Integer(txn.delete(key)?.into()));
        }
        self.0.edit(txn, |mut root, path| {
            let places = root.outermost(path)?;
            remove(&mut root, &places)?;
            Ok(Reply::count(places.len()))
        })
    }
}

/// Goes once through each parent, and through inner ones before they move. The places are in order.
fn remove(root: &mut Slot<'_, '_, '_>, places: &[Place]) -> Result<()> {
    let mut by_parent = BTreeMap::<_, Vec<_>>::new();
    for (at, parent) in places.iter().filter_map(|place| place.split_last()) {
        by_parent.entry(parent).or_default().push(*at);
    }
    let (parents, removed): (Vec<_>, Vec<_>) = by_parent.into_iter().unzip();
    root.update(&parents, &mut |number, parent| remove_children(parent, &removed[number]))
}

/// The positions are ascending.
pub(super) fn remove_children(parent: Slot<'_, '_, '_>, removed: &[usize]) -> Result<()> {
    let mut positions = 0..;
    let mut next_stays = || positions.next().is_some_and(|at| removed.binary_search(&at).is_err());
    match parent {
        Slot::Value(Value::Array(elements), _) => elements.retain(|_| next_stays()),
        Slot::Value(Value::Object(members), _) => members.retain(|_, _| next_stays()),
        Slot::Value(..) => {}
        Slot::Branch(open) => {
            for batch in removed.rchunks(BATCH) {
                open.set_children(&Vec::from_iter(batch.iter().map(|at| (*at, None))))?;
            }
        }
    }
    Ok(())
}

/// JSON.CLEAR key [path]
pub(super) struct Clear(Target);

impl Parse for Clear {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Target::parse(args).map(Self)
    }
}

impl Write for Clear {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        self.0.edit(txn, |mut root, path| {
            let places = root.outermost(path)?;
            let mut count = 0_usize;
            root.update(&places, &mut |_, slot| {
                let Some(empty) = slot.read(cleared) else { return Ok(()) };
                count += 1;
                slot.set(empty)
            })?;
            Ok(Reply::count(count))
        })
    }
}

/// The new value, if there is something to clear.
fn cleared(item: Item<'_>) -> Option<Value> {
    match (item.outline(), item) {
        (Some((Shape::Array, 1..)), _) => Some(Value::Array(Vec::new())),
        (Some((Shape::Object, 1..)), _) => Some(Value::Object(Box::default())),
        (_, Item::Value(value)) if value.as_double()? != 0.0 => Some(Value::Integer(0)),
        _ => None,
    }
}
