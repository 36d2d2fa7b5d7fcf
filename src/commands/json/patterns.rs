//! Regular expressions, for `=~` in filters.
//!
//! A search takes as long as the text times the compiled pattern, at worst. The library does not tell that size, but
//! refuses what is above a limit: the least limit that it accepts is what is charged.

use std::collections::HashMap;

use regex_lite::{Regex, RegexBuilder};
use storage::Steps;

use super::cost::VALUE;
use crate::Result;

/// Limits of a compiled pattern, in bytes.
const SIZES: [usize; 8] =
    [512, 2 << 10, 8 << 10, 32 << 10, 128 << 10, 512 << 10, 2 << 20, 10 << 20];
/// The number of those limits that apply below feature level 5.
const RELEASED_SIZES: u64 = 4;
/// So many of these bytes take a step for each byte of text.
const BYTES_PER_STEP: usize = 8;
/// The longest pattern below feature level 5.
const PATTERN_BYTES_MAX: usize = 1024;

/// From feature level 5, a larger cache is emptied before a pattern is added.
const CACHE_BYTES_MAX: u64 = 16 << 20;

/// Those that one search has met, each with its size.
#[derive(Default)]
pub struct Patterns {
    compiled: HashMap<String, Option<(Regex, usize)>>,
    bytes: u64,
}

impl Patterns {
    /// A pattern that is wrong or too large matches nothing, as in RedisJSON.
    pub fn is_match(&mut self, pattern: &str, text: &str, steps: &Steps) -> Result<bool> {
        if !steps.is_calibrated() && pattern.len() > PATTERN_BYTES_MAX {
            return Ok(false);
        }
        steps.spend(pattern.len() as u64)?;
        if !self.compiled.contains_key(pattern) {
            let compiled = compile(pattern, steps)?;
            let bytes = VALUE
                + pattern.len() as u64
                + compiled.as_ref().map_or(0, |(_, size)| memory(pattern, *size));
            if steps.is_calibrated() && self.bytes > CACHE_BYTES_MAX {
                *self = Self::default();
            }
            self.bytes += bytes;
            self.compiled.insert(pattern.into(), compiled);
        }
        let Some((regex, size)) = &self.compiled[pattern] else { return Ok(false) };
        steps.spend(((text.len() + 1) * (size / BYTES_PER_STEP)) as u64)?;
        Ok(regex.is_match(text))
    }
}

/// An upper bound: a search stores the bounds of each group for each state.
fn memory(pattern: &str, size: usize) -> u64 {
    (size * (pattern.matches('(').count() + 2)) as u64
}

fn compile(pattern: &str, steps: &Steps) -> Result<Option<(Regex, usize)>> {
    for &size in &SIZES[..steps.rate(RELEASED_SIZES, SIZES.len() as u64) as usize] {
        let bytes = size as u64 + VALUE * pattern.len() as u64;
        steps.spend(steps.rate((size * (pattern.len() + 1)) as u64, bytes))?;
        steps.reserve(bytes)?;
        steps.release(bytes);
        if let Ok(regex) = RegexBuilder::new(pattern).size_limit(size).build() {
            steps.spend(steps.rate(0, memory(pattern, size)))?;
            steps.reserve(memory(pattern, size))?;
            return Ok(Some((regex, size)));
        }
    }
    Ok(None)
}
