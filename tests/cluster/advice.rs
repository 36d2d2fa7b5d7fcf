//! Provokes alerts, runs the commands that they suggest, and checks that the alerts end.

use std::process::Command;

use super::finalize::await_output;
use super::shards_faults::of_shard;
use super::verify::with_one_spoiled;
use crate::processes::{Cluster, Node, until, url_at};

/// The commands in a text. As in the console, a command ends at a comma or semicolon.
fn commands(text: &str) -> Vec<String> {
    let parts = text.split([',', ';', '`', '"', '\n']);
    parts.filter_map(|part| Some(part[part.find("talus ")?..].trim().to_owned())).collect()
}

fn advice(node: &Node, prefix: &str) -> Option<String> {
    let alerts = node.get("/v1/alerts");
    let fixes = alerts.as_array().unwrap().iter().filter_map(|alert| alert["mend"].as_str());
    fixes.flat_map(commands).find(|command| command.starts_with(prefix))
}

/// Waits for an alert that suggests a command with this prefix, and returns the command.
pub fn await_advice(node: &Node, prefix: &str) -> String {
    let mut found = None;
    until(prefix, || {
        found = advice(node, prefix);
        found.is_some()
    });
    found.unwrap()
}

/// Runs a command line against a node. Returns whether it succeeded, and its output.
pub fn run(node: &Node, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
    command.args(line.split(' ').skip(1)).env("TALUS_URL", url_at(node.port, ""));
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    eprintln!("{line}: {text}");
    (output.status.success(), text)
}

/// Waits until the cluster accepts a command, which it does not during an election.
fn succeed(node: &Node, line: &str) {
    until(line, || run(node, line).0);
}

/// Runs the suggested command that has this prefix.
pub fn follow(node: &Node, prefix: &str) {
    succeed(node, &await_advice(node, prefix));
}

/// Also waits until no alert suggests it any more.
fn resolve(node: &Node, prefix: &str) {
    follow(node, prefix);
    until("the alert to end", || advice(node, prefix).is_none());
}

#[test]
fn the_advice_for_members_upgrades_and_backups_works() {
    let backups = tempfile::tempdir().unwrap();
    let location = format!("--backup-location={}", backups.path().display());
    let mut cluster = Cluster::start_with(1, &[&location, "--set=node.feature_level_max=4"]);
    resolve(&cluster.nodes[0], "talus cluster finalize");
    for voters in [2, 3] {
        let serve = await_advice(&cluster.nodes[0], "talus serve --join");
        let args = Vec::from_iter(serve.split(' ').skip(2).chain([location.as_str()]));
        let joined = Node::start(cluster.dir(), &args);
        cluster.nodes.push(joined);
        cluster.await_voters(voters);
    }
    let (node, id) = (&cluster.nodes[0], cluster.id(2));
    let schedule = await_advice(node, "talus backup schedule");
    resolve(node, "talus backup create");
    succeed(node, &schedule);
    assert!(node.get("/v1/audit").to_string().contains(r#""outcome":"started""#));

    // These are suggested for mixed versions, for lagging members and by the Prometheus rules.
    for line in ["talus cluster status", "talus cluster verify", "talus top --count 1"] {
        succeed(node, line);
    }
    for line in ["INFO talus", "SLOWLOG GET", "MEMORY DOCTOR", "CLIENT LIST"] {
        let reply = node.ask(&Vec::from_iter(line.split(' ')));
        assert!(!matches!(reply, resp::Reply::Error(_)), "{line}: {reply:?}");
    }
    let doctor = format!("talus doctor --port {} --data-dir {}", node.port, node.dir().display());
    until("the doctor", || run(node, &doctor).1.contains("can lose 1"));
    succeed(node, &format!("talus cluster drain {id}"));
    resolve(node, "talus cluster undrain");

    cluster.nodes[2].kill();
    resolve(&cluster.nodes[0], &format!("talus cluster remove {id}"));
    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    let recover = await_advice(node, "talus cluster recover");
    until("the preview", || run(node, &recover).1.contains("--unsafe"));
    succeed(node, &format!("{recover} --unsafe"));
    await_output(node, &["health"], "healthy: 1 of 1");
}

#[test]
fn the_advice_for_a_diverged_member_works() {
    let cluster = with_one_spoiled(3, 2);
    cluster.wait_for("the divergence to be found", |it| {
        it.nodes[0].cli(&["verify"]);
        it.nodes[2].metric("talus_diverged") == Some(1.0)
    });
    resolve(&cluster.nodes[0], "talus cluster rebuild");
}

#[test]
fn the_advice_for_misplaced_shards_works() {
    let args = |zone: &'static str| {
        [zone, "--shards=2", "--set=shards.voters=2", "--set=shards.repair_after_s=0"]
    };
    let mut cluster = Cluster::start_with(1, &args("--zone=a"));
    cluster.join(&args("--zone=a"));
    for first in [0, 8192] {
        cluster.wait_for("a vote", |it| of_shard(&it.nodes[1], "votes", first) == Some(1.0));
    }
    cluster.join(&args("--zone=b"));
    let node = &cluster.nodes[0];
    await_output(node, &["health"], "degraded: 2 of the shards not spread over the zones");
    resolve(node, "talus cluster balance");
    cluster.await_health();
}

#[test]
fn every_suggested_command_has_a_test() {
    let read = |path: &str| std::fs::read_to_string(path).unwrap();
    let tests = read("tests/cluster/advice.rs") + &read("tests/cluster/reports.rs");
    let sources = [
        "src/admin/alerts.rs",
        "src/admin/health.rs",
        "src/node/shards/report.rs",
        "src/node/maintenance/events.rs",
        "conf/alerts.yml",
    ];
    let suggested = commands(&sources.map(read).concat());
    assert!(suggested.len() > 20, "{suggested:?}");
    for command in suggested {
        let verb = Vec::from_iter(command.split(' ').take(3)).join(" ");
        assert!(tests.contains(&verb), "no test runs `{command}`");
    }
}
