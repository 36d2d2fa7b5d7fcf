//! A queue: what was enqueued is dequeued once, and in the end nothing is left.
//!
//! It is a list. Where dequeues do not wait it grows, until it is drained: more is enqueued than dequeued. Where they
//! do, it is mostly empty, and they wait at all nodes.

use super::values::{int, ints, maybe};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use std::sync::atomic::{AtomicI64, Ordering};

const KEY: &str = "queue";
/// The lists of [`CrossShardQueue`], which are in different halves of the slot range.
const INBOX: &str = "inbox";
const READY: &str = "ready";
/// More than there ever are.
const ALL: &str = "1000000000";

/// See the module.
#[derive(Debug, Default)]
pub struct Queue {
    next: AtomicI64,
    blocks: bool,
}

impl Queue {
    /// One whose dequeues wait for an element.
    pub fn blocking() -> Self {
        Self { blocks: true, ..Self::default() }
    }
}

impl Workload for Queue {
    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        // Some never wait, or all would in the end.
        let dequeues = match (self.blocks, process % 3) {
            (false, _) => 0.45,
            (true, 0) => 0.0,
            (true, _) => 0.9,
        };
        if rng.random_bool(dequeues) {
            return Invocation::new("dequeue", Value::Nil);
        }
        Invocation::new("enqueue", Value::Int(self.next.fetch_add(1, Ordering::SeqCst)))
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        match operation.action() {
            "enqueue" => {
                let element = int(&operation.value)?.to_string();
                client.write(&["RPUSH", KEY, &element])?.integer()?;
                Ok(operation.value.clone())
            }
            "drain" => drained(client.write(&["LPOP", KEY, ALL])?),
            _ if self.blocks => popped(client.write(&["BLPOP", KEY, "0.3"])?),
            _ => client.write(&["LPOP", KEY])?.number().map(maybe),
        }
    }

    /// Drained once only, after the restart: until then it proves that elements outlive it.
    fn finals(&self, last: bool) -> Vec<Invocation> {
        if last { vec![Invocation::new("final-drain", Value::Nil)] } else { Vec::new() }
    }
}

/// A queue that consists of [`READY`] followed by [`INBOX`].
///
/// An atomic LMOVE between them does not change the queue, so the history omits it. A torn one loses, duplicates or
/// reorders an element.
#[derive(Debug)]
pub(super) struct CrossShardQueue(pub(super) Queue);

impl Workload for CrossShardQueue {
    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        self.0.next(process, rng)
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        match operation.action() {
            "enqueue" => {
                let element = int(&operation.value)?;
                if element % 2 == 0 {
                    client.read(&["LMOVE", INBOX, READY, "LEFT", "RIGHT"])?.number()?;
                }
                client.write(&["RPUSH", INBOX, &element.to_string()])?.integer()?;
                Ok(operation.value.clone())
            }
            "drain" => drain_both(client),
            _ if self.0.blocks => popped(client.write(&["BLPOP", READY, INBOX, "0.3"])?),
            _ => match client.write(&["LMPOP", "2", READY, INBOX, "LEFT"])? {
                Reply::Nil => Ok(Value::Nil),
                reply => {
                    let [_key, elements] = reply.tuple::<2>()?;
                    let [element] = elements.tuple::<1>()?;
                    element.some_number().map(Value::Int)
                }
            },
        }
    }

    fn finals(&self, last: bool) -> Vec<Invocation> {
        self.0.finals(last)
    }
}

fn drain_both(client: &mut Client) -> Performed {
    let pops = [READY, INBOX].map(|key| words(&["LPOP", key, ALL]));
    let mut elements = Vec::new();
    for reply in client.transact_unless_changed(&pops)? {
        if !matches!(reply, Reply::Nil) {
            elements.extend(reply.numbers()?);
        }
    }
    Ok(ints(elements))
}

fn drained(reply: Reply) -> Result<Value, Trouble> {
    match reply {
        Reply::Nil => Ok(ints([])),
        elements => elements.numbers().map(ints),
    }
}

/// The element that BLPOP tells behind its key.
fn popped(reply: Reply) -> Result<Value, Trouble> {
    match reply {
        Reply::Array(mut pair) if pair.len() == 2 => pair.remove(1).number().map(maybe),
        other => other.number().map(maybe),
    }
}
