//! Whoever breaks things: faults, planned from a seed and carried out on a cluster.
//!
//! A [`Plan`] says which [`Fault`] begins and ends when, and on whom; it is data and knows of no
//! cluster. [`conduct`] carries it out, each fault in a thread of its own, and records what happened
//! as `start-NAME` and `stop-NAME`, with the targets as their value. What could not be done is
//! recorded too, with the reason, and everything else goes on.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::Instant;

use crate::cluster::means::Means;
use crate::cluster::shards::{REPAIR_DELAY, ZONE};
use crate::cluster::{Cluster, Disk, Mode};
use crate::history::{Kind, Process, Recorder, Value};

mod ballast;
mod clients;
mod costly;
mod crawl;
mod disaster;
mod disks;
mod draw;
mod effect;
mod fault;
mod hogs;
mod links;
mod marker;
mod members;
mod plan;
mod processes;
mod room;
mod shards;
mod snapshots;
mod twin;
mod upgrade;

#[doc(hidden)]
pub use disaster::Disaster;
pub use effect::{Effect, Until, install};
pub use fault::{Churn, Clock, Cost, Damage, Fault, Partition, Reshard, Snapshots, Who, listed};
pub use plan::{Plan, Step};

/// Names of all faults.
pub fn names() -> &'static [&'static str] {
    &fault::NAMES
}

/// Names of all faults, and what they do, for people.
pub fn kinds() -> &'static [(&'static str, &'static str)] {
    &fault::KINDS
}

/// What a cluster must have so that faults can be done to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needs {
    /// What the machine must have.
    pub means: BTreeSet<Means>,
    /// Settings without which a fault shows nothing.
    pub settings: Vec<(String, String)>,
}

impl Needs {
    /// What its nodes keep their data on.
    pub fn disk(&self) -> Disk {
        if self.means.contains(&Means::Disks) { Disk::Ext4 } else { Disk::Plain }
    }

    /// Whether their clocks can be moved.
    pub fn clock(&self) -> bool {
        self.means.contains(&Means::Clocks)
    }

    /// What this machine lacks for the faults, beside what every cluster needs.
    pub fn lacks(&self, mode: Mode) -> Vec<String> {
        self.means.iter().flat_map(|means| means.lacks(mode)).collect()
    }
}

/// What of a machine the fault needs.
fn means(fault: &str) -> Option<Means> {
    match fault {
        "power" | "disk-full" | "disk-low" => Some(Means::Disks),
        "clock" | "clock-ahead" => Some(Means::Clocks),
        "memory" => Some(Means::Memory),
        "move" | "client-cut" => Some(Means::Namespaces),
        "client-reset" => Some(Means::Resets),
        "cpu" => Some(Means::Shares),
        "fsync-error" | "slow-fsync" | "disk-hang" => Some(Means::Traces),
        "delay" => Some(Means::Queues),
        _ => None,
    }
}

/// Why a fault cannot be had unless a cluster `has_shards`.
pub fn unfit(fault: &str, has_shards: bool) -> Option<&'static str> {
    if !has_shards && Disaster::named(fault).is_some() {
        return Some("it needs --shards");
    }
    Reshard::named(fault).filter(|_| !has_shards).map(|_| "it needs --shards, or the fault split")
}

