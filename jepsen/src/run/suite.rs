//! Runs one after another or side by side, and one table at the end.

use super::{Config, Failure, Outcome, Tls, account, run};
use crate::check::{Finding, Verdict};
use crate::cluster::Target;
use crate::tell;
use crate::workload::Row;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A run of a suite.
#[derive(Debug, Clone, Copy)]
pub struct Job {
    /// The workload's name.
    pub workload: &'static str,
    /// What breaks.
    pub nemeses: &'static [&'static str],
    /// Nodes.
    pub nodes: u32,
    /// Shards that it begins with.
    pub shards: u32,
    /// Seconds under load.
    pub seconds: u64,
    /// So many times as long are those, and each fault.
    pub stretch: u32,
    /// Whether a majority stays whole, so that service must go on.
    pub live: bool,
    /// Whether nodes speak TLS with each other.
    pub tls: Option<Tls>,
}

pub(super) const fn job(
    workload: &'static str,
    nemeses: &'static [&'static str],
    nodes: u32,
    seconds: u64,
) -> Job {
    Job { workload, nemeses, nodes, shards: 1, seconds, stretch: 1, live: false, tls: None }
}

impl Job {
    const fn with(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// With eight shards from the beginning.
    pub(super) const fn sharded(self) -> Self {
        Self { shards: 8, ..self }
    }
}

/// A job of which a majority stays whole.
const fn live(
    workload: &'static str,
    nemeses: &'static [&'static str],
    nodes: u32,
    seconds: u64,
) -> Job {
    Job { live: true, ..job(workload, nemeses, nodes, seconds) }
}

/// So many runs of the smoke suite go side by side: they mostly wait, and leave two cores half idle.
pub const SMOKE_AT_ONCE: usize = 3;

/// About five minutes on two cores.
pub const SMOKE: &[Job] = &[
    job("append", &[], 3, 15),
    job("append", &["kill"], 3, 20),
    job("append", &["pause"], 3, 20),
    job("append", &["partition"], 3, 20),
    job("append", &["member"], 3, 20),
    job("register", &[], 3, 15),
    job("register", &["kill"], 3, 20),
    job("register", &["pause"], 3, 20),
    job("register", &["partition"], 3, 20),
    job("register", &["member"], 3, 20),
    live("register", &["partition"], 3, 25),
    job("random", &["kill", "pause"], 3, 20),
    job("stream", &["failover"], 3, 12),
    job("append-lua", &["failover"], 3, 12),
    job("append", &["split"], 4, 12).sharded(),
    job("register", &["shard-move", "kill"], 4, 25).sharded(),
    job("append-cross", &["failover"], 3, 20).sharded(),
];

/// Some two hours with the controls.
pub fn full() -> Vec<Job> {
    [UNSPLIT, SHARDS].concat()
}

