//! A line of JSON for each key; `docs/export.md` tells what is in it.

use std::ops::ControlFlow;

use base64::prelude::{BASE64_STANDARD, Engine};
use resp::number;
use serde_json::{Value, json};
use storage::{Header, Kind, View};

use super::for_each_key;
use crate::Result;
use crate::rdb::{self, Output};

/// A longer string is not held, and so is written in Base64 whatever it is. Parts of this length need no padding.
const STRING_BYTES_MAX: u64 = 12 << 20;

/// Bytes as a string if they are UTF-8, else as `{"base64": …}`.
pub fn json_of(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| in_base64(bytes), Value::from)
}

fn in_base64(bytes: &[u8]) -> Value {
    json!({ "base64": BASE64_STANDARD.encode(bytes) })
}

pub(super) fn write(views: &[View<'_>], output: &mut Output<'_>) -> Result<()> {
    for_each_key(
        views,
        output,
        |_, _| (),
        |view, key, header, output| {
            let (db, name, kind) = (view.db(), json_of(key), header.kind.name());
            let deadline = json!(header.deadline);
            let head = format!(
                r#"{{"db":{db},"key":{name},"type":"{kind}","expires_at":{deadline},"value":"#
            );
            output.raw(head.as_bytes());
            write_value(view, key, header, output)?;
            output.raw(b"}\n");
            Ok(())
        },
    )
}

fn write_value(
    view: &View<'_>,
    key: &[u8],
    header: &Header,
    output: &mut Output<'_>,
) -> Result<()> {
    let value = match header.kind {
        Kind::String if header.size > STRING_BYTES_MAX => {
            return write_long_string(view, key, header.size, output);
        }
        Kind::String => json_of(&view.string(key)?.unwrap_or_default()),
        Kind::Json => {
            output.raw(&view.whole_blob(key, Kind::Json)?.unwrap_or_default());
            return Ok(());
        }
        Kind::Bloom | Kind::CountMin | Kind::Cuckoo | Kind::TopK | Kind::TDigest => {
            in_base64(&rdb::payload(view, key, header.kind)?)
        }
        kind => return write_elements(view, key, kind, output),
    };
    output.raw(value.to_string().as_bytes());
    Ok(())
}

fn write_long_string(view: &View<'_>, key: &[u8], len: u64, output: &mut Output<'_>) -> Result<()> {
    output.raw(br#"{"base64":""#);
    for start in (0..len).step_by(STRING_BYTES_MAX as usize) {
        let part = view.string_range(key, start..start + STRING_BYTES_MAX)?;
        output.raw(BASE64_STANDARD.encode(part).as_bytes());
        if output.flow().is_break() {
            break;
        }
    }
    output.raw(br#""}"#);
    Ok(())
}

fn write_elements(view: &View<'_>, key: &[u8], kind: Kind, output: &mut Output<'_>) -> Result<()> {
    output.raw(b"[");
    let (all, mut separator) = (0..u64::MAX, "");
    let mut add = |element: Value| -> ControlFlow<()> {
        output.raw(format!("{}{element}", std::mem::replace(&mut separator, ",")).as_bytes());
        output.flow()
    };
    match kind {
        Kind::List => view.list(key)?.for_each(all, |element| add(json_of(&element)))?,
        Kind::Set => view.set(key)?.for_each(all, |member| add(json_of(&member)))?,
        Kind::SortedSet => view.sorted_set(key)?.for_each(all, |member, score| {
            let score =
                if score.is_finite() { json!(score) } else { json!(number::format_f64(score)) };
            add(json!([json_of(&member), score]))
        })?,
        Kind::Hash => view.hash(key)?.for_each_with_deadline(|field, value, deadline| {
            let pair = [json_of(&field), json_of(&value)];
            add(pair.into_iter().chain(deadline.map(Value::from)).collect())
        })?,
        _ => view.stream(key)?.for_each(all, |id, fields| {
            add(json!([id.to_string(), Vec::from_iter(fields.map(|field| json_of(&field)))]))
        })?,
    }
    output.raw(b"]");
    Ok(())
}
