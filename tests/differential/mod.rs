//! Random sessions: Talus answers as Redis and Valkey do, and is left with the same keys.
//!
//! Requests are grown from the documented syntax of all rows that are about data (`requests/`), so that
//! a new command is tried without being named here. What may differ by right stands in
//! `differential/rules.rs`. Where Redis and Valkey differ from each other, a session ends. Commands and options
//! that Redis 7.0 lacks are compared with Redis 8 and with Valkey separately (`differential/dialect.rs`).
//!
//! A session that fails is shortened by leaving out requests. Its last command is left out of the
//! sessions after it, so that one run tells of all commands that fail.
//!
//! * `DIFFERENTIAL=hash` draws from the commands of that group and from the generic ones only.
//! * `DIFFERENTIAL_SECONDS=600` plays new sessions for so long; without it they are the same every time, so
//!   that a change fails for what it does and not by chance.
//! * `DIFFERENTIAL_SEED=17` begins with the session of that number.

pub mod dialect;
mod judge;
pub mod rules;

use std::env;
use std::fmt::Write;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::requests::Times;
use crate::runner::render::quoted;
use bytes::Bytes;
use dialect::{Dialect, is_newer};
use judge::{Difference, Judge};
use needs::needs;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::{Union, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use talus::clock::wall_clock_ms;
use talus::commands::{self, Command, Group, by_id, names};

/// The words of a request.
type Request = Vec<Bytes>;

/// Each is one request or a few.
const STEPS_MAX: usize = 50;
/// No key dies while a session lasts, except those that are dead at once.
const LIVES_MS: std::ops::Range<i64> = 1_000_000..9_000_000_000;

#[needs(redis, valkey)]
#[test]
fn random_sessions_are_answered_as_by_redis_and_valkey() {
    play(Judge::start, Dialect::Common, 1100);
}

#[needs(redis8)]
#[test]
fn newer_commands_are_answered_as_by_redis_8() {
    play(Judge::start, Dialect::Redis8, 500);
}

#[needs(valkey)]
#[test]
fn newer_commands_are_answered_as_by_valkey() {
    play(Judge::start, Dialect::Valkey, 400);
}

#[needs(redis, valkey)]
#[test]
fn random_sessions_are_answered_alike_on_16_shards() {
    play(Judge::start_sharded, Dialect::Common, 80);
}

#[needs(redis, valkey)]
#[test]
fn full_size_random_sessions_are_answered_alike_on_16_shards() {
    play(Judge::start_sharded, Dialect::Common, 1100);
}

#[needs(redis8, valkey)]
#[test]
fn full_size_newer_commands_are_answered_alike_on_16_shards() {
    play(Judge::start_sharded, Dialect::Redis8, 500);
    play(Judge::start_sharded, Dialect::Valkey, 400);
}

/// Plays `count` sessions, unless the environment sets a duration.
fn play(start: fn(Dialect) -> Judge, dialect: Dialect, count: u64) {
    // A judge replaces the panic hook of the process, so only one may run at a time.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let mut judge = start(dialect);
    let sessions = Union::new(dialect.subjects().iter().map(|it| sessions(&judge, it))).boxed();
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let time = number("DIFFERENTIAL_SECONDS").map(Duration::from_secs);
    let usual = if time.is_some() { wall_clock_ms() } else { 1 };
    let first = number("DIFFERENTIAL_SEED").unwrap_or(usual);
    let (begin, mut findings) = (Instant::now(), Vec::<Finding>::new());
    let mut seed = first;
    while time.map_or(seed - first < count, |time| begin.elapsed() < time) {
        let mut session = draw(&sessions, seed);
        session.retain(|it| !rules::is_foreign(it) && !findings.iter().any(|old| old.concerns(it)));
        session.retain(|it| dialect.has_options_of(it) && judge.supports(it));
        rules::remove_undefined(&mut session);
        findings.extend(look(&mut judge, session, seed));
        seed += 1;
    }
    println!("{} sessions from seed {first} on, {judge}", seed - first);
    let report: String = findings.iter().map(Finding::report).collect();
    assert!(findings.is_empty(), "{} commands are answered otherwise\n{report}", findings.len());
}

fn sessions(judge: &Judge, groups: &[Group]) -> BoxedStrategy<Vec<Request>> {
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id)).filter(|row| judge.knows(row));
    let rows = rows.filter(|row| is_about_data(row) && is_wanted(row, groups));
    let times = Times { now: wall_clock_ms() as i64, lives: LIVES_MS };
    let request = crate::requests::requests(rows, &times);
    let step = prop_oneof![
        6 => vec(request.clone(), 1),
        2 => request.clone().prop_map(watched),
        1 => vec(request, 1..5).prop_map(transaction),
    ];
    vec(step, 1..STEPS_MAX).prop_map(|steps| steps.concat()).boxed()
}

