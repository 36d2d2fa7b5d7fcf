//! SLOTSHASHKEY, SLOTSINFO, SLOTSSCAN. The slots are the 16384 of Redis Cluster, by which keys lie here, not
//! the 1024 of Codis.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use resp::{Reply, ReplyError};
use storage::{SLOTS, View, Walk, slot_of};

use crate::errors::refuse;
use crate::keys::Scan;
use crate::{Args, Local, Parse, Read, Result};

/// SLOTSHASHKEY key [key ...]
pub(super) struct SlotsHashKey {
    keys: Vec<Bytes>,
}

impl Parse for SlotsHashKey {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { keys: args.rest().to_vec() })
    }
}

impl Local for SlotsHashKey {
    fn answer(&self) -> Result<Reply, ReplyError> {
        Ok(Reply::Array(self.keys.iter().map(|key| Reply::Integer(slot_of(key).into())).collect()))
    }
}

/// SLOTSINFO \[start \[count\]\]
pub(super) struct SlotsInfo {
    slots: Range<u16>,
}

impl Parse for SlotsInfo {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let start = if args.is_empty() { 0 } else { slot(args)? };
        let count = if args.is_empty() { SLOTS } else { args.number_or(ReplyError::NotAnInteger)? };
        Ok(Self { slots: start..start.saturating_add(count).min(SLOTS) })
    }
}

impl Read for SlotsInfo {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let mut counts = BTreeMap::<i64, i64>::new();
        view.for_each_key_in(self.slots.clone(), |key, _| {
            *counts.entry(slot_of(key).into()).or_default() += 1;
            Walk::Next
        })?;
        let pair = |(slot, keys)| Reply::Array(vec![Reply::Integer(slot), Reply::Integer(keys)]);
        Ok(Reply::Array(counts.into_iter().map(pair).collect()))
    }
}

/// SLOTSSCAN slot cursor [MATCH pattern] [COUNT count]
pub(super) struct SlotsScan {
    slot: u16,
    scan: Scan,
}

impl Parse for SlotsScan {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { slot: slot(args)?, scan: Scan::parse(args)? })
    }
}

impl Read for SlotsScan {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        self.scan.read_in(self.slot..self.slot + 1, view)
    }
}

fn slot(args: &mut Args<'_>) -> Result<u16, ReplyError> {
    let slot = u16::try_from(args.integer()?).ok().filter(|slot| *slot < SLOTS);
    slot.ok_or_else(|| refuse("ERR Invalid slot"))
}
