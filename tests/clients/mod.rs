//! Clients and applications that Redis's users have, unchanged, against three real nodes.
//!
//! An application of `clients/applications/` works in steps, each of which checks itself. Two instances
//! of it run while the leader is killed and comes back:
//!
//! * `connected` uses the two other nodes. It must notice nothing: no step fails, and every job runs
//!   exactly as often as on a Redis that does not fail.
//! * `disconnected` uses the leader, with the retry that its library documents. As when Redis restarts,
//!   steps may fail and jobs run again, but it must recover by itself and find all that succeeded.
//!
//! Each application also runs on 16 shards, without hash tags.
//!
//! `clients/doors.rs` has clients that look for the leader themselves.
//!
//! `make setup-test` installs them in the directory that `TALUS_CLIENTS` names.

mod doors;
mod redis_cli;
#[path = "applications/redis_rs.rs"]
mod redis_rs;

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::processes::{Cluster, installed};
use needs::needs;
use rustix::process::{Pid, Signal, kill_process_group};

#[derive(Clone, Copy)]
enum Language {
    Python,
    JavaScript,
}
use Language::{JavaScript, Python};

/// A script that runs. What it has against the server is on standard error.
struct Script {
    child: Child,
}

impl Script {
    fn start(language: Language, name: &str, args: &[&str], ports: &[u16]) -> Self {
        Self { child: Self::command(language, name, args, ports).spawn().unwrap() }
    }

    fn command(language: Language, name: &str, args: &[&str], ports: &[u16]) -> Command {
        let (interpreter, extension) = match language {
            Python => (installed("TALUS_CLIENTS").join("venv/bin/python"), "py"),
            JavaScript => ("node".into(), "mjs"),
        };
        let mut command = Command::new(interpreter);
        command.arg(format!("tests/clients/{name}.{extension}"));
        command.args(args).args(ports.iter().map(u16::to_string));
        command
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("TALUS_CLIENTS", installed("TALUS_CLIENTS"));
        // In a group of its own, so that its workers can be ended with it.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        command
    }

    /// Waits until it says something: its clients are connected and write.
    fn await_running(&mut self) {
        let mut line = String::new();
        BufReader::new(self.child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "running\n");
    }

    fn ask_to_end(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Waits for its end, and demands that it found nothing wrong.
    fn finish(mut self) {
        assert!(self.child.wait().unwrap().success(), "see above what the script found");
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // It may have ended.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}

/// Every check of a script, at a node that leads and at one that does not.
fn is_served(language: Language, script: &str) {
    let cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    for node in [leader, (leader + 1) % 3] {
        Script::start(language, script, &[], &[cluster.nodes[node].port]).finish();
    }
}

/// The name of each instance of an application, and the ports that it uses.
fn instances(cluster: &Cluster, leader: usize) -> [(&'static str, [u16; 2]); 2] {
    let port = |after: usize| cluster.nodes[(leader + after) % 3].port;
    [("connected", [port(1), port(2)]), ("disconnected", [port(0), port(0)])]
}

/// Kills it amid the work, and starts it again when another one leads.
fn replace_leader(cluster: &mut Cluster, leader: usize) {
    std::thread::sleep(Duration::from_millis(300));
    cluster.nodes[leader].kill();
    cluster.await_leader();
    cluster.nodes[leader].restart();
}

fn survives_failover(language: Language, application: &str, shards: usize) {
    let mut cluster = Cluster::start_sharded(3, shards);
    let leader = cluster.await_leader();
    let mut scripts = instances(&cluster, leader).map(|(name, ports)| {
        let mut command = Script::command(language, "failover", &[application, name], &ports);
        if shards > 1 {
            // A step of a job queue takes hundreds of consecutive commits across shards.
            command.env("LOST_AFTER_SECONDS", "15");
        }
        Script { child: command.spawn().unwrap() }
    });
    scripts.iter_mut().for_each(Script::await_running);
    replace_leader(&mut cluster, leader);
    scripts.iter_mut().for_each(Script::ask_to_end);
    scripts.into_iter().for_each(Script::finish);
    cluster.assert_equal_digests();
}

#[needs(clients)]
#[test]
fn redis_py_is_served_by_every_node() {
    is_served(Python, "redis_py");
}

#[needs(clients)]
#[test]
fn node_redis_and_ioredis_are_served_by_every_node() {
    is_served(JavaScript, "node_redis");
}

#[needs(clients)]
#[test]
fn bullmq_on_4_shards() {
    let cluster = Cluster::start_sharded(1, 4);
    let node = &cluster.nodes[0];
    for setting in ["transaction_timeout_ms", "lock_wait_ms"] {
        assert_eq!(node.say(&format!("CONFIG SET shards.{setting} 60000")), "OK");
    }
    let ports = [node.port; 2];
    let mut script = Script::start(JavaScript, "failover", &["bullmq", "connected"], &ports);
    script.await_running();
    script.ask_to_end();
    script.finish();
}

/// Two tests for each, with the name of its file.
macro_rules! applications {
    ($language:ident: $($name:ident),+) => {$(
        #[needs(clients)]
        #[test]
        fn $name() {
            survives_failover($language, stringify!($name), 1);
        }

        mod $name {
            use super::*;

            #[needs(clients)]
            #[test]
            fn full_size_on_16_shards() {
                survives_failover($language, stringify!($name), 16);
            }
        }
    )+};
}

applications!(Python: celery_jobs, rq_jobs, django_site, flask_site, redis_py, redis_py_asyncio);
applications!(JavaScript: bullmq, socket_io, redlock, node_redis, ioredis);
