//! The phases of a run on a cluster that has started.

use super::clients::Load;
use super::config::Config;
use super::{Clock, finals, large_data};
use crate::check::{Finding, Verdict, availability};
use crate::client::seat::{Addresses, Seat, Service};
use crate::client::sentinel;
use crate::cluster::Cluster;
use crate::history::{Kind, Process, Recorder, Value};
use crate::nemesis::{self, Plan};
use crate::workload::Workload;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// After healing the load goes on for as long as healed nodes may take to serve, and a little longer.
const CALM: Duration = availability::RECOVERY_MAX.saturating_add(Duration::from_secs(1));
const TICK: Duration = Duration::from_millis(50);

/// What the phases happen on.
pub struct Stage<'a> {
    /// What was asked for.
    pub config: &'a Config,
    /// Where it happens.
    pub cluster: &'a Cluster,
    /// What clients do.
    pub workload: &'a dyn Workload,
    /// Who writes it down.
    pub recorder: &'a Recorder,
}

impl Stage<'_> {
    /// All phases, as far as they can be passed, and what is to be said of them.
    pub fn play(&self, plan: &Plan, stop: &AtomicBool, clock: &mut Clock) -> Vec<Finding> {
        let addresses = addresses(self.config, self.cluster);
        let load = Load {
            addresses: &addresses,
            workload: self.workload,
            recorder: self.recorder,
            seed: self.config.seed,
            rate: self.config.rate,
            lanes: self.config.lanes(),
        };
        if let Err(problem) = self.among_clients(|| finals::prepare(&load)) {
            return vec![Finding::new("setup", Verdict::Invalid, problem)];
        }
        let mut findings = self.load(&load, plan, stop);
        clock.lap("load");
        if stop.load(Ordering::SeqCst) {
            let summary = "the run was stopped before its end".to_owned();
            findings.push(Finding::new("interrupted", Verdict::Unknown, summary));
            return findings;
        }
        findings.extend(self.cluster.options().has_shards().then(|| self.at_rest()));
        let converged = self.among_clients(|| self.last_words(&load));
        if self.config.large_data && converged.is_ok() {
            let verified = self.among_clients(|| large_data::verify(self.cluster, &addresses));
            findings.push(verified.unwrap_or_else(large_data::violation));
        }
        clock.lap("final");
        findings.push(match converged {
            Ok(converged) => converged,
            Err(problem) => Finding::new("convergence", Verdict::Invalid, problem),
        });
        findings
    }

    /// Carries out something where clients live, on a thread that can be moved there.
    fn among_clients<T: Send>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send,
    ) -> Result<T, String> {
        let moved = || {
            self.cluster.enter().map_err(|error| format!("clients have no place: {error}"))?;
            work()
        };
        thread::scope(|scope| scope.spawn(moved).join())
            .unwrap_or_else(|_| Err("the harness itself panicked".to_owned()))
    }

    /// Clients at work while things break; findings if not all broke that was to, or a shard stays dark.
    fn load(&self, load: &Load<'_>, plan: &Plan, stop: &AtomicBool) -> Vec<Finding> {
        let over = AtomicBool::new(false);
        let churn = |node| {
            let seat = Seat::pinned(load.addresses, node);
            self.among_clients(|| large_data::churn(seat, load.seed, &over))
        };
        thread::scope(|scope| {
            let nodes = (1..=self.config.nodes).filter(|_| self.config.large_data);
            let churners: Vec<_> = nodes.map(|node| scope.spawn(move || churn(node))).collect();
            let conductor =
                scope.spawn(|| nemesis::conduct(self.cluster, plan, self.recorder, stop));
            load.start(scope, || self.cluster.enter(), &over);
            wait(Duration::from_secs(self.config.seconds), stop);
            // Faults in overtime prolong the load.
            let mut findings = Vec::from_iter(of_nemesis(conductor.join()));
            if !self.config.nemeses.is_empty() {
                self.heal();
                let healed = Instant::now();
                findings.extend(self.dark_shard(load));
                wait(CALM.saturating_sub(healed.elapsed()), stop);
            }
            over.store(true, Ordering::SeqCst);
            let problems = churners.into_iter().filter_map(|it| it.join().ok()?.err());
            findings.extend(problems.map(large_data::violation));
            findings
        })
    }

    /// Nobody is waited for before it is told that all is healed: that is when time begins. Those who
    /// have to begin anew are another matter, and their time another.
    fn heal(&self) {
        let record = |f: &str, value: Value| {
            self.recorder.record(Kind::Info, Process::Nemesis, f, value, None, None);
        };
        self.cluster.restore();
        record(availability::HEAL, Value::Nil);
        let readmitted = self.cluster.regroup();
        if !readmitted.is_empty() {
            record(availability::READMITTED, nemesis::listed(&readmitted));
        }
    }

    /// A history tells whether a node serves after the healing, but not whether it does with every shard.
    fn dark_shard(&self, load: &Load<'_>) -> Option<Finding> {
        let serve = || finals::converge_within(load.addresses, false, availability::RECOVERY_MAX);
        let served = self.cluster.options().has_shards().then(|| self.among_clients(serve))?;
        let summary = format!("when all nodes were back, with some shard {}", served.err()?);
        Some(Finding::new("shards", Verdict::Invalid, summary))
    }

    /// Whatever splits and moves were begun must end by themselves.
    fn at_rest(&self) -> Finding {
        match self.cluster.wait_until_steady().map(|view| view.shards.len()) {
            Ok(count) => {
                let summary = format!("each of {count} has a leader, and nothing is left to do");
                Finding::new("shards", Verdict::Valid, summary)
            }
            Err(problem) => Finding::new("shards", Verdict::Invalid, problem.to_string()),
        }
    }

    /// Convergence and final reads, before and after a clean restart.
    fn last_words(&self, load: &Load<'_>) -> Result<Finding, String> {
        // One replica has nobody to be compared with.
        let digests = self.config.is_talus() && self.config.nodes > 1;
        let converge = |after: &str| {
            let took = finals::converge(load.addresses, digests);
            took.map_err(|problem| format!("after {after}: {problem}"))
        };
        let healed = converge("healing")?.as_millis();
        finals::ask(load, digests, false)?;
        self.cluster.restart_all().map_err(|problem| format!("the clean restart: {problem}"))?;
        let restarted = converge("the clean restart")?.as_millis();
        finals::ask(load, digests, true)?;
        let summary = format!("all nodes served, {restarted} ms after a clean restart too");
        let details = json!({ "healed_ms": healed, "restarted_ms": restarted });
        Ok(Finding { details, ..Finding::new("convergence", Verdict::Valid, summary) })
    }
}

