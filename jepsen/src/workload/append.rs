//! Lists that transactions append to and read: what Elle needs to recover the order of all writes.
//!
//! Each element of a list is unique. A transaction is a MULTI of one to four RPUSH and LRANGE; `single` is
//! the same without MULTI, one at a time, and `append-lua` the same in a script.
//!
//! Where there are shards, lists come in groups with a hash tag each, and a transaction stays within one.
//! `append-cross` and `lua-cross` use no hash tags.

use super::keys::{Key, Keys, Limits};
use super::values::{int, ints, items, list, misshapen};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

/// Only appends count as uses.
const LIMITS: Limits = Limits { active: 12, uses_max: 128, unknown_max: 32 };
/// Where there are shards. Each eighth of the slots has one.
const GROUPS: usize = 8;
/// Lists that one transaction of the final phase reads.
const FINAL_READS: usize = 8;
/// Takes pairs of a key and an element. Appends the element, or reads the key if the element is empty.
const SCRIPT: &str = "
    local replies = {}
    for i = 1, #ARGV / 2 do
        local key, element = ARGV[2 * i - 1], ARGV[2 * i]
        if element == '' then
            replies[i] = redis.call('LRANGE', key, 0, -1)
        else
            replies[i] = redis.call('RPUSH', key, element)
        end
    end
    return replies";

/// What each step of a transaction was answered.
type Replies = Result<Vec<Reply>, Trouble>;

/// See the module.
#[derive(Debug)]
pub struct Append {
    longest: usize,
    send: fn(&mut Client, &[Step]) -> Replies,
    /// The number of a list is that of its key here, times their count, plus the place of its group.
    groups: Vec<Keys>,
    spans_shards: bool,
}

impl Append {
    /// Transactions of several operations.
    pub fn transactions() -> Self {
        Self { longest: 4, send: in_multi, groups: vec![Keys::new(LIMITS)], spans_shards: false }
    }

    /// Single operations outside of any transaction.
    pub fn single() -> Self {
        Self { longest: 1, send: alone, ..Self::transactions() }
    }

    /// Scripts of several operations.
    pub fn scripts() -> Self {
        Self { send: in_script, ..Self::transactions() }
    }

    /// Transactions over any lists, and single commands that meet their locks.
    pub(super) fn cross_shard() -> Self {
        Self { send: alone, spans_shards: true, ..Self::transactions() }
    }

    /// Scripts over any lists.
    pub(super) fn cross_shard_scripts() -> Self {
        Self { send: in_script_with_undeclared_keys, ..Self::cross_shard() }
    }

    fn carry_out(&self, seat: &mut Seat<'_>, steps: &[Step]) -> Performed {
        let replies = (self.send)(seat.redis()?, steps);
        let replies = if writes(steps) { replies? } else { replies.map_err(Trouble::of_read)? };
        steps.iter().zip(replies).map(done).collect::<Result<_, _>>().map(Value::List)
    }

    fn step(&self, group: usize, rng: &mut ChaCha8Rng) -> Value {
        self.groups[group].pick_skewed(rng, |key, rng| {
            let number = self.number_of(group, key.id);
            if rng.random() { read_of(number) } else { append_to(number, key) }
        })
    }

    fn number_of(&self, group: usize, id: i64) -> i64 {
        id * self.groups.len() as i64 + group as i64
    }

    fn place_of(&self, number: i64) -> (usize, i64) {
        let count = self.groups.len() as i64;
        (number.rem_euclid(count) as usize, number / count)
    }

    fn read_step(&self, value: &Value) -> Result<Step, Trouble> {
        let [Value::Keyword(kind), key, argument] = items(value)? else {
            return Err(misshapen(value));
        };
        let (key, appended) = (int(key)?, (kind == "append").then(|| int(argument)).transpose()?);
        let list = match self.groups.len() {
            1 => format!("list:{key}"),
            _ => format!("{{{}:}}list:{key}", self.place_of(key).0),
        };
        Ok(Step { key, list, appended })
    }
}

