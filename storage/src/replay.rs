//! Runs a command under fixed conditions, so that a later log entry reproduces its result.

use std::mem::replace;

use rand::SeedableRng;

use crate::Millis;
use crate::limits::Limits;
use crate::txn::{Txn, TxnRng};

/// What the result of a command depends on, apart from its arguments and keys.
pub struct Conditions<'a> {
    /// Log time.
    pub time_ms: Millis,
    /// The feature level.
    pub level: u32,
    /// In the order of [`crate::Limit::ALL`].
    pub limits: &'a [i64],
    /// The only source of randomness.
    pub seed: u64,
}

impl Txn<'_> {
    /// Runs `work` under these conditions, and then restores those of the entry.
    #[doc(hidden)]
    pub fn with_conditions<T>(
        &mut self,
        conditions: &Conditions<'_>,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&conditions.seed.to_le_bytes());
        let rng = self.rng.replace(TxnRng::from_seed(seed));
        let entry_time = replace(&mut self.entry_time, conditions.time_ms);
        let root = &mut self.state.root;
        let log_time = replace(&mut root.log_time, conditions.time_ms);
        let limits = replace(&mut root.limits, Limits::of(conditions.limits.iter().copied()));
        let level = root.level;
        self.set_level(conditions.level);

        let result = work(self);

        self.set_level(level);
        (self.state.root.log_time, self.state.root.limits) = (log_time, limits);
        (self.entry_time, self.rng) = (entry_time, rng);
        result
    }
}
