//! Random sessions: Talus answers as Redis and Valkey do, and is left with the same keys.
//!
//! Requests are grown from the documented syntax of all rows that are about data (`requests/`), so that
//! a new command is tried without being named here. What may differ by right stands in
//! `differential/rules.rs`. Where Redis and Valkey differ from each other, a session ends.
//!
//! A session that fails is shortened by leaving out requests. Its last command is left out of the
//! sessions after it, so that one run tells of all commands that fail.
//!
//! * `DIFFERENTIAL=hash` draws from the commands of that group and from the generic ones only.
//! * `DIFFERENTIAL_SECONDS=600` plays new sessions for so long; without it they are the same every time, so
//!   that a change fails for what it does and not by chance.
//! * `DIFFERENTIAL_SEED=17` begins with the session of that number.

mod judge;
mod rules;

use std::env;
use std::fmt::Write;
use std::time::{Duration, Instant};

use crate::requests::Times;
use crate::runner::render::quoted;
use bytes::Bytes;
use judge::{Difference, Judge};
use needs::needs;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use talus::clock::wall_clock_ms;
use talus::commands::{self, Command, Group, by_id, names};

/// The words of a request.
type Request = Vec<Bytes>;

/// The sessions that are played every time: the first of them, and how many.
const EVERY_TIME: (u64, u64) = (1, 1500);

/// Each is one request or a few.
const STEPS_MAX: usize = 50;
/// No key dies while a session lasts, except those that are dead at once.
const LIVES_MS: std::ops::Range<i64> = 1_000_000..9_000_000_000;

#[needs(redis, valkey)]
#[test]
fn random_sessions_are_answered_as_by_redis_and_valkey() {
    let mut judge = Judge::start();
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let time = number("DIFFERENTIAL_SECONDS").map(Duration::from_secs);
    let usual = if time.is_some() { wall_clock_ms() } else { EVERY_TIME.0 };
    let first = number("DIFFERENTIAL_SEED").unwrap_or(usual);
    let (begin, sessions, mut findings) = (Instant::now(), sessions(&judge), Vec::<Finding>::new());
    let mut seed = first;
    while time.map_or(seed - first < EVERY_TIME.1, |time| begin.elapsed() < time) {
        let mut session = draw(&sessions, seed);
        session.retain(|it| !rules::is_foreign(it) && !findings.iter().any(|old| old.concerns(it)));
        rules::remove_undefined(&mut session);
        // A quarter is about commands that Redis is too old for.
        let is_newer = (seed / 2).is_multiple_of(4);
        session.retain(|it| if is_newer { judge.is_beside_newer(it) } else { !judge.is_newer(it) });
        findings.extend(look(&mut judge, session, seed));
        seed += 1;
    }
    println!("{} sessions from seed {first} on, {judge}", seed - first);
    let report: String = findings.iter().map(Finding::report).collect();
    assert!(findings.is_empty(), "{} commands are answered otherwise\n{report}", findings.len());
}

fn sessions(judge: &Judge) -> BoxedStrategy<Vec<Request>> {
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id)).filter(|row| judge.knows(row));
    let rows = rows.filter(|row| is_about_data(row) && is_wanted(row));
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
    // The scripts and functions that a server keeps would outlast a session.
    let outlasts = row.group == Group::Scripting && !["eval", "eval_ro"].contains(&row.name);
    !row.is_internal() && !outlasts && (row.is_write() || row.is_read() || row.name == "select")
}

fn is_wanted(row: &Command) -> bool {
    let shared = [Group::Generic, Group::Connection];
    env::var("DIFFERENTIAL")
        .map_or(true, |group| row.group.name() == group || shared.contains(&row.group))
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