impl Workload for Append {
    fn keep_to_slots(&mut self) {
        if !self.spans_shards {
            self.groups.resize_with(GROUPS, || Keys::new(LIMITS));
        }
    }

    fn next(&self, _process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        let (length, group) = (rng.random_range(1..=self.longest), rng.random_range(0..GROUPS));
        let step = |_| self.step(group % self.groups.len(), rng);
        Invocation::new("txn", list((0..length).map(step)))
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let steps = items(&operation.value)?.iter().map(|value| self.read_step(value));
        let steps: Vec<Step> = steps.collect::<Result<_, _>>()?;
        let done = self.carry_out(seat, &steps);
        if let Err(Trouble::Unknown(_)) = &done {
            let places = steps.iter().map(|step| self.place_of(step.key));
            places.for_each(|(group, id)| self.groups[group].unknown(id));
        }
        done
    }

    fn finals(&self, _last: bool) -> Vec<Invocation> {
        let mut finals = Vec::new();
        for (group, keys) in self.groups.iter().enumerate() {
            let reads: Vec<_> = keys.all().map(|id| read_of(self.number_of(group, id))).collect();
            let transaction = |reads: &[Value]| Invocation::new("final-txn", list(reads.to_vec()));
            finals.extend(reads.chunks(FINAL_READS).map(transaction));
        }
        finals
    }
}

fn read_of(id: i64) -> Value {
    list([Value::Keyword("r".to_owned()), Value::Int(id), Value::Nil])
}

fn append_to(number: i64, key: &mut Key) -> Value {
    key.used();
    let value = key.fresh_value();
    list([Value::Keyword("append".to_owned()), Value::Int(number), Value::Int(value)])
}

struct Step {
    key: i64,
    /// The name of that list.
    list: String,
    /// What it appends; a read if nothing.
    appended: Option<i64>,
}

fn writes(steps: &[Step]) -> bool {
    steps.iter().any(|step| step.appended.is_some())
}

/// Uses MULTI only for several steps.
fn alone(client: &mut Client, steps: &[Step]) -> Replies {
    match steps {
        [step] => Ok(vec![client.write(&step.command())?]),
        steps => in_multi(client, steps),
    }
}

fn in_multi(client: &mut Client, steps: &[Step]) -> Replies {
    let commands: Vec<Vec<String>> = steps.iter().map(Step::command).collect();
    let replies = client.transact(&commands)?;
    replies.ok_or_else(|| Trouble::Impossible("EXEC gave nil and nothing is watched".into()))
}

fn in_script(client: &mut Client, steps: &[Step]) -> Replies {
    evaluate(client, steps, steps.len())
}

/// About half of these scripts declare only their first key.
fn in_script_with_undeclared_keys(client: &mut Client, steps: &[Step]) -> Replies {
    evaluate(client, steps, if steps[0].key % 2 == 0 { 1 } else { steps.len() })
}

fn evaluate(client: &mut Client, steps: &[Step], declared: usize) -> Replies {
    let name = if writes(steps) { "EVAL" } else { "EVAL_RO" };
    let argument = |step: &Step| step.appended.map(|value| value.to_string()).unwrap_or_default();
    let mut request = words(&[name, SCRIPT, &declared.to_string()]);
    request.extend(steps[..declared].iter().map(|step| step.list.clone()));
    request.extend(steps.iter().flat_map(|step| [step.list.clone(), argument(step)]));
    client.write(&request)?.elements(steps.len())
}

impl Step {
    fn command(&self) -> Vec<String> {
        match self.appended {
            None => words(&["LRANGE", &self.list, "0", "-1"]),
            Some(value) => words(&["RPUSH", &self.list, &value.to_string()]),
        }
    }
}

fn done((step, reply): (&Step, Reply)) -> Result<Value, Trouble> {
    let (kind, result) = match step.appended {
        Some(value) => {
            reply.integer()?;
            ("append", Value::Int(value))
        }
        None => match reply.numbers()? {
            none if none.is_empty() => ("r", Value::Nil),
            elements => ("r", ints(elements)),
        },
    };
    Ok(list([Value::Keyword(kind.to_owned()), Value::Int(step.key), result]))
}
