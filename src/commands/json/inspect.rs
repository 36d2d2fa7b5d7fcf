//! Questions about values: JSON.TYPE, JSON.STRLEN, JSON.ARRLEN, JSON.ARRINDEX, JSON.OBJLEN, JSON.OBJKEYS,
//! JSON.RESP and JSON.DEBUG MEMORY.
//!
//! They differ in what they answer where a key or a path is missing, as they do in RedisJSON.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::json::Shape;
use storage::{Steps, View};

use super::cost::{allocated, temporarily};
use super::document::{Target, no_key, no_path, wrong_type};
use super::item::{Children, Item};
use super::parse::parse;
use super::path::Path;
use super::print::print;
use super::select::clamped;
use super::value::Value;
use crate::{Args, Parse, Read, Result};

/// The memory of one answer.
const REPLY_BYTES: u64 = 64;

/// What is asked of each selected value.
pub(super) trait Question {
    /// The type of the values that have an answer.
    const EXPECTS: &str = "anything";
    /// Whether a legacy path that selects nothing is answered with null, and not with an error.
    const PATH_MAY_BE_MISSING: bool = false;

    /// `None` for a value of another type.
    fn answer(&self, item: Item<'_>, steps: &Steps) -> Result<Option<Reply>>;

    /// The reply where there is no document.
    fn without_key(target: &Target) -> Result<Reply, ReplyError> {
        if target.is_legacy() { Ok(Reply::Null) } else { Err(no_key()) }
    }

    /// The last touch to any reply.
    fn finish(reply: Reply) -> Reply {
        reply
    }
}

/// A command that takes `key [path]` and asks this.
pub(super) struct Ask<Q>(Target, Q);

impl<Q: Default> Parse for Ask<Q> {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self(Target::parse(args)?, Q::default()))
    }
}

impl<Q: Question + Default> Read for Ask<Q> {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        ask(view, &self.0, &self.1).map(Q::finish)
    }
}

/// The answers of all selected values, or of the first one for a legacy path.
fn ask<Q: Question>(view: &View<'_>, target: &Target, question: &Q) -> Result<Reply> {
    let Some(root) = view.json(&target.key)? else { return Ok(Q::without_key(target)?) };
    let (steps, is_legacy, mut answers) = (view.steps(), target.is_legacy(), Vec::new());
    let path = Path::parse(&target.path, steps)?;
    let answer = |item: Item<'_>| {
        if !is_legacy {
            steps.reserve(REPLY_BYTES)?;
            answers.push(question.answer(item, steps)?.unwrap_or(Reply::Null));
        } else if answers.is_empty() {
            answers
                .push(question.answer(item, steps)?.ok_or_else(|| wrong_type(Q::EXPECTS, item))?);
        }
        Ok(())
    };
    Item::with(&root, view, |root| path.select(root, steps, answer))?;
    if !is_legacy {
        return Ok(Reply::Array(answers));
    }
    match answers.pop() {
        Some(answer) => Ok(answer),
        None if Q::PATH_MAY_BE_MISSING => Ok(Reply::Null),
        None => Err(no_path(&target.path).into()),
    }
}

/// JSON.TYPE key [path]
#[derive(Default)]
pub(super) struct Type;

impl Question for Type {
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, item: Item<'_>, _: &Steps) -> Result<Option<Reply>> {
        Ok(Some(Reply::bulk(item.type_name())))
    }

    fn without_key(_: &Target) -> Result<Reply, ReplyError> {
        Ok(Reply::Null)
    }

    fn finish(reply: Reply) -> Reply {
        Reply::by_protocol(reply.clone(), Reply::Array(vec![reply]))
    }
}

/// JSON.STRLEN key [path]
#[derive(Default)]
pub(super) struct StrLen;

impl Question for StrLen {
    const EXPECTS: &str = "string";

    fn answer(&self, item: Item<'_>, _: &Steps) -> Result<Option<Reply>> {
        Ok(item.length_as(Shape::String).map(Reply::count))
    }
}

/// JSON.ARRLEN key [path]
#[derive(Default)]
pub(super) struct ArrLen;

impl Question for ArrLen {
    const EXPECTS: &str = "array";

    fn answer(&self, item: Item<'_>, _: &Steps) -> Result<Option<Reply>> {
        Ok(item.length_as(Shape::Array).map(Reply::count))
    }
}

/// JSON.OBJLEN key [path]
#[derive(Default)]
pub(super) struct ObjLen;

impl Question for ObjLen {
    const EXPECTS: &str = "object";
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, item: Item<'_>, _: &Steps) -> Result<Option<Reply>> {
        Ok(item.length_as(Shape::Object).map(Reply::count))
    }
}

/// JSON.OBJKEYS key [path]
#[derive(Default)]
pub(super) struct ObjKeys;

