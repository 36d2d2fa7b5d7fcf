//! Predicts the replies to a transaction's steps on a local replica, without changing it.
//!
//! The transaction's writes accumulate in a [`Draft`], so each runs once. Apply waits for one short step at most.

use std::collections::BTreeSet;

use resp::Reply;
use storage::transactions::Draft;
use storage::{Quota, Store, Txn};

use super::steps;
use crate::transaction::rows::{self, Intent};
use crate::transaction::{Key, Step, TxnId};

/// A step blocks apply, so it gets about half a millisecond.
const ALLOWANCE: u64 = 500_000;
const QUOTA: Quota = Quota { steps: 4 * ALLOWANCE, memory: 8 << 20, disk: u64::MAX };
/// How often a step may stop for a row that must be read from a file.
const FETCHES_MAX: usize = 8;
/// A draft is measured whenever it may have grown by this much, and discarded if it is larger.
const DRAFT_BYTES_MAX: u64 = 16 << 20;

/// One transaction's view of one shard.
#[derive(Default)]
pub struct Previewer {
    /// The intent without its keys and steps.
    conditions: Option<Intent>,
    /// All writes so far.
    writes: Vec<Step>,
    progress: Progress,
    runs: u64,
}

/// The state after some leading writes.
#[derive(Default)]
struct Progress {
    writes: usize,
    draft: Draft,
    /// The keys of the writes that the draft lacks.
    unknown: BTreeSet<Key>,
    unmeasured_bytes: u64,
}

impl Previewer {
    /// Records a step that has run without a preview.
    pub fn record(&mut self, step: Step) {
        if step.writes && !step.keys.is_empty() {
            self.writes.push(step);
        }
    }

    /// The reply that `step` will have after the recorded and previewed steps. This blocks.
    ///
    /// Returns `None`, and ignores the step, unless the transaction has locked its keys in `store`, and both the step
    /// and the writes that it depends on are short.
    pub fn preview(&mut self, store: &Store, id: TxnId, step: &Step) -> Option<Reply> {
        if self.conditions.is_none() {
            let intent = rows::intent(&store.view(0, 0), id).ok()??;
            self.conditions =
                Some(Intent { keys: vec![], steps: vec![], reply_hashes: vec![], ..intent });
        }
        let Ok(reply) = self.catch_up(store).and_then(|()| self.run(store, step)) else {
            self.progress = Progress::default();
            return None;
        };
        if reply.is_some() && step.writes {
            self.writes.push(step.clone());
            self.progress.writes += 1;
        }
        reply
    }

    /// How many times it has run a step.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    fn catch_up(&mut self, store: &Store) -> Result<(), Obsolete> {
        while let Some(step) = self.writes.get(self.progress.writes).cloned() {
            if self.run(store, &step)?.is_none() {
                self.progress.unknown.extend(step.keys);
            }
            self.progress.writes += 1;
        }
        Ok(())
    }

    fn run(&mut self, store: &Store, step: &Step) -> Result<Option<Reply>, Obsolete> {
        self.limit_memory();
        let Some(intent) = &self.conditions else { return Ok(None) };
        if step.keys.is_empty() || step.keys.iter().any(|key| self.progress.unknown.contains(key)) {
            return Ok(None);
        }
        for _ in 0..=FETCHES_MAX {
            self.runs += 1;
            let resumed = self.progress.draft.resume(store, |txn| {
                (run_briefly(txn, intent, step), txn.steps().left(), txn.steps().memory_used())
            });
            let (reply, missing, bytes) = resumed.ok_or(Obsolete)?;
            if reply.is_some() {
                self.progress.unmeasured_bytes += bytes;
                return Ok(reply);
            }
            if missing.is_none_or(|row| store.fetch(&row, step.db, &[]).is_err()) {
                break;
            }
        }
        Ok(None)
    }

    fn limit_memory(&mut self) {
        let progress = &mut self.progress;
        if progress.unmeasured_bytes < DRAFT_BYTES_MAX {
            return;
        }
        progress.unmeasured_bytes = 0;
        if progress.draft.bytes() > DRAFT_BYTES_MAX {
            progress.draft = Draft::default();
            let written = self.writes[..progress.writes].iter().flat_map(|step| &step.keys);
            progress.unknown.extend(written.cloned());
        }
    }
}

/// The draft no longer fits the store, and must be rebuilt.
struct Obsolete;

fn run_briefly(txn: &mut Txn<'_>, intent: &Intent, step: &Step) -> Option<Reply> {
    txn.steps().grant_quota(QUOTA);
    txn.steps().allow(ALLOWANCE);
    txn.steps().spare_files();
    // After an abort, others may have changed the rows under the draft.
    for key in &step.keys {
        txn.steps().spend_here(100 + key.name.len() as u64).ok()?;
        if txn.view().lock_holder(key.db, &key.name).ok()?? != intent.id.to_bytes() {
            return None;
        }
    }
    steps::run(txn, intent, step).ok().map(|outcome| outcome.reply)
}
