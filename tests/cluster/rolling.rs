//! One node after the other is stopped and started, as the same version or as another, and no operation fails
//! for a client that tries once more at the next node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

use resp::Reply;
use resp::client::Client;
use talus::commands::FEATURE_LEVEL;

use super::finalize::{assert_stays_at, await_level, await_output};
use super::shards::{QUARTERS, await_steady};
use crate::processes::{Cluster, Node, PATIENCE, until};

/// Clients that each write a key and read it back, again and again.
struct Clients {
    stop: Arc<AtomicBool>,
    /// With the rounds that it has done.
    all: Vec<(JoinHandle<()>, Arc<AtomicU64>)>,
}

impl Clients {
    /// One at each node.
    fn start(cluster: &Cluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let start = |at: usize| {
            let mut client = Retrying { addresses: cluster.addresses(), at, open: None };
            let (stop, rounds) = (Arc::clone(&stop), Arc::new(AtomicU64::new(0)));
            let (key, counted) = (format!("{{{}}}:client", QUARTERS[at]), Arc::clone(&rounds));
            let work = move || {
                while !stop.load(Relaxed) {
                    let value = counted.load(Relaxed).to_string();
                    assert_eq!(client.ask(&["SET", &key, &value]), Reply::OK);
                    assert_eq!(client.ask(&["GET", &key]), Reply::bulk(value));
                    counted.fetch_add(1, Relaxed);
                }
            };
            (std::thread::spawn(work), rounds)
        };
        Self { all: (0..cluster.nodes.len()).map(start).collect(), stop }
    }

    /// Waits until each has got further, so that none is still busy with the last stop when the next one comes.
    fn await_progress(&self, cluster: &Cluster) {
        for (thread, rounds) in &self.all {
            let enough = rounds.load(Relaxed) + 10;
            cluster.wait_for("clients", |_| rounds.load(Relaxed) >= enough || thread.is_finished());
            assert!(!thread.is_finished(), "an operation has failed");
        }
    }

    fn stop(self) {
        self.stop.store(true, Relaxed);
        self.all.into_iter().for_each(|(thread, _)| thread.join().unwrap());
    }
}

struct Retrying {
    addresses: Vec<String>,
    at: usize,
    open: Option<Client>,
}

impl Retrying {
    fn ask(&mut self, request: &[&str]) -> Reply {
        self.attempt(request).unwrap_or_else(|first| {
            (self.open, self.at) = (None, (self.at + 1) % self.addresses.len());
            let second = self.attempt(request);
            second.unwrap_or_else(|second| panic!("{request:?}: {first}, then {second}"))
        })
    }

    fn attempt(&mut self, request: &[&str]) -> Result<Reply, Box<dyn std::error::Error>> {
        let mut client =
            self.open.take().map_or_else(|| Client::connect(&self.addresses[self.at]), Ok)?;
        client.set_timeout(Some(PATIENCE))?;
        match client.request(request)? {
            Reply::Error(error) => Err(error.to_string().into()),
            reply => {
                self.open = Some(client);
                Ok(reply)
            }
        }
    }
}

fn restart_as(
    cluster: &mut Cluster,
    node: usize,
    program: &Path,
    args: &[&str],
    clients: &Clients,
) {
    assert_eq!(cluster.nodes[node].stop(), Some(0));
    cluster.nodes[node].run_as(program.into());
    let dir = cluster.nodes[node].dir().to_owned();
    let restarted = cluster.nodes.remove(node).move_to(dir, args);
    cluster.nodes.insert(node, restarted);
    cluster.wait_for("readiness", |c| c.nodes.iter().all(Node::is_ready));
    cluster.await_health();
    clients.await_progress(cluster);
}

fn this_version() -> PathBuf {
    env!("CARGO_BIN_EXE_talus").into()
}

#[test]
fn a_rolling_restart_fails_no_operation() {
    let mut cluster = Cluster::start(3);
    let clients = Clients::start(&cluster);
    for is_drained in [true, false] {
        for node in 0..3 {
            let address = cluster.nodes[node].address();
            // Each goes as the leader, which is the worst case.
            cluster.nodes[node].expect(&["transfer", &address], 0, &[]);
            if is_drained {
                cluster.nodes[node].expect(&["drain", &address], 0, &[]);
            }
            restart_as(&mut cluster, node, &this_version(), &[], &clients);
        }
    }
    clients.stop();
    cluster.assert_equal_digests();
}

#[test]
#[ignore = "needs another build in TALUS_PREVIOUS: make upgrade"]
fn an_upgrade_is_held_rolled_back_and_finalized() {
    hold_roll_back_and_finalize(1);
}

#[test]
#[ignore = "needs another build in TALUS_PREVIOUS: make upgrade"]
fn a_sharded_upgrade_is_held_rolled_back_and_finalized() {
    hold_roll_back_and_finalize(4);
}

