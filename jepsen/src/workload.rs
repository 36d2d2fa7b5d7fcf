//! Workloads: what clients do to a cluster, and who judges it.
//!
//! A workload makes up operations from a seeded generator, carries them out, and knows what to read
//! when all is over. It keeps what its processes must share, such as which keys are in use, behind a
//! lock held for no I/O. [`ROWS`] is the one list of workloads, with their checkers.

pub mod append;
pub mod bank;
pub mod counter;
mod keys;
pub mod lock;
pub mod queue;
pub mod random;
pub mod register;
pub mod set;
pub mod stream;
pub mod ttl;
pub(crate) mod values;
pub mod verify;
pub mod watch;

#[cfg(test)]
mod tests;

use crate::check::{Finding, Verdict, bank as check_bank, counter as check_counter, elle};
use crate::check::{digests, lock as check_lock, queue as check_queue, set as check_set};
use crate::check::{group, model, shape, ttl as check_ttl, watch as check_watch, wgl};
use crate::client::seat::Seat;
use crate::client::{IMPOSSIBLE, Trouble};
use crate::history::{History, Value};
use parking_lot::Mutex;
use rand::rngs::ChaCha8Rng;
use serde_json::json;
use std::time::Duration;

/// An operation to carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation {
    /// What.
    pub f: &'static str,
    /// With what; `jepsen/HISTORY-FORMAT.md` has the shapes.
    pub value: Value,
}

impl Invocation {
    /// What and with what.
    pub fn new(f: &'static str, value: Value) -> Self {
        Self { f, value }
    }

    /// What it does; an operation of the final phase does the same as the one it is named after.
    pub fn action(&self) -> &'static str {
        shape::verb(self.f)
    }
}

/// What became of an operation: the value of its completion, or why there is none.
pub type Performed = Result<Value, Trouble>;

/// What clients do.
pub trait Workload: Send + Sync {
    /// From now on it sends nothing that shards refuse. Most never do.
    fn keep_to_slots(&mut self) {}

    /// Writes what must be there first. It may be done twice.
    fn prepare(&self, _seat: &mut Seat<'_>) -> Result<(), Trouble> {
        Ok(())
    }

    /// The next operation of a process.
    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation;

