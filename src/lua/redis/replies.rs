//! Replies as values of Lua, and values as replies. No metamethod takes part.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};

use crate::Abort;
use crate::value::{TableId, Value};
use crate::vm::{Result, Vm};

/// Less than nodes accept from each other, so that there is room for a transaction around it.
const DEPTH_MAX: usize = 100;
/// A status or an error is cut after so many bytes.
const LINE_BYTES_MAX: usize = 16 << 10;
const REPLY_BYTES: usize = 64;

/// Any bytes as the text of a status or an error.
pub fn line(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(LINE_BYTES_MAX)]).replace(['\r', '\n'], " ")
}

/// `{tag = value}`
pub fn tagged(vm: &mut Vm<'_>, tag: &'static str, value: Value) -> Result<Value> {
    let table = vm.new_table(Vec::new())?;
    vm.raw_set(&table, tag.into(), value).map(|()| table.into())
}

fn tagged_text(vm: &mut Vm<'_>, tag: &'static str, text: &[u8]) -> Result<Value> {
    let text = vm.string(text)?;
    tagged(vm, tag, text)
}

/// What a script gets from a command.
pub fn to_lua(vm: &mut Vm<'_>, reply: &Reply) -> Result<Value> {
    if vm.run.speaks_resp3 { from_resp3(vm, reply) } else { from_resp2(vm, reply) }
}

fn from_resp2(vm: &mut Vm<'_>, reply: &Reply) -> Result<Value> {
    if matches!(reply, Reply::Double(_) | Reply::Decimal(_)) {
        vm.spend(vm.rate(0, 100))?;
    }
    Ok(match reply {
        Reply::Simple(text) => tagged_text(vm, "ok", text.as_bytes())?,
        Reply::Error(error) => tagged_text(vm, "err", error.to_string().as_bytes())?,
        Reply::Integer(value) => (*value).into(),
        Reply::Bool(value) => i64::from(*value).into(),
        Reply::Null | Reply::NullArray => Value::Bool(false),
        Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim { text, .. } => {
            vm.string(text)?
        }
        Reply::Double(value) => vm.string(number::format_f64(*value))?,
        Reply::Decimal(value) => vm.string(number::format_f64_plain(*value))?,
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => list(vm, items)?,
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            list(vm, pairs.iter().flat_map(|(a, b)| [a, b]))?
        }
        Reply::ByKey(pairs) => list_of_pairs(vm, pairs)?,
        Reply::Attribute { reply, .. } => to_lua(vm, reply)?,
        Reply::ByProtocol(both) => to_lua(vm, &both[usize::from(vm.run.speaks_resp3)])?,
    })
}

fn from_resp3(vm: &mut Vm<'_>, reply: &Reply) -> Result<Value> {
    match reply {
        Reply::Null | Reply::NullArray => Ok(Value::Nil),
        Reply::Bool(value) => Ok(Value::Bool(*value)),
        Reply::Double(value) | Reply::Decimal(value) => tagged(vm, "double", (*value).into()),
        Reply::BigNumber(digits) => tagged_text(vm, "big_number", digits),
        Reply::Verbatim { format, text } => {
            let names = ["format", "string"].map(Reply::bulk);
            let values = [Reply::bulk(format.to_vec()), Reply::Bulk(text.clone())];
            map(vm, "verbatim_string", names.iter().zip(&values))
        }
        Reply::Map(pairs) | Reply::ByKey(pairs) => {
            map(vm, "map", pairs.iter().map(|(a, b)| (a, b)))
        }
        Reply::Set(items) => map(vm, "set", items.iter().map(|item| (item, &Reply::Bool(true)))),
        Reply::Pairs(pairs) => list_of_pairs(vm, pairs),
        _ => from_resp2(vm, reply),
    }
}

fn list<'r>(vm: &mut Vm<'_>, items: impl IntoIterator<Item = &'r Reply>) -> Result<Value> {
    let elements = items.into_iter().map(|item| to_lua(vm, item)).collect::<Result<_>>()?;
    Ok(vm.new_table(elements)?.into())
}

