//! Valkey's CLUSTERSCAN.
//!
//! A cursor has the form `0-{tag}-offset`. The tag hashes to the slot in which the scan continues, so that the cursor is
//! routed like a key. The cursor `0` has no tag, so the first call only returns the cursor of the first slot.

use std::ops::Range;
use std::sync::LazyLock;

use resp::{Reply, ReplyError};
use storage::{Kind, SLOTS, View, cursor_of_slot, slot_of, slot_of_cursor, slots_between};

use super::any_slot;
use crate::errors::refuse;
use crate::keys::Scan;
use crate::{Args, Parse, Read, Result};

pub(super) const SYNTAX: &str =
    "cursor [MATCH pattern:pattern] [COUNT count:integer] [TYPE type] [SLOT slot:integer]";

/// A hash tag for each slot. Scripts see cursors, so a change requires a new feature level.
static TAGS: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
    let letters = Vec::from_iter((b'0'..=b'z').filter(u8::is_ascii_alphanumeric));
    let (base, mut tags) = (letters.len(), vec![[0; 3]; usize::from(SLOTS)]);
    for number in (0..base.pow(3)).rev() {
        let tag = [number / base / base, number / base, number].map(|it| letters[it % base]);
        tags[usize::from(slot_of(&tag))] = tag;
    }
    tags
});

/// A hash tag that selects a slot.
pub(crate) fn tag_of(slot: u16) -> [u8; 3] {
    TAGS[usize::from(slot)]
}

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
pub(super) struct ClusterScan {
    is_first: bool,
    scan: Scan,
    /// The slots that both SLOT and a hash tag in the pattern allow.
    slots: Range<u16>,
}

impl Parse for ClusterScan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let text = args.next()?;
        let is_first = text[..] == *b"0";
        let (mut scan, mut slot) = (Scan::new(0), None);
        while !args.is_empty() {
            if !args.keyword_with_value("SLOT") {
                scan.parse_option(args)?;
            } else if slot.replace(any_slot(args)?).is_some() {
                return Err(refuse("ERR SLOT option can only be specified once"));
            }
        }
        scan.kind.as_deref().map_or(Ok(()), check_type)?;
        if !is_first {
            scan.cursor = decode(text).ok_or_else(|| refuse("ERR Invalid cursor"))?;
        }
        let mut slots = scan.pattern.as_deref().map_or(0..SLOTS, slots_of_pattern);
        if let Some(slot) = slot {
            if !is_first && slot != slot_of_cursor(scan.cursor) {
                return Err(refuse("ERR Cursor slot mismatch with SLOT argument"));
            }
            slots = slots.start.max(slot)..slots.end.min(slot + 1);
        }
        Ok(Self { is_first, scan, slots })
    }
}

impl Read for ClusterScan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let slot = slot_of_cursor(self.scan.cursor);
        let (next, keys) = if self.slots.is_empty() || slot >= self.slots.end {
            (None, Vec::new())
        } else if self.is_first || slot < self.slots.start {
            (Some(cursor_of_slot(self.slots.start)), Vec::new())
        } else {
            let (next, keys) = self.scan.page(self.slots.clone(), view)?;
            ((next != 0).then_some(next), keys)
        };
        let next = next.map_or_else(|| "0".to_owned(), encode);
        Ok(Reply::Array(vec![Reply::bulk(next), Reply::Array(keys)]))
    }
}

fn check_type(name: &[u8]) -> Result<(), ReplyError> {
    if Kind::SUPPORTED.iter().any(|kind| name.eq_ignore_ascii_case(kind.name().as_bytes())) {
        return Ok(());
    }
    Err(refuse(format!("ERR unknown type name '{}'", name[..name.len().min(128)].escape_ascii())))
}

/// A single slot if the pattern has a hash tag before its first special character.
fn slots_of_pattern(pattern: &[u8]) -> Range<u16> {
    let literal = pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
    slots_between(literal, literal)
}

fn encode(cursor: u64) -> String {
    let slot = slot_of_cursor(cursor);
    format!("0-{{{}}}-{}", TAGS[usize::from(slot)].escape_ascii(), cursor - cursor_of_slot(slot))
}

/// The storage cursor. A cursor with another prefix comes from Valkey, and restarts its slot.
fn decode(text: &[u8]) -> Option<u64> {
    let (prefix, rest) = str::from_utf8(text).ok()?.split_once("-{")?;
    let offset: u64 = rest.split_once("}-")?.1.parse().ok()?;
    let offset = if prefix == "0" { offset } else { 0 };
    (offset < cursor_of_slot(1)).then(|| cursor_of_slot(slot_of(text)) + offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_hashes_to_its_slot() {
        for slot in 0..SLOTS {
            let cursor = cursor_of_slot(slot) + 7;
            assert_eq!(decode(encode(cursor).as_bytes()), Some(cursor));
        }
        assert_eq!(decode(b"other-{a}-7"), Some(cursor_of_slot(15495)));
        for invalid in ["", "7", "0-{a}", "0-{a}--1", "0-{a}-18446744073709551615"] {
            assert_eq!(decode(invalid.as_bytes()), None, "{invalid}");
        }
    }

    #[test]
    fn only_a_literal_hash_tag_narrows_the_scan() {
        assert_eq!(slots_of_pattern(b"x{a}*"), 15495..15496);
        for pattern in ["*{a}", "{a*}", "{}{a}", "{[a]}", "a"] {
            assert_eq!(slots_of_pattern(pattern.as_bytes()), 0..SLOTS, "{pattern}");
        }
    }
}
