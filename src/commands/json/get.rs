//! JSON.GET and JSON.MGET.

use bytes::Bytes;
use indexmap::IndexMap;
use resp::{Reply, ReplyError};
use storage::json::Node;
use storage::{Steps, View};

use super::cost::{allocated, temporarily};
use super::document::{ROOT, no_path};
use super::item::Item;
use super::path::{Path, is_legacy, is_root};
use super::print::{Layout, Printer};
use super::value::Value;
use crate::{Args, Error, Parse, Read, Result};

/// JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]
pub(super) struct Get {
    key: Bytes,
    layout: Layout,
    paths: Vec<Bytes>,
}

impl Parse for Get {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (key, mut layout, mut paths) = (args.bytes()?, Layout::default(), Vec::new());
        while !args.is_empty() {
            if args.keyword("INDENT") {
                layout.indent = args.bytes()?;
            } else if args.keyword("NEWLINE") {
                layout.newline = args.bytes()?;
            } else if args.keyword("SPACE") {
                layout.space = args.bytes()?;
            } else if !args.keyword("NOESCAPE") {
                paths.push(args.bytes()?);
            }
        }
        Ok(Self { key, layout, paths })
    }
}

impl Read for Get {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let Some(root) = view.json(&self.key)? else { return Ok(Reply::Null) };
        let steps = view.steps();
        if self.paths.len() > 1 {
            let by_path = Item::with(&root, view, |root| self.by_path(root, steps))?;
            return self.layout.print(&by_path, steps).map(Reply::Bulk);
        }
        let path = self.paths.first().cloned().unwrap_or(ROOT);
        Ok(Reply::Bulk(extract(view, root, &path, &self.layout)?.ok_or_else(|| no_path(&path))?))
    }
}

impl Get {
    /// An object with a member for each path.
    fn by_path(&self, root: Item<'_>, steps: &Steps) -> Result<Value> {
        let are_legacy = self.paths.iter().all(|path| is_legacy(path));
        let mut members = Box::new(IndexMap::new());
        for path in &self.paths {
            let printer = Printer::new(&self.layout, steps, 1);
            let value =
                selected(root, path, are_legacy, printer, steps)?.ok_or_else(|| no_path(path))?;
            members.insert(String::from_utf8_lossy(path).into_owned(), value);
        }
        Ok(Value::Object(members))
    }
}

/// JSON.MGET key [key ...] path
pub(super) struct MGet {
    keys: Vec<Bytes>,
    path: Bytes,
}

impl Parse for MGet {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.take(args.len().saturating_sub(1))?, path: args.bytes()? })
    }
}

impl Read for MGet {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let get = |key: &Bytes| match view.json(key).map_err(Error::from) {
            Ok(Some(root)) => extract(view, root, &self.path, &Layout::default()),
            Ok(None) | Err(Error::Reply(ReplyError::WrongType)) => Ok(None),
            Err(error) => Err(error),
        };
        let keep = |text: Option<Bytes>| {
            view.steps().reserve(text.as_ref().map_or(0, |text| text.len() as u64))?;
            Ok(Reply::bulk_or_null(text))
        };
        let replies =
            self.keys.iter().map(|key| temporarily(view.steps(), || get(key), Ok).and_then(keep));
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

/// The text of what one path selects. All of a document is answered as it is stored.
fn extract(view: &View<'_>, root: Node, path: &[u8], layout: &Layout) -> Result<Option<Bytes>> {
    let steps = view.steps();
    if let Node::Text(text) = &root
        && is_root(path)
        && *layout == Layout::default()
    {
        allocated(steps, text.len() as u64)?;
        return Ok(Some(if is_legacy(path) {
            text.clone()
        } else {
            [b"[", &text[..], b"]"].concat().into()
        }));
    }
    let printer = Printer::new(layout, steps, 0);
    let value =
        Item::with(&root, view, |root| selected(root, path, is_legacy(path), printer, steps))?;
    value.map(|value| layout.print(&value, steps)).transpose()
}

/// An array of all that is selected, or the first value alone. From feature level 5, values are printed as they are
/// found instead of being copied.
fn selected(
    root: Item<'_>,
    path: &[u8],
    only_first: bool,
    mut printer: Printer<'_>,
    steps: &Steps,
) -> Result<Option<Value>> {
    let path = Path::parse(path, steps)?;
    if !steps.is_calibrated() {
        return copied(root, &path, only_first, steps);
    }
    let mut count = 0;
    if !only_first {
        printer.open(b'[');
    }
    path.select(root, steps, |item| {
        count += 1;
        match only_first {
            true if count > 1 => Ok(()),
            true => printer.item(item),
            false => printer.separate(count - 1).and_then(|()| printer.item(item)),
        }
    })?;
    if !only_first {
        printer.close(b']', count)?;
    }
    let text = printer.finish();
    Ok((!text.is_empty()).then(|| Value::Printed { text: text.into(), depth: 0 }))
}

fn copied(root: Item<'_>, path: &Path, only_first: bool, steps: &Steps) -> Result<Option<Value>> {
    let mut values = Vec::new();
    path.select(root, steps, |item| {
        if !only_first || values.is_empty() {
            values.push(item.load(steps)?.copy(steps)?);
        }
        Ok(())
    })?;
    Ok(if only_first { values.pop() } else { Some(Value::Array(values)) })
}