fn list_of_pairs(vm: &mut Vm<'_>, pairs: &[(Reply, Reply)]) -> Result<Value> {
    let elements = pairs.iter().map(|(a, b)| list(vm, [a, b])).collect::<Result<_>>()?;
    Ok(vm.new_table(elements)?.into())
}

fn map<'r>(
    vm: &mut Vm<'_>,
    tag: &'static str,
    pairs: impl Iterator<Item = (&'r Reply, &'r Reply)>,
) -> Result<Value> {
    let table = vm.new_table(Vec::new())?;
    for (key, value) in pairs {
        let (key, value) = (to_lua(vm, key)?, to_lua(vm, value)?);
        vm.raw_set(&table, key, value)?;
    }
    tagged(vm, tag, table.into())
}

/// What a client gets from a script.
pub fn to_reply(vm: &mut Vm<'_>, value: &Value, depth: usize) -> Result<Reply, Abort> {
    vm.hold(REPLY_BYTES + value.bytes())?;
    Ok(match *value {
        Value::String(ref text) => Reply::Bulk(Bytes::copy_from_slice(text)),
        Value::Number(value) if value.abs() < i64::MAX as f64 => Reply::Integer(value as i64),
        // As Redis on x86-64.
        Value::Number(_) => Reply::Integer(i64::MIN),
        Value::Bool(value) if vm.run.speaks_resp3 => Reply::Bool(value),
        Value::Bool(true) => Reply::Integer(1),
        Value::Table(_) if depth == DEPTH_MAX => {
            ReplyError::Raw("ERR reached lua stack limit".into()).into()
        }
        Value::Table(ref table) => from_table(vm, table, depth + 1)?,
        _ => Reply::Null,
    })
}

fn from_table(vm: &mut Vm<'_>, table: &TableId, depth: usize) -> Result<Reply, Abort> {
    vm.hold(2 * REPLY_BYTES)?;
    for tag in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
        let value = vm.table(table).field(tag);
        // A byte that is no UTF-8 becomes three.
        vm.hold(3 * value.bytes())?;
        return Ok(match (tag, value) {
            ("err", Value::String(text)) => ReplyError::Raw(line(&text)).into(),
            ("ok", Value::String(text)) => Reply::simple(line(&text)),
            ("double", Value::Number(it)) => Reply::Double(if it.is_nan() { f64::NAN } else { it }),
            ("big_number", Value::String(text)) => Reply::BigNumber(line(&text).into()),
            ("verbatim_string", Value::Table(parts)) if let Some(it) = verbatim(vm, &parts)? => it,
            ("map", Value::Table(map)) => Reply::Map(entries(vm, &map, |vm, key, value| {
                Ok((to_reply(vm, key, depth)?, to_reply(vm, value, depth)?))
            })?),
            ("set", Value::Table(set)) => {
                Reply::Set(entries(vm, &set, |vm, key, _| to_reply(vm, key, depth))?)
            }
            _ => continue,
        });
    }
    let mut items = Vec::new();
    loop {
        match vm.raw_get(table, &(items.len() + 1).into())? {
            Value::Nil => return Ok(Reply::Array(items)),
            item => items.push(to_reply(vm, &item, depth)?),
        }
    }
}

fn verbatim(vm: &mut Vm<'_>, parts: &TableId) -> Result<Option<Reply>, Abort> {
    let parts = ["format", "string"].map(|name| vm.table(parts).field(name));
    let [Value::String(format), Value::String(text)] = parts else { return Ok(None) };
    vm.hold(text.len())?;
    let format = [0, 1, 2].map(|at| format.get(at).copied().unwrap_or(b' '));
    Ok(Some(Reply::Verbatim { format, text: Bytes::copy_from_slice(&text) }))
}

fn entries<T>(
    vm: &mut Vm<'_>,
    table: &TableId,
    convert: impl Fn(&mut Vm<'_>, &Value, &Value) -> Result<T, Abort>,
) -> Result<Vec<T>, Abort> {
    let (mut position, mut all) = (0, Vec::new());
    while let Some((key, value)) = vm.next_entry(table, &mut position)? {
        all.push(convert(vm, &key, &value)?);
    }
    Ok(all)
}
