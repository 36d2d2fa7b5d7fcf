//! JSON.GET and JSON.MGET.

use bytes::Bytes;
use indexmap::IndexMap;
use resp::{Reply, ReplyError};
use storage::{Steps, View};

use super::document::{ROOT, load, no_path};
use super::parse::parse;
use super::path::{Path, is_legacy, is_root};
use super::print::Layout;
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
        let Some(text) = load(view, &self.key)? else { return Ok(Reply::Null) };
        let steps = view.steps();
        if self.paths.len() > 1 {
            let by_path = self.by_path(&parse(&text, steps)?, steps)?;
            return self.layout.print(&by_path, steps).map(Reply::Bulk);
        }
        let path = self.paths.first().cloned().unwrap_or(ROOT);
        Ok(Reply::Bulk(extract(text, &path, &self.layout, steps)?.ok_or_else(|| no_path(&path))?))
    }
}

impl Get {
    /// An object with a member for each path.
    fn by_path(&self, root: &Value, steps: &Steps) -> Result<Value> {
        let are_legacy = self.paths.iter().all(|path| is_legacy(path));
        let mut members = Box::new(IndexMap::new());
        for path in &self.paths {
            let value = selected(root, path, are_legacy, steps)?.ok_or_else(|| no_path(path))?;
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
        let steps = view.steps();
        let get = |key: &Bytes| match load(view, key) {
            Ok(Some(text)) => extract(text, &self.path, &Layout::default(), steps),
            Err(Error::Reply(ReplyError::WrongType)) => Ok(None),
            other => other,
        };
        let replies = self.keys.iter().map(|key| get(key).map(Reply::bulk_or_null));
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

/// The text of what one path selects. All of a document is answered as it is stored.
fn extract(text: Bytes, path: &[u8], layout: &Layout, steps: &Steps) -> Result<Option<Bytes>> {
    if is_root(path) && *layout == Layout::default() {
        steps.spend(text.len() as u64)?;
        return Ok(Some(if is_legacy(path) {
            text
        } else {
            [b"[", &text[..], b"]"].concat().into()
        }));
    }
    let value = selected(&parse(&text, steps)?, path, is_legacy(path), steps)?;
    value.map(|value| layout.print(&value, steps)).transpose()
}

/// An array of all that is selected, or the first value alone.
fn selected(root: &Value, path: &[u8], only_first: bool, steps: &Steps) -> Result<Option<Value>> {
    let nodes = Path::parse(path, steps)?.select(root, steps)?;
    let mut values = nodes.iter().map(|node| node.value.copy(steps));
    if only_first {
        return values.next().transpose();
    }
    Ok(Some(Value::Array(values.collect::<Result<_>>()?)))
}
