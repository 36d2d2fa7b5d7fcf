//! Runs the commands of a request as rounds of steps. [`talus_commands::spanning`] plans each command.
//!
//! Steps are queued until a reply is needed to plan further, so a MULTI of single-shard commands is one round.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::log::v1::Item;
use resp::{Reply, ReplyError};

use super::{Attempt, Stop, script};
use talus_commands::Command;
use talus_commands::spanning::{self, Cluster, Continuation, Failure, Part, Round, Then};
use talus_replication::transaction::{Key, Step, errors};

/// Later rounds are previewed, because each real one takes a commit and replays the earlier writes to its keys.
const ROUNDS_BEFORE_PREVIEWS: usize = 8;

/// Runs all of the attempt's item. It may commit.
pub(super) async fn execute(attempt: &mut Attempt<'_>) -> Result<Reply, Stop> {
    let item = attempt.item;
    let calls = resolve_all(attempt, item)?;
    let mut program =
        Program { unlocked: calls.get(1..).unwrap_or_default(), ..Program::default() };
    for call in &calls {
        if call.command.as_ref().is_ok_and(|command| command.is_script()) {
            program.flush(attempt).await?;
            let reply = script::run(attempt, call.db, call.request).await?;
            program.replies.push(reply);
        } else {
            program.add(attempt, call).await?;
        }
    }
    let mut steps = std::mem::take(&mut program.steps);
    if let Some(may_grow) = program.skipped_write {
        // As in one shard, write restrictions also refuse a command that has nothing to change.
        steps.push((attempt.primary(), Step { writes: true, may_grow, ..Step::default() }));
    }
    let replies = if steps.is_empty() { Vec::new() } else { attempt.finish(steps).await? };
    program.complete(replies);
    Ok(match item.transaction {
        true => Reply::Array(program.replies),
        false => program.replies.pop().unwrap_or(Reply::OK),
    })
}

/// Runs one command other than a script, without committing. Its own error is an ordinary reply.
pub(super) async fn call(
    attempt: &mut Attempt<'_>,
    db: u32,
    request: &[Bytes],
) -> Result<Reply, Stop> {
    let mut program = Program::default();
    program.add(attempt, &Call::new(db, request)).await?;
    program.flush(attempt).await?;
    Ok(program.replies.pop().unwrap_or(Reply::Null))
}

/// A request with the database in which it runs.
struct Call<'r> {
    db: u32,
    command: Result<&'static Command, ReplyError>,
    request: &'r [Bytes],
}

impl<'r> Call<'r> {
    fn new(db: u32, request: &'r [Bytes]) -> Self {
        Self { db, command: talus_commands::resolve_at(u32::MAX, request), request }
    }
}

/// Follows SELECT through an item, and refuses the whole item if one command cannot run across shards.
fn resolve_all<'r>(attempt: &Attempt<'_>, item: &'r Item) -> Result<Vec<Call<'r>>, ReplyError> {
    let (mut db, mut calls) = (item.db, Vec::with_capacity(item.requests.len()));
    for request in &item.requests {
        let call = Call::new(db, &request.args);
        if let Ok(command) = call.command {
            spanning::admit(command)?;
            let selected = talus_commands::selects(command, call.request);
            db = selected.filter(|db| *db < attempt.databases()).unwrap_or(db);
        }
        calls.push(call);
    }
    Ok(calls)
}

#[derive(Default)]
struct Program<'c> {
    /// If there are several rounds, the first one locks the keys of these calls, so that conflicts show early.
    unlocked: &'c [Call<'c>],
    /// The next round.
    steps: Vec<(u16, Step)>,
    /// The commands that end with that round: the number of steps of each, and what makes its reply.
    ending: Vec<(usize, Continuation<Reply>)>,
    /// The replies of the earlier commands.
    replies: Vec<Reply>,
    /// Set if a write command ended without a write step: whether any such command is denied on OOM.
    skipped_write: Option<bool>,
    rounds: usize,
}

