//! Values of modules: an id of the type, then numbers and strings, each behind a tag.

use storage::View;

use super::input::{ELEMENT_STEPS, Input};
use super::{MODULE, Output, Value, score};
use crate::commands::modules::{Dumped, ModuleType};
use crate::commands::{Result, bloom, count_min, json};

const END: u64 = 0;
const UNSIGNED: u64 = 2;
const DOUBLE: u64 = 4;
const BUFFER: u64 = 5;

/// The nine letters of its name in six bits each, and its version in ten.
fn id(of: &ModuleType) -> u64 {
    const LETTERS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let digits = of.kind.name().chars().filter_map(|letter| LETTERS.find(letter));
    digits.fold(0, |id, digit| id << 6 | digit as u64) << 10 | of.version
}

pub fn write(of: &ModuleType, view: &View<'_>, key: &[u8]) -> Result<Output> {
    let mut output = Output::new(MODULE);
    output.length(id(of));
    for part in (of.dump)(view, key)? {
        match part {
            Dumped::Unsigned(number) => {
                output.length(UNSIGNED);
                output.length(number);
            }
            Dumped::Double(number) => {
                output.length(DOUBLE);
                output.score(number);
            }
            Dumped::Buffer(bytes) => {
                output.length(BUFFER);
                output.string(&bytes);
            }
        }
    }
    output.length(END);
    Ok(output)
}

pub(super) fn read(input: &mut Input<'_>) -> Option<Value> {
    let named = input.length()?;
    let of = [json::TYPE, bloom::TYPE, count_min::TYPE].into_iter().find(|it| id(it) == named)?;
    let mut parts = Vec::new();
    loop {
        input.steps.spend(ELEMENT_STEPS).ok()?;
        let part = match input.length()? {
            UNSIGNED => Dumped::Unsigned(input.length()?),
            DOUBLE => Dumped::Double(score(input)?),
            BUFFER => Dumped::Buffer(input.string()?),
            END => return Some(Value::Blob(of.kind, (of.restore)(&parts, input.steps)?)),
            _ => return None,
        };
        parts.push(part);
    }
}