/// Every workload, every nemesis, alone and together, and clusters of one; and some of which a
/// majority stays whole.
const UNSPLIT: &[Job] = &[
    job("append", &[], 5, 20),
    job("append", &["partition", "kill"], 5, 60),
    job("append", &["member", "kill"], 5, 60),
    job("append", &["member", "partition"], 5, 60),
    job("append", &["pause", "transfer"], 5, 45),
    job("append", &["power"], 3, 45),
    job("append", &["snapshot", "kill"], 3, 45),
    job("append", &["loss", "delay"], 3, 45),
    job("append", &["kill"], 1, 30),
    job("append", &["clock", "cpu"], 3, 45),
    job("register", &["partition"], 5, 45),
    job("register", &["pause"], 5, 45),
    job("register", &["kill", "partition"], 3, 60),
    job("register", &["delay", "transfer"], 3, 45),
    job("register", &["member", "pause"], 5, 45),
    job("register", &["clock"], 3, 30),
    job("single", &["kill", "transfer"], 3, 45),
    job("single", &["slow", "snapshot"], 3, 45),
    job("append-lua", &["kill", "transfer"], 3, 45),
    job("append-lua", &["partition", "pause"], 5, 45),
    job("set", &["power", "kill"], 3, 60),
    job("set", &["torn-tail"], 3, 45),
    job("set", &["fsync-error"], 3, 45),
    job("set", &["disk-full"], 3, 45),
    job("set", &["slow-fsync", "kill"], 3, 45),
    job("set", &["partition", "kill"], 5, 45),
    job("counter", &["kill", "transfer"], 5, 60),
    job("counter", &["partition"], 3, 45),
    job("counter", &["term", "loss"], 3, 45),
    job("lease", &["partition", "kill"], 3, 45),
    job("lease", &["pause", "transfer", "member"], 5, 45),
    job("session", &["partition", "kill", "delay"], 3, 45),
    job("bounded", &["partition", "pause"], 3, 45),
    job("retries", &["kill", "client-reset", "client-cut"], 3, 45),
    job("retries", &["partition", "snapshot"], 3, 45),
    job("bank", &["transfer", "kill"], 3, 45),
    job("bank", &["partition", "pause"], 5, 60),
    job("bank", &["power"], 3, 45),
    job("queue", &["kill", "pause"], 3, 45),
    job("queue", &["partition", "member"], 5, 60),
    job("blocking", &["kill", "partition"], 3, 45),
    job("stream", &["kill", "transfer"], 3, 45),
    job("stream", &["partition", "pause", "clock"], 5, 45),
    job("stream", &["power", "snapshot"], 3, 45),
    job("watch", &["kill", "partition"], 3, 45),
    job("watch", &["power", "snapshot"], 3, 45),
    job("lock", &["pause", "clock"], 3, 60),
    job("lock", &["partition"], 3, 45),
    job("lock-lua", &["partition", "pause", "clock"], 3, 45),
    job("lock-lua", &["snapshot", "kill"], 3, 45),
    job("ttl", &["clock", "kill"], 3, 60),
    job("ttl", &["pause", "transfer"], 3, 45),
    job("verify", &["kill", "snapshot"], 3, 60),
    job("verify", &["clock", "partition"], 5, 60),
    job("set", &["wipe", "kill"], 3, 45),
    job("append", &["outage"], 3, 40),
    job("set", &["power", "snapshot"], 3, 45),
    job("set", &["kill"], 1, 25),
    job("set", &["power"], 1, 25),
    job("counter", &["kill"], 1, 25),
    job("register", &["kill"], 1, 25),
    job("register", &["pause"], 3, 50),
    live("register", &["kill", "partition"], 5, 45),
    live("append", &["pause", "member"], 5, 45),
    live("append", &["costly"], 3, 45),
    job("set", &["twin"], 3, 45),
    live("set", &["power"], 3, 45),
    job("random", &[], 5, 20),
    job("random", &["partition", "kill", "pause"], 5, 60),
    job("random", &["member", "transfer"], 5, 45),
    job("random", &["power", "snapshot"], 3, 60),
    job("random", &["clock", "delay", "loss"], 3, 60),
    job("random", &["disk-full", "fsync-error", "cpu"], 3, 60),
    job("random", &["torn-tail", "wipe", "term"], 3, 60),
    job("random", &["slow", "slow-fsync", "failover"], 3, 60),
    job("random", &["outage"], 3, 40),
    job("ttl", &["clock-ahead"], 3, 30),
    job("ttl", &["clock-ahead", "kill", "partition"], 5, 60),
    job("set", &["disk-low"], 3, 45),
    live("append", &["disk-low"], 3, 30),
    live("append", &["crawl"], 3, 30),
    job("set", &["memory"], 3, 45),
    job("append", &["move"], 3, 45),
    job("set", &["move", "partition", "member"], 5, 60),
    job("append", &["client-reset", "client-cut", "transfer"], 3, 60),
    job("register", &["client-reset", "client-cut"], 3, 45),
    job("blocking", &["client-reset", "client-cut"], 3, 45),
    live("append", &["upgrade"], 3, 45),
    job("set", &["upgrade", "partition", "kill"], 5, 90),
    live("append", &["replace"], 3, 30),
    job("set", &["replace", "kill"], 5, 60),
    job("append", &["partition", "kill", "member"], 5, 60).with(Tls::Certificate),
    job("set", &["snapshot", "move", "loss"], 3, 60).with(Tls::Secret),
    live("append", &["disk-hang"], 3, 60),
    job("lease", &["disk-hang", "partition", "kill"], 3, 60),
];