impl Program<'_> {
    /// Runs all rounds of a command but the last, which it queues.
    async fn add(&mut self, attempt: &mut Attempt<'_>, call: &Call<'_>) -> Result<(), Stop> {
        let (mut round, may_grow) = match call.command.clone() {
            Ok(it) => (spanning::plan(&*attempt, call.db, it, call.request), it.is_denied_on_oom()),
            Err(error) => (Round::done(error.into()), false),
        };
        let mut is_skipped = call.command.as_ref().is_ok_and(|command| command.is_write());
        loop {
            let Round { parts, then } = round;
            let count = parts.len();
            is_skipped &= !parts.iter().any(|part| part.writes);
            self.steps.extend(parts.into_iter().map(|part| step(call.db, may_grow, part)));
            match then {
                Then::Reply(reply) => {
                    self.ending.push((count, reply));
                    self.skipped_write = self.skipped_write.max(is_skipped.then_some(may_grow));
                    return Ok(());
                }
                Then::Round(next) => {
                    let replies = self.flush(attempt).await?;
                    round = next(replies).map_err(explain)?;
                }
            }
        }
    }

    /// Sends the queued steps. Returns the replies for the command that has not ended.
    async fn flush(&mut self, attempt: &mut Attempt<'_>) -> Result<Vec<Reply>, Stop> {
        let mut steps = std::mem::take(&mut self.steps);
        let count = steps.len();
        if self.rounds == ROUNDS_BEFORE_PREVIEWS {
            attempt.allow_previews();
        }
        self.rounds += 1;
        steps.extend(locks(attempt, std::mem::take(&mut self.unlocked)));
        let mut replies = if steps.is_empty() { Vec::new() } else { attempt.run(steps).await? };
        replies.truncate(count);
        Ok(self.complete(replies))
    }

    /// Gives the ending commands their replies from a round, and returns the remaining ones.
    fn complete(&mut self, replies: Vec<Reply>) -> Vec<Reply> {
        let mut replies = replies.into_iter();
        for (count, reply) in self.ending.drain(..) {
            self.replies.push(reply(replies.by_ref().take(count).collect()));
        }
        replies.collect()
    }
}

fn step(db: u32, may_grow: bool, Part { shard, args, keys, writes }: Part) -> (u16, Step) {
    let keys = keys.into_iter().map(|(db, name)| Key { db, name }).collect();
    (shard, Step { db, args, keys, seed: rand::random(), writes, may_grow: writes && may_grow })
}

/// One step for each shard, which locks the keys that the calls name there.
fn locks(attempt: &Attempt<'_>, calls: &[Call<'_>]) -> Vec<(u16, Step)> {
    let mut keys = Vec::new();
    for call in calls {
        let Ok(command) = call.command else { continue };
        for (db, name) in spanning::keys(attempt, call.db, command, call.request) {
            keys.push(Key { db, name });
        }
    }
    lock_steps(attempt, keys)
}

/// One step for each shard, which locks its share of the keys.
pub(super) fn lock_steps(attempt: &Attempt<'_>, keys: Vec<Key>) -> Vec<(u16, Step)> {
    let mut shards = BTreeMap::<u16, BTreeSet<Key>>::new();
    for key in keys {
        shards.entry(attempt.shard_of(key.slot())).or_default().insert(key);
    }
    let lock = |keys: BTreeSet<Key>| Step { keys: Vec::from_iter(keys), ..Step::default() };
    shards.into_iter().map(|(shard, keys)| (shard, lock(keys))).collect()
}

fn explain(failure: Failure) -> Stop {
    Stop::Fail(match failure {
        Failure::TooLarge(limit) => errors::exceeded("shards.transaction_copy_bytes_max", limit),
        Failure::Inconsistent => ReplyError::Raw(
            "ERR the shards disagree about the result of a command, and nothing was written; \
             retry, or give the keys the same {hash tag}"
                .into(),
        ),
    })
}

impl Cluster for Attempt<'_> {
    fn shard(&self, slot: u16) -> u16 {
        self.shard_of(slot)
    }

    fn shards(&self) -> Vec<u16> {
        self.all_shards()
    }

    fn default_shard(&self) -> u16 {
        self.primary()
    }

    fn databases(&self) -> u32 {
        self.shards.observers.access.users().config.databases()
    }

    fn copy_bytes_max(&self) -> u64 {
        self.shards.live.now().shards.transaction_copy_bytes_max.0
    }

    fn random(&self) -> u128 {
        rand::random()
    }
}
