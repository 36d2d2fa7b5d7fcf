//! Which shard an item belongs to, and what it hears from another one.
//!
//! Only a shard's own state says what it serves. Nodes go by maps that may be old, so each item is checked where it is
//! applied or read.
//!
//! Invariants
//! * [`ReplyError::Beyond`] and `CROSSSLOT` leave nothing behind.
//! * An item is sent on only as a whole, and before its session is asked: a child has the sessions of its parent.

use std::ops::Range;

use bytes::Bytes;
use proto::log::v1::Item;
use resp::{Reply, ReplyError};
use storage::{View, slot_of};

use super::{shard, users};
use talus_commands::{COMPATIBILITY_LEVEL, Command, Merge, Reach, SHARDS_LEVEL, needs_one_shard};

/// What an item concerns.
pub fn reach(item: &Item) -> Reach {
    match commands_of(item).next() {
        _ if item.transaction => Reach::Keys,
        _ if item.session != 0 && item.sequence == 0 => Reach::All(Merge::Same),
        // Its parts would not be the same after a split, and so not be known again.
        Some((command, _)) if item.session != 0 && command.stays_with_keys() => Reach::Keys,
        Some((command, _)) => command.reach(),
        None if users::change_in(item).is_some() => Reach::Common,
        None => shard::reach(item).unwrap_or(Reach::Keys),
    }
}

/// The slot by which an item goes to one shard; none if it concerns several, or none.
pub fn one_slot(item: &Item) -> Option<u16> {
    sole_slot(item).or_else(|| first_if_enough(reach(item), slots(item)))
}

/// The same of a request.
pub fn one_slot_of(command: &Command, request: &[Bytes]) -> Option<u16> {
    let any = || first_if_enough(command.reach(), command.slots_of(request));
    command.sole_slot(request).or_else(any)
}

/// The [sole slot](Command::sole_slot) of an item that is a request and nothing else.
#[doc(hidden)]
pub fn sole_slot(item: &Item) -> Option<u16> {
    let ([request], [], 0) = (&item.requests[..], &item.watches[..], item.session) else {
        return None;
    };
    talus_commands::resolve_at(u32::MAX, &request.args).ok()?.sole_slot(&request.args)
}

/// What names no slot belongs to the first.
fn first_if_enough(reach: Reach, mut slots: impl Iterator<Item = u16>) -> Option<u16> {
    let first = slots.next().unwrap_or(0);
    match reach {
        Reach::Keys | Reach::Cursor => Some(first),
        Reach::EachKey(..) => slots.all(|slot| slot == first).then_some(first),
        Reach::All(_) | Reach::Common | Reach::Own | Reach::Unsplit => None,
    }
}

/// The slots that an item names, followed by those that it watches.
#[doc(hidden)]
pub fn slots(item: &Item) -> impl Iterator<Item = u16> {
    let named = commands_of(item).flat_map(|(command, request)| command.slots_of(request));
    named.chain(item.watches.iter().map(|watch| slot_of(&watch.key)))
}

fn commands_of(item: &Item) -> impl Iterator<Item = (&'static Command, &[Bytes])> {
    let requests = item.requests.iter().map(|request| &request.args[..]);
    requests
        .filter_map(|request| Some((talus_commands::resolve_at(u32::MAX, request).ok()?, request)))
}

/// Whether an item passes both checks below at a glance, as most do.
pub fn is_plainly_in(own: Range<u16>, item: &Item) -> bool {
    sole_slot(item).is_some_and(|slot| own.contains(&slot))
}

/// Whether an item is for a later shard than one that has split, and ends before the slot `end`.
///
/// # Errors
/// Where the next shard begins.
pub fn check_address(end: u16, item: &Item) -> Result<(), ReplyError> {
    let is_beyond = match reach(item) {
        Reach::Keys | Reach::Cursor => slots(item).next().unwrap_or(0) >= end,
        Reach::EachKey(..) => slots(item).any(|slot| slot >= end),
        // Who has sent it knows of no shards, and would not ask the others.
        Reach::All(_) | Reach::Common => !item.is_part,
        Reach::Own | Reach::Unsplit => false,
    };
    if is_beyond { Err(ReplyError::Beyond { end }) } else { Ok(()) }
}

/// Refuses a command that works with shards only from a higher feature level. Such an item is not rerouted.
pub(super) fn check_level(level: u32, item: &Item) -> Result<(), ReplyError> {
    match commands_of(item).next() {
        Some((command, _)) if !item.transaction && command.needs_one_shard_at(level) => {
            Err(needs_one_shard(&format!("'{}'", command.name)))
        }
        _ => Ok(()),
    }
}

/// Whether all that it names is here.
///
/// # Errors
/// What its client is told.
pub fn check_whole(own: Range<u16>, item: &Item) -> Result<(), ReplyError> {
    check_whole_at(SHARDS_LEVEL, own, item)
}

/// The same by the rules of a feature level. From level 5, an item that a cross-shard transaction can serve gets
/// [`ReplyError::SpansShards`].
pub(super) fn check_whole_at(level: u32, own: Range<u16>, item: &Item) -> Result<(), ReplyError> {
    let may_span = level >= COMPATIBILITY_LEVEL;
    let is_too_wide = |command: &&Command| match item.transaction {
        true => !(command.stays_with_keys() || (may_span && lists_keys(command))),
        false => command.reach() == Reach::Unsplit,
    };
    if let Some(command) = commands_of(item).map(|(command, _)| command).find(is_too_wide) {
        let place = if item.transaction { " in a transaction" } else { "" };
        return Err(needs_one_shard(&format!("'{}'{place}", command.name)));
    }
    let is_own = |slot: u16| own.contains(&slot);
    let stays_here = |(command, request): (&'static Command, &[Bytes])| {
        !(item.transaction && lists_keys(command)) && command.slots_of(request).all(is_own)
    };
    if commands_of(item).all(stays_here) && item.watches.iter().all(|it| is_own(slot_of(&it.key))) {
        return Ok(());
    }
    Err(if may_span { ReplyError::SpansShards } else { ReplyError::CrossSlot })
}

fn lists_keys(command: &Command) -> bool {
    matches!(command.name, "keys" | "scan" | "dbsize" | "randomkey")
}

/// Both checks, for what is in no log.
///
/// # Errors
/// Theirs.
pub fn check(view: &View<'_>, item: &Item) -> Result<(), ReplyError> {
    if !view.is_split() || is_plainly_in(view.slots(), item) {
        return Ok(());
    }
    check_address(view.slots().end, item)?;
    check_whole_at(view.level(), view.slots(), item)
}

/// The reply to a part tells where the next shard begins.
pub fn answer_part(view: &View<'_>, item: &Item, reply: Reply) -> Reply {
    match item.is_part && !reply.is_error() {
        true => Reply::Array(vec![Reply::count(view.slots().end), reply]),
        false => reply,
    }
}
