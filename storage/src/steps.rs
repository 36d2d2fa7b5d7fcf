//! Steps: what the work for a request costs, counted instead of timed.
//!
//! A step is about what takes a nanosecond. Two limits are counted down, for two reasons. The
//! *budget* is what a request of the log may cost at all. Its steps follow from the request and the
//! state alone, so every replica stops at the same point. The *allowance* is what may be done where
//! others wait: on the thread of consensus, or while the committed state is locked. It also counts
//! what happens to be slow here, such as a row that must come from a file; whoever exceeds it begins
//! again where nobody waits, and nobody hears of it.
//!
//! Where everybody waits no file is read at all: the work ends at the row that is not in memory, which
//! somebody else fetches ([`crate::Store::fetch`]) before it begins again.
//!
//! A row from the disk takes a hundred times as long as one in memory, and which it is differs between nodes. So
//! where the data is larger than memory, the entry names a price for every row, by how likely that is.
//!
//! Invariants
//! * What is charged to the budget never depends on how or where this node keeps a value.
//! * A limit that was exceeded stays so until it is set again, even if the error was overlooked.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::row::Column;

/// Looking a key up, and changing it.
pub(crate) const KEY: u64 = 500;
/// Passing by a key on the way through many.
pub(crate) const KEY_PASSED: u64 = 200;
/// Going on behind the rows of other databases.
pub(crate) const SEEK: u64 = 2000;
/// Beginning to go through keys in order.
pub(crate) const WALK: u64 = 200_000;
/// A dirty row that has to be brought into order before rows can be read in order.
pub(crate) const ROW_SORTED: u64 = 100;

/// Finding an element of a collection.
pub(crate) const ELEMENT: u64 = 300;
/// Changing some that lie side by side: pages are looked for and written anew.
pub(crate) const CHANGE: u64 = 2500;
/// Passing by an element on the way through many.
pub(crate) const ELEMENT_PASSED: u64 = 60;
/// Comparing the name of an element.
pub(crate) const ELEMENT_COMPARED: u64 = 10;
/// Removing a page of elements as a whole, however many it has.
pub(crate) const PAGE_REMOVED: u64 = 200;

/// Reading so many bytes of a value.
pub(crate) fn read(bytes: u64) -> u64 {
    bytes / 8
}

/// Writing so many bytes of a value: they also take memory until they are committed.
pub(crate) fn written(bytes: u64) -> u64 {
    bytes
}

/// So many lookups of a request pay no price for their rows: ordinary ones have no more.
const LOOKUPS_FREE: u64 = 256;

/// No limit that any work comes near to.
const UNLIMITED: i64 = i64::MAX;

/// What may be done yet. Below zero: that was too much.
#[derive(Debug)]
pub struct Steps {
    budget: Cell<i64>,
    read_budget: Cell<Option<u64>>,
    allowance: Cell<i64>,
    spares_files: Cell<bool>,
    left: RefCell<Option<RowInFile>>,
    met_foreign: Cell<bool>,
    row_price: Cell<u64>,
    lookups: Cell<u64>,
    /// The rows that the request has paid for.
    paid: RefCell<BTreeSet<RowId>>,
}

/// What tells the rows apart that every replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RowId {
    /// That of a key, by its hash.
    Key(u64),
    /// A page, by its generation and its number.
    Page(u64, u64),
}

/// A row that is in no memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowInFile {
    pub(crate) column: Column,
    pub(crate) key: Box<[u8]>,
}

impl Default for Steps {
    fn default() -> Self {
        Self {
            budget: Cell::new(UNLIMITED),
            read_budget: Cell::default(),
            allowance: Cell::new(UNLIMITED),
            spares_files: Cell::default(),
            left: RefCell::default(),
            met_foreign: Cell::default(),
            row_price: Cell::default(),
            lookups: Cell::default(),
            paid: RefCell::default(),
        }
    }
}

impl Steps {
    /// Begins a request that may cost so many steps, on every replica.
    pub fn grant(&self, budget: u64) {
        self.budget.set(i64::try_from(budget).unwrap_or(UNLIMITED));
        if self.lookups.take() > LOOKUPS_FREE {
            self.paid.take();
        }
    }

    /// Names the budget of [`Steps::within_read_budget`].
    pub fn set_read_budget(&self, budget: u64) {
        self.read_budget.set(Some(budget));
    }

    /// That budget, where there is one and it is not in use.
    pub fn read_budget(&self) -> Option<u64> {
        self.read_budget.get()
    }

    /// Does a read that needs a budget although it is in no log. One within another shares that one's.
    ///
    /// # Errors
    /// The budget, if it was exceeded.
    pub fn within_read_budget<T>(&self, read: impl FnOnce() -> T) -> Result<T, u64> {
        let Some(budget) = self.read_budget.take() else { return Ok(read()) };
        self.grant(budget);
        let result = read();
        let fits = self.budget.replace(UNLIMITED) >= 0;
        self.set_read_budget(budget);
        if fits { Ok(result) } else { Err(budget) }
    }

    /// From now on each row that a request looks up costs so much more, once.
    pub fn set_row_price(&self, steps: u64) {
        self.row_price.set(steps);
    }