/// The part of the full suite that has shards: each workload that can be, while they change.
pub const SHARDS: &[Job] = &[
    job("append", &[], 5, 20).sharded(),
    job("append", &["split", "shard-move", "partition", "kill"], 5, 90).sharded(),
    job("append", &["balance", "handover", "pause"], 5, 60).sharded(),
    // A node leaves only when its replicas have.
    Job { stretch: 3, ..job("append", &["member", "split", "kill"], 5, 60).sharded() },
    job("append-lua", &["split", "failover"], 5, 45).sharded(),
    job("single", &["shard-move", "snapshot"], 5, 60).sharded(),
    job("register", &["split", "shard-move", "partition", "pause"], 5, 90).sharded(),
    job("set", &["shard-move", "power", "torn-tail"], 5, 60).sharded(),
    job("set", &["wipe", "replace"], 5, 60).sharded(),
    job("counter", &["shard-move", "handover", "delay"], 5, 60).sharded(),
    job("lease", &["handover", "split", "partition"], 5, 60).sharded(),
    job("session", &["shard-move", "delay"], 5, 45).sharded(),
    job("bounded", &["shard-move", "partition"], 5, 45).sharded(),
    job("retries", &["shard-move", "handover", "client-reset"], 5, 45).sharded(),
    job("bank", &["split", "shard-move", "kill"], 5, 60).sharded(),
    job("queue", &["balance", "outage"], 5, 45).sharded(),
    job("blocking", &["split", "shard-move", "kill"], 5, 60).sharded(),
    job("stream", &["shard-move", "failover"], 5, 45).sharded(),
    job("lock", &["handover", "pause", "clock"], 5, 60).sharded(),
    job("lock-lua", &["split", "shard-move", "kill"], 5, 60).sharded(),
    job("ttl", &["split", "shard-move", "clock-ahead"], 5, 60).sharded(),
    job("verify", &["split", "balance", "kill"], 5, 60).sharded(),
    job("random", &["split", "shard-move", "partition", "kill"], 5, 90).sharded(),
    job("set", &["disk-low", "balance"], 5, 60).sharded(),
    job("set", &["split", "disk-full"], 5, 45).sharded(),
    job("set", &["split", "shard-move", "fsync-error", "slow-fsync"], 5, 60).sharded(),
    job("append", &["balance", "transfer", "client-cut", "costly"], 5, 60).sharded(),
    job("append", &["shard-move", "upgrade"], 5, 60).sharded(),
    job("register", &["split", "loss", "slow", "cpu"], 5, 60).sharded(),
    job("append", &["shard-move", "move", "twin", "memory"], 5, 60).sharded(),
    live("append", &["shard-move", "partition", "kill"], 5, 60).sharded(),
    live("append", &["split", "balance", "pause"], 5, 60).sharded(),
    live("append", &["crawl"], 5, 30).sharded(),
    live("register", &["term", "handover"], 5, 45).sharded().with(Tls::Certificate),
    live("append", &["split", "shard-move", "disk-hang"], 5, 60).sharded(),
    // These begin as one shard.
    job("append", &["split", "balance", "partition", "kill"], 5, 90),
    job("set", &["split", "power"], 3, 45),
    job("retries", &["split", "client-reset", "kill"], 3, 60),
    job("blocking", &["split"], 3, 20),
    job("random", &["split", "pause"], 3, 45),
    // Repairs, recoveries and upgrades.
    live("append", &["zone-lost"], 5, 30).sharded(),
    live("register", &["node-lost"], 5, 30).sharded(),
    job("append", &["node-lost", "partition", "kill"], 5, 60).sharded(),
    job("set", &["replica-damaged", "split"], 5, 45).sharded(),
    live("append", &["replica-damaged"], 3, 30).sharded(),
    job("append", &["recover"], 5, 30).sharded(),
    // The system shard also loses its quorum.
    job("set", &["recover"], 3, 30).sharded(),
    live("random", &["upgrade"], 4, 20).sharded(),
];

/// Systems of which it is known how they fare, and which checker finds fault with them: a harness
/// that sees it otherwise is blind, or lies.
pub const CONTROLS: &[(Target, Job, Option<&str>)] = &[
    (Target::Etcd, job("register", &["partition"], 5, 30), None),
    (Target::Sentinel, job("set", &["partition"], 3, 40), Some("set")),
];

