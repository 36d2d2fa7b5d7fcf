//! What the work on documents costs, in [`storage::Steps`].
//!
//! A short path can ask for any amount of work (`$..*..*..*`), so reads have a budget, too. A byte of memory counts
//! as a step.

/// Making, finding or printing a value or a name, apart from its bytes.
pub const VALUE: u64 = 100;
/// What an array or an object takes more.
pub const CONTAINER: u64 = 200;
