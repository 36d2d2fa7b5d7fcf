//! A stream with one consumer group, in which every process is a consumer.
//!
//! For new entries the group is a queue, and is judged as one. What was delivered is then claimed and
//! acknowledged by anybody, or left pending. Histories name an entry by its value, not by its id.

use super::values::{int, ints, maybe, misshapen};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble};
use crate::history::Value;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};

const KEY: &str = "stream";
const GROUP: &str = "group";
/// More than there ever are.
const ALL: &str = "1000000000";
/// Claims and acknowledgements are for so many of the latest entries: few, so that they collide.
const RECENT: usize = 4;

/// See the module.
#[derive(Debug, Default)]
pub struct Stream {
    next: AtomicI64,
    /// The id of each value that a consumer has received.
    delivered: Mutex<BTreeMap<i64, String>>,
}

impl Workload for Stream {
    fn prepare(&self, seat: &mut Seat<'_>) -> Result<(), Trouble> {
        match seat.redis()?.write(&["XGROUP", "CREATE", KEY, GROUP, "0", "MKSTREAM"]) {
            Err(Trouble::Refused(error)) if error.starts_with("BUSYGROUP") => Ok(()),
            created => created?.expect_ok(),
        }
    }

    /// A few more reads than entries, so that consumers often wait.
    fn next(&self, _process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        let recent = self.delivered.lock().keys().rev().take(RECENT).copied().choose(rng);
        match (rng.random_range(0..100), recent) {
            (0..25, Some(value)) => Invocation::new("ack", Value::Int(value)),
            (25..40, Some(value)) => Invocation::new("claim", Value::Int(value)),
            (40..72, _) => Invocation::new("dequeue", Value::Nil),
            _ => Invocation::new("enqueue", Value::Int(self.next.fetch_add(1, Ordering::SeqCst))),
        }
    }

    fn perform(&self, seat: &mut Seat<'_>, process: u64, operation: &Invocation) -> Performed {
        let (client, consumer, value) = (seat.redis()?, process.to_string(), &operation.value);
        let if_pending = |was_pending: bool| {
            was_pending.then(|| value.clone()).ok_or(Trouble::Unmet("not pending".to_owned()))
        };
        match operation.action() {
            "enqueue" => {
                client.write(&["XADD", KEY, "*", "value", &int(value)?.to_string()])?.text()?;
                Ok(value.clone())
            }
            "dequeue" => Ok(maybe(self.read(client, &consumer, "1")?.pop())),
            "drain" => self.read(client, &consumer, ALL).map(ints),
            "claim" => {
                let claim = ["XCLAIM", KEY, GROUP, &consumer, "0", &self.id(value)?];
                if_pending(!entries(client.write(&claim)?)?.is_empty())
            }
            "ack" => {
                if_pending(client.write(&["XACK", KEY, GROUP, &self.id(value)?])?.integer()? == 1)
            }
            _ => pending(client).map_err(Trouble::of_read),
        }
    }

    /// After the drain every entry is pending or acknowledged.
    fn finals(&self, last: bool) -> Vec<Invocation> {
        let all = last.then_some("final-drain").into_iter().chain(["final-pending"]);
        all.map(|f| Invocation::new(f, Value::Nil)).collect()
    }
}

impl Stream {
    /// The values of up to `count` new entries.
    fn read(&self, client: &mut Client, consumer: &str, count: &str) -> Result<Vec<i64>, Trouble> {
        let options = ["XREADGROUP", "GROUP", GROUP, consumer, "COUNT", count, "BLOCK", "50"];
        let entries = match client.write(&[&options[..], &["STREAMS", KEY, ">"]].concat())? {
            Reply::Nil => Vec::new(),
            streams => {
                let [stream] = streams.tuple()?;
                let [_key, read] = stream.tuple()?;
                entries(read)?
            }
        };
        self.delivered.lock().extend(entries.iter().map(|(id, value)| (*value, id.clone())));
        Ok(entries.into_iter().map(|(_, value)| value).collect())
    }

    fn id(&self, value: &Value) -> Result<String, Trouble> {
        self.delivered.lock().get(&int(value)?).cloned().ok_or_else(|| misshapen(value))
    }
}

/// `[value consumer deliveries]` of every pending entry.
fn pending(client: &mut Client) -> Performed {
    let pending = client.read(&["XPENDING", KEY, GROUP, "-", "+", ALL])?.array()?;
    let values = BTreeMap::from_iter(entries(client.read(&["XRANGE", KEY, "-", "+"])?)?);
    let row = |row: Reply| {
        let [id, consumer, _idle, deliveries] = row.tuple()?;
        let id = id.text()?.unwrap_or_default();
        let missing = || Trouble::Impossible(format!("{id} is pending and not in the stream"));
        let value = *values.get(&id).ok_or_else(missing)?;
        Ok(ints([value, consumer.some_number()?, deliveries.integer()?]))
    };
    pending.into_iter().map(row).collect::<Result<_, _>>().map(Value::List)
}

/// The id and the value of each.
fn entries(reply: Reply) -> Result<Vec<(String, i64)>, Trouble> {
    let entry = |entry: Reply| {
        let [id, fields] = entry.tuple()?;
        let [_field, value] = fields.tuple()?;
        Ok((id.text()?.unwrap_or_default(), value.some_number()?))
    };
    reply.array()?.into_iter().map(entry).collect()
}
