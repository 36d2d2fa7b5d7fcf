//! Creates and deletes intents together with their locks, and keeps the total of a shard's prepared work.

use prost::Message as _;
use raft::Mutant;
use storage::{Limit, Quota, Result, Steps, Txn};

use crate::transaction::rows::{self, Intent, Load};
use crate::transaction::{Key, Prepare};

/// A shard begins no transaction while its intents exceed the limits of this many requests.
const PREPARED_REQUESTS_MAX: u64 = 2;

/// An intent before its first round.
pub(super) fn new(txn: &Txn<'_>, round: &Prepare) -> Intent {
    Intent {
        id: round.id,
        primary: round.primary,
        ticket: round.ticket,
        author: round.author,
        time_ms: txn.now(),
        level: txn.level(),
        limits: Limit::ALL.map(|limit| txn.limits().get(limit)).to_vec(),
        ..Intent::default()
    }
}

/// Adds locks to an intent.
pub(super) fn lock(txn: &mut Txn<'_>, intent: &mut Intent, keys: Vec<Key>) -> Result<()> {
    let meter = Meter::start(txn.steps());
    for key in &keys {
        txn.lock(key.db, &key.name, intent.id.to_bytes())?;
        if !Mutant::LockedKeyExpires.is_on() {
            txn.suspend_expiry(key.db, &key.name)?;
        }
    }
    meter.charge(txn.steps(), intent);
    intent.keys.extend(keys);
    Ok(())
}

/// Stores an intent whose last stored version had the load `previous`.
pub(super) fn save(txn: &mut Txn<'_>, intent: &Intent, previous: Load) -> Result<()> {
    txn.put_system(&rows::name(rows::INTENTS, intent.id), &intent.encode_to_vec());
    replace_load(txn, previous, load_of(intent))
}

/// Deletes a stored intent, and releases its locks.
pub(super) fn remove(txn: &mut Txn<'_>, intent: &Intent) -> Result<()> {
    intent.keys.iter().try_for_each(|key| txn.unlock(key.db, &key.name))?;
    txn.delete_system(&rows::name(rows::INTENTS, intent.id));
    replace_load(txn, load_of(intent), Load::default())
}

/// The share of an intent in the shard's total.
pub(super) fn load_of(intent: &Intent) -> Load {
    match intent.rounds {
        0 => Load::default(),
        _ => Load { work: intent.work, memory: intent.memory + intent.encoded_len() as u64 },
    }
}

fn replace_load(txn: &mut Txn<'_>, old: Load, new: Load) -> Result<()> {
    let total = rows::load(&txn.view())?;
    let work = total.work.saturating_sub(old.work) + new.work;
    let memory = total.memory.saturating_sub(old.memory) + new.memory;
    rows::put(txn, rows::LOAD, &Load { work, memory });
    Ok(())
}

/// Whether the shard has too much prepared work. `quota` is that of one request.
pub(super) fn are_too_large(txn: &Txn<'_>, quota: Quota) -> Result<bool> {
    let Load { work, memory } = rows::load(&txn.view())?;
    Ok(work / PREPARED_REQUESTS_MAX > quota.steps || memory / PREPARED_REQUESTS_MAX > quota.memory)
}

/// Measures work and memory that the commit will need again.
pub(super) struct Meter {
    budget: u64,
    retained: u64,
}

impl Meter {
    pub fn start(steps: &Steps) -> Self {
        Self { budget: steps.budget(), retained: steps.memory_used() - steps.held() }
    }

    pub fn charge(self, steps: &Steps, intent: &mut Intent) {
        let end = Self::start(steps);
        intent.work += self.budget.saturating_sub(end.budget);
        intent.memory += end.retained.saturating_sub(self.retained);
    }
}
