//! Steps: what the work for a request costs, counted instead of timed.
//!
//! A step is about a nanosecond. A request has limits on work (the *budget*), memory and disk reads. Their charges
//! follow from the request and the state alone, so every replica stops at the same point. Below feature level 5,
//! memory and disk reads are charged to the budget instead.
//!
//! The *allowance* limits work that blocks others: on the consensus thread, or while the committed state is locked.
//! It also counts what is slow on this node only. Work that exceeds it restarts on another thread.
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
use crate::retained::Ledger;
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

/// The feature level from which charges are calibrated and the limits are separate.
const CALIBRATED_LEVEL: u32 = 5;

/// Hashing a byte of a key and computing its slot, from feature level 5.
const KEY_BYTE: u64 = 4;

/// The memory of an entry in the set of rows that were paid for.
const PAID_ROW_BYTES: u64 = 48;

/// The limits of one request.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// Steps of work.
    pub steps: u64,
    /// Bytes in use at one time. Applies from feature level 5.
    pub memory: u64,
    /// The sum of the prices of rows ([`Steps::set_row_price`]). Applies from feature level 5.
    pub disk: u64,
}

impl Quota {
    /// No limits.
    pub const UNLIMITED: Self = Self { steps: u64::MAX, memory: u64::MAX, disk: u64::MAX };
}

/// What a [`Quota`] limits.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// Steps.
    Work,
    /// Bytes.
    Memory,
    /// Rows that are expected to come from disk.
    DiskReads,
}

/// What may be done yet. Below zero: that was too much.
#[derive(Debug)]
pub struct Steps {
    budget: Cell<i64>,
    is_calibrated: Cell<bool>,
    memory_max: Cell<u64>,
    held: Cell<u64>,
    retained: Cell<u64>,
    disk: Cell<i64>,
    /// Exceeding any limit exhausts the budget, so that checks stay cheap. This records which limit it was.
    cause: Cell<Resource>,
    ledger: RefCell<Ledger>,
    read_quota: Cell<Option<Quota>>,
    allowance: Cell<i64>,
    spares_files: Cell<bool>,
    left: RefCell<Option<RowInFile>>,
    met_foreign: Cell<bool>,
    met_lock: Cell<bool>,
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
            is_calibrated: Cell::default(),
            memory_max: Cell::new(u64::MAX),
            held: Cell::default(),
            retained: Cell::default(),
            disk: Cell::new(UNLIMITED),
            cause: Cell::new(Resource::Work),
            ledger: RefCell::default(),
            read_quota: Cell::default(),
            allowance: Cell::new(UNLIMITED),
            spares_files: Cell::default(),
            left: RefCell::default(),
            met_foreign: Cell::default(),
            met_lock: Cell::default(),
            row_price: Cell::default(),
            lookups: Cell::default(),
            paid: RefCell::default(),
        }
    }
}

impl Steps {
    /// Charges by the rules of a feature level from now on.
    #[doc(hidden)]
    #[inline]
    pub fn set_level(&self, level: u32) {
        self.is_calibrated.set(level >= CALIBRATED_LEVEL);
    }

    /// Unlimited steps that charge by the rules of a feature level.
    #[doc(hidden)]
    #[inline]
    pub fn at_level(level: u32) -> Self {
        Self { is_calibrated: Cell::new(level >= CALIBRATED_LEVEL), ..Self::default() }
    }

    /// Whether the rules of feature level 5 are in force.
    #[doc(hidden)]
    #[inline]
    pub fn is_calibrated(&self) -> bool {
        self.is_calibrated.get()
    }

    /// Picks the charge for the feature level.
    #[doc(hidden)]
    #[inline]
    pub fn rate(&self, released: u64, calibrated: u64) -> u64 {
        if self.is_calibrated() { calibrated } else { released }
    }

    /// Begins a request that may cost so many steps, on every replica. The same number limits its bytes of memory and
    /// the prices of its rows.
    pub fn grant(&self, budget: u64) {
        self.grant_quota(Quota { steps: budget, memory: budget, disk: budget });
    }

