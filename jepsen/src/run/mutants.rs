//! Servers with known bugs, each of which must be caught: the harness is what is tested here.
//!
//! A build of the server with its mutants in it reads which one to be from `TALUS_MUTANT`. The
//! table pairs each bug with the workload and the faults under which it must show, and with the
//! checkers that stand for it: whatever else finds fault with such a run may find it with a server
//! that has no bug. `tests/mutants/tests.txt` lists the bugs that tests catch.

use super::suite::{self, Job, Line, job};
use super::{Config, Outcome, account};
use crate::check::{Verdict, quantile};
use crate::report::table;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;

/// A known bug.
#[derive(Debug)]
pub struct Mutant {
    /// What the server knows it by.
    pub id: &'static str,
    /// What is wrong with it.
    pub bug: &'static str,
    /// Under what it must show.
    pub job: Job,
    /// Who must find it: any of these checkers.
    pub by: &'static [&'static str],
}

/// The variable that chooses the mutant.
const VARIABLE: &str = "TALUS_MUTANT";

const fn mutant(
    id: &'static str,
    bug: &'static str,
    job: Job,
    by: &'static [&'static str],
) -> Mutant {
    Mutant { id, bug, job, by }
}

/// All of them.
pub const MUTANTS: &[Mutant] = &[
    mutant(
        "ack-before-fsync",
        "answers before the log is on disk",
        job("set", &["power"], 3, 40),
        &["set"],
    ),
    mutant(
        "ack-before-commit",
        "the leader answers when its own log has it",
        // The bug affects only SET. The set checker covers its stored history.
        job("register", &["partition"], 5, 40),
        &["wgl", "set"],
    ),
    mutant(
        "no-read-barrier",
        "a node reads what it has, and asks nobody",
        job("register", &["partition", "pause"], 3, 30),
        &["wgl"],
    ),
    mutant(
        "long-lease",
        "a leader trusts its lease longer than others wait",
        job("register", &["partition", "pause"], 5, 40),
        &["wgl"],
    ),
    mutant(
        "vote-check-without-majority",
        "a vote check accepts a leader's index without a majority that has its vote",
        job("register", &["partition"], 5, 60),
        &["wgl"],
    ),
    mutant(
        "vote-not-persisted",
        "a restarted node votes twice in a term",
        job("append", &["kill", "partition"], 5, 60),
        &["elle", "crashes", "convergence"],
    ),
    mutant(
        "apply-twice-after-restart",
        "effects outlive a crash that forgets they were applied",
        job("counter", &["kill"], 3, 30),
        &["counter", "digests"],
    ),
    mutant(
        "transaction-as-two-entries",
        "a transaction is cut in two in the log",
        job("append", &["kill"], 3, 30),
        &["elle"],
    ),
    mutant(
        "forward-without-dedup",
        "a forwarded write that is sent again is applied again",
        job("counter", &["delay", "failover"], 3, 60),
        &["counter"],
    ),
    mutant(
        "wrong-error-class",
        "a definite no for what may have happened",
        job("append", &["kill", "partition"], 5, 40),
        &["elle"],
    ),
    mutant(
        "snapshot-without-last-entry",
        "a snapshot lacks the entry it claims to end with",
        job("set", &["snapshot", "kill"], 3, 40),
        &["set", "digests", "replies"],
    ),
    mutant(
        "snapshot-without-deadlines",
        "no key of a snapshot expires",
        job("verify", &["snapshot"], 3, 40),
        &["digests", "ttl"],
    ),
    mutant(
        "no-term-gate",
        "a leader uses its applied index as the read index",
        // Followers apply before a leader with a slow disk does. Two reads of one key must fall into that interval.
        job("counter", &["slow-fsync"], 3, 120),
        &["counter", "wgl"],
    ),
    mutant(
        "wiped-node-keeps-its-id",
        "a node that lost its data is taken for the voter it was",
        job("set", &["wipe", "kill"], 3, 40),
        &["replies"],
    ),
    mutant(
        "local-clock-expiry",
        "each node's clock decides expiry",
        job("ttl", &["clock"], 3, 40),
        &["digests"],
    ),
    mutant(
        "skip-one-apply",
        "a follower skips an entry now and then",
        job("verify", &[], 3, 30),
        &["digests"],
    ),
    mutant(
        "watch-ignored",
        "EXEC does not check what was watched",
        job("bank", &[], 3, 20),
        &["bank"],
    ),
    mutant(
        "fsync-error-ignored",
        "a failed fsync is taken for done",
        // A majority must lose power while its syncs fail, which random targets rarely achieve among three nodes.
        job("set", &["fsync-error", "power"], 1, 120),
        &["set", "convergence"],
    ),
    mutant(
        "torn-tail-kept",
        "an entry of the log counts even if its checksum does not fit",
        job("set", &["torn-tail"], 3, 40),
        &["replies", "crashes", "availability"],
    ),
    mutant(
        "lease-not-revoked",
        "a leader keeps its lease when it hands over",
        job("lease", &["transfer"], 3, 60),
        &["counter"],
    ),
    mutant(
        "lease-outlives-promise",
        "a lease lasts longer than its voters wait",
        job("lease", &["partition"], 3, 60),
        &["counter"],
    ),
    mutant(
        "bound-ignored",
        "a bounded read takes a state of any age",
        job("bounded", &["partition"], 3, 40),
        &["counter"],
    ),
    mutant(
        "token-ignored",
        "a read of a session does not wait for its token",
        job("session", &["delay", "partition"], 3, 40),
        &["counter"],
    ),
    mutant(
        "retry-without-dedup",
        "a numbered write that a client sends again is applied again",
        job("retries", &[], 3, 15),
        &["replies", "counter"],
    ),
    mutant(
        "retry-again-after-split",
        "a shard that has split applies again what a node sends again",
        job("counter", &["delay", "failover"], 3, 60).sharded(),
        &["counter"],
    ),
    mutant(
        "retry-again-in-child",
        "a numbered write that a client sends before a split and after it is applied by parent and child",
        job("retries", &["split"], 3, 30),
        &["replies", "counter"],
    ),
    mutant(
        "child-of-older-state",
        "a child begins without the last write of its parent",
        job("append", &["split"], 3, 30),
        &["elle"],
    ),
    mutant(
        "split-over-living-child",
        "a split that is applied again after a restart makes its child anew",
        job("append", &["split", "kill"], 3, 60),
        &["elle", "digests", "crashes"],
    ),
    mutant(
        "two-shards-serve-one-slot",
        "a parent goes on serving the slots of its child",
        job("append", &["split"], 3, 30),
        &["elle"],
    ),
    mutant(
        "repair-only-removes",
        "automatic repair removes the voters of a lost node without replacing them",
        job("set", &["node-lost"], 4, 30).sharded(),
        &["replies"],
    ),
    mutant(
        "damaged-replica-keeps-its-id",
        "a damaged replica restarts empty and votes under its old member ID",
        job("set", &["replica-damaged"], 3, 30).sharded(),
        &["set", "replies"],
    ),
    mutant(
        "recovery-skips-log-tail",
        "a recovery drops the entries that the survivor has logged but not applied",
        job("set", &["recover"], 3, 30).sharded(),
        &["set", "replies"],
    ),
    mutant(
        "recovery-without-fence",
        "a recovery neither expels nor removes the lost nodes",
        job("set", &["recover"], 5, 30).sharded(),
        &["set", "replies"],
    ),
    mutant(
        "prepare-ignores-locks",
        "a transaction takes a key that another one has locked",
        job("bank-cross", &["delay"], 3, 30).sharded(),
        &["bank"],
    ),
    mutant(
        "write-ignores-locks",
        "a single-shard write changes a locked key",
        job("append-cross", &["delay"], 3, 30).sharded(),
        &["elle"],
    ),
    mutant(
        "read-ignores-locks",
        "a linearizable read does not wait for a lock",
        job("append-cross", &["delay", "kill"], 3, 60).sharded(),
        &["elle"],
    ),
    mutant(
        "decide-without-all-votes",
        "a coordinator commits although a participant has refused its part",
        job("bank-cross", &["delay"], 3, 30).sharded(),
        &["bank", "replies"],
    ),
    mutant(
        "unlock-on-timeout",
        "a participant aborts an old intent without asking the primary",
        job("append-cross", &["delay", "kill", "pause"], 3, 90).sharded(),
        &["elle"],
    ),
    mutant(
        "abort-after-decide",
        "a coordinator aborts the participants when the decision is unknown",
        job("append-cross", &["delay", "partition"], 3, 120).sharded(),
        &["elle"],
    ),
    mutant(
        "lost-decision-retried",
        "a coordinator retries a request whose decision is unknown",
        job("append-cross", &["delay", "partition"], 3, 120).sharded(),
        &["elle"],
    ),
    mutant(
        "record-forgotten-early",
        "a commit record is deleted before all participants have committed",
        job("append-cross", &["delay", "kill", "partition"], 3, 120).sharded(),
        &["elle"],
    ),
    mutant(
        "intents-never-resolved",
        "the locks of a dead coordinator are never released",
        job("bank-cross", &["delay", "kill"], 3, 40).sharded(),
        &["availability"],
    ),
    mutant(
        "split-under-locks",
        "a shard splits while it has intents",
        job("append-cross", &["delay", "split"], 3, 60).sharded(),
        &["elle", "crashes"],
    ),
];

