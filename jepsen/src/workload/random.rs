//! Random commands of the whole table, alone and in transactions, on keys that others read meanwhile.
//!
//! Keys come in *plots*. One process at a time writes to a plot, and any process may read there
//! through its own node, so that a checker has few orders to try. It would be right whoever wrote: the
//! owner only keeps the search small. When the outcome of a command is unknown its process is gone,
//! and the next new one goes on with the plot; after some of those, or much use, a plot is only read.
//!
//! Between them, commands are sent that no model knows: whatever the server documents.

use super::values::{int, int_at, items, misshapen};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble};
use crate::commands::documented::Documented;
use crate::commands::draw::{Draw, everything};
use crate::commands::{Word, notation};
use crate::history::Value;
use parking_lot::Mutex;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::OnceLock;

const USES_MAX: u32 = 200;
/// Each may have happened, or happen at any later time: the possible states double.
const UNKNOWN_MAX: u32 = 3;
const TRANSACTION_MAX: usize = 4;
/// Commands without a model in one transaction: there are hundreds, and many need what another left.
const OTHERS: usize = 8;

/// How errors begin that a command of the model answers; others are about the node or the cluster.
const OWN_ERRORS: [&str; 3] = ["ERR", "WRONGTYPE", "BUSYKEY"];

/// See the module.
#[derive(Debug, Default)]
pub struct Random {
    plots: Mutex<Plots>,
    documented: OnceLock<Documented>,
    keeps_to_slots: bool,
}

#[derive(Debug, Default)]
struct Plots {
    /// In use, by their owners.
    owned: BTreeMap<u64, Plot>,
    /// Those whose owner is gone.
    free: Vec<Plot>,
    count: i64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Plot {
    id: i64,
    uses: u32,
    unknown: u32,
}

impl Plots {
    /// The plot that a process owns, for one use.
    fn own(&mut self, process: u64) -> i64 {
        if self.owned.get(&process).is_none_or(|plot| plot.uses >= USES_MAX) {
            let plot = self.free.pop().unwrap_or_else(|| self.another());
            self.owned.insert(process, plot);
        }
        let plot = self.owned.entry(process).or_default();
        plot.uses += 1;
        plot.id
    }

    fn another(&mut self) -> Plot {
        self.count += 1;
        Plot { id: self.count, ..Plot::default() }
    }

    /// Any plot in use.
    fn any(&self, rng: &mut ChaCha8Rng) -> Option<i64> {
        let ids: Vec<i64> = self.owned.values().chain(&self.free).map(|plot| plot.id).collect();
        (!ids.is_empty()).then(|| ids[rng.random_range(0..ids.len())])
    }

    /// The process never comes back.
    fn leave(&mut self, process: u64) {
        let Some(mut plot) = self.owned.remove(&process) else { return };
        plot.unknown += 1;
        if plot.unknown < UNKNOWN_MAX {
            self.free.push(plot);
        }
    }
}

impl Workload for Random {
    fn keep_to_slots(&mut self) {
        self.keeps_to_slots = true;
    }

    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        if rng.random_ratio(1, 5) {
            return Invocation::new("other", Value::Int(rng.random_range(0..i64::MAX)));
        }
        let mut plots = self.plots.lock();
        let visited = if rng.random_ratio(1, 3) { plots.any(rng) } else { None };
        let plot = visited.unwrap_or_else(|| plots.own(process));
        let (writes, alone) = (visited.is_none(), rng.random_ratio(2, 3));
        let count = if alone { 1 } else { rng.random_range(1..=TRANSACTION_MAX) };
        let mut draw = Draw { plot, rng };
        match (writes, alone) {
            (false, _) => invocation("look", plot, &self.transaction(&mut draw, count, false)),
            (true, true) => invocation("call", plot, &[draw.command(true)]),
            (true, false) => invocation("exec", plot, &self.transaction(&mut draw, count, true)),
        }
    }

    fn perform(&self, seat: &mut Seat<'_>, process: u64, operation: &Invocation) -> Performed {
        if operation.action() == "other" {
            return self.send_other(seat, int(&operation.value)?);
        }
        let commands = items(&operation.value)?.get(1).and_then(notation::read_commands);
        let commands = commands.ok_or_else(|| misshapen(&operation.value))?;
        let done = seat.redis().and_then(|client| carry_out(client, operation.action(), &commands));
        let done = if operation.action() == "look" { done.map_err(Trouble::of_read) } else { done };
        if let Err(Trouble::Unknown(_)) = &done {
            self.plots.lock().leave(process);
        }
        let replies = Value::List(done?.iter().map(notation::reply).collect());
        let plot = Value::Int(int_at(&operation.value, 0)?);
        Ok(Value::List(vec![plot, notation::commands(&commands), replies]))
    }

    fn finals(&self, _last: bool) -> Vec<Invocation> {
        let plots = 1..=self.plots.lock().count;
        plots.map(|plot| invocation("final-look", plot, &everything(plot))).collect()
    }
}

impl Random {
    /// KEYS asks all shards, so no transaction of theirs takes it.
    fn transaction(&self, draw: &mut Draw<'_>, count: usize, writes: bool) -> Vec<Vec<Word>> {
        loop {
            let commands = draw.transaction(count, writes);
            if !self.keeps_to_slots || commands.iter().all(|command| command[0] != b"KEYS") {
                return commands;
            }
        }
    }

    /// A transaction that grows from this seed.
    fn send_other(&self, seat: &mut Seat<'_>, seed: i64) -> Performed {
        let client = seat.redis()?;
        let documented = match self.documented.get() {
            Some(documented) => documented,
            None => {
                let documented = Documented::ask(client)?;
                self.documented.get_or_init(|| documented)
            }
        };
        let mut rng = ChaCha8Rng::seed_from_u64(seed.unsigned_abs());
        let commands = documented.requests(OTHERS, &mut rng);
        let replies = execute(client, &commands)?;
        let replies = replies.iter().map(notation::reply).collect();
        Ok(Value::List(vec![notation::commands(&commands), Value::List(replies)]))
    }
}

fn invocation(f: &'static str, plot: i64, commands: &[Vec<Word>]) -> Invocation {
    let value = vec![Value::Int(plot), notation::commands(commands), Value::Nil];
    Invocation::new(f, Value::List(value))
}

fn execute(client: &mut Client, commands: &[Vec<Word>]) -> Result<Vec<Reply>, Trouble> {
    let replies = client.execute(commands)?;
    replies.ok_or_else(|| Trouble::Impossible("EXEC gave nil and nothing is watched".to_owned()))
}

/// What a command refuses is an answer like any other.
fn carry_out(
    client: &mut Client,
    action: &str,
    commands: &[Vec<Word>],
) -> Result<Vec<Reply>, Trouble> {
    let replies = match commands {
        [command] if action != "exec" => vec![client.ask(command)?],
        commands => execute(client, commands)?,
    };
    let foreign = replies.iter().find_map(|reply| match reply {
        Reply::Error(error) if !OWN_ERRORS.iter().any(|own| error.starts_with(own)) => Some(error),
        _ => None,
    });
    match foreign.map(|error| Trouble::of_reply(error)) {
        None => Ok(replies),
        Some(Trouble::Refused(error)) if replies.len() > 1 => {
            Err(Trouble::Impossible(format!("{error:?} within EXEC")))
        }
        Some(trouble) => Err(trouble),
    }
}
