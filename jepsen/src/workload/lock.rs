//! Locks that expire, and writes fenced by a token.
//!
//! A lock is a key set with NX and PX. Whoever pauses longer than that may think to hold it still, so
//! that two holders overlap by design; what must not happen is that a write with an older token lands
//! after one with a newer. The token is counted up in the transaction that takes the lock, and that is
//! guarded by WATCH, so that a token belongs to one acquisition.
//!
//! `lock-lua` does the same with the functions of `lock.lua`. They are loaded once, so a node that loses them
//! in a restart or a snapshot fails the run.

use super::values::{int_at, items, list, misshapen};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const NAMES: [&str; 3] = ["red", "green", "blue"];
/// How long a lock is held that nobody gives back.
pub const LEASE: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug, Default)]
pub struct Lock {
    /// What each process believes to hold.
    held: Mutex<BTreeMap<u64, Held>>,
    acquisitions: AtomicU64,
    calls_functions: bool,
}

#[derive(Debug, Clone)]
struct Held {
    name: String,
    token: i64,
    /// What the lock's key holds: it tells this acquisition from all others.
    owner: String,
}

impl Workload for Lock {
    fn prepare(&self, seat: &mut Seat<'_>) -> Result<(), Trouble> {
        if self.calls_functions {
            seat.redis()?.write(&["FUNCTION", "LOAD", "REPLACE", include_str!("lock.lua")])?;
        }
        Ok(())
    }

    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        match self.held.lock().get(&process) {
            None => acquire_of("acquire", NAMES[rng.random_range(0..NAMES.len())]),
            Some(mine) => {
                let f = if rng.random_bool(0.7) { "store" } else { "release" };
                Invocation::new(f, mine.value())
            }
        }
    }

    fn perform(&self, seat: &mut Seat<'_>, process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        let done = match operation.action() {
            "acquire" => return self.acquire(client, process, &operation.value),
            "release" => self.release(client, process, &operation.value),
            _ => self.store(client, &operation.value),
        };
        // Whoever was refused a store has lost the lock; after an error that is safe to assume too.
        if operation.action() == "release" || done.is_err() {
            self.held.lock().remove(&process);
        }
        done.map(|()| operation.value.clone())
    }

    /// Tokens must go on where they were: a counter that was set back shows here.
    fn finals(&self, _last: bool) -> Vec<Invocation> {
        NAMES.iter().map(|name| acquire_of("final-acquire", name)).collect()
    }
}

fn acquire_of(f: &'static str, name: &str) -> Invocation {
    Invocation::new(f, Value::Text(name.to_owned()))
}

impl Held {
    fn value(&self) -> Value {
        list([Value::Text(self.name.clone()), Value::Int(self.token)])
    }
}

fn name_of(value: &Value) -> Result<String, Trouble> {
    match value {
        Value::Text(name) => Ok(name.clone()),
        Value::List(_) => items(value)?.first().map_or_else(|| Err(misshapen(value)), name_of),
        other => Err(misshapen(other)),
    }
}

impl Lock {
    /// Locks that functions take and give back.
    pub fn functions() -> Self {
        Self { calls_functions: true, ..Self::default() }
    }

    fn acquire(&self, client: &mut Client, process: u64, value: &Value) -> Result<Value, Trouble> {
        let name = name_of(value)?;
        let owner = format!("{process}-{}", self.acquisitions.fetch_add(1, Ordering::SeqCst));
        let mine = Held { token: self.take(client, &name, &owner)?, name, owner };
        let value = mine.value();
        self.held.lock().insert(process, mine);
        Ok(value)
    }

    /// Returns the token.
    fn take(&self, client: &mut Client, name: &str, owner: &str) -> Result<i64, Trouble> {
        let (lock, counter) = (format!("lock:{{{name}}}"), format!("token:{{{name}}}"));
        let lease = LEASE.as_millis().to_string();
        if self.calls_functions {
            return call(client, &["acquire", "2", &lock, &counter, owner, &lease]);
        }
        client.watch(&[&lock])?;
        if client.read(&["GET", &lock])?.text()?.is_some() {
            return Err(client.give_up("held"));
        }
        let set = words(&["SET", &lock, owner, "NX", "PX", &lease]);
        let replies = client.transact_unless_changed(&[set, words(&["INCR", &counter])])?;
        let [taken, token] = <[Reply; 2]>::try_from(replies).expect("as many as commands");
        if taken == Reply::Nil {
            return Err(Trouble::Unmet("held".to_owned()));
        }
        taken.expect_ok()?;
        token.integer()
    }

    fn release(&self, client: &mut Client, process: u64, value: &Value) -> Result<(), Trouble> {
        let lock = format!("lock:{{{}}}", name_of(value)?);
        let mine = self.held.lock().get(&process).map(|mine| mine.owner.clone());
        if self.calls_functions {
            return call(client, &["release", "1", &lock, &mine.unwrap_or_default()]).map(drop);
        }
        client.watch(&[&lock])?;
        if client.read(&["GET", &lock])?.text()? != mine {
            return Err(client.give_up("not held any more"));
        }
        client.transact_unless_changed(&[words(&["DEL", &lock])]).map(drop)
    }

    fn store(&self, client: &mut Client, value: &Value) -> Result<(), Trouble> {
        let fence = format!("fence:{}", name_of(value)?);
        let token = int_at(value, 1)?;
        if self.calls_functions {
            return call(client, &["store", "1", &fence, &token.to_string()]).map(drop);
        }
        client.watch(&[&fence])?;
        let newest = client.read(&["GET", &fence])?.number()?.unwrap_or(0);
        if newest > token {
            return Err(client.give_up(format!("token {newest} has stored before")));
        }
        let replies =
            client.transact_unless_changed(&[words(&["SET", &fence, &token.to_string()])])?;
        replies.into_iter().try_for_each(Reply::expect_ok)
    }
}

/// FCALL with these arguments.
fn call(client: &mut Client, arguments: &[&str]) -> Result<i64, Trouble> {
    match client.write(&[&["FCALL"], arguments].concat())?.integer()? {
        0 => Err(Trouble::Unmet("the lock is somebody else's".to_owned())),
        result => Ok(result),
    }
}