    /// Carries it out; the value is that of the completion.
    fn perform(&self, seat: &mut Seat<'_>, process: u64, operation: &Invocation) -> Performed;

    /// What every node is asked when all faults are healed, and, `last`, again after a restart.
    fn finals(&self, last: bool) -> Vec<Invocation>;
}

/// A workload by name.
#[derive(Debug)]
pub struct Row {
    /// Its name.
    pub name: &'static str,
    /// What it does, for people.
    pub about: &'static str,
    /// Whether it can be run against etcd.
    pub on_etcd: bool,
    /// A fresh one.
    pub make: fn() -> Box<dyn Workload>,
    judges: fn(&History, Duration) -> Vec<Finding>,
}

/// All workloads.
pub const ROWS: &[Row] = &[
    Row {
        name: "register",
        about: "GET, SET and compare-and-set (WATCH or conditional write), linearizable per key",
        on_etcd: true,
        make: || Box::new(register::Register::default()),
        judges: |history, patience| vec![wgl::check(history, patience)],
    },
    Row {
        name: "append",
        about: "transactions of 1 to 4 RPUSH and LRANGE in MULTI, strictly serializable",
        on_etcd: false,
        make: || Box::new(append::Append::transactions()),
        judges: |history, patience| vec![elle::check(history, patience)],
    },
    Row {
        name: "single",
        about: "single RPUSH and LRANGE, strictly serializable",
        on_etcd: false,
        make: || Box::new(append::Append::single()),
        judges: |history, patience| vec![elle::check(history, patience)],
    },
    Row {
        name: "append-lua",
        about: "the transactions of append as scripts: EVAL, or EVAL_RO if they only read",
        on_etcd: false,
        make: || Box::new(append::Append::scripts()),
        judges: |history, patience| vec![elle::check(history, patience)],
    },
    Row {
        name: "set",
        about: "a set and a sorted set, written and read together: what was acknowledged is found",
        on_etcd: false,
        make: || Box::new(set::Set::default()),
        judges: |history, _| vec![check_set::check(history)],
    },
    Row {
        name: "counter",
        about: "INCRBY and DECRBY count exactly once",
        on_etcd: false,
        make: || Box::new(counter::Counter::Plain),
        judges: |history, _| vec![check_counter::check(history)],
    },
    Row {
        name: "lease",
        about: "the counter, read under the leader's lease",
        on_etcd: false,
        make: || Box::new(counter::Counter::Lease),
        judges: |history, _| vec![check_counter::check(history)],
    },
    Row {
        name: "session",
        about: "the counter, read at the level session by a token that all processes share",
        on_etcd: false,
        make: || Box::new(counter::Counter::Session(Mutex::default())),
        judges: |history, _| vec![check_counter::check(history)],
    },
    Row {
        name: "bounded",
        about: "the counter, read at the level bounded: no read is older than it may be",
        on_etcd: false,
        make: || Box::new(counter::Counter::Bounded),
        judges: |history, _| vec![check_counter::check(history)],
    },
    Row {
        name: "retries",
        about: "the counter in sessions: each addition is sent again through other nodes",
        on_etcd: false,
        make: || Box::new(counter::Counter::Retries(Mutex::default())),
        judges: |history, _| vec![check_counter::check(history)],
    },
    Row {
        name: "bank",
        about: "transfers through WATCH and MULTI: money neither comes nor goes",
        on_etcd: false,
        make: || Box::new(bank::Bank),
        judges: |history, _| vec![check_bank::check(history, bank::TOTAL)],
    },
    Row {
        name: "queue",
        about: "what was enqueued is dequeued once",
        on_etcd: false,
        make: || Box::new(queue::Queue::default()),
        judges: |history, _| vec![check_queue::check(history)],
    },
    Row {
        name: "blocking",
        about: "the same queue, for which consumers wait with BLPOP",
        on_etcd: false,
        make: || Box::new(queue::Queue::blocking()),
        judges: |history, _| vec![check_queue::check(history)],
    },
    Row {
        name: "stream",
        about: "a consumer group: each entry is delivered once, then pending or acknowledged",
        on_etcd: false,
        make: || Box::new(stream::Stream::default()),
        judges: |history, _| vec![check_queue::check(history), group::check(history)],
    },
    Row {
        name: "lock",
        about: "SET NX PX with a fencing token: fenced writes keep their order",
        on_etcd: false,
        make: || Box::new(lock::Lock::default()),
        judges: |history, _| vec![check_lock::check(history, lock::LEASE)],
    },
    Row {
        name: "lock-lua",
        about: "the same locks through FCALL, of a library that is loaded once",
        on_etcd: false,
        make: || Box::new(lock::Lock::functions()),
        judges: |history, _| vec![check_lock::check(history, lock::LEASE)],
    },
    Row {
        name: "ttl",
        about: "keys expire once, everywhere, in time",
        on_etcd: false,
        make: || Box::new(ttl::Ttl::default()),
        judges: |history, _| vec![check_ttl::check(history)],
    },
    Row {
        name: "watch",
        about: "the change feed tells every transaction once, whole and in order, at any node",
        on_etcd: false,
        make: || Box::new(watch::Watch::default()),
        judges: |history, _| vec![check_watch::check(history)],
    },
    Row {
        name: "random",
        about: "random commands of the whole table, alone and in MULTI, against a model",
        on_etcd: false,
        make: || Box::new(random::Random::default()),
        judges: |history, patience| vec![model::check(history, patience)],
    },
    Row {
        name: "verify",
        about: "transactions, keys that expire, and digests of all replicas meanwhile",
        on_etcd: false,
        make: || Box::new(verify::Verify::default()),
        judges: |history, patience| vec![elle::check(history, patience), check_ttl::check(history)],
    },
    Row {
        name: "append-cross",
        about: "append without hash tags, mixed with single commands",
        on_etcd: false,
        make: || Box::new(append::Append::cross_shard()),
        judges: |history, patience| vec![elle::check(history, patience)],
    },
    Row {
        name: "lua-cross",
        about: "append-cross as scripts, of which some declare only their first key",
        on_etcd: false,
        make: || Box::new(append::Append::cross_shard_scripts()),
        judges: |history, patience| vec![elle::check(history, patience)],
    },
    Row {
        name: "bank-cross",
        about: "bank without hash tags",
        on_etcd: false,
        make: || Box::new(bank::CrossShardBank),
        judges: |history, _| vec![check_bank::check(history, bank::TOTAL)],
    },
    Row {
        name: "queue-cross",
        about: "a queue in two lists without hash tags, with LMOVE and LMPOP",
        on_etcd: false,
        make: || Box::new(queue::CrossShardQueue(queue::Queue::default())),
        judges: |history, _| vec![check_queue::check(history)],
    },
    Row {
        name: "blocking-cross",
        about: "queue-cross, with BLPOP on both lists",
        on_etcd: false,
        make: || Box::new(queue::CrossShardQueue(queue::Queue::blocking())),
        judges: |history, _| vec![check_queue::check(history)],
    },
];

impl Row {
    /// A workload by its name.
    pub fn named(name: &str) -> Option<&'static Self> {
        ROWS.iter().find(|row| row.name == name)
    }

