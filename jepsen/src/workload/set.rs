//! Numbers in a set and in a sorted set: what was acknowledged is found for ever.
//!
//! One transaction adds to both and one reads both, so they never differ. Reads become rarer as they grow,
//! so that the history grows with the operations and not with their square.

use super::values::{int, ints};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use std::sync::atomic::{AtomicI64, Ordering};

/// Elements that the average operation reads.
const READ_PER_OPERATION: f64 = 40.0;

/// See the module.
#[derive(Debug, Default)]
pub struct Set {
    attempted: AtomicI64,
}

impl Workload for Set {
    fn next(&self, _process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        let attempted = self.attempted.load(Ordering::SeqCst);
        let chance = READ_PER_OPERATION / (attempted as f64 + 1.0);
        if rng.random_bool(chance.min(0.2)) {
            return Invocation::new("read", Value::Nil);
        }
        let value = self.attempted.fetch_add(1, Ordering::SeqCst);
        Invocation::new("add", Value::Int(value))
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        match operation.action() {
            "add" => add(client, int(&operation.value)?),
            _ => read(client).map_err(Trouble::of_read),
        }
    }

    fn finals(&self, _last: bool) -> Vec<Invocation> {
        vec![Invocation::new("final-read", Value::Nil)]
    }
}

fn add(client: &mut Client, value: i64) -> Performed {
    let member = value.to_string();
    let add =
        [words(&["SADD", "set", &member]), words(&["ZADD", "{set}:sorted", &member, &member])];
    match both(client, &add)?.map(Reply::integer) {
        [Ok(1), Ok(1)] => Ok(Value::Int(value)),
        counts => Err(Trouble::Impossible(format!("{counts:?} were new of {value}"))),
    }
}

fn read(client: &mut Client) -> Performed {
    let read = [words(&["SMEMBERS", "set"]), words(&["ZRANGE", "{set}:sorted", "0", "-1"])];
    let [set, sorted] = both(client, &read)?;
    let (mut set, sorted) = (set.numbers()?, sorted.numbers()?);
    set.sort_unstable();
    if set != sorted {
        let first = set.iter().zip(&sorted).find(|(one, other)| one != other);
        let (set, sorted) = (set.len(), sorted.len());
        let differ =
            format!("{set} members, but sorted {sorted}; the first that differ: {first:?}");
        return Err(Trouble::Impossible(differ));
    }
    Ok(ints(set))
}

fn both(client: &mut Client, commands: &[Vec<String>; 2]) -> Result<[Reply; 2], Trouble> {
    let replies = client.transact(commands)?.and_then(|replies| replies.try_into().ok());
    replies.ok_or_else(|| Trouble::Impossible("EXEC of two commands gave no two replies".into()))
}