/// What a cluster must have for these faults.
pub fn requires(faults: &[String]) -> Needs {
    /// A log that soon needs another file, and is soon gone.
    const SHORT_LOG: [(&str, &str); 4] = [
        ("raft.log_segment_bytes", "1mb"),
        ("raft.log_keep_bytes", "1mb"),
        ("raft.snapshot_log_bytes", "1mb"),
        ("raft.log_cache_bytes", "256kb"),
    ];
    /// Snapshots take their time.
    const SLOW_SNAPSHOTS: [(&str, &str); 1] = [("raft.snapshot_bytes_per_s", "1mb")];
    /// Whoever only waits for a processor is not taken for one that is gone.
    const CALM_ELECTIONS: [(&str, &str); 2] =
        [("raft.election_timeout_min_ms", "1000"), ("raft.election_timeout_max_ms", "2000")];
    let any = |names: &[&str]| faults.iter().any(|fault| names.contains(&fault.as_str()));
    let mut settings = match (any(&["snapshot"]), any(&["disk-full", "crawl"])) {
        (true, _) => [&SHORT_LOG[..], &SLOW_SNAPSHOTS].concat(),
        (false, true) => SHORT_LOG.to_vec(),
        (false, false) => Vec::new(),
    };
    if any(&["costly"]) {
        settings.extend(CALM_ELECTIONS);
    }
    settings.extend(any(&["zone-lost"]).then_some((ZONE, "a,b,c")));
    settings.extend(any(&["zone-lost", "node-lost"]).then_some((REPAIR_DELAY, "10")));
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    Needs {
        means: faults.iter().filter_map(|fault| means(fault)).collect(),
        settings: settings.iter().map(owned).collect(),
    }
}

/// Carries out the plan, and returns when all its faults have ended. If `stop` becomes true, those
/// that last are undone, and no others begin.
pub fn conduct(cluster: &Cluster, plan: &Plan, recorder: &Recorder, stop: &AtomicBool) {
    schedule(plan, stop, |fault, until| carry_out(cluster, fault, recorder, until));
}

/// Runs each step in its own thread. A fault in overtime postpones the rest of the plan, and a disaster waits for all
/// earlier faults.
fn schedule(plan: &Plan, stop: &AtomicBool, run: impl Fn(&Fault, &Until<'_>) + Sync) {
    let (mut begun, run) = (Instant::now(), &run);
    std::thread::scope(|scope| {
        let mut started: Vec<(&Step, ScopedJoinHandle<'_, Instant>)> = Vec::new();
        for step in &plan.steps {
            let is_exclusive = matches!(step.fault, Fault::Disaster { .. });
            let blocks =
                |it: &Step| it.end <= step.start && (is_exclusive || it.fault.has_overtime());
            for (earlier, thread) in started.extract_if(.., |it| blocks(it.0)) {
                let ended = thread.join().unwrap_or_else(|it| std::panic::resume_unwind(it));
                begun += ended.saturating_duration_since(begun + earlier.end);
            }
            let until = Until { end: begun + step.start, stop };
            until.wait();
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let until = Until { end: begun + step.end, stop };
            let thread = scope.spawn(move || {
                run(&step.fault, &until);
                Instant::now()
            });
            started.push((step, thread));
        }
    });
}

fn carry_out(cluster: &Cluster, fault: &Fault, recorder: &Recorder, until: &Until<'_>) {
    let record = |verb: &str, value: Value, error: Option<String>| {
        let f = format!("{verb}-{}", fault.name());
        recorder.record(Kind::Info, Process::Nemesis, &f, value, error, None);
    };
    match install(fault, cluster) {
        Ok(effect) => {
            let on = effect.on().clone();
            record("start", on.clone(), None);
            let outcome = effect.last(until);
            record("stop", on, outcome.err());
        }
        Err(problem) => {
            record("start", Value::Nil, Some(problem.to_string()));
            record("stop", Value::Nil, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn faults_that_overrun_never_overlap_a_disaster() {
        let ms = Duration::from_millis;
        let step = |at: u64, fault| Step { start: ms(at), end: ms(at + 1), fault };
        let disaster = Fault::Disaster { kind: Disaster::NodeLost, seed: 0 };
        let steps = vec![step(0, Fault::Replace(1)), step(2, disaster), step(4, Fault::Failover)];
        let events = parking_lot::Mutex::new(Vec::new());
        schedule(&Plan { steps }, &AtomicBool::new(false), |fault, _| {
            events.lock().push(fault.name());
            std::thread::sleep(ms(30));
            events.lock().push("end");
        });
        assert_eq!(events.into_inner(), ["replace", "end", "node-lost", "end", "failover", "end"]);
    }
}
