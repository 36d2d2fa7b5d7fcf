//! What the work on documents costs, in [`storage::Steps`].
//!
//! A short path can ask for any amount of work (`$..*..*..*`), so reads have a budget, too. Below feature level 5, a
//! byte of memory counts as a step. From level 5, memory is reserved separately.

use storage::Steps;

use crate::Result;

/// Making, finding or printing a value or a name, apart from its bytes.
pub const VALUE: u64 = 100;
/// What an array or an object takes more.
pub const CONTAINER: u64 = 200;
/// The memory of a selected place and its result, apart from its positions.
pub const SELECTED_BYTES: u64 = 128;

/// Charges the work and memory of parsing a [`VALUE`] or [`CONTAINER`].
pub fn parsed(steps: &Steps, cost: u64) -> Result<()> {
    steps.spend(cost)?;
    Ok(steps.reserve(cost / 2)?)
}

/// Charges a step and a byte of memory for each unit.
pub fn allocated(steps: &Steps, cost: u64) -> Result<()> {
    steps.spend(cost)?;
    Ok(steps.reserve(cost)?)
}

/// Releases the memory that `make` reserved once `consume` is done. What `consume` reserves stays reserved.
pub fn temporarily<T, R>(
    steps: &Steps,
    make: impl FnOnce() -> Result<T>,
    consume: impl FnOnce(T) -> Result<R>,
) -> Result<R> {
    let before = steps.held();
    let made = make()?;
    let bytes = steps.held().saturating_sub(before);
    let result = consume(made);
    steps.release(bytes);
    result
}