/// How one mutant fared.
pub struct Trial {
    mutant: &'static Mutant,
    lines: Vec<Line>,
}

impl Trial {
    /// The runs that caught it. One that did not even start proves nothing, nor does one that only
    /// other checkers found invalid.
    fn caught(&self) -> impl Iterator<Item = &Outcome> {
        let stands_for_it = |checker: &&str| self.mutant.by.contains(checker);
        self.outcomes().filter(move |outcome| guilty(outcome).any(|it| stands_for_it(&it)))
    }

    fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.lines.iter().filter_map(|line| line.result.as_ref().ok())
    }

    /// Whether any run caught it.
    pub fn is_caught(&self) -> bool {
        self.caught().next().is_some()
    }

    fn cells(&self) -> Vec<String> {
        let caught = format!("{} of {}", self.caught().count(), self.lines.len());
        let job = &self.mutant.job;
        let faults =
            if job.nemeses.is_empty() { "none".to_owned() } else { job.nemeses.join(", ") };
        let shards = (job.shards > 1).then(|| format!(" ({} shards)", job.shards));
        let under = format!("{} × {faults}{}", job.workload, shards.unwrap_or_default());
        let found: BTreeSet<&str> = self.outcomes().flat_map(guilty).collect();
        let (by, others): (Vec<&str>, Vec<&str>) =
            found.into_iter().partition(|checker| self.mutant.by.contains(checker));
        let seconds = self.median_seconds().map_or_else(String::new, |seconds| seconds.to_string());
        let (id, bug) = (self.mutant.id.to_owned(), self.mutant.bug.to_owned());
        vec![id, bug, under, caught, by.join(", "), others.join(", "), seconds]
    }

    /// Seconds of a run that caught it, start and judgement included.
    fn median_seconds(&self) -> Option<u64> {
        let mut seconds: Vec<u64> =
            self.caught().map(|outcome| outcome.duration.as_secs()).collect();
        seconds.sort_unstable();
        quantile(&seconds, 0.5)
    }
}