    /// Charges the price of a row.
    #[inline]
    pub(crate) fn pay_for(&self, row: impl FnOnce() -> RowId) -> Result<()> {
        if self.row_price.get() == 0 {
            return Ok(());
        }
        self.lookups.update(|lookups| lookups + 1);
        let is_new = self.lookups.get() > LOOKUPS_FREE && self.paid.borrow_mut().insert(row());
        if is_new { self.spend_by_rule(self.row_price.get()) } else { Ok(()) }
    }

    /// Lets work go on here for so many steps.
    pub fn allow(&self, allowance: u64) {
        self.allowance.set(i64::try_from(allowance).unwrap_or(UNLIMITED));
    }

    /// Lets no file be read.
    pub fn spare_files(&self) {
        self.spares_files.set(true);
    }

    pub(crate) fn spares_files(&self) -> bool {
        self.spares_files.get()
    }

    /// Ends the work at a row that only a file has.
    pub(crate) fn leave<T>(&self, column: Column, key: &[u8]) -> Result<T> {
        self.left.replace(Some(RowInFile { column, key: key.into() }));
        self.cut_short()
    }

    /// Ends the work here: it must begin again where nobody waits for it.
    pub(crate) fn cut_short<T>(&self) -> Result<T> {
        self.allowance.set(-1);
        Err(Error::TooMuch)
    }

    /// The row at which the work ended, if that is why it did.
    pub fn left(&self) -> Option<RowInFile> {
        self.left.take()
    }

    /// Whether a key of another shard was looked for since this was last asked. Then the answer is worth nothing.
    pub fn met_foreign(&self) -> bool {
        self.met_foreign.take()
    }

    pub(crate) fn note_foreign(&self) {
        self.met_foreign.set(true);
    }

    /// What is left of the budget.
    pub fn budget(&self) -> u64 {
        self.budget.get().try_into().unwrap_or(0)
    }

    /// What is left of the allowance.
    pub fn allowance(&self) -> u64 {
        self.allowance.get().try_into().unwrap_or(0)
    }

    /// Whether the work must begin again where nobody waits for it.
    pub fn is_cut_short(&self) -> bool {
        self.allowance.get() < 0
    }

    /// Charges work that costs the same on every replica.
    ///
    /// # Errors
    /// [`Error::TooMuch`] if that is more than is left.
    #[inline]
    pub fn spend(&self, steps: u64) -> Result<()> {
        take(&self.budget, steps);
        take(&self.allowance, steps);
        self.check()
    }

    /// Charges bytes that are held until the request ends, which costs more memory than time.
    ///
    /// # Errors
    /// As [`Steps::spend`].
    #[inline]
    pub fn hold(&self, bytes: u64) -> Result<()> {
        take(&self.budget, bytes);
        take(&self.allowance, read(bytes));
        self.check()
    }

    /// Charges an element of so many bytes that is passed by, and perhaps held.
    #[inline]
    pub(crate) fn pass(&self, bytes: usize) -> Result<()> {
        take(&self.allowance, ELEMENT_PASSED);
        take(&self.budget, ELEMENT_PASSED);
        self.hold(bytes as u64)
    }

    /// Charges by a rule what costs different nodes differently, such as a row that may have to come from a
    /// file; how much it is here is charged apart.
    ///
    /// # Errors
    /// As [`Steps::spend`].
    pub fn spend_by_rule(&self, steps: u64) -> Result<()> {
        take(&self.budget, steps);
        self.check()
    }

    /// Charges what only this node had to do.
    ///
    /// # Errors
    /// As [`Steps::spend`].
    pub fn spend_here(&self, steps: u64) -> Result<()> {
        take(&self.allowance, steps);
        self.check()
    }

    /// Whether everything so far was within the limits.
    ///
    /// # Errors
    /// [`Error::TooMuch`] if it was not.
    #[inline]
    pub fn check(&self) -> Result<()> {
        let fits = self.budget.get() >= 0 && self.allowance.get() >= 0;
        if fits { Ok(()) } else { Err(Error::TooMuch) }
    }
}

#[inline]
fn take(limit: &Cell<i64>, steps: u64) {
    if limit.get() != UNLIMITED {
        let steps = i64::try_from(steps).unwrap_or(UNLIMITED);
        limit.set(limit.get().saturating_sub(steps).max(-1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_was_exceeded_stays_so() {
        let steps = Steps::default();
        assert!(steps.spend(u64::MAX).is_ok(), "nobody has set a limit");
        steps.grant(100);
        assert!(steps.spend(100).is_ok() && steps.budget() == 0);
        assert_eq!(steps.spend(1), Err(Error::TooMuch));
        assert_eq!(steps.spend(0), Err(Error::TooMuch));
        assert!(!steps.is_cut_short());
        steps.grant(1);
        assert!(steps.check().is_ok());
    }

    #[test]
    fn what_only_this_node_does_is_not_charged_to_the_budget() {
        let steps = Steps::default();
        steps.grant(100);
        steps.allow(50);
        assert_eq!(steps.spend_here(51), Err(Error::TooMuch));
        assert!(steps.is_cut_short() && steps.budget() == 100);
    }
}
