//! Random logs of all commands: what the keyspace answers and holds does not depend on how the log
//! reached it, and a batch is applied once. Whether the answers are right is for `tests/` to say.
//!
//! More cases than usual are tried with `PROPTEST_CASES`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod backlog;
mod budgets;
mod charges;
mod format1;
mod level;
mod limits;
mod log;
mod replica;
mod sessions;
mod transactions;
mod uploads;

use proptest::prelude::*;

use super::Keyspace;
use log::{log, log_of_sessions, log_with_backlog, log_with_limits};
use raft::StateMachine;
use replica::{History, Replica, decode_applied, directory, events};
use sessions::Sessions;

/// Each case opens several databases: fewer of them, unless `PROPTEST_CASES` says how many.
fn cases(usual: u32) -> ProptestConfig {
    let default = ProptestConfig::default();
    let cases = if std::env::var_os("PROPTEST_CASES").is_some() { default.cases } else { usual };
    ProptestConfig { cases, max_shrink_iters: 2000, failure_persistence: None, ..default }
}

proptest! {
    #![proptest_config(cases(40))]

    #[test]
    fn batchings_drains_and_crashes_do_not_show(
        drafts in prop_oneof![log(50), log_with_backlog(50), log_with_limits(50)],
        events in events(),
    ) {
        let history = History::write(&drafts, |_, _| ());
        Replica::new(1).follow(&history, &events);
    }

    #[test]
    fn an_installed_checkpoint_goes_on_alike(
        drafts in prop_oneof![log(50), log_with_backlog(50), log_with_limits(50)],
        (before, during, own) in (0..30_usize, 0..5_usize, 0..30_usize),
        events in events(),
    ) {
        let history = History::write(&drafts, |_, _| ());
        let (mut giver, mut taker) = (Replica::new(1), Replica::new(0));
        giver.catch_up(&history, before);
        let checkpointer = giver.checkpointer();
        let least = giver.applied();
        giver.catch_up(&history, during);
        let dir = directory();
        let checkpoint = dir.path().join("checkpoint");
        checkpointer(&checkpoint).unwrap();
        let held = decode_applied(Keyspace::applied_in(&checkpoint).unwrap());
        assert!((least..=giver.applied()).contains(&held));

        taker.catch_up(&history, own);
        taker.install(&checkpoint);
        taker.check_digest(&history);
        taker.follow(&history, &events);
        giver.follow(&history, &[]);
    }

    #[test]
    fn a_batch_is_applied_once(drafts in log_of_sessions(80), events in events()) {
        let mut sessions = Sessions::default();
        let history = History::write(&drafts, |entry, outcome| sessions.check(entry, outcome));
        Replica::new(1).follow(&history, &events);
    }
}
