//! Random keys and descending walks, also in slots that a hash tag has filled with many keys.
//!
//! Rows have no ranks, so a crowded slot is treated as a radix tree over key names. A few seeks list the branches of
//! one node, whatever the number of keys below it.
//!
//! Invariants
//! * A sample depends only on the seed and the keys. Every key can be chosen.

use std::ops::ControlFlow;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::error::Result;
use crate::header::Header;
use crate::layout::{RowKey, end_of, key_in, slot_in};
use crate::scan::Walk;
use crate::view::View;

/// Neighbors among which a random key is chosen, to even out the gaps between occupied slots.
const CANDIDATES: usize = 16;
/// Keys of a branch are counted up to this number.
const COUNTED_MAX: usize = 4;
/// The assumed number of keys in a larger branch.
const LARGE_WEIGHT: usize = 16;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = xxh3_64_with_seed(b"sample", self.0);
        (self.0 % bound.max(1) as u64) as usize
    }
}

/// The rows whose keys continue a prefix with the same byte, or the row of the prefix itself.
struct Branch {
    /// The length of the prefix that they share.
    depth: usize,
    /// The first of them, up to [`COUNTED_MAX`].
    rows: Vec<(Vec<u8>, Header)>,
}

impl Branch {
    fn prefix(&self) -> &[u8] {
        &self.rows[0].0[..self.depth]
    }

    fn is_large(&self) -> bool {
        self.rows.len() == COUNTED_MAX
    }

    fn weight(&self) -> usize {
        if self.is_large() { LARGE_WEIGHT } else { self.rows.len() }
    }
}