    /// Begins a request with separate limits.
    #[doc(hidden)]
    #[inline]
    pub fn grant_quota(&self, quota: Quota) {
        self.budget.set(i64::try_from(quota.steps).unwrap_or(UNLIMITED));
        self.disk.set(i64::try_from(quota.disk).unwrap_or(UNLIMITED));
        self.memory_max.set(quota.memory);
        self.held.set(0);
        self.retained.set(0);
        self.ledger.take();
        self.cause.set(Resource::Work);
        if self.lookups.take() > LOOKUPS_FREE {
            self.paid.take();
        }
    }

    /// Names the budget of [`Steps::within_read_budget`].
    pub fn set_read_budget(&self, budget: u64) {
        self.set_read_quota(Quota { steps: budget, memory: budget, disk: budget });
    }

    /// As [`Steps::set_read_budget`], with separate limits.
    #[doc(hidden)]
    pub fn set_read_quota(&self, quota: Quota) {
        self.read_quota.set(Some(quota));
    }

    /// Makes all reads from now on share one quota, including those that would have their own.
    #[doc(hidden)]
    pub fn share_quota(&self, quota: Quota) {
        self.read_quota.take();
        self.grant_quota(quota);
    }

    /// The lower of its limits on steps and bytes, where there is one and it is not in use.
    pub fn read_budget(&self) -> Option<u64> {
        self.read_quota.get().map(|quota| quota.steps.min(quota.memory))
    }

    /// Does a read that needs a budget although it is in no log. One within another shares that one's.
    ///
    /// # Errors
    /// The budget, if it was exceeded.
    pub fn within_read_budget<T>(&self, read: impl FnOnce() -> T) -> Result<T, u64> {
        self.within_read_quota(read).map_err(|(_, quota)| quota.steps)
    }

