//! Bytecode. A source is compiled once, when it enters the state, and that is charged.
//!
//! Each thread caches the bytecode that it has loaded. Cache misses differ between replicas, so the budget instead
//! pays a fraction of the loading time for every call.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use lua::Code;
use storage::Steps;

use super::rows;
use super::scripts::Script;
use super::source::{Digest, body};
use crate::Result;
use crate::errors::refuse;

/// The cache of a thread is cleared when it exceeds this size.
const BYTES_MAX: usize = 24 << 20;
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
    if steps.is_calibrated() {
        steps.spend_by_rule(bytecode.len() as u64)?;
    }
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

/// Charges the compilation of a source in advance, because it cannot be interrupted.
pub fn charge(source: &[u8], steps: &Steps) -> Result<()> {
    if !steps.is_calibrated() {
        return Ok(steps.spend(lua::compile_steps(source))?);
    }
    // The estimate itself scans the source.
    steps.spend(10 * source.len() as u64)?;
    let cost = lua::CompileCost::of(source);
    steps.spend(cost.steps)?;
    steps.reserve(cost.bytes)?;
    steps.release(cost.bytes);
    Ok(())
}

/// The bytecode of a source that was [charged](charge), or its syntax error.
pub fn compile(kind: Kind, source: &[u8]) -> Result<Bytes> {
    let (name, what) = match kind {
        Kind::Script => ("user_script", "script (new function)"),
        Kind::Library => ("user_function", "function"),
    };
    let bytecode = lua::compile(name, body(source));
    Ok(bytecode.map_err(|why| refuse(format!("ERR Error compiling {what}: {why}")))?.into())
}
