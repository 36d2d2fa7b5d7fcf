//! Effects of updates to large documents, which cost by the path.
//!
//! An update of one path of names and indexes is forwarded. Filters and arithmetic may give another result in
//! RedisJSON, so any other update becomes a `JSON.SET` of the value at the names and indexes that its path starts with.

use bytes::Bytes;
use storage::Steps;
use storage::json::is_large;

use super::cost::VALUE;
use super::get::extract;
use super::path::{Path, Segment, Selector, is_root};
use super::print::{Layout, quote};
use crate::Result;
use crate::effects::{Done, Effects};
use crate::export::Requests;

/// Adds the effects of an update. Returns `false`, without adding any, if the whole document must be sent.
pub(crate) fn by_path(done: &Done<'_>, out: &mut Effects) -> Result<bool> {
    let (steps, name, request) = (done.view.steps(), done.args.command().name, done.args.request());
    if !is_large(done.last().size, steps) {
        return Ok(false);
    }
    let (path, rest): (&[u8], &[Bytes]) = match (name, &request[2..]) {
        ("json.mset", _) => return each_triple(done, out),
        ("json.strappend", rest @ [_]) | (_, rest @ []) => (b"$", rest),
        (_, [path, rest @ ..]) => (path, rest),
    };
    if done.last().before.is_none() || (name == "json.set" && is_root(path)) {
        return Ok(false);
    }
    let (prefix, is_whole) = static_prefix(path, steps)?;
    if is_whole && !name.starts_with("json.num") {
        let name = name.to_ascii_uppercase();
        let words = [name.as_bytes(), done.key(), &prefix].into_iter();
        out.add(&Vec::from_iter(words.chain(rest.iter().map(|word| &word[..]))));
        return Ok(true);
    }
    let Some(root) = done.view.json(done.key())?.filter(|_| !is_root(&prefix)) else {
        return Ok(false);
    };
    // Without the `$`, the path is a legacy path, which returns the bare value.
    let value = extract(done.view, root, &prefix[1..], &Layout::default())?;
    Ok(value.map(|value| out.add(&[b"JSON.SET", done.key(), &prefix, &value])).is_some())
}

fn each_triple(done: &Done<'_>, out: &mut Effects) -> Result<bool> {
    let (steps, triples) = (done.view.steps(), done.args.request()[1..].as_chunks().0);
    steps.spend(triples.len() as u64 * VALUE / 10)?;
    let mut sets = Vec::new();
    for [_, path, json] in triples.iter().filter(|[key, _, _]| key == done.key()) {
        let (path, true) = static_prefix(path, steps)? else { return Ok(false) };
        sets.push((path, json));
    }
    sets.iter().for_each(|(path, json)| out.add(&[b"JSON.SET", done.key(), path, json]));
    Ok(true)
}

/// The names and indexes that a path starts with, in bracket notation, and whether they are the whole path.
fn static_prefix(path: &[u8], steps: &Steps) -> Result<(Vec<u8>, bool)> {
    let mut prefix = b"$".to_vec();
    for selector in Path::parse(path, steps)?.0.iter().map(Segment::singular) {
        let text = match selector {
            Some(Selector::Index(index)) => index.to_string().into_bytes(),
            // Paths in RedisJSON cannot escape control characters, and its versions unescape quotes differently.
            Some(Selector::Name(name)) if name.bytes().all(|byte| byte >= b' ' && byte != b'"') => {
                quote(name)
            }
            _ => return Ok((prefix, false)),
        };
        prefix.extend([b"[", &text[..], b"]"].concat());
    }
    Ok((prefix, true))
}
