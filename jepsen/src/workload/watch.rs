//! Transactions that write one value to two keys, and watchers that ask the change feed for them.
//!
//! A watch goes on from a cursor that any process has lately been given, at whichever node that was.

use super::values::{int, ints, list};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use rand::seq::IteratorRandom;
use std::sync::atomic::{AtomicI64, Ordering};

const BACKLOG_BYTES: &str = "268435456";
/// A watch begins at one of so many of the latest cursors, so that watches overlap.
const RECENT: usize = 4;

/// See the module.
#[derive(Debug, Default)]
pub struct Watch {
    next: AtomicI64,
    /// The log indexes of the cursors that were given; the first is before all writes.
    cursors: Mutex<Vec<i64>>,
}

impl Workload for Watch {
    fn prepare(&self, seat: &mut Seat<'_>) -> Result<(), Trouble> {
        let client = seat.redis()?;
        client.write(&["TALUS", "BACKLOG", BACKLOG_BYTES])?.expect_ok()?;
        let (now, _) = page(client, &[])?;
        *self.cursors.lock() = vec![now];
        Ok(())
    }

    fn next(&self, _process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        if rng.random_bool(0.6) {
            return Invocation::new("put", Value::Int(self.next.fetch_add(1, Ordering::SeqCst)));
        }
        let after = self.cursors.lock().iter().rev().take(RECENT).copied().choose(rng);
        Invocation::new("watch", Value::Int(after.unwrap_or_default()))
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let (client, value) = (seat.redis()?, int(&operation.value)?);
        if operation.action() == "put" {
            let set = |key| words(&["SET", key, &value.to_string()]);
            client.transact(&[set("watched:a"), set("other"), set("watched:b")])?;
            return Ok(operation.value.clone());
        }
        let (mut end, mut entries) = (value, Vec::new());
        loop {
            let (next, more) = page(client, &["AFTER", &end.to_string(), "BLOCK", "20"])
                .map_err(Trouble::of_read)?;
            let goes_on = operation.f != "watch" && !more.is_empty();
            end = next;
            entries.extend(more);
            if !goes_on {
                self.cursors.lock().push(end);
                return Ok(list([Value::Int(end), list(entries)]));
            }
        }
    }

    /// All changes, page by page.
    fn finals(&self, _last: bool) -> Vec<Invocation> {
        let first = self.cursors.lock().first().copied();
        vec![Invocation::new("final-watch", Value::Int(first.unwrap_or_default()))]
    }
}

/// The log index of the next cursor, and `[index value …]` of each entry.
fn page(client: &mut Client, options: &[&str]) -> Result<(i64, Vec<Value>), Trouble> {
    let request = [&["TALUS", "CHANGES", "PREFIX", "watched:"], options].concat();
    let [cursor, entries] = client.read(&request)?.tuple()?;
    let cursor = cursor.text()?.unwrap_or_default();
    let index = cursor.split_once('-').and_then(|(_, index)| index.parse().ok());
    let index = index.ok_or_else(|| Trouble::Impossible(format!("{cursor} is no cursor")))?;
    Ok((index, entries.array()?.into_iter().map(entry).collect::<Result<_, _>>()?))
}

fn entry(entry: Reply) -> Performed {
    let [index, changes] = entry.tuple()?;
    let mut numbers = vec![index.integer()?];
    for change in changes.array()? {
        let [_db, _key, _kind, _event, command] = change.tuple()?;
        let [_set, _key, value] = command.tuple()?;
        numbers.push(value.some_number()?);
    }
    Ok(ints(numbers))
}