impl View<'_> {
    /// A number of keys that a slot reaches only through hash tags.
    #[doc(hidden)]
    pub fn crowded_slot_keys(&self) -> usize {
        2 * self.key_count() as usize / self.slots().len().max(1) + 64
    }

    /// Some key; which one depends only on the seed and the keys. All keys are about equally likely, unless hash tags
    /// crowd them into few slots.
    pub fn random_key(&self, seed: u64) -> Result<Option<Bytes>> {
        if self.uses_released_scans() {
            return self.released_random_key(seed);
        }
        let mut found = None;
        self.sample_keys(None, seed, 1, |key, _| found = Some(Bytes::copy_from_slice(key)))?;
        Ok(found)
    }

    /// Calls `f` with `count` consecutive keys from a random position, or with all keys if there are fewer. The
    /// position is in `crowded_slot`, if that is given.
    #[doc(hidden)]
    pub fn sample_keys(
        &self,
        crowded_slot: Option<u16>,
        seed: u64,
        mut count: usize,
        mut f: impl FnMut(&[u8], &Header),
    ) -> Result<()> {
        let Some(space) = self.space().filter(|_| count > 0) else { return Ok(()) };
        let start = match crowded_slot.map(|slot| RowKey::slot(slot, space)) {
            Some(slot) => self.descend(space, slot.bytes(), &mut Random(seed))?,
            None => self.random_row(space, &mut Random(seed))?,
        };
        let Some(start) = start else { return Ok(()) };
        self.cycle(space, &start, |row_key, header| {
            if self.is_live(key_in(row_key), header) {
                f(key_in(row_key), header);
                count -= 1;
            }
            count > 0
        })
    }

    /// Calls `f` with the keys of a slot in descending order, starting at `high` if there is one, until it breaks.
    #[doc(hidden)]
    pub fn for_each_key_descending(
        &self,
        slot: u16,
        high: Option<&[u8]>,
        mut f: impl FnMut(&[u8], &Header) -> ControlFlow<()>,
    ) -> Result<()> {
        let Some(space) = self.space() else { return Ok(()) };
        let is_wanted = |row_key: &[u8]| high.is_none_or(|high| key_in(row_key) <= high);
        let mut pending = self.branches(space, RowKey::slot(slot, space).bytes())?;
        while let Some(branch) = pending.pop() {
            if branch.is_large() && is_wanted(&branch.rows[0].0) {
                pending.extend(self.branches(space, branch.prefix())?);
                continue;
            }
            for (row_key, header) in branch.rows.iter().rev().filter(|row| is_wanted(&row.0)) {
                if self.is_live(key_in(row_key), header) && f(key_in(row_key), header).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Visits the rows from `start` on, and then those before it, for as long as `f` returns true.
    fn cycle(
        &self,
        space: u32,
        start: &[u8],
        mut f: impl FnMut(&[u8], &Header) -> bool,
    ) -> Result<()> {
        let mut continues = true;
        self.for_each_row(space, start, |row_key, header| {
            continues = f(row_key, header);
            next_if(continues)
        })?;
        if !continues {
            return Ok(());
        }
        self.for_each_row(space, RowKey::slot(0, space).bytes(), |row_key, header| {
            next_if(row_key < start && f(row_key, header))
        })
    }

    /// The key of a random row, which may have expired.
    fn random_row(&self, space: u32, random: &mut Random) -> Result<Option<Vec<u8>>> {
        let slot = self.slots().start + random.below(self.slots().len()) as u16;
        let mut skip = random.below(CANDIDATES.min(self.key_count() as usize)) + 1;
        let mut chosen = None;
        self.cycle(space, RowKey::slot(slot, space).bytes(), |row_key, _| {
            (chosen, skip) = (Some(slot_in(row_key)), skip - 1);
            skip > 0
        })?;
        let Some(slot) = chosen else { return Ok(None) };
        let (start, crowded) = (RowKey::slot(slot, space), self.crowded_slot_keys());
        // Reservoir sampling.
        let (mut seen, mut chosen) = (0, None);
        self.for_each_row_before(slot + 1, space, start.bytes(), |row_key, _| {
            seen += 1;
            if random.below(seen) == 0 {
                chosen = Some(row_key.to_vec());
            }
            next_if(seen < crowded)
        })?;
        if seen < crowded { Ok(chosen) } else { self.descend(space, start.bytes(), random) }
    }

    /// Follows random branches from a prefix down to a row.
    fn descend(&self, space: u32, prefix: &[u8], random: &mut Random) -> Result<Option<Vec<u8>>> {
        let mut prefix = prefix.to_vec();
        loop {
            let branches = self.branches(space, &prefix)?;
            let mut places =
                branches.iter().flat_map(|it| (0..it.weight()).map(move |at| (it, at)));
            match places.nth(random.below(branches.iter().map(Branch::weight).sum())) {
                Some((branch, _)) if branch.is_large() => branch.prefix().clone_into(&mut prefix),
                chosen => return Ok(chosen.map(|(branch, at)| branch.rows[at].0.clone())),
            }
        }
    }

    /// The branches below a prefix of row keys, in order. The prefix includes the slot and the space.
    fn branches(&self, space: u32, prefix: &[u8]) -> Result<Vec<Branch>> {
        let mut branches = Vec::<Branch>::new();
        self.for_each_row_before(slot_in(prefix) + 1, space, prefix, |row_key, header| {
            if !row_key.starts_with(prefix) {
                return Walk::Stop;
            }
            let (depth, row) = (row_key.len().min(prefix.len() + 1), (row_key.to_vec(), *header));
            match branches.last_mut().filter(|last| last.prefix() == &row_key[..depth]) {
                Some(last) => last.rows.push(row),
                None => branches.push(Branch { depth, rows: vec![row] }),
            }
            match branches.last().filter(|last| last.is_large()) {
                Some(last) => {
                    end_of(key_in(last.prefix())).map_or(Walk::Stop, |it| Walk::SkipTo(it.into()))
                }
                None => Walk::Next,
            }
        })?;
        if let [only] = &mut branches[..]
            && only.is_large()
        {
            only.depth = self.shared_length(space, only)?;
        }
        Ok(branches)
    }

    /// The length of the longest prefix that all rows of a branch share, found by bisection.
    fn shared_length(&self, space: u32, branch: &Branch) -> Result<usize> {
        let first = &branch.rows[0].0;
        let (mut shared, mut most, slot) = (branch.depth, first.len(), slot_in(first));
        while shared < most {
            let (length, mut has_others) = ((shared + most).div_ceil(2), false);
            if let Some(name) = end_of(key_in(&first[..length])) {
                let after = [RowKey::slot(slot, space).bytes(), &name].concat();
                self.for_each_row_before(slot + 1, space, &after, |row_key, _| {
                    has_others = row_key.starts_with(branch.prefix());
                    Walk::Stop
                })?;
            }
            (shared, most) = if has_others { (shared, length - 1) } else { (length, most) };
        }
        Ok(shared)
    }

    /// The algorithm of feature level 4, which reaches only the first keys of a crowded slot.
    fn released_random_key(&self, seed: u64) -> Result<Option<Bytes>> {
        let Some(space) = self.space() else { return Ok(None) };
        let mut seed = seed;
        let mut below = |bound: u64| {
            let number = seed % bound;
            seed /= bound;
            number
        };
        let slots = self.slots().len().max(1) as u64;
        let slot = self.slots().start + below(slots) as u16;
        let skip = below(self.key_count() / slots + 1);
        let choice = below(CANDIDATES as u64) as usize;
        let mut candidates = self.some_keys(space, slot, skip)?;
        if candidates.is_empty() {
            candidates = self.some_keys(space, 0, 0)?;
        }
        let choice = choice % candidates.len().max(1);
        Ok(candidates.into_iter().nth(choice))
    }

    /// A few keys from `slot` on, after some that are skipped.
    fn some_keys(&self, space: u32, slot: u16, mut skip: u64) -> Result<Vec<Bytes>> {
        let mut keys = Vec::new();
        self.for_each_row(space, RowKey::slot(slot, space).bytes(), |row_key, header| {
            if skip > 0 {
                skip -= 1;
            } else if self.is_live(key_in(row_key), header) {
                keys.push(Bytes::copy_from_slice(key_in(row_key)));
            }
            if keys.len() < CANDIDATES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(keys)
    }
}

fn next_if(continues: bool) -> Walk {
    if continues { Walk::Next } else { Walk::Stop }
}