    /// Why it cannot be run where there are shards.
    pub fn needs_one_shard(&self) -> Option<&'static str> {
        (self.name == "watch")
            .then_some("its checker needs the total order of an unsharded change feed")
    }

    /// Whether its requests span shards, which needs feature level 5.
    pub(crate) fn spans_shards(&self) -> bool {
        self.name.ends_with("-cross")
    }

    /// Everything that can be said of a history of this workload from the history alone.
    pub fn check(&self, history: &History, patience: Duration) -> Vec<Finding> {
        let mut findings = (self.judges)(history, patience);
        findings.extend(whatever(history));
        findings
    }

    /// The workload that made a history, by its operations; `None` if more than one could have.
    pub fn inferred(history: &History) -> Option<&'static Self> {
        let did = |f: &str| history.operations().iter().any(|o| o.verb() == f);
        let name = match () {
            () if did("txn") => {
                if did("digest") && did("set") {
                    "verify"
                } else {
                    "append"
                }
            }
            () if did("call") || did("exec") => "random",
            () if did("write") || did("cas") => "register",
            () if did("put") || did("watch") => "watch",
            () if did("transfer") => "bank",
            () if did("ack") || did("pending") => "stream",
            () if did("enqueue") || did("dequeue") => "queue",
            () if did("acquire") => "lock",
            () if did("set") => "ttl",
            () if did("add") => adder(history)?,
            () if did("digest") => "verify",
            () => return None,
        };
        Self::named(name)
    }

    /// What is inferred from its histories: variants differ neither in those nor in their checkers.
    #[cfg(test)]
    pub(crate) fn inferred_name(&self) -> &'static str {
        match self.name {
            "single" | "append-lua" | "append-cross" | "lua-cross" => "append",
            "bank-cross" => "bank",
            "lock-lua" => "lock",
            "blocking" | "queue-cross" | "blocking-cross" => "queue",
            "lease" | "session" | "bounded" | "retries" => "counter",
            name => name,
        }
    }
}

/// Counter and set both `add`; what a read gives tells them apart.
fn adder(history: &History) -> Option<&'static str> {
    let operations = history.operations();
    let reads = operations.iter().filter(|operation| operation.verb() == "read");
    reads.map(|operation| operation.value()).find_map(|value| match value {
        Value::List(_) => Some("set"),
        Value::Int(_) => Some("counter"),
        _ => None,
    })
}

/// What can be said of a history whatever made it.
pub fn whatever(history: &History) -> Vec<Finding> {
    let mut findings = vec![replies(history)];
    if history.events.iter().any(|event| event.f.ends_with("digest")) {
        findings.push(digests::check(history));
    }
    findings
}

/// Answers that no correct server gives, whatever the workload.
fn replies(history: &History) -> Finding {
    let of = |event: &crate::history::Event| {
        let error = event.error.as_deref()?.strip_prefix(IMPOSSIBLE)?;
        Some(format!("{}: {error}", event.index))
    };
    let found: Vec<String> = history.events.iter().filter_map(of).collect();
    let verdict = if found.is_empty() { Verdict::Valid } else { Verdict::Invalid };
    let summary = match found.first() {
        None => "every reply was one that can be".to_owned(),
        Some(first) => format!("{} impossible replies, the first at {first}", found.len()),
    };
    let shown = &found[..found.len().min(20)];
    Finding { checker: "replies", verdict, summary, details: json!({ "impossible": shown }) }
}