/// Where clients reach the nodes.
pub fn addresses(config: &Config, cluster: &Cluster) -> Addresses {
    let service = config.service();
    let side = |node| match service {
        Service::Sentinel => SocketAddr::new(cluster.redis(node).ip(), sentinel::PORT),
        Service::Redis | Service::Etcd => cluster.http(node),
    };
    let nodes = 1..=cluster.nodes();
    let clients = nodes.clone().map(|node| cluster.redis(node)).collect();
    Addresses { service, clients, side: nodes.map(side).collect() }
}

/// A nemesis that fell over did not do all that it was to do, and nobody knows what.
fn of_nemesis(conducted: thread::Result<()>) -> Option<Finding> {
    let panic = conducted.err()?;
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
    let summary = format!("the nemesis fell over: {text}");
    Some(Finding::new("nemesis", Verdict::Unknown, summary))
}

fn wait(length: Duration, stop: &AtomicBool) {
    let end = Instant::now() + length;
    while Instant::now() < end && !stop.load(Ordering::SeqCst) {
        thread::sleep(TICK);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
    use super::*;

    #[test]
    fn a_nemesis_that_falls_over_leaves_nothing_valid() {
        assert!(of_nemesis(Ok(())).is_none());
        let place = 3;
        let fell = thread::spawn(move || panic!("at fault {place}")).join();
        let finding = of_nemesis(fell).unwrap();
        assert_eq!(finding.verdict, Verdict::Unknown);
        assert_eq!(finding.summary, "the nemesis fell over: at fault 3");
    }
}
