//! A correct server of random commands, and answers that none gives.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;

use super::mutate::{Changes, choose, items, succeeded};
use super::simulate::{LIGHT, Model};
use crate::client::Reply;
use crate::commands::draw::{Draw, everything};
use crate::commands::state::State;
use crate::commands::{Answer, Call, Word, carry_out, notation};
use crate::history::{History, Value};

/// What two processes of a client leave is enough of what nobody knows.
const HEIRS: u64 = 2;

#[derive(Default)]
pub(super) struct Server {
    plots: BTreeMap<i64, State>,
}

fn operation(plot: i64, commands: &[Vec<Word>]) -> Value {
    Value::List(vec![Value::Int(plot), notation::commands(commands), Value::Nil])
}

/// A reply that is such an answer.
fn reply(answer: Answer) -> Reply {
    match answer {
        Answer::Is(reply) => reply,
        Answer::Among(replies) => Reply::Array(replies),
        Answer::Time => Reply::Integer(1),
        Answer::Bytes => Reply::Bulk(b"its own".to_vec()),
    }
}

impl Model for Server {
    fn next(&mut self, process: u64, rng: &mut StdRng) -> (&'static str, Value) {
        let (client, generation) = (process % LIGHT.clients, process / LIGHT.clients);
        let own = i64::try_from(client + LIGHT.clients * (generation / HEIRS)).unwrap_or_default();
        let known: Vec<i64> = self.plots.keys().copied().collect();
        if !known.is_empty() && rng.random_ratio(1, 3) {
            let plot = known[rng.random_range(0..known.len())];
            let looks = Draw { plot, rng }.transaction(2, false);
            return ("look", operation(plot, &looks));
        }
        self.plots.entry(own).or_default();
        let count = rng.random_range(1..4);
        ("exec", operation(own, &Draw { plot: own, rng }.transaction(count, true)))
    }

    fn apply(&mut self, _: &str, value: &Value, _: u64) -> Option<Value> {
        let [Value::Int(plot), commands, _] = notation::list(value)? else { return None };
        let calls = notation::read_commands(commands)?;
        let calls: Option<Vec<Call>> = calls.iter().map(|words| Call::new(words)).collect();
        let state = self.plots.entry(*plot).or_default();
        let (answers, after) = carry_out(state, &calls?);
        *state = after;
        let replies = answers.into_iter().map(|answer| notation::reply(&reply(answer))).collect();
        Some(Value::List(vec![Value::Int(*plot), commands.clone(), Value::List(replies)]))
    }

    fn last(&self) -> Vec<(&'static str, Value)> {
        let looks = self.plots.keys().map(|plot| operation(*plot, &everything(*plot)));
        looks.map(|look| ("final-look", look)).collect()
    }
}

/// Changes one answer into one that no state gives.
pub(super) fn spoil(history: &mut History, seed: u64) -> Option<String> {
    let mut changes = Changes::new();
    let seen: &History = history;
    let done = ["exec", "look"].into_iter().flat_map(|verb| succeeded(seen, verb));
    for (end, operation) in done {
        let [plot, commands, replies] = &items(operation.value())[..] else { continue };
        let (commands, replies) = (notation::read_commands(commands)?, items(replies));
        for (at, (command, reply)) in commands.iter().zip(&replies).enumerate() {
            let Some((kind, wrong)) = wrong(&command[0], reply) else { continue };
            let mut replies = replies.clone();
            replies[at] = wrong;
            let value = vec![plot.clone(), notation::commands(&commands), Value::List(replies)];
            changes.entry(kind).or_default().push((end, Value::List(value)));
        }
    }
    choose(history, seed, changes)
}

fn wrong(command: &[u8], reply: &Value) -> Option<(&'static str, Value)> {
    Some(match (command, reply) {
        (b"GET" | b"GETSET" | b"GETDEL", Value::Text(_) | Value::Nil) => {
            ("invented", Value::Text("nobody wrote this".to_owned()))
        }
        (b"STRLEN" | b"APPEND" | b"EXISTS" | b"DEL" | b"SETBIT", Value::Int(_)) => {
            ("miscounted", Value::Int(-7))
        }
        (b"MSET", Value::Keyword(_)) => ("refused", Value::Nil),
        _ => return None,
    })
}
