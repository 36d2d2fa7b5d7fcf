//! Bytecode. A source is compiled once, when it enters the state, and that is charged.
//!
//! Each thread keeps the bytecode that it has loaded. Whether it must load some again differs between replicas, so
//! that is charged to no budget; all that the state can have takes a fraction of a second.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use lua::Code;
use storage::Steps;

use super::scripts::Script;
use super::source::{Digest, body};
use super::{libraries, rows, scripts};
use crate::Result;
use crate::errors::refuse;

/// All that the state can have, and half as much again. So much must be compiled, and paid for, before a thread has
/// to load the same bytecode again for nothing; but shards that are each full of other scripts share this.
const BYTES_MAX: usize = (scripts::BYTES_MAX + libraries::BYTES_MAX) * 3 / 2;
/// A thread that must not take long loads so many bytes all the same, or it could never run ordinary scripts.
const ORDINARY_BYTES: usize = 128 << 10;
const BYTE_STEPS: usize = 4;

/// What a source is. None is both: only a library has a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Of EVAL and SCRIPT.
    Script,
    /// Of FCALL and FUNCTION.
    Library,
}

#[derive(Default)]
struct Cache {
    codes: BTreeMap<Digest, Code>,
    bytes: usize,
}

thread_local!(static CACHE: RefCell<Cache> = RefCell::default());

/// The code of a script, ready to run on this thread.
pub fn load(Script { digest, bytecode, .. }: &Script, steps: &Steps) -> Result<Code> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(code) = cache.codes.get(digest) {
            return Ok(code.clone());
        }
        steps.spend_here((bytecode.len().saturating_sub(ORDINARY_BYTES) * BYTE_STEPS) as u64)?;
        if cache.bytes > BYTES_MAX {
            *cache = Cache::default();
        }
        cache.bytes += rows::weight(bytecode);
        Ok(cache.codes.entry(*digest).or_insert(Code::load(bytecode)).clone())
    })
}

/// The bytecode of a source whose [`lua::compile_steps`] were charged, or its syntax error.
pub fn compile(kind: Kind, source: &[u8]) -> Result<Bytes> {
    let (name, what) = match kind {
        Kind::Script => ("user_script", "script (new function)"),
        Kind::Library => ("user_function", "function"),
    };
    let bytecode = lua::compile(name, body(source));
    Ok(bytecode.map_err(|why| refuse(format!("ERR Error compiling {what}: {why}")))?.into())
}
