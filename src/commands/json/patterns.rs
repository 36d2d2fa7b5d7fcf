//! Regular expressions, for `=~` in filters.
//!
//! A search takes as long as the text times the compiled pattern, at worst. The library does not tell that size, but
//! refuses what is above a limit: the least limit that it accepts is what is charged.

use std::collections::HashMap;

use regex_lite::{Regex, RegexBuilder};
use storage::Steps;

use crate::Result;

/// Limits of a compiled pattern, in bytes.
const SIZES: [usize; 4] = [512, 2 << 10, 8 << 10, 32 << 10];
/// So many of these bytes take a step for each byte of text.
const BYTES_PER_STEP: usize = 8;
const PATTERN_BYTES_MAX: usize = 1024;

/// Those that one search has met, each with its size.
#[derive(Default)]
pub struct Patterns(HashMap<String, Option<(Regex, usize)>>);

impl Patterns {
    /// A pattern that is wrong or too large matches nothing, as in RedisJSON.
    pub fn is_match(&mut self, pattern: &str, text: &str, steps: &Steps) -> Result<bool> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Ok(false);
        }
        steps.spend(pattern.len() as u64)?;
        if !self.0.contains_key(pattern) {
            self.0.insert(pattern.into(), compile(pattern, steps)?);
        }
        let Some((regex, size)) = &self.0[pattern] else { return Ok(false) };
        steps.spend(((text.len() + 1) * (size / BYTES_PER_STEP)) as u64)?;
        Ok(regex.is_match(text))
    }
}

fn compile(pattern: &str, steps: &Steps) -> Result<Option<(Regex, usize)>> {
    for size in SIZES {
        // Each state has room for each group.
        steps.spend((size * (pattern.len() + 1)) as u64)?;
        if let Ok(regex) = RegexBuilder::new(pattern).size_limit(size).build() {
            return Ok(Some((regex, size)));
        }
    }
    Ok(None)
}
