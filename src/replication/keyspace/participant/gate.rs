//! Decides whether a transaction may take locks: fences, pauses, and wait-die with reservations.

use std::collections::{BTreeMap, BTreeSet};

use raft::Mutant;
use storage::{Result, Txn, View};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::transaction::rows::{self, Gate, Lease, Reservation};
use crate::transaction::{Key, Pause, Prepare, TxnId, Vote};

/// These two are part of what the log means, and therefore not settings.
const RESERVATION_MS: u64 = 200;
const RESERVATIONS_MAX: usize = 128;

/// A requested key, and the ticket of a transaction that has locked or reserved it.
type Rival<'k> = (&'k Key, u64);

/// Changes the gate, and stores it if it differs.
pub(super) fn update<T>(txn: &mut Txn<'_>, change: impl FnOnce(&mut Gate) -> T) -> Result<T> {
    let before = rows::gate(&txn.view())?;
    let mut gate = before.clone();
    let result = change(&mut gate);
    if gate != before {
        rows::put(txn, rows::GATE, &gate);
    }
    Ok(result)
}

/// The vote that refuses a round, if any. `keys` are those that it does not hold yet.
pub(super) fn refusal(
    txn: &mut Txn<'_>,
    round: &Prepare,
    is_primary: bool,
    keys: &[Key],
) -> Result<Option<Vote>> {
    // Log time stands still during a migration.
    let now_ms = txn.clock();
    let holders = holders_of(&txn.view(), keys)?;
    update(txn, |gate| {
        if round.round == 0 {
            if is_primary && gate.is_fenced(round.id) {
                return Some(Vote::Aborted);
            }
            if gate.pauses.iter().any(|lease| lease.until_ms > now_ms) {
                return Some(Vote::Paused);
            }
            gate.pauses.clear();
        }
        gate.reservations.retain(|it| it.until_ms > now_ms);
        contend(&mut gate.reservations, round.ticket, keys, holders, now_ms)
    })
}

fn holders_of<'k>(view: &View<'_>, keys: &'k [Key]) -> Result<Vec<Rival<'k>>> {
    let (mut rivals, mut tickets) = (Vec::new(), BTreeMap::new());
    for key in keys.iter().filter(|_| !Mutant::PrepareIgnoresLocks.is_on()) {
        let Some(holder) = view.lock_holder(key.db, &key.name)? else { continue };
        let ticket: u64 = match tickets.get(&holder).copied() {
            Some(ticket) => ticket,
            None => rows::intent(view, TxnId::from_bytes(holder))?.map_or(0, |it| it.ticket),
        };
        tickets.insert(holder, ticket);
        rivals.push((key, ticket));
    }
    Ok(rivals)
}

/// Reports the oldest rival and reserves the contended keys. Without a rival, the keys need no reservation any more.
fn contend<'k>(
    reservations: &mut Vec<Reservation>,
    ticket: u64,
    keys: &'k [Key],
    mut rivals: Vec<Rival<'k>>,
    now_ms: u64,
) -> Option<Vote> {
    if reservations.is_empty() && rivals.is_empty() {
        return None;
    }
    let wanted: BTreeMap<u64, &Key> = keys.iter().map(|key| (hash(key), key)).collect();
    let older = reservations.iter().filter(|it| it.ticket < ticket);
    rivals.extend(older.filter_map(|it| Some((*wanted.get(&it.key_hash)?, it.ticket))));
    let Some(&(key, oldest)) = rivals.iter().min_by_key(|rival| rival.1) else {
        reservations.retain(|it| it.ticket != ticket || !wanted.contains_key(&it.key_hash));
        return None;
    };
    let until_ms = now_ms + RESERVATION_MS;
    reservations.iter_mut().filter(|it| it.ticket == ticket).for_each(|it| it.until_ms = until_ms);
    let contended = rivals.iter().map(|rival| hash(rival.0));
    reservations.extend(contended.map(|key_hash| Reservation { key_hash, ticket, until_ms }));
    reservations.sort_by_key(|it| it.ticket);
    let mut seen = BTreeSet::new();
    reservations.retain(|it| seen.insert(it.key_hash));
    reservations.truncate(RESERVATIONS_MAX);
    Some(Vote::Conflict { key: key.clone(), may_wait: ticket < oldest })
}

pub(super) fn withdraw(txn: &mut Txn<'_>, ticket: u64) -> Result<()> {
    update(txn, |gate| gate.reservations.retain(|it| it.ticket != ticket))
}

fn hash(key: &Key) -> u64 {
    xxh3_64_with_seed(&key.name, key.db.into())
}

pub(super) fn pause(txn: &mut Txn<'_>, pause: &Pause) -> Result<Vote> {
    let lease = Lease { id: pause.id, until_ms: txn.clock().saturating_add(pause.lease_ms) };
    let is_paused = update(txn, |gate| {
        match gate.pauses.iter().position(|it| it.id == lease.id) {
            Some(at) => gate.pauses[at] = lease,
            None if pause.is_renewal => return false,
            None => gate.pauses.push(lease),
        }
        true
    })?;
    if is_paused { status(&txn.view()) } else { Ok(Vote::Aborted) }
}

pub(super) fn resume(txn: &mut Txn<'_>, id: u64) -> Result<Vote> {
    update(txn, |gate| gate.pauses.retain(|lease| lease.id != id))?;
    status(&txn.view())
}

fn status(view: &View<'_>) -> Result<Vote> {
    Ok(Vote::Status { end: view.slots().end, intents: rows::intent_count(view)? })
}
