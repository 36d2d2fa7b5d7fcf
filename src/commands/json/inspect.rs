//! Questions about values: JSON.TYPE, JSON.STRLEN, JSON.ARRLEN, JSON.ARRINDEX, JSON.OBJLEN, JSON.OBJKEYS,
//! JSON.RESP and JSON.DEBUG MEMORY.
//!
//! They differ in what they answer where a key or a path is missing, as they do in RedisJSON.

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{Steps, View};

use super::document::{Target, load, no_key, no_path, wrong_type};
use super::parse::parse;
use super::path::Path;
use super::print::print;
use super::select::clamped;
use super::value::Value;
use crate::{Args, Parse, Read, Result};

/// What is asked of each selected value.
pub(super) trait Question {
    /// The type of the values that have an answer.
    const EXPECTS: &str = "anything";
    /// Whether a legacy path that selects nothing is answered with null, and not with an error.
    const PATH_MAY_BE_MISSING: bool = false;

    /// `None` for a value of another type.
    fn answer(&self, value: &Value, steps: &Steps) -> Result<Option<Reply>>;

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
    let Some(text) = load(view, &target.key)? else { return Ok(Q::without_key(target)?) };
    let steps = view.steps();
    let (path, root) = (Path::parse(&target.path, steps)?, parse(&text, steps)?);
    let mut values = path.select(&root, steps)?.into_iter().map(|node| node.value);
    if !target.is_legacy() {
        let answers = values.map(|value| Ok(question.answer(value, steps)?.unwrap_or(Reply::Null)));
        return answers.collect::<Result<_>>().map(Reply::Array);
    }
    match values.next() {
        Some(it) => Ok(question.answer(it, steps)?.ok_or_else(|| wrong_type(Q::EXPECTS, it))?),
        None if Q::PATH_MAY_BE_MISSING => Ok(Reply::Null),
        None => Err(no_path(&target.path).into()),
    }
}

/// JSON.TYPE key [path]
#[derive(Default)]
pub(super) struct Type;

impl Question for Type {
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, value: &Value, _: &Steps) -> Result<Option<Reply>> {
        Ok(Some(Reply::bulk(value.type_name())))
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

    fn answer(&self, value: &Value, _: &Steps) -> Result<Option<Reply>> {
        let Value::String(text) = value else { return Ok(None) };
        Ok(Some(Reply::count(text.len())))
    }
}

/// JSON.ARRLEN key [path]
#[derive(Default)]
pub(super) struct ArrLen;

impl Question for ArrLen {
    const EXPECTS: &str = "array";

    fn answer(&self, value: &Value, _: &Steps) -> Result<Option<Reply>> {
        let Value::Array(elements) = value else { return Ok(None) };
        Ok(Some(Reply::count(elements.len())))
    }
}

/// JSON.OBJLEN key [path]
#[derive(Default)]
pub(super) struct ObjLen;

impl Question for ObjLen {
    const EXPECTS: &str = "object";
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, value: &Value, _: &Steps) -> Result<Option<Reply>> {
        let Value::Object(members) = value else { return Ok(None) };
        Ok(Some(Reply::count(members.len())))
    }
}

/// JSON.OBJKEYS key [path]
#[derive(Default)]
pub(super) struct ObjKeys;

impl Question for ObjKeys {
    const EXPECTS: &str = "object";
    const PATH_MAY_BE_MISSING: bool = true;

    fn answer(&self, value: &Value, steps: &Steps) -> Result<Option<Reply>> {
        let Value::Object(members) = value else { return Ok(None) };
        steps.spend(value.cost())?;
        Ok(Some(Reply::Array(members.keys().cloned().map(Reply::bulk).collect())))
    }
}

/// JSON.DEBUG MEMORY key [path]
#[derive(Default)]
pub(super) struct Memory;

impl Question for Memory {
    fn answer(&self, value: &Value, steps: &Steps) -> Result<Option<Reply>> {
        Ok(Some(Reply::count(print(value, steps)?.len())))
    }

    fn without_key(target: &Target) -> Result<Reply, ReplyError> {
        Ok(if target.is_legacy() { Reply::Integer(0) } else { Reply::EMPTY_ARRAY })
    }
}

/// JSON.RESP key [path]
#[derive(Default)]
pub(super) struct Resp;

impl Question for Resp {
    fn answer(&self, value: &Value, steps: &Steps) -> Result<Option<Reply>> {
        steps.spend(value.cost())?;
        Ok(Some(to_resp(value)))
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

impl Question for IndexOf {
    const EXPECTS: &str = "array";

    fn answer(&self, value: &Value, steps: &Steps) -> Result<Option<Reply>> {
        let Value::Array(elements) = value else { return Ok(None) };
        steps.spend(value.cost())?;
        let len = elements.len();
        // A start beyond the end is the last element.
        let start = clamped(self.start, len).min(len.saturating_sub(1));
        let found = (start..clamped(self.stop, len)).find(|at| elements[*at] == self.wanted);
        Ok(Some(found.map_or(Reply::Integer(-1), Reply::count)))
    }

    fn without_key(target: &Target) -> Result<Reply, ReplyError> {
        Err(no_path(&target.path))
    }
}
