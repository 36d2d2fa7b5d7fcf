//! One counter that everybody adds to and takes from, at any read level, or with retries.

use super::values::int;
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Trouble};
use crate::history::Value;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use std::collections::BTreeMap;

/// The most that is added or taken at once. So large that hardly two selections of unknown
/// additions have one sum: what was counted twice does not hide among what may not have counted.
const STEP_MAX: i64 = 1 << 40;
/// Longer than a heartbeat, shorter than any fault.
const BOUND_MS: i64 = 300;
/// Under leases so many processes only read, each at a node of its own. Who also writes waits at a leader that is cut
/// off, and asks nothing while its lease should end.
const READERS: u64 = 3;

/// See the module.
#[derive(Debug)]
pub enum Counter {
    /// As an unchanged client does it.
    Plain,
    /// Reads under the leader's lease.
    Lease,
    /// Reads that may be `BOUND_MS` old, and say so in their invocation.
    Bounded,
    /// Reads at the level `session`. All processes share the latest token, here with its index, so
    /// that they are one session, which must miss nothing.
    Session(Mutex<Option<(u64, String)>>),
    /// Each addition is sent until two nodes have answered. Each process has a session, here with
    /// its last number.
    Retries(Mutex<BTreeMap<u64, (String, u64)>>),
}

impl Workload for Counter {
    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        if rng.random_bool(0.3) || (matches!(self, Self::Lease) && process < READERS) {
            let is_bounded = matches!(self, Self::Bounded);
            return Invocation::new(
                "read",
                if is_bounded { Value::Int(BOUND_MS) } else { Value::Nil },
            );
        }
        let step = rng.random_range(1..=STEP_MAX);
        let sign = if rng.random_bool(0.6) { 1 } else { -1 };
        Invocation::new("add", Value::Int(sign * step))
    }

    fn perform(&self, seat: &mut Seat<'_>, process: u64, operation: &Invocation) -> Performed {
        match (operation.f, self) {
            ("final-read", _) => read(seat.redis()?),
            ("read", _) => self.read_at_level(seat.redis()?),
            (_, Self::Retries(sessions)) => {
                let (session, number) = next_number(sessions, seat, process)?;
                add_again(seat, &session, number, int(&operation.value)?)?;
                Ok(operation.value.clone())
            }
            _ => {
                let client = seat.redis()?;
                self.choose_level(client)?;
                add(client, int(&operation.value)?)?;
                // Without its token nobody can count on it.
                self.share_token(client).map_err(uncertain)?;
                Ok(operation.value.clone())
            }
        }
    }

    fn finals(&self, _last: bool) -> Vec<Invocation> {
        vec![Invocation::new("final-read", Value::Nil)]
    }
}

impl Counter {
    fn read_at_level(&self, client: &mut Client) -> Performed {
        self.choose_level(client)?;
        if let Self::Session(latest) = self {
            let latest = latest.lock().clone();
            if let Some((_, token)) = latest {
                client.read(&["CLIENT", "WAITTOKEN", &token])?.expect_ok()?;
            }
        }
        let sum = read(client)?;
        self.share_token(client).map(|()| sum)
    }

    fn choose_level(&self, client: &mut Client) -> Result<(), Trouble> {
        let bound = BOUND_MS.to_string();
        let level: &[&str] = match self {
            Self::Plain | Self::Retries(_) => return Ok(()),
            Self::Lease => &["lease"],
            Self::Bounded => &["bounded", &bound],
            Self::Session(_) => &["session"],
        };
        client.read(&[&["CLIENT", "CONSISTENCY"], level].concat())?.expect_ok()
    }

    fn share_token(&self, client: &mut Client) -> Result<(), Trouble> {
        let Self::Session(latest) = self else { return Ok(()) };
        let token = client.read(&["CLIENT", "TOKEN"])?.text()?.unwrap_or_default();
        let index = token.rsplit('-').next().and_then(|index| index.parse().ok());
        let index = index.ok_or_else(|| Trouble::Impossible(format!("the token {token:?}")))?;
        let mut latest = latest.lock();
        *latest = latest.take().max(Some((index, token)));
        Ok(())
    }
}

fn read(client: &mut Client) -> Performed {
    Ok(Value::Int(client.read(&["GET", "counter"])?.number()?.unwrap_or(0)))
}

/// Returns the sum.
fn add(client: &mut Client, step: i64) -> Result<i64, Trouble> {
    let command = if step < 0 { "DECRBY" } else { "INCRBY" };
    client.write(&[command, "counter", &step.abs().to_string()])?.integer()
}

/// What a refusal means after something that may have had an effect.
fn uncertain(trouble: Trouble) -> Trouble {
    match trouble {
        Trouble::Refused(text) => Trouble::Unknown(text),
        other => other,
    }
}

/// The session of a process, which is opened first, and a number that it has not used.
fn next_number(
    sessions: &Mutex<BTreeMap<u64, (String, u64)>>,
    seat: &mut Seat<'_>,
    process: u64,
) -> Result<(String, u64), Trouble> {
    let known = sessions.lock().get(&process).cloned();
    let (session, last) = match known {
        Some(known) => known,
        None => (seat.redis()?.read(&["CLIENT", "SESSION", "NEW"])?.text()?.unwrap_or_default(), 0),
    };
    sessions.lock().insert(process, (session.clone(), last + 1));
    Ok((session, last + 1))
}

/// Sends an addition to the seat's node and, unless that refuses it, to the others, until there
/// are two answers. Those must be the same.
fn add_again(seat: &mut Seat<'_>, session: &str, number: u64, step: i64) -> Result<(), Trouble> {
    let attempt = |seat: &mut Seat<'_>| {
        let client = seat.redis()?;
        client.read(&["CLIENT", "SESSION", session])?.expect_ok()?;
        client.read(&["CLIENT", "SEQ", &number.to_string()])?.expect_ok()?;
        add(client, step)
    };
    let mut outcome = attempt(seat);
    for mut other in seat.others() {
        if !matches!(outcome, Ok(_) | Err(Trouble::Unknown(_))) {
            break;
        }
        match (&outcome, attempt(&mut other)) {
            (Ok(first), Ok(again)) if *first == again => break,
            (Ok(first), Ok(again)) => {
                return Err(Trouble::Impossible(format!(
                    "{again} to a retry of what gave {first}"
                )));
            }
            (_, again @ (Ok(_) | Err(Trouble::Impossible(_)))) => outcome = again,
            (_, Err(_)) => {}
        }
    }
    outcome.map(drop)
}