    /// As [`Steps::within_read_budget`].
    ///
    /// # Errors
    /// Which limit of which quota was exceeded.
    #[doc(hidden)]
    pub fn within_read_quota<T>(&self, read: impl FnOnce() -> T) -> Result<T, (Resource, Quota)> {
        let Some(quota) = self.read_quota.take() else { return Ok(read()) };
        self.grant_quota(quota);
        let result = read();
        let exceeded = self.exceeded();
        self.grant_quota(Quota::UNLIMITED);
        self.set_read_quota(quota);
        exceeded.map_or(Ok(result), |resource| Err((resource, quota)))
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
        if !is_new {
            return Ok(());
        }
        if !self.is_calibrated() {
            return self.spend_by_rule(self.row_price.get());
        }
        take(&self.disk, self.row_price.get());
        if self.disk.get() < 0 {
            self.exceed(Resource::DiskReads);
        }
        self.retain(PAID_ROW_BYTES);
        self.check()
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

    /// Sets [`Steps::met_foreign`].
    #[doc(hidden)]
    pub fn note_foreign(&self) {
        self.met_foreign.set(true);
    }

    /// Whether a locked key was looked up since the last call. The result of the work must then be discarded.
    #[doc(hidden)]
    pub fn met_lock(&self) -> bool {
        self.met_lock.take()
    }

    pub(crate) fn note_lock(&self) {
        self.met_lock.set(true);
    }

    /// Whether [`Steps::met_foreign`] or [`Steps::met_lock`] is set. This clears neither.
    #[doc(hidden)]
    #[inline]
    pub fn is_refused(&self) -> bool {
        self.met_foreign.get() || self.met_lock.get()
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
        self.owe(steps);
        self.check()
    }

    /// Charges bytes that are copied into memory, a step each. From feature level 5 they also count as memory until
    /// they are released or the command ends.
    ///
    /// # Errors
    /// As [`Steps::spend`].
    #[inline]
    pub fn hold(&self, bytes: u64) -> Result<()> {
        take(&self.budget, bytes);
        take(&self.allowance, read(bytes));
        self.reserve(bytes)
    }

    /// Charges memory but no work. Charges nothing below feature level 5.
    ///
    /// # Errors
    /// As [`Steps::spend`].
    #[doc(hidden)]
    #[inline]
    pub fn reserve(&self, bytes: u64) -> Result<()> {
        self.occupy(&self.held, bytes);
        self.check()
    }

    /// Returns memory that was held or reserved.
    #[doc(hidden)]
    #[inline]
    pub fn release(&self, bytes: u64) {
        self.held.update(|held| held.saturating_sub(bytes));
    }

    /// The bytes that are held or reserved.
    #[doc(hidden)]
    #[inline]
    pub fn held(&self) -> u64 {
        self.held.get()
    }

    /// Releases everything since [`Steps::held`] returned `mark`.
    #[doc(hidden)]
    #[inline]
    pub fn release_to(&self, mark: u64) {
        self.held.update(|held| held.min(mark));
    }

    /// Charges memory that outlives the command, such as a written row. The next check reports an excess. Charges
    /// nothing below feature level 5.
    #[doc(hidden)]
    #[inline]
    pub fn retain(&self, bytes: u64) {
        self.occupy(&self.retained, bytes);
    }

    /// The bytes that are held, reserved or retained.
    #[doc(hidden)]
    #[inline]
    pub fn memory_used(&self) -> u64 {
        self.held.get().saturating_add(self.retained.get())
    }

    /// How many more bytes [`Steps::hold`] accepts.
    #[doc(hidden)]
    #[inline]
    pub fn memory_left(&self) -> u64 {
        self.rate(self.budget(), self.memory_max.get().saturating_sub(self.memory_used()))
    }

    #[inline]
    fn occupy(&self, counter: &Cell<u64>, bytes: u64) {
        if self.is_calibrated() {
            counter.update(|sum| sum.saturating_add(bytes));
            if self.memory_used() > self.memory_max.get() {
                self.exceed(Resource::Memory);
            }
        }
    }

    /// Charges the memory of a row in place of its previous version in this request.
    #[inline]
    pub(crate) fn retain_row(&self, row: u64, bytes: u64) {
        if self.is_calibrated() && self.memory_max.get() != u64::MAX {
            let previous = self.ledger.borrow_mut().replace(row, bytes);
            self.retained.update(|retained| retained - previous);
            self.retain(bytes);
        }
    }

    /// Makes every row count as new. After a rollback, replicas may reuse a generation for different values.
    pub(crate) fn forget_rows(&self) {
        if self.is_calibrated() {
            self.ledger.take();
            self.paid.take();
        }
    }

    /// Charges work. The next check reports an excess.
    #[inline]
    pub(crate) fn owe(&self, steps: u64) {
        take(&self.budget, steps);
        take(&self.allowance, steps);
    }

    /// Charges looking up a key.
    #[inline]
    pub(crate) fn spend_on_key(&self, key: &[u8]) -> Result<()> {
        self.spend(KEY + self.rate(0, KEY_BYTE * key.len() as u64))
    }

    /// What is left of [`Quota::disk`].
    #[doc(hidden)]
    pub fn disk_left(&self) -> u64 {
        self.disk.get().try_into().unwrap_or(0)
    }

    #[cold]
    fn exceed(&self, resource: Resource) {
        if self.budget.replace(-1) >= 0 {
            self.cause.set(resource);
        }
    }

    /// The first limit that the request exceeded, if any.
    #[doc(hidden)]
    pub fn exceeded(&self) -> Option<Resource> {
        (self.budget.get() < 0).then(|| self.cause.get())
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
    fn memory_is_a_separate_limit_from_level_5() {
        let quota = Quota { steps: 10_000, memory: 100, disk: 0 };
        let [old, new] = [4, 5].map(Steps::at_level);
        old.grant_quota(quota);
        assert!(old.hold(500).is_ok() && old.reserve(u64::MAX).is_ok() && old.budget() == 9500);
        new.grant_quota(quota);
        new.retain(40);
        for _ in 0..10 {
            assert!(new.hold(60).is_ok() && new.memory_left() == 0);
            new.release_to(0);
        }
        assert_eq!(new.reserve(61), Err(Error::TooMuch));
        new.release(61);
        assert_eq!((new.spend(1), new.exceeded()), (Err(Error::TooMuch), Some(Resource::Memory)));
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
