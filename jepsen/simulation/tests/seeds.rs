//! Many seeds hold, and a seed is always the same run.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::process::{Command, Output};

const PROGRAM: &str = env!("CARGO_BIN_EXE_talus-simulation");

fn simulate(words: &[&str]) -> Output {
    Command::new(PROGRAM).args(words).output().unwrap()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn hold(words: &[&str]) -> String {
    let output = simulate(words);
    let said = said(&output);
    println!("{said}");
    assert!(output.status.success(), "{said}");
    said
}

/// Always the same seeds: what fails here fails again, on a faster machine too. The first are run
/// however long that takes, and the others as far as there is time. `make simulate` tries more.
#[test]
fn seeds_hold() {
    hold(&["--first", "1", "--seeds", "24"]);
    hold(&["--first", "25", "--seeds", "36", "--seconds", "30"]);
}

#[test]
fn seeds_with_shards_hold() {
    let said = hold(&["--first", "1000000", "--seeds", "8", "--verbose"]);
    for amid in ["birth or deletion", "roster"] {
        assert!(said.contains(amid), "no power has failed amid {amid}");
    }
    // The count of shards includes the system shard.
    for (figure, least) in
        [(" shards ", 3), (" arrivals ", 1), (" deletions ", 1), (" transactions ", 10)]
    {
        let value = |run: &str| run.split_once(figure)?.1.split(' ').next()?.parse::<u32>().ok();
        assert!(said.lines().filter_map(value).max() >= Some(least), "too few{figure}in every run");
    }
}

#[test]
fn a_seed_is_always_the_same_run() {
    for (seed, at_once) in [("1", 5), ("2", 1), ("3", 1), ("1000001", 1)] {
        let run =
            || said(&Command::new(PROGRAM).env("TALUS_SIMULATION_SEED", seed).output().unwrap());
        let first = run();
        assert!(first.contains("hash"), "{first}");
        std::thread::scope(|scope| {
            (0..at_once).for_each(|_| _ = scope.spawn(|| assert_eq!(first, run())));
        });
    }
}