/// The checkers that found a run invalid.
fn guilty(outcome: &Outcome) -> impl Iterator<Item = &'static str> {
    let findings = outcome.findings.iter();
    findings.filter(|finding| finding.verdict == Verdict::Invalid).map(|finding| finding.checker)
}

/// The same build without a bug: what is caught there is not one of these.
const CONTROL: Job = job("append", &["kill", "partition"], 3, 30);

/// Runs the control. Its verdict; anything but valid makes the mutants prove nothing.
pub fn control(base: &Config, stop: &AtomicBool) -> Verdict {
    let base = Config { dir: base.dir.join("control"), ..base.clone() };
    suite::worst(&suite::play([suite::configure(&base, &CONTROL, 0)], stop))
}

/// Tries those whose id is in `only`, or all if it is empty, with so many seeds each.
pub fn play(base: &Config, only: &[String], seeds: u64, stop: &AtomicBool) -> Vec<Trial> {
    let chosen =
        MUTANTS.iter().filter(|mutant| only.is_empty() || only.iter().any(|id| id == mutant.id));
    chosen
        .map(|mutant| Trial { mutant, lines: suite::play(configs(base, mutant, seeds), stop) })
        .collect()
}

fn configs(base: &Config, mutant: &Mutant, seeds: u64) -> impl Iterator<Item = Config> {
    (0..seeds).map(move |number| {
        let seed = base.seed.wrapping_add(number);
        let dir = base.dir.join(format!("{}-{seed}", mutant.id));
        let mut env = base.env.clone();
        env.push((VARIABLE.to_owned(), mutant.id.to_owned()));
        Config { seed, dir, env, ..suite::configure(base, &mutant.job, 0) }
    })
}

/// The table of all mutants.
pub fn summary(trials: &[Trial]) -> String {
    const HEADS: &[&str] = &["mutant", "bug", "under", "caught", "by", "found beside", "seconds"];
    let lines = trials.iter().flat_map(|trial| &trial.lines);
    table::draw(HEADS, &trials.iter().map(Trial::cells).collect::<Vec<_>>())
        + &account::servers(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::suite::tests::ended;

    #[test]
    fn only_the_checker_that_stands_for_a_bug_catches_it() {
        let mutant = &MUTANTS[0];
        assert_eq!(mutant.by, ["set"]);
        let trial = |lines| Trial { mutant, lines };
        let other = || ended(Verdict::Invalid, "convergence");
        let missed = trial(vec![other(), ended(Verdict::Unknown, "set")]);
        assert!(!missed.is_caught());
        assert_eq!(missed.cells()[3..], ["0 of 2", "", "convergence", ""]);
        let caught = trial(vec![other(), ended(Verdict::Invalid, "set")]);
        assert!(caught.is_caught());
        assert_eq!(caught.cells()[3..], ["1 of 2", "set", "convergence", "0"]);
    }
}
