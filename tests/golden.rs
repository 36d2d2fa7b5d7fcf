//! Golden scripts: what a client types, and what Redis answers to the letter.
//!
//! The scripts under `scripts/` are recorded from a real Redis and run against every server there
//! is: Redis itself (so that they cannot drift), Valkey where a binary is named, and Talus, in
//! RESP2, in RESP3 and with every line wrapped in MULTI and EXEC or in EVAL; as one node, as three whose leader
//! changes between lines, with 16 shards, and as sessions over a keyspace without a server. `runner/script.rs` has
//! the format.
//!
//! * `GOLDEN=strings/set` runs the scripts whose path contains that.
//! * `UPDATE_GOLDEN=1` records replies from Redis into the scripts, those with `# since:` from the first
//!   server named there, those `# talus-only` from Talus. Replies that match already, placeholders included, are
//!   kept. Run it with `--test-threads=1` and review the diff.
//! * `TALUS_VALKEY=/path/to/valkey-server` names a Valkey, and `TALUS_REDIS8` a Redis 8.8.

use needs::needs;

use crate::runner::{Flavor, Machine, Mode, Process, Sharded, Suite, Trio};

fn talus() -> Process {
    Process::talus(env!("CARGO_BIN_EXE_talus").into()).unwrap()
}

fn check_reference(mut server: Process) {
    if crate::runner::updating() {
        Suite::load().record(&mut server);
    }
    for mode in Mode::ALL {
        Suite::load().run(&mut server, mode);
    }
}

#[needs(redis)]
#[test]
fn redis_answers_as_recorded() {
    check_reference(Process::redis().unwrap());
}

#[needs(redis8)]
#[test]
fn redis_8_answers_as_recorded() {
    check_reference(Process::redis8().unwrap());
}

#[needs(valkey)]
#[test]
fn valkey_answers_as_recorded() {
    check_reference(Process::valkey().unwrap());
}

#[test]
fn talus_answers_in_resp2() {
    let mut talus = talus();
    if crate::runner::updating() {
        Suite::load().record(&mut talus);
    }
    Suite::load().run(&mut talus, Mode::Resp2);
}

#[test]
fn talus_answers_in_resp3() {
    Suite::load().run(&mut talus(), Mode::Resp3);
}

#[test]
fn talus_answers_within_transactions() {
    Suite::load().run(&mut talus(), Mode::Transaction);
}

#[test]
fn talus_answers_within_lua() {
    Suite::load().run(&mut talus(), Mode::Eval);
}

#[test]
fn talus_answers_on_three_nodes() {
    let mut trio = Trio::start();
    Suite::load().run(&mut trio, Mode::Resp2);
    assert!(trio.moved * 10 >= trio.asked * 9, "leadership moved {} times", trio.moved);
    trio.assert_equal();
}

#[test]
fn talus_answers_on_16_shards() {
    Suite::load().run(&mut Sharded::start(), Mode::Resp2);
}

#[test]
fn full_size_talus_answers_on_16_shards_in_resp3() {
    Suite::load().run(&mut Sharded::start(), Mode::Resp3);
}

#[test]
fn full_size_talus_answers_on_16_shards_within_transactions() {
    Suite::load().run(&mut Sharded::start(), Mode::Transaction);
}

#[test]
fn full_size_talus_answers_on_16_shards_within_lua() {
    Suite::load().run(&mut Sharded::start(), Mode::Eval);
}

#[test]
fn talus_answers_in_process() {
    for mode in Mode::ALL {
        Suite::load().run(&mut Machine::new(), mode);
    }
}

#[test]
fn every_script_has_a_home() {
    for script in &Suite::load().scripts {
        assert!(script.flavors().contains(&Flavor::Talus), "{} is for others only", script.name);
        assert!(!script.steps.is_empty(), "{} is empty", script.name);
    }
}
