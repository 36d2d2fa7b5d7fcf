//! One node after the other is stopped and started, as the same version or as another, and no operation fails
//! for a client that tries once more at the next node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

use resp::Reply;
use resp::client::Client;
use talus::commands::FEATURE_LEVEL;

use crate::processes::{Cluster, Node, PATIENCE};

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
        let start = |at| {
            let mut client = Retrying { addresses: cluster.addresses(), at, open: None };
            let (stop, rounds) = (Arc::clone(&stop), Arc::new(AtomicU64::new(0)));
            let (key, counted) = (format!("client:{at}"), Arc::clone(&rounds));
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

fn restart_as(cluster: &mut Cluster, node: usize, program: &Path, clients: &Clients) {
    assert_eq!(cluster.nodes[node].stop(), Some(0));
    cluster.nodes[node].run_as(program.into());
    cluster.nodes[node].restart();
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
            restart_as(&mut cluster, node, &this_version(), &clients);
        }
    }
    clients.stop();
    cluster.assert_equal_digests();
}

#[test]
#[ignore = "needs another build in TALUS_PREVIOUS: make upgrade"]
fn a_rolling_upgrade_and_the_way_back_fail_no_operation() {
    let previous =
        PathBuf::from(std::env::var_os("TALUS_PREVIOUS").expect("TALUS_PREVIOUS is set"));
    let mut cluster = Cluster::start_as(&previous, 3);
    let (clients, this) = (Clients::start(&cluster), this_version());
    let level = |cluster: &Cluster| cluster.nodes[0].number("feature_level");
    let first_level = level(&cluster);
    let roll = |cluster: &mut Cluster, nodes: &[usize], program: &Path| {
        for node in nodes {
            restart_as(cluster, *node, program, &clients);
            // Either version leads the other, and is led by it.
            for leader in &cluster.nodes {
                leader.expect(&["transfer", &leader.address()], 0, &[]);
                clients.await_progress(cluster);
                let (_, text) = cluster.nodes[*node].cli(&["digest"]);
                assert!(text.contains(" equal at log index"), "{text}");
            }
        }
    };
    roll(&mut cluster, &[0, 1], &this);
    assert_new_verbs_degrade(&cluster);
    roll(&mut cluster, &[1, 0], &previous);
    assert_eq!(level(&cluster), first_level);
    roll(&mut cluster, &[0, 1, 2], &this);
    cluster.wait_for("the level", |c| level(c) == u64::from(FEATURE_LEVEL));
    // Once the level has risen there is no way back.
    if level(&cluster) == first_level {
        roll(&mut cluster, &[0, 1, 2], &previous);
    }
    clients.stop();
    cluster.assert_equal_digests();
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