/// Runs the controls. Whether each fared as is known; of one that this machine lacks nobody knows.
pub fn control(base: &Config, stop: &AtomicBool) -> Verdict {
    let base = Config { dir: base.dir.join("controls"), ..base.clone() };
    let mut worst = Verdict::Valid;
    for (number, (target, job, fault)) in CONTROLS.iter().enumerate() {
        let config = Config {
            target: target.clone(),
            binaries: Vec::new(),
            settings: Vec::new(),
            tls: None,
            shards: 1,
            large_data: false,
            ..configure(&base, job, number)
        };
        match config.possible() {
            Ok(_) => worst = worst.max(as_known(*fault, &play([config], stop))),
            Err(why) => {
                tell::aside(format_args!("skipped: {} on {target:?}: {why}", job.workload));
                worst = worst.max(Verdict::Unknown);
            }
        }
    }
    worst
}

/// Another checker's finding, such as a cluster that never came together, shows nothing.
fn as_known(fault: Option<&str>, lines: &[Line]) -> Verdict {
    let Some(seen) = lines.iter().find_map(|line| line.result.as_ref().ok()) else {
        return Verdict::Unknown;
    };
    let guilty =
        |finding: &Finding| finding.verdict == Verdict::Invalid && Some(finding.checker) == fault;
    match (fault, seen.verdict) {
        (None, Verdict::Valid) => Verdict::Valid,
        (Some(_), Verdict::Invalid) if seen.findings.iter().any(guilty) => Verdict::Valid,
        (None, Verdict::Invalid) | (Some(_), Verdict::Valid) => {
            let known = fault.unwrap_or("nobody");
            tell::out(format_args!(
                "the harness is wrong: {known} finds fault with this, as is known\n"
            ));
            Verdict::Invalid
        }
        (None, Verdict::Unknown) | (Some(_), _) => Verdict::Unknown,
    }
}

/// One line of the table.
pub struct Line {
    /// What was run.
    pub config: Config,
    /// How it ended.
    pub result: Result<Outcome, Failure>,
}

impl Line {
    /// Its verdict; a cluster that did not start is a failure of what is tested.
    pub fn verdict(&self) -> Verdict {
        match &self.result {
            Ok(outcome) => outcome.verdict,
            Err(Failure::Cluster(_)) => Verdict::Invalid,
            Err(_) => Verdict::Unknown,
        }
    }

    /// What the table has of it.
    pub(super) fn cells(&self) -> Vec<String> {
        let config = &self.config;
        let (operations, duration, what) = match &self.result {
            Ok(o) => {
                let operations = o.figures.operations.to_string();
                (operations, o.duration.as_secs().to_string(), blame(&o.findings))
            }
            Err(failure) => (String::new(), String::new(), first_line(&failure.to_string())),
        };
        let ran = self.result.as_ref().map_or_else(|_| named(config), |o| ran(config, &o.faults));
        let (nemeses, seed) = (ran, config.seed.to_string());
        let (nodes, verdict) = (config.nodes.to_string(), self.verdict().name().to_owned());
        let workload = config.workload.name.to_owned();
        vec![workload, nemeses, nodes, seed, operations, duration, verdict, what]
    }
}

/// A run for people.
pub(super) fn titled(config: &Config) -> String {
    format!("{} × {}, seed {}", config.workload.name, named(config), config.seed)
}

/// The faults for people.
fn named(config: &Config) -> String {
    let faults = match (config.nemeses.is_empty(), config.liveness) {
        (true, _) => "none".to_owned(),
        (false, true) => format!("{} (majority whole)", config.nemeses.join(", ")),
        (false, false) => config.nemeses.join(", "),
    };
    let shards = (config.shards > 1).then(|| format!(" ({} shards)", config.shards));
    faults + &shards.unwrap_or_default() + if config.tls.is_some() { " (TLS)" } else { "" }
}

/// The faults that were carried out, and which were not although they were asked for.
fn ran(config: &Config, carried_out: &BTreeSet<String>) -> String {
    let asked = config.nemeses.iter().cloned();
    let (ran, missing): (Vec<_>, Vec<_>) = asked.partition(|name| carried_out.contains(name));
    let ran = named(&Config { nemeses: ran, ..config.clone() });
    if missing.is_empty() { ran } else { format!("{ran}; not {}", missing.join(", ")) }
}

/// The checkers that found it not valid, each with the first line of what it says.
pub fn blame(findings: &[Finding]) -> String {
    let guilty = findings.iter().filter(|finding| finding.verdict != Verdict::Valid);
    let said =
        guilty.map(|finding| format!("{}: {}", finding.checker, first_line(&finding.summary)));
    said.collect::<Vec<_>>().join("; ")
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}

/// The name of a verdict.
#[deprecated = "use `Verdict::name`"]
pub fn word(verdict: Verdict) -> &'static str {
    verdict.name()
}

