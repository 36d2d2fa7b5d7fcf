//! Accounts between which money is moved; every read of all of them sees the same sum.
//!
//! A transfer watches both accounts and writes what it has computed, so that one that was overtaken
//! unnoticed changes the sum.

use super::values::{int_at, ints};
use super::{Invocation, Performed, Workload};
use crate::client::seat::Seat;
use crate::client::{Client, Reply, Trouble, words};
use crate::history::Value;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

const ACCOUNTS: usize = 8;
const BALANCE: i64 = 10;
const AMOUNT_MAX: i64 = 5;
/// The prefixes of the keys.
const TAGGED: &str = "{account}:";
const UNTAGGED: &str = "account:";

/// All the money there is.
pub const TOTAL: i64 = BALANCE * ACCOUNTS as i64;

/// See the module.
#[derive(Debug)]
pub struct Bank;

impl Workload for Bank {
    fn prepare(&self, seat: &mut Seat<'_>) -> Result<(), Trouble> {
        open_accounts(seat.redis()?, TAGGED)
    }

    fn next(&self, _process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        if rng.random_bool(0.4) {
            return Invocation::new("read", Value::Nil);
        }
        let accounts = ACCOUNTS as i64;
        let from = rng.random_range(0..accounts);
        let to = (from + rng.random_range(1..accounts)) % accounts;
        Invocation::new("transfer", ints([from, to, rng.random_range(1..=AMOUNT_MAX)]))
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        if operation.action() == "read" {
            return balances(client, &accounts(TAGGED)).map(ints);
        }
        transfer(client, TAGGED, &operation.value)
    }

    fn finals(&self, _last: bool) -> Vec<Invocation> {
        vec![Invocation::new("final-read", Value::Nil)]
    }
}

/// A bank whose accounts are in different shards.
#[derive(Debug)]
pub(super) struct CrossShardBank;

impl Workload for CrossShardBank {
    fn prepare(&self, seat: &mut Seat<'_>) -> Result<(), Trouble> {
        open_accounts(seat.redis()?, UNTAGGED)
    }

    fn next(&self, process: u64, rng: &mut ChaCha8Rng) -> Invocation {
        Bank.next(process, rng)
    }

    fn perform(&self, seat: &mut Seat<'_>, _process: u64, operation: &Invocation) -> Performed {
        let client = seat.redis()?;
        if operation.action() != "read" {
            return transfer(client, UNTAGGED, &operation.value);
        }
        // By default, MGET is atomic only within a shard.
        let reads = accounts(UNTAGGED).map(|key| words(&["GET", &key]));
        let replies = client.transact(&reads).map_err(Trouble::of_read)?;
        let nil = || Trouble::Impossible("EXEC gave nil and nothing is watched".to_owned());
        parse_balances(replies.ok_or_else(nil)?).map(ints)
    }

    fn finals(&self, last: bool) -> Vec<Invocation> {
        Bank.finals(last)
    }
}

fn accounts(prefix: &str) -> [String; ACCOUNTS] {
    std::array::from_fn(|account| format!("{prefix}{account}"))
}

/// A request that arrives late, after money was moved, does nothing.
fn open_accounts(client: &mut Client, prefix: &str) -> Result<(), Trouble> {
    let pairs = accounts(prefix).into_iter().flat_map(|key| [key, BALANCE.to_string()]);
    let command: Vec<String> = std::iter::once("MSETNX".to_owned()).chain(pairs).collect();
    client.write(&command)?.integer().map(drop)
}

fn balances(client: &mut Client, keys: &[String]) -> Result<Vec<i64>, Trouble> {
    let command: Vec<String> =
        std::iter::once("MGET".to_owned()).chain(keys.iter().cloned()).collect();
    parse_balances(client.read(&command)?.elements(keys.len())?)
}

fn parse_balances(replies: Vec<Reply>) -> Result<Vec<i64>, Trouble> {
    let balance = |reply: Reply| {
        let balance = reply.number()?;
        balance.ok_or_else(|| Trouble::Impossible("an account is gone".to_owned()))
    };
    replies.into_iter().map(balance).collect()
}

fn transfer(client: &mut Client, prefix: &str, order: &Value) -> Performed {
    let keys = [int_at(order, 0)?, int_at(order, 1)?].map(|account| format!("{prefix}{account}"));
    let amount = int_at(order, 2)?;
    client.watch(&[&keys[0], &keys[1]])?;
    let balances = balances(client, &keys)?;
    if balances[0] < amount {
        return Err(client.give_up(format!("only {} there", balances[0])));
    }
    let commands = [
        words(&["SET", &keys[0], &(balances[0] - amount).to_string()]),
        words(&["SET", &keys[1], &(balances[1] + amount).to_string()]),
    ];
    client.transact_unless_changed(&commands)?.into_iter().try_for_each(Reply::expect_ok)?;
    Ok(order.clone())
}
