//! Keeps a pipeline in order after a shard has refused one of its writes as `Locked` or `SpansShards`.
//!
//! The node sends that write again, so the later items of its batch must not change the same slots first.

use std::collections::BTreeSet;

use proto::log::v1::Item;
use raft::Mutant;

use super::{placement, users};
use crate::transaction::Message;

/// The slots of the refused items of one batch.
#[derive(Default)]
pub(super) struct HeldBack {
    slots: BTreeSet<u16>,
    /// A refused item names no key, so it may use any.
    has_all_slots: bool,
}

impl HeldBack {
    #[cold]
    pub fn add(&mut self, item: &Item) {
        if is_ordered(item) && !Mutant::PipelineOvertakesLock.is_on() {
            self.has_all_slots |= !has_slots(item);
            self.slots.extend(placement::slots(item));
        }
    }

    /// Whether a later item must be refused too; it then holds back its own successors.
    ///
    /// This batch cannot end early if the entry is `over_budget`, because the router would resend the rest ahead of the
    /// refused items. Everything that its sender can repeat is refused instead.
    #[cold]
    pub fn refuses(&mut self, item: &Item, over_budget: bool) -> bool {
        if !is_ordered(item) {
            return over_budget && Message::is_in(item);
        }
        let overlaps = match has_slots(item) {
            true => placement::slots(item).any(|slot| self.slots.contains(&slot)),
            false => !self.slots.is_empty(),
        };
        let is_refused = over_budget || overlaps || self.has_all_slots;
        if is_refused {
            self.add(item);
        }
        is_refused
    }
}

/// Whether an item can be part of a pipeline. Maintenance requests and transaction messages cannot.
fn is_ordered(item: &Item) -> bool {
    has_slots(item) || (item.user != users::SERVER && !item.requests.is_empty())
}

fn has_slots(item: &Item) -> bool {
    placement::slots(item).next().is_some()
}
