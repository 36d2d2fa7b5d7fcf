//! The routing table: which shard takes which requests of a batch. Reads and writes both use it.
//!
//! Invariants
//! * The table is never empty, and its first entry starts at slot 0. An unsharded cluster has one entry,
//!   the system shard; the first split replaces it.
//! * A table is immutable, so a concurrent split cannot send two requests for one slot different ways.

use std::ops::Range;
use std::sync::Arc;

use raft::ShardId;
use storage::SLOTS;

use super::Route;

/// The shards that hold keys, ordered by first slot.
pub(crate) struct Table(Arc<Vec<Arc<Route>>>);

/// The leading requests of a batch that may be in flight together.
pub(crate) enum Leg<'t> {
    /// This many requests go to one shard.
    One(&'t Route, usize),
    /// Each request goes to one shard, but not all to the same.
    Scattered(Groups<'t>),
    /// The first request cannot be routed by a single slot.
    Wide,
}

/// Positions in a batch, grouped by shard.
pub(crate) struct Groups<'t> {
    routes: &'t [Arc<Route>],
    /// The positions, group after group.
    pub places: Vec<usize>,
    /// The table entry of each of `places`.
    entries: Vec<usize>,
}

impl Table {
    pub(super) fn new(system: Arc<Route>) -> Self {
        Self(Arc::new(vec![system]))
    }

    /// This table with `route` added, in place of any entry with the same first slot.
    pub(super) fn with(&self, route: Route) -> Self {
        let mut routes = Vec::clone(&self.0);
        routes.retain(|it| it.first() != route.first());
        routes.insert(routes.partition_point(|it| it.first() < route.first()), Arc::new(route));
        Self(Arc::new(routes))
    }

    /// The shard that holds the whole state: all keys, and also users and functions.
    pub(super) fn whole(&self) -> Option<&Route> {
        Some(&*self.0[0]).filter(|route| route.shard == ShardId::SYSTEM)
    }

    /// The entries other than the system shard.
    pub(super) fn data_shards(&self) -> Arc<Vec<Arc<Route>>> {
        self.whole().map_or_else(|| Arc::clone(&self.0), |_| Arc::default())
    }

    pub(super) fn route_of(&self, slot: u16) -> &Arc<Route> {
        &self.0[self.entry_of(slot)]
    }

    /// The slot at which the shard of `slot` ends.
    pub(super) fn end_of(&self, slot: u16) -> u16 {
        self.0.get(self.entry_of(slot) + 1).map_or(SLOTS, |route| route.first())
    }

    /// Divides a range at the shard boundaries.
    pub(super) fn divide(&self, mut slots: Range<u16>) -> Vec<Range<u16>> {
        let mut parts = Vec::new();
        while slots.start < slots.end.min(SLOTS) {
            let end = self.end_of(slots.start).min(slots.end);
            parts.push(slots.start..end);
            slots.start = end;
        }
        parts
    }

    fn entry_of(&self, slot: u16) -> usize {
        self.0.partition_point(|route| route.first() <= slot) - 1
    }

    /// The next leg of a non-empty batch. If the server `keeps_order`, a leg ends where the slot changes:
    /// ending it where the shard changes would not suffice, because the shard may just have split.
    pub fn next_leg<T>(
        &self,
        batch: &[T],
        slot_of: impl Fn(&T) -> Option<u16>,
        keeps_order: impl FnOnce() -> bool,
    ) -> Leg<'_> {
        // No key needs hashing here. If this shard has split meanwhile, it redirects every key.
        if let Some(route) = self.whole() {
            return Leg::One(route, batch.len());
        }
        let (keeps_order, mut first) = (keeps_order(), None);
        let slots = batch.iter().map_while(slot_of);
        let slots = slots.take_while(|slot| !keeps_order || first.get_or_insert(*slot) == slot);
        let groups = self.group(slots.enumerate());
        match groups.entries[..] {
            [] => Leg::Wide,
            [first, .., last] if first != last => Leg::Scattered(groups),
            [entry, ..] => Leg::One(&self.0[entry], groups.places.len()),
        }
    }

    /// Groups positions, each given with its slot.
    pub(super) fn group(&self, slots: impl Iterator<Item = (usize, u16)>) -> Groups<'_> {
        let mut sorted = Vec::from_iter(slots.map(|(at, slot)| (self.entry_of(slot), at)));
        sorted.sort_by_key(|(entry, _)| *entry);
        let (entries, places) = sorted.into_iter().unzip();
        Groups { routes: &self.0, places, entries }
    }
}

impl Groups<'_> {
    /// Each shard with its positions, which keep their order.
    pub fn iter(&self) -> impl Iterator<Item = (&Route, &[usize])> + Send {
        let mut rest = &self.places[..];
        self.entries.chunk_by(usize::eq).map(move |same| {
            let places;
            (places, rest) = rest.split_at(same.len());
            (&*self.routes[same[0]], places)
        })
    }
}
