//! Workloads against real servers: one Redis, which is linearizable while it does not fail and loses
//! what it has when it does; and one Talus.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::clients::Load;
use super::{PATIENCE, finals};
use crate::check::{Finding, Verdict};
use crate::client::Client;
use crate::client::seat::{Addresses, Service};
use crate::history::{History, Kind, Recorder};
use crate::workload::{ROWS, Row, Workload};
use needs::needs;
use std::net::{SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net as unix;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A process that is gone when its test is.
struct Server {
    child: Child,
    port: u16,
    _dir: tempfile::TempDir,
}

impl Server {
    fn start(program: &Path, port: u16, args: &dyn Fn(&Path) -> Vec<String>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(program);
        command.args(args(dir.path())).current_dir(dir.path());
        // What asks to stop when its standard input ends must have one.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = command.spawn().unwrap();
        let server = Self { child, port, _dir: dir };
        finals::converge(&server.addresses(), false).unwrap();
        server
    }

    /// It keeps nothing on disk.
    fn redis(port: u16) -> Self {
        let args = |_: &Path| {
            let args = format!("--port {port} --appendonly no --bind 127.0.0.1 --save");
            args.split(' ').map(str::to_owned).chain([String::new()]).collect()
        };
        Self::start(Path::new("redis-server"), port, &args)
    }

    fn talus() -> Self {
        let port = free_port();
        let args = |dir: &Path| {
            let http = port + 1;
            let args = format!(
                "serve --until-stdin-closes --port {port} --http 127.0.0.1:{http} --data-dir"
            );
            let dir = dir.join("data").display().to_string();
            args.split(' ').map(str::to_owned).chain([dir]).collect()
        };
        Self::start(&crate::binary::talus(), port, &args)
    }

    /// Twice the same, so that there is somewhere to hop to.
    fn addresses(&self) -> Addresses {
        let at = |port| vec![SocketAddr::from(([127, 0, 0, 1], port)); 2];
        Addresses { service: Service::Redis, clients: at(self.port), side: at(self.port + 1) }
    }

    fn forget_everything(&self) {
        Client::connect(self.addresses().clients[0]).unwrap().write(&["FLUSHALL"]).unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A port whose neighbours for HTTP and between nodes are free too.
///
/// All three are outside the ranges that the kernel and the server's integration tests use. An abstract socket reserves
/// them until the process exits, because they look free while a server restarts.
fn free_port() -> u16 {
    loop {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let port = 10_000 + port % 997 * 2;
        let name = unix::SocketAddr::from_abstract_name(format!("talus-test-{port}")).unwrap();
        let is_reserved = unix::UnixDatagram::bind_addr(&name).map(std::mem::forget).is_ok();
        let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if is_reserved && free(port) && free(port + 1) && free(port + 10_000) {
            return port;
        }
    }
}

/// A load on `addresses` for a while, during which `meanwhile` happens; and what was seen.
fn seen(
    workload: &dyn Workload,
    addresses: &Addresses,
    digests: bool,
    meanwhile: impl FnOnce(&Recorder),
) -> History {
    let recorder = Recorder::new(std::io::sink());
    let load = Load { addresses, workload, recorder: &recorder, seed: 7, rate: 100.0, lanes: 6 };
    finals::prepare(&load).unwrap();
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        load.start(scope, || Ok(()), &over);
        meanwhile(&recorder);
        over.store(true, Ordering::SeqCst);
    });
    finals::ask(&load, digests, false).unwrap();
    finals::ask(&load, digests, true).unwrap();
    recorder.finish()
}

/// Waits for `more` successful operations. It does not panic on a timeout, which would leave the
/// clients running; the caller's assertions on the history fail instead.
fn await_successes(recorder: &Recorder, more: usize) {
    let goal = recorder.successes() + more;
    let reached = || (recorder.successes() > goal).then_some(()).ok_or(());
    let _ = crate::wait::retry_for(Duration::from_secs(60), reached);
}

/// Long enough for keys and locks to expire, and for a history worth checking.
fn a_while(recorder: &Recorder) {
    let end = Instant::now() + Duration::from_millis(1200);
    await_successes(recorder, 100);
    std::thread::sleep(end.saturating_duration_since(Instant::now()));
}

/// But for digests, which need a second replica to be compared with.
fn verdict(findings: &[Finding]) -> Verdict {
    let judged = findings.iter().filter(|finding| finding.checker != "digests");
    judged.map(|finding| finding.verdict).max().unwrap()
}

fn errors(history: &History) -> Vec<String> {
    let wrong = history.events.iter().filter(|event| event.error.is_some());
    wrong.map(crate::history::Event::to_json).collect()
}

/// Each of them is valid, and nothing goes wrong, on a server that does not fail.
fn are_valid_on(server: &Server, rows: &[&Row], digests: bool) {
    for row in rows {
        server.forget_everything();
        let history = seen(&*(row.make)(), &server.addresses(), digests, a_while);
        let ok = history.operations().iter().filter(|o| o.outcome() == Kind::Ok).count();
        assert!(ok > 100, "{}: only {ok} operations succeeded", row.name);
        assert_eq!(errors(&history), [""; 0], "{}", row.name);
        let findings = row.check(&history, PATIENCE);
        assert_eq!(verdict(&findings), Verdict::Valid, "{}: {findings:#?}", row.name);
        assert_eq!(Row::inferred(&history).unwrap().name, row.inferred_name());
    }
}

#[needs(redis)]
#[test]
fn every_workload_is_valid_on_a_redis_that_does_not_fail() {
    let server = Server::redis(free_port());
    let needs_talus = ["verify", "lease", "session", "bounded", "retries", "watch"];
    let rows: Vec<&Row> = ROWS.iter().filter(|row| !needs_talus.contains(&row.name)).collect();
    are_valid_on(&server, &rows, false);
}

#[test]
fn every_workload_is_valid_on_a_talus_that_does_not_fail() {
    let server = Server::talus();
    let rows: Vec<&Row> = ROWS.iter().collect();
    are_valid_on(&server, &rows, true);
}

#[needs(redis)]
#[test]
fn a_redis_that_forgets_is_caught() {
    for name in ["set", "append", "append-lua", "register", "counter"] {
        let server = Server::redis(free_port());
        let (row, addresses, port) = (Row::named(name).unwrap(), server.addresses(), server.port);
        let mut servers = vec![server];
        let history = seen(&*(row.make)(), &addresses, false, |recorder| {
            a_while(recorder);
            servers.clear();
            servers.push(Server::redis(port));
            a_while(recorder);
        });
        let findings = row.check(&history, PATIENCE);
        assert_eq!(verdict(&findings), Verdict::Invalid, "{name}: {findings:#?}");
    }
}

#[needs(redis)]
#[test]
fn a_process_whose_outcome_is_unknown_never_comes_back() {
    let server = Server::redis(free_port());
    let (row, addresses, port) = (Row::named("counter").unwrap(), server.addresses(), server.port);
    let mut servers = vec![server];
    let history = seen(&*(row.make)(), &addresses, false, |recorder| {
        for _ in 0..3 {
            await_successes(recorder, 50);
            servers.clear();
            servers.push(Server::redis(port));
        }
    });
    let mut gone = std::collections::BTreeSet::new();
    for event in &history.events {
        assert!(!gone.contains(&event.process), "{}", event.to_json());
        if event.kind == Kind::Info {
            gone.insert(event.process);
        }
    }
    assert!(!gone.is_empty(), "no outcome was unknown");
}

#[test]
fn a_node_that_does_not_serve_is_told_after_a_while() {
    let nobody = free_port();
    let at = vec![SocketAddr::from(([127, 0, 0, 1], nobody))];
    let addresses = Addresses { service: Service::Redis, clients: at.clone(), side: at };
    let begun = Instant::now();
    let problem = finals::converge_within(&addresses, false, Duration::from_millis(300));
    assert!(problem.unwrap_err().starts_with("node 1 does not serve: connect:"));
    assert!(begun.elapsed() >= Duration::from_millis(300));
}

#[test]
fn suites_and_mutants_ask_for_what_exists() {
    let mutants = super::mutants::MUTANTS.iter().map(|mutant| &mutant.job);
    let controls = super::suite::CONTROLS.iter().map(|(_, job, _)| job);
    let full = super::suite::full();
    let suites = super::suite::SMOKE.iter().chain(&full);
    for job in suites.chain(mutants).chain(controls) {
        assert!(Row::named(job.workload).is_some(), "{}", job.workload);
        for nemesis in job.nemeses {
            assert!(crate::nemesis::names().contains(nemesis), "{nemesis}");
        }
    }
}
