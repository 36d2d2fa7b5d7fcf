//! JSON.DEL, which is also called JSON.FORGET, and JSON.CLEAR.

use std::collections::BTreeMap;

use resp::{Reply, ReplyError};
use storage::{Kind, Txn};

use super::document::Target;
use super::path::is_root;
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
        if txn.view().blob(key, Kind::Json)?.is_none() || is_root(path) {
            return Ok(Reply::Integer(txn.delete(key)?.into()));
        }
        self.0.edit(txn, |root, path, meter| {
            let places = path.outermost(root, meter)?;
            remove(root, &places);
            Ok(Reply::count(places.len()))
        })
    }
}

/// Goes once through each parent, and through inner ones before they move. The places are in order.
fn remove(root: &mut Value, places: &[Place]) {
    let mut by_parent = BTreeMap::<_, Vec<_>>::new();
    for (at, parent) in places.iter().filter_map(|place| place.split_last()) {
        by_parent.entry(parent).or_default().push(*at);
    }
    for (parent, removed) in by_parent.into_iter().rev() {
        let mut positions = 0..;
        let mut next_stays =
            || positions.next().is_some_and(|at| removed.binary_search(&at).is_err());
        match root.at_mut(parent) {
            Some(Value::Array(elements)) => elements.retain(|_| next_stays()),
            Some(Value::Object(members)) => members.retain(|_, _| next_stays()),
            _ => {}
        }
    }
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
        self.0.edit(txn, |root, path, meter| {
            let places = path.outermost(root, meter)?;
            let cleared = places.iter().filter(|place| root.at_mut(place).is_some_and(clear));
            Ok(Reply::count(cleared.count()))
        })
    }
}

/// Whether there was something to clear.
fn clear(value: &mut Value) -> bool {
    match value {
        Value::Array(elements) if !elements.is_empty() => elements.clear(),
        Value::Object(members) if !members.is_empty() => members.clear(),
        _ if value.as_double().is_some_and(|number| number != 0.0) => *value = Value::Integer(0),
        _ => return false,
    }
    true
}