impl Question for ObjKeys {
    const EXPECTS: &str = "object";
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, item: Item<'_>, steps: &Steps) -> Result<Option<Reply>> {
        match item {
            Item::Value(value @ Value::Object(members)) => {
                allocated(steps, value.cost())?;
                Ok(Some(Reply::Array(members.keys().cloned().map(Reply::bulk).collect())))
            }
            Item::Branch(branch, view) if branch.shape() == Shape::Object => {
                let (mut children, mut names) = (Children::all(branch), Vec::new());
                while let Some((_, child)) = children.next(view)? {
                    names.push(to_resp(&parse(&child.name, steps)?));
                }
                Ok(Some(Reply::Array(names)))
            }
            _ => Ok(None),
        }
    }
}

/// JSON.DEBUG MEMORY key [path]
#[derive(Default)]
pub(super) struct Memory;

impl Question for Memory {
    fn answer(&self, item: Item<'_>, steps: &Steps) -> Result<Option<Reply>> {
        Ok(Some(match item {
            Item::Value(value) => {
                Reply::count(temporarily(steps, || print(value, steps), Ok)?.len())
            }
            Item::Branch(branch, _) => Reply::count(branch.size()),
        }))
    }

    fn without_key(target: &Target) -> Result<Reply, ReplyError> {
        Ok(if target.is_legacy() { Reply::Integer(0) } else { Reply::EMPTY_ARRAY })
    }
}

/// JSON.RESP key [path]
#[derive(Default)]
pub(super) struct Resp;

impl Question for Resp {
    fn answer(&self, item: Item<'_>, steps: &Steps) -> Result<Option<Reply>> {
        let convert =
            |value: Cow<'_, Value>| allocated(steps, value.cost()).map(|()| Some(to_resp(&value)));
        temporarily(steps, || item.load(steps), convert)
    }

    fn without_key(_: &Target) -> Result<Reply, ReplyError> {
        Ok(Reply::Null)
    }
}

pub(super) fn to_resp(value: &Value) -> Reply {
    let opened = |bracket: &'static str| std::iter::once(Reply::simple(bracket));
    let member = |(name, value): (&String, &Value)| [Reply::bulk(name.clone()), to_resp(value)];
    match value {
        Value::Null => Reply::Null,
        Value::Bool(flag) => Reply::simple(flag.to_string()),
        Value::Integer(it) => i64::try_from(*it).map_or(Reply::Double(*it as f64), Reply::Integer),
        Value::Double(double) => Reply::Double(*double),
        Value::String(text) => Reply::bulk(text.clone()),
        Value::Printed { text, .. } => Reply::Bulk(Bytes::clone(text)),
        Value::Array(all) => Reply::Array(opened("[").chain(all.iter().map(to_resp)).collect()),
        Value::Object(all) => {
            Reply::Array(opened("{").chain(all.iter().flat_map(member)).collect())
        }
    }
}

/// JSON.ARRINDEX key path json [start [stop]]
pub(super) struct ArrIndex {
    target: Target,
    json: Bytes,
    start: i64,
    /// Not included; 0 is the end.
    stop: i64,
}

impl Parse for ArrIndex {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (target, json) = (Target::parse(args)?, args.bytes()?);
        let mut index = || if args.is_empty() { Ok(0) } else { args.integer() };
        Ok(Self { target, json, start: index()?, stop: index()? })
    }
}

impl Read for ArrIndex {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let wanted = parse(&self.json, view.steps())?;
        let stop = if self.stop == 0 { i64::MAX } else { self.stop };
        ask(view, &self.target, &IndexOf { wanted, start: self.start, stop })
    }
}

struct IndexOf {
    wanted: Value,
    start: i64,
    stop: i64,
}

impl IndexOf {
    fn find(
        &self,
        array: Item<'_>,
        mut range: Range<usize>,
        steps: &Steps,
    ) -> Result<Option<usize>> {
        let (mut children, view) = match array {
            Item::Value(value) => {
                steps.spend(value.cost())?;
                return Ok(range.find(|at| value.child(*at) == Some(&self.wanted)));
            }
            Item::Branch(branch, view) => (Children::new(branch, range, 1), view),
        };
        let is_wanted = |item: Item<'_>| {
            Ok(item.outline() == Item::Value(&self.wanted).outline()
                && *temporarily(steps, || item.load(steps), Ok)? == self.wanted)
        };
        while let Some((at, child)) = children.next(view)? {
            if Item::with(&child.node, view, is_wanted)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}

impl Question for IndexOf {
    const EXPECTS: &str = "array";

    fn answer(&self, item: Item<'_>, steps: &Steps) -> Result<Option<Reply>> {
        let Some(len) = item.length_as(Shape::Array) else { return Ok(None) };
        // A start beyond the end is the last element.
        let start = clamped(self.start, len).min(len.saturating_sub(1));
        let found = self.find(item, start..clamped(self.stop, len), steps)?;
        Ok(Some(found.map_or(Reply::Integer(-1), Reply::count)))
    }

    fn without_key(target: &Target) -> Result<Reply, ReplyError> {
        Err(no_path(&target.path))
    }
}
