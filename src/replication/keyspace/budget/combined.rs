//! The budget below feature level 5: one number of steps covers work, memory and disk reads.
//!
//! Entries are applied one after another, so what one request costs everybody waits for. The entry
//! says how many steps a request may take ([`storage::Steps`]); one that takes more fails as a whole.
//! An entry carries the requests of many clients, and many of them may be dear: together they may take
//! as much as two. After that, the rest of the entry may take a small part of the budget each, and after as
//! much again no more than any ordinary command takes; those that need more are told to try again.

use proto::log::v1::Entry;
use resp::ReplyError;
use storage::Steps;

/// How many requests that use up their budget one entry may carry.
const DEAR_REQUESTS: u64 = 2;
/// After those, a request may take one part of so many of the budget.
const REST: u64 = 1000;
/// So much any request may take, whatever others have taken.
const ORDINARY: u64 = 100_000;

/// The budget of an entry, and what it has spent.
#[derive(Debug, Clone, Copy)]
pub struct Combined {
    /// What one request may take; without it, any amount.
    request: Option<u64>,
    row_price: u64,
    spent: u64,
}

impl Combined {
    /// What an entry says; without a word, any amount.
    pub fn of(entry: &Entry) -> Self {
        let request = Some(entry.steps_max).filter(|steps| *steps > 0);
        Self { request, row_price: entry.row_steps, spent: 0 }
    }

    /// Lets the next request begin.
    pub fn begin(&self, steps: &Steps) {
        steps.grant(self.grant());
        steps.set_row_price(self.row_price);
    }

    /// Charges the request that has ended.
    pub fn end(&mut self, steps: &Steps) {
        if self.request.is_some() {
            self.spent += self.grant().saturating_sub(steps.budget());
        }
    }

    /// What part of it was spent, where 1 is as much as one request may take. It is also a measure of the
    /// memory that is held for the entry.
    pub fn spent(&self) -> f64 {
        self.request.map_or(0.0, |request| self.spent as f64 / request as f64)
    }

    /// What a request hears that took more than it might.
    pub fn refusal(&self) -> ReplyError {
        let request = self.request.unwrap_or(u64::MAX);
        if self.grant() < request {
            return ReplyError::CrowdedOut;
        }
        let rows = if self.row_price > 0 { " and limits.request_disk_reads_max" } else { "" };
        ReplyError::Raw(format!(
            "ERR the request takes more than {request} steps of work, and was not carried out; see \
             limits.request_steps_max{rows}"
        ))
    }

    fn grant(&self) -> u64 {
        let Some(request) = self.request else { return u64::MAX };
        let left = request.saturating_mul(DEAR_REQUESTS).saturating_sub(self.spent);
        let is_ample = self.spent < request.saturating_mul(DEAR_REQUESTS + 1);
        let least = if is_ample { request / REST } else { 0 };
        request.min(left.max(least).max(ORDINARY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a request of so many steps; whether it was within its budget.
    fn run(budget: &mut Combined, cost: u64) -> bool {
        let steps = Steps::default();
        budget.begin(&steps);
        let fits = steps.spend(cost).is_ok();
        budget.end(&steps);
        fits
    }

    #[test]
    fn dear_requests_leave_enough_for_ordinary_ones() {
        const REQUEST: u64 = 1_000_000_000;
        let mut budget = Combined::of(&Entry { steps_max: REQUEST, ..Entry::default() });
        assert!(!run(&mut budget, REQUEST + 1) && run(&mut budget, REQUEST));
        assert!(!run(&mut budget, REQUEST / REST + 1), "two have used everything up");
        assert!(budget.refusal().to_string().starts_with("BUSY"));
        assert!((0..900).all(|_| run(&mut budget, REQUEST / REST)));
        assert!((0..5000).all(|_| run(&mut budget, ORDINARY)));
        assert!(!run(&mut budget, ORDINARY + 1), "many small ones have used the rest up");
        assert!(budget.spent() > 3.0);
    }

    #[test]
    fn an_entry_that_says_nothing_limits_nothing() {
        let mut budget = Combined::of(&Entry::default());
        assert!((0..10).all(|_| run(&mut budget, u64::MAX / 4)));
    }
}
