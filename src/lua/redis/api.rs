//! The functions of the table `redis`.

use bytes::Bytes;
use resp::{Reply, ReplyError, number};

use super::replies::{line, tagged, to_lua};
use crate::library::{Args, Native, none, one};
use crate::value::{Value, Values};
use crate::vm::{Buffer, Error, Result, Vm};

/// Finding and parsing a command, beside what that charges itself.
const COMMAND_STEPS: usize = 300;
const WORD_BYTES: usize = 64;
const LOG_STEPS: usize = 20_000;

pub static FUNCTIONS: &[Native] = &[
    Native("call", call),
    Native("pcall", |vm, args| command(vm, args).and_then(|reply| one(to_lua(vm, &reply)?))),
    Native("acl_check_cmd", check_permission),
    Native("error_reply", error_reply),
    Native("status_reply", status_reply),
    Native("sha1hex", sha1),
    Native("setresp", set_protocol),
    Native("set_repl", set_replication),
    Native("replicate_commands", |_, _| one(true)),
    // As in Redis outside of its debugger.
    Native("breakpoint", |_, _| one(false)),
    Native("debug", |_, _| none()),
];

pub static LOG: &[Native] = &[Native("log", log)];

/// The digest by which a script is known.
pub fn sha1_hex(bytes: &[u8]) -> [u8; 40] {
    let digest = <sha1::Sha1 as sha1::Digest>::digest(bytes);
    let mut hex = [0; 40];
    for (digits, byte) in hex.as_chunks_mut().0.iter_mut().zip(digest.iter()) {
        *digits = [byte >> 4, byte & 0xf].map(|it| b"0123456789abcdef"[usize::from(it)]);
    }
    hex
}

fn refusal(why: &str) -> Reply {
    ReplyError::Raw(format!("ERR {why}")).into()
}

/// Raises an error as a command does.
pub(super) fn refuse<T>(vm: &mut Vm<'_>, why: &str) -> Result<T> {
    Err(Error::Raised(to_lua(vm, &refusal(why))?))
}

fn call(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let reply = command(vm, args)?;
    let value = to_lua(vm, &reply)?;
    if reply.is_error() { Err(Error::Raised(value)) } else { one(value) }
}

fn command(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Reply> {
    let reply = vm.with_scratch(|vm| -> Result<_> {
        let request = match request(vm, args)? {
            Ok(request) => request,
            Err(why) => return Ok(refusal(why)),
        };
        vm.share_memory()?;
        Ok(vm.host.call(&request)?)
    })?;
    vm.reclaim_memory()?;
    vm.reserve(reply.held_bytes())?;
    Ok(reply)
}

fn check_permission(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let request = request(vm, args)?.or_else(|why| refuse(vm, why))?;
    match vm.host.check_permission(&request)? {
        Reply::Bool(is_permitted) => one(is_permitted),
        error => Err(Error::Raised(to_lua(vm, &error)?)),
    }
}

/// The request that arguments are, or why they are none.
fn request(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Result<Vec<Bytes>, &'static str>> {
    if args.values.is_empty() {
        return Ok(Err("Please specify at least one argument for this redis lib call"));
    }
    let bytes: usize = args.values.iter().map(|value| WORD_BYTES + value.bytes()).sum();
    vm.spend(COMMAND_STEPS + args.values.iter().map(word_steps).sum::<usize>())?;
    if vm.is_calibrated {
        vm.reserve(bytes)?;
        vm.spend(48 * args.len() + bytes / 4)?;
    } else {
        // It must fit, but is gone before the script goes on.
        vm.hold(bytes)?;
        vm.release(bytes);
    }
    let words: Option<_> = args.values.iter().map(word).collect();
    Ok(words.ok_or("Lua redis lib command arguments must be strings or integers"))
}

/// Any word may be read as a number, before its command charges anything.
fn word_steps(value: &Value) -> usize {
    if let Value::String(text) = value { number::rounding_steps(text) as usize } else { 0 }
}

/// Unlike Lua's own conversion, this one loses no digit.
fn word(value: &Value) -> Option<Bytes> {
    match *value {
        Value::String(ref text) => Some(Bytes::copy_from_slice(text)),
        Value::Number(it) if it as i64 as f64 == it => Some(number::format_i64(it as i64).into()),
        Value::Number(it) if it.is_nan() => Some("nan".into()),
        Value::Number(it) => Some(number::format_f64(it).into()),
        _ => None,
    }
}

fn wrong_arguments(vm: &mut Vm<'_>) -> Result<Values> {
    one(to_lua(vm, &refusal("wrong number or type of arguments"))?)
}

/// A text of one word has no code, and gets one.
fn error_reply(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [Value::String(text)] = args.values else { return wrong_arguments(vm) };
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
    let text = vm.make_string(code.len() + text.len(), || [code, text].concat().into())?;
    one(tagged(vm, "err", text)?)
}

fn status_reply(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [text @ Value::String(_)] = args.values else { return wrong_arguments(vm) };
    one(tagged(vm, "ok", text.clone())?)
}

fn sha1(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [value] = args.values else { return refuse(vm, "wrong number of arguments") };
    let text = vm.text_of(value)?.unwrap_or_default();
    vm.spend(200 + 2 * text.len())?;
    one(vm.string(sha1_hex(&text))?)
}

fn set_protocol(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [version] = args.values else {
        return refuse(vm, "redis.setresp() requires one argument.");
    };
    vm.run.speaks_resp3 = match vm.number_of(version)? {
        Some(2.0) => false,
        Some(3.0) => true,
        _ => return refuse(vm, "RESP version must be 2 or 3."),
    };
    none()
}

/// Without effect: every write reaches every replica.
fn set_replication(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [flags] = args.values else { return refuse(vm, "redis.set_repl() requires one argument.") };
    match vm.number_of(flags)? {
        None | Some(0.0..4.0) => none(),
        _ => refuse(
            vm,
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ),
    }
}

/// Written wherever, and as often as, the script runs.
fn log(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let [level, _, ..] = args.values else {
        return refuse(vm, "redis.log() requires two arguments or more.");
    };
    let mut words = Buffer::default();
    for value in &args.values[1..] {
        let word = vm.text_of(value)?.unwrap_or_default();
        vm.append(&mut words, " ")?;
        vm.append(&mut words, word)?;
    }
    vm.spend(LOG_STEPS + 20 * words.len())?;
    let text = line(&words);
    match vm.number_of(level)? {
        Some(0.0..2.0) => tracing::debug!("a script says:{text}"),
        Some(2.0..3.0) => tracing::info!("a script says:{text}"),
        Some(3.0..4.0) => tracing::warn!("a script says:{text}"),
        Some(_) => return refuse(vm, "Invalid debug level."),
        None => return refuse(vm, "First argument must be a number (log level)."),
    }
    none()
}