fn is_about_data(row: &Command) -> bool {
    // The references do not run in cluster mode.
    if row.group == Group::Cluster {
        return false;
    }
    // The scripts and functions that a server keeps would outlast a session.
    let outlasts = row.group == Group::Scripting && !["eval", "eval_ro"].contains(&row.name);
    !row.is_internal() && !outlasts && (row.is_write() || row.is_read() || row.name == "select")
}

fn is_wanted(row: &Command, groups: &[Group]) -> bool {
    let is_selected = env::var("DIFFERENTIAL").map_or(true, |group| row.group.name() == group);
    [Group::Generic, Group::Connection].contains(&row.group)
        || is_selected && (groups.is_empty() || groups.contains(&row.group))
}

fn transaction(requests: Vec<Request>) -> Vec<Request> {
    [vec![vec!["MULTI".into()]], requests, vec![vec!["EXEC".into()]]].concat()
}

/// A request whose keys are watched: the transaction after it tells whether it has touched them.
fn watched(request: Request) -> Vec<Request> {
    let row = commands::find(&request).unwrap();
    let keys = row.keys_of(&request).map(|(key, _)| key.clone());
    let watch = [Bytes::from("WATCH")].into_iter().chain(keys).collect();
    [vec![watch, request], transaction(Vec::new())].concat()
}

fn draw(sessions: &BoxedStrategy<Vec<Request>>, seed: u64) -> Vec<Request> {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    sessions.new_tree(&mut TestRunner::new_with_rng(Config::default(), rng)).unwrap().current()
}

/// A session that is as short as it can be made.
struct Finding {
    seed: u64,
    /// The one that has failed.
    command: &'static str,
    session: Vec<Request>,
    difference: Difference,
}

/// What is wrong with a session, if it is so each time: what is not is a matter of clocks.
fn look(judge: &mut Judge, session: Vec<Request>, seed: u64) -> Option<Finding> {
    let differs = |judge: &mut Judge, session: &[Request]| judge.difference(session, seed);
    (0..3).try_for_each(|_| differs(judge, &session).map(drop))?;
    // Versions disagree about some older commands, so a single reference does not judge those.
    let is_single = judge.dialect != Dialect::Common;
    let older = Vec::from_iter(session.iter().filter(|it| !is_newer(it)).cloned());
    if is_single && differs(judge, &older).is_some() {
        return None;
    }
    let (mut session, mut before) = (session, usize::MAX);
    // What ends a transaction can go only after what began it.
    while session.len() < before {
        before = session.len();
        for at in (0..before).rev() {
            let left_out = session.remove(at);
            if rules::nests_transactions(&session) || differs(judge, &session).is_none() {
                session.insert(at, left_out);
            }
        }
    }
    if is_single && !session.iter().any(|it| is_newer(it)) {
        return None;
    }
    let difference = differs(judge, &session)?;
    let rows = session.iter().rev().filter_map(|request| commands::find(request).ok());
    let mut rows = rows.filter(|row| row.is_write() || row.is_read());
    let command = rows.next().map_or("", |row| row.name);
    Some(Finding { seed, command, session, difference })
}

impl Finding {
    fn concerns(&self, request: &Request) -> bool {
        commands::find(request).is_ok_and(|row| row.name == self.command)
    }

    fn report(&self) -> String {
        let Self { seed, command, session, difference } = self;
        let mut text = format!("\n{command}, as in session {seed}:\n");
        for request in session {
            let words: Vec<String> = request.iter().map(|word| shown(word)).collect();
            writeln!(text, "> {}", words.join(" ")).unwrap();
        }
        write!(text, "{difference}").unwrap();
        text
    }
}

fn shown(word: &[u8]) -> String {
    match word.len() {
        0..=200 => quoted(word),
        len => format!("{}*{len}", quoted(&word[..1])),
    }
}