/// `base` with what a job says, in a directory of its own.
pub fn configure(base: &Config, job: &Job, number: usize) -> Config {
    let nemeses: Vec<String> = job.nemeses.iter().map(|name| (*name).to_owned()).collect();
    let name = [&[job.workload.to_owned()], nemeses.as_slice()].concat().join("-");
    let stretch = job.stretch.max(base.stretch);
    Config {
        workload: Row::named(job.workload).expect("suites name workloads that exist"),
        nemeses,
        nodes: job.nodes,
        shards: job.shards.max(base.shards),
        seconds: job.seconds * u64::from(stretch),
        stretch,
        liveness: base.liveness || job.live,
        tls: job.tls.or(base.tls),
        seed: base.seed.wrapping_add(number as u64),
        dir: base.dir.join(format!("{number:02}-{name}")),
        ..base.clone()
    }
}

/// Runs all, until `stop`, telling of each as it ends.
pub fn play(configs: impl IntoIterator<Item = Config>, stop: &AtomicBool) -> Vec<Line> {
    play_while(configs, stop, |_| true)
}

/// The same, as long as `go_on` says so of those that there are.
pub fn play_while(
    configs: impl IntoIterator<Item = Config>,
    stop: &AtomicBool,
    go_on: impl Fn(&[Line]) -> bool,
) -> Vec<Line> {
    let mut lines = Vec::new();
    for config in configs {
        if stop.load(Ordering::SeqCst) || !go_on(&lines) {
            break;
        }
        add(&mut lines, play_one(config, stop));
    }
    lines
}

/// As [`play`], with so many runs at a time. The lines are in the order of the runs all the same.
pub fn play_side_by_side(configs: &[Config], at_once: usize, stop: &AtomicBool) -> Vec<Line> {
    let (next, lines) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        while let Some(config) = configs.get(next.fetch_add(1, Ordering::SeqCst))
            && !stop.load(Ordering::SeqCst)
        {
            let line = play_one(config.clone(), stop);
            add(&mut lines.lock(), line);
        }
    };
    std::thread::scope(|scope| (0..at_once).for_each(|_| drop(scope.spawn(work))));
    let mut lines = lines.into_inner();
    lines.sort_by_key(|line| configs.iter().position(|config| config.dir == line.config.dir));
    lines
}

fn play_one(config: Config, stop: &AtomicBool) -> Line {
    tell::aside(format_args!("{} …", titled(&config)));
    let result = survive(|| run(&config, stop));
    Line { config, result }
}

fn add(lines: &mut Vec<Line>, line: Line) {
    announce(&line);
    lines.push(line);
    if lines.len() > 1 {
        tell::out(format_args!("so far {}\n", account::tally(lines)));
    }
}

/// A harness that falls over in one run has others to come, and a table to print.
fn survive(run: impl FnOnce() -> Result<Outcome, Failure>) -> Result<Outcome, Failure> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(Err(Failure::Panicked))
}

fn announce(line: &Line) {
    match &line.result {
        Ok(outcome) => tell::out(format_args!(
            "{}report: {}\n",
            outcome.text,
            outcome.dir.join("timeline.html").display()
        )),
        Err(failure) => {
            tell::out(format_args!("{}  {failure}\n", line.verdict().name().to_uppercase()))
        }
    }
}