#[test]
#[ignore = "needs another build in TALUS_PREVIOUS: make upgrade"]
fn an_upgrade_without_a_hold_finalizes_itself() {
    for shards in [1, 4] {
        let (mut cluster, clients, level) = start_previous(shards);
        roll(&mut cluster, &[0, 1], &this_version(), &[], &clients);
        assert_stays_at(&cluster, level);
        roll(&mut cluster, &[2], &this_version(), &[], &clients);
        await_level(&cluster, FEATURE_LEVEL);
        clients.stop();
        assert_data_is_intact(&cluster);
    }
}

fn previous_version() -> PathBuf {
    std::env::var_os("TALUS_PREVIOUS").expect("TALUS_PREVIOUS is set").into()
}

/// Three nodes of the previous version, their clients and their feature level.
fn start_previous(shards: usize) -> (Cluster, Clients, u32) {
    let cluster = Cluster::start_as(&previous_version(), 3);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2 c 3 d 4"), "OK");
    if shards > 1 {
        cluster.nodes[0].expect(&["split", "--shards", &shards.to_string()], 0, &[]);
        await_steady(&cluster, shards);
    }
    let (clients, level) = (Clients::start(&cluster), cluster.nodes[0].number("feature_level"));
    (cluster, clients, level as u32)
}

fn assert_data_is_intact(cluster: &Cluster) {
    cluster.nodes.iter().for_each(|node| assert_eq!(node.say("MGET a b c d"), "1 2 3 4"));
    cluster.assert_equal_digests();
}

fn roll(cluster: &mut Cluster, nodes: &[usize], program: &Path, args: &[&str], clients: &Clients) {
    for node in nodes {
        restart_as(cluster, *node, program, args, clients);
        // Either version leads the other, and is led by it.
        for leader in &cluster.nodes {
            until("a transfer", || leader.cli(&["transfer", &leader.address()]).0 == 0);
            clients.await_progress(cluster);
            cluster.assert_equal_digests();
        }
    }
}

fn hold_roll_back_and_finalize(shards: usize) {
    let (mut cluster, clients, level) = start_previous(shards);
    let (previous, this) = (previous_version(), this_version());
    let file = cluster.dir().join("hold.toml");
    std::fs::write(&file, format!("[node]\nfeature_level_max = {level}\n")).unwrap();
    let hold = ["--config", file.to_str().unwrap()];

    roll(&mut cluster, &[0, 1], &this, &hold, &clients);
    assert_new_verbs_degrade(&cluster);
    if level < FEATURE_LEVEL {
        await_output(&cluster.nodes[0], &["finalize"], "runs an older version");
    }
    roll(&mut cluster, &[2], &this, &hold, &clients);
    assert_stays_at(&cluster, level);
    assert_previous_version_joins(&mut cluster);
    roll(&mut cluster, &[2, 1, 0], &previous, &[], &clients);
    assert_data_is_intact(&cluster);

    roll(&mut cluster, &[0, 1, 2], &this, &hold, &clients);
    assert_stays_at(&cluster, level);
    await_output(&cluster.nodes[0], &["finalize"], "is finalized");
    await_level(&cluster, FEATURE_LEVEL);
    clients.await_progress(&cluster);
    clients.stop();
    assert_data_is_intact(&cluster);
    if level < FEATURE_LEVEL {
        let mut late = previous_read_replica(&cluster, "late");
        late.spawn();
        until("the old version to exit", || late.has_ended());
        assert!(late.log().contains("needs a newer talus"), "{}", late.log());
    }
}

fn previous_read_replica(cluster: &Cluster, name: &str) -> Node {
    let args = ["--replica", "--join", &cluster.nodes[0].address()];
    let mut node = Node::new(cluster.dir().join(name), &args);
    node.run_as(previous_version());
    node
}

/// A read replica receives every shard, so the previous version has to read what this one wrote.
fn assert_previous_version_joins(cluster: &mut Cluster) {
    let mut node = previous_read_replica(cluster, "joined");
    node.restart();
    until("readiness", || node.is_ready());
    let address = node.address();
    cluster.nodes.push(node);
    let is_steady = |it: &Cluster| it.nodes[0].get("/v1/shards")["is_steady"] == true;
    cluster.wait_for("its replicas", is_steady);
    cluster.await_health();
    assert_data_is_intact(cluster);
    cluster.nodes[0].expect(&["remove", &address], 0, &[]);
    cluster.nodes.pop();
    cluster.wait_for("its replicas to go", is_steady);
}

/// The last node is older, and leads at first. It does what it is asked, or says that it cannot.
fn assert_new_verbs_degrade(cluster: &Cluster) {
    let (new, old) = (&cluster.nodes[0], cluster.nodes[2].address());
    for _ in 0..2 {
        for verb in [&["remove", &old, "--dry-run"][..], &["verify"], &["undrain", &old]] {
            let (code, text) = new.cli(verb);
            assert!(
                code == 0 || text.contains("older version") || text.contains("moved on"),
                "{verb:?}: {text}"
            );
        }
        new.expect(&["transfer", &new.address()], 0, &[]);
    }
    assert_eq!(cluster.voters(), 3);
    cluster.await_health();
}
