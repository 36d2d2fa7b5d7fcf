//! Values of modules: an id of the type, then numbers and strings, each behind a tag.

use storage::{Kind, View};

use super::input::{ELEMENT_BYTES, ELEMENT_STEPS, Input};
use super::{Output, Value, score};
use crate::modules::{Dumped, ModuleType};
use crate::{Result, bloom, count_min, cuckoo, json, t_digest, top_k};

pub const END: u64 = 0;
pub const SIGNED: u64 = 1;
pub const UNSIGNED: u64 = 2;
pub const FLOAT: u64 = 3;
pub const DOUBLE: u64 = 4;
pub const BUFFER: u64 = 5;

const LETTERS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The nine letters of its name in six bits each, and its version in ten.
fn id(of: &ModuleType) -> u64 {
    // Layouts that differ from the module's have their own names, so that neither server misreads the other's dumps.
    let name = match of.kind {
        Kind::Cuckoo => "Talus-CkF",
        Kind::TopK => "Talus-TpK",
        Kind::TDigest => "Talus-TDg",
        kind => kind.name(),
    };
    let digits = name.chars().filter_map(|letter| LETTERS.find(letter));
    digits.fold(0, |id, digit| id << 6 | digit as u64) << 10 | of.version
}

/// The type that has an id, if it is built in.
pub fn known(named: u64) -> Option<ModuleType> {
    [json::TYPE, bloom::TYPE, count_min::TYPE, cuckoo::TYPE, top_k::TYPE, t_digest::TYPE]
        .into_iter()
        .find(|it| id(it) == named)
}

/// An id, for people.
pub fn describe(id: u64) -> String {
    let letter = |at: u64| char::from(LETTERS.as_bytes()[(id >> (10 + 6 * at)) as usize & 0x3f]);
    format!("the type {} (version {})", String::from_iter((0..9).rev().map(letter)), id & 0x3ff)
}

pub fn write(of: &ModuleType, view: &View<'_>, key: &[u8], output: &mut Output<'_>) -> Result<()> {
    (of.dump)(view, key).map(|parts| write_parts(of, parts, output))
}

pub fn write_parts(of: &ModuleType, parts: Vec<Dumped>, output: &mut Output<'_>) {
    output.length(id(of));
    for part in parts {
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
}

pub(super) fn read(input: &mut Input<'_>) -> Option<Value> {
    // Steps are calibrated from feature level 5, which also adds the newer types.
    let kinds = if input.steps.is_calibrated() { Kind::SUPPORTED } else { &Kind::ALL[..] };
    let of = known(input.length()?).filter(|of| kinds.contains(&of.kind))?;
    let mut parts = Vec::new();
    loop {
        input.steps.spend(ELEMENT_STEPS).ok()?;
        input.steps.reserve(ELEMENT_BYTES).ok()?;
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