/// The worst verdict; of nothing, unknown.
pub fn worst(lines: &[Line]) -> Verdict {
    lines.iter().map(Line::verdict).max().unwrap_or(Verdict::Unknown)
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
    use super::*;
    use crate::cluster::Mode;
    use crate::nemesis::Reshard;
    use crate::report::tally::Figures;
    use crate::run::Problem;
    use std::path::PathBuf;

    pub fn line(result: Result<Outcome, Failure>) -> Line {
        let config = Config {
            workload: &crate::workload::ROWS[0],
            nemeses: Vec::new(),
            nodes: 3,
            shards: 1,
            seconds: 1,
            seed: 1,
            dir: PathBuf::new(),
            mode: Mode::Loopback,
            target: Target::Sentinel,
            binaries: Vec::new(),
            previous: None,
            tls: None,
            rate: 1.0,
            concurrency: 1,
            stretch: 1,
            liveness: false,
            large_data: false,
            settings: Vec::new(),
            env: Vec::new(),
        };
        Line { config, result }
    }

    pub fn ended(verdict: Verdict, checker: &'static str) -> Line {
        let (duration, dir, text, server) = Default::default();
        let (summary, details) = Default::default();
        let figures = Figures { operations: 1000, faults_survived: 2, leader_changes: 3 };
        let findings = vec![Finding { checker, verdict, summary, details }];
        let faults = BTreeSet::new();
        line(Ok(Outcome { verdict, findings, server, figures, faults, duration, dir, text }))
    }

    #[test]
    fn the_table_names_the_faults_that_ran_and_those_that_did_not() {
        let mut line = ended(Verdict::Unknown, "skipped");
        line.config.nemeses = ["kill", "clock"].map(str::to_owned).to_vec();
        assert_eq!(line.cells()[1], "none; not kill, clock");
        let outcome = line.result.as_mut().unwrap();
        outcome.faults = BTreeSet::from(["kill".to_owned()]);
        assert_eq!(line.cells()[1], "kill; not clock");
        line.config.nemeses.pop();
        assert_eq!(line.cells()[1], "kill");
    }

    #[test]
    fn side_by_side_every_run_has_its_line_in_its_place() {
        let mut base = line(Err(Failure::Panicked)).config;
        base.target = Target::Talus("/nowhere/talus".into());
        let configs: Vec<Config> = (0..9).map(|at| configure(&base, &SMOKE[at], at)).collect();
        let lines = play_side_by_side(&configs, 3, &AtomicBool::new(false));
        assert!(lines.iter().map(|line| line.config.seed).eq(1..10));
        assert!(play_side_by_side(&configs, 3, &AtomicBool::new(true)).is_empty());
    }

    #[test]
    fn a_harness_that_falls_over_goes_on_with_the_next_run() {
        let fell = survive(|| panic!("on purpose"));
        assert_eq!(fell.unwrap_err().to_string(), "the harness itself panicked");
    }

    #[test]
    fn suites_have_jobs_of_which_a_majority_stays_whole_and_say_so() {
        let base = line(Err(Failure::Impossible(String::new()))).config;
        for suite in [SMOKE, UNSPLIT, SHARDS] {
            let live = suite.iter().filter(|job| job.live);
            let configs: Vec<Config> = live.map(|job| configure(&base, job, 0)).collect();
            assert!(!configs.is_empty());
            for config in configs {
                assert!(config.liveness);
                assert!(super::super::command::of(&config).contains(" --liveness "));
                assert!(config.plan().is_ok(), "{:?}", config.nemeses);
                let cells =
                    Line { config, result: Err(Failure::Impossible(String::new())) }.cells();
                assert!(cells[1].contains(" (majority whole)"), "{cells:?}");
            }
        }
        let safe = configure(&base, &job("set", &["kill"], 3, 20), 0);
        assert!(!safe.liveness);
        assert_eq!(named(&safe), "kill");
    }

    #[test]
    fn each_workload_that_can_meets_shards_that_change() {
        let changes = |job: &&Job| job.nemeses.iter().any(|it| Reshard::named(it).is_some());
        let jobs = [SHARDS.to_vec(), crate::run::cross_shard::suite()].concat();
        let jobs = jobs.iter().filter(|job| (job.nodes, job.shards) == (5, 8)).filter(changes);
        let met = BTreeSet::from_iter(jobs.map(|job| job.workload));
        let all = crate::workload::ROWS.iter().filter(|row| row.needs_one_shard().is_none());
        assert_eq!(met, all.map(|row| row.name).collect());
    }

    #[test]
    fn a_control_that_fares_otherwise_fails() {
        use Verdict::{Invalid, Unknown, Valid};
        for (fault, seen, checker, expected) in [
            (Some("set"), Invalid, "set", Valid),
            (Some("set"), Invalid, "setup", Unknown),
            (Some("set"), Valid, "set", Invalid),
            (Some("set"), Unknown, "set", Unknown),
            (None, Valid, "wgl", Valid),
            (None, Invalid, "wgl", Invalid),
            (None, Unknown, "wgl", Unknown),
        ] {
            let judged = as_known(fault, &[ended(seen, checker)]);
            assert_eq!(judged, expected, "{seen:?} by {checker} for {fault:?}");
        }
        let did_not_start = line(Err(Failure::Cluster(Problem::new("redis-server", "no memory"))));
        assert_eq!(as_known(Some("set"), &[did_not_start]), Unknown);
    }
}
