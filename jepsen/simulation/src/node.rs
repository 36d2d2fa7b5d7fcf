//! A node of the cluster: its `parts` on a machine, a disk and a network that are simulated.
//!
//! When its power fails, the disk of its log keeps what was synced and some of the rest; RocksDB
//! and the snapshots keep what their files hold at that moment, which may be amid any change of
//! them: see `power`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use raft::log::WalOptions;
use raft::{NodeId, OnFault, Options, ShardId, Starts};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use talus_base::config::Live;
use talus_base::identity::{self, DataDir, Identity};
use talus_base::telemetry::Metrics;

use crate::disk::{MemoryDisk, Power};
use crate::journal::note;
use crate::laws::AllLaws;
use crate::machine::Machine;
use crate::network::Network;
use crate::operator::Requests;
use crate::parts::{Boot, CLUSTER, Parts};
use crate::power::{self, Supply};

/// What all nodes of a run have in common.
#[derive(Clone)]
pub struct Common {
    pub network: Network,
    pub laws: AllLaws,
    /// What is to become of the shards; none in a run without any.
    pub requests: Option<Arc<Mutex<Requests>>>,
    pub live: Live,
    pub options: Options,
    pub wal: WalOptions,
    /// How long a write of the log takes, in microseconds, at most.
    pub sync_us: u64,
    /// Snapshots that were installed.
    pub installs: Arc<AtomicU64>,
}

/// What survives a loss of power, and what can be done to a node from outside.
pub struct Node {
    pub id: NodeId,
    common: Common,
    rng: StdRng,
    dir: PathBuf,
    /// Written once, outside the files that power failures affect.
    identity: identity::Life,
    lives: u64,
    starts: Starts,
    disk: MemoryDisk,
    log: Option<u32>,
    /// By shard and member.
    durable: BTreeMap<(ShardId, NodeId), u64>,
    life: Option<Life>,
    pub is_paused: bool,
    /// Milliseconds that its clock is ahead.
    skew_ms: Arc<AtomicI64>,
    /// Microseconds that its disk takes longer.
    slow_us: Arc<AtomicU64>,
    /// Its disk was made to fail.
    is_failing: Arc<AtomicBool>,
    /// How long its power lasts, if it is to fail.
    supply: Option<Supply>,
}

/// A run of its process.
struct Life {
    machine: Machine,
    parts: Arc<Mutex<Option<Arc<Parts>>>>,
    has_failed: Arc<AtomicBool>,
}

impl Node {
    /// A node that was never started, with its files in `dir`.
    pub fn new(id: NodeId, seed: u64, dir: PathBuf, common: Common) -> Self {
        let data = DataDir::open(&dir.join(format!("identity-{id}"))).expect("a directory");
        let identity = data
            .prepare()
            .and_then(|_| data.begin(Identity::new(CLUSTER, id, "simulation".into())));
        Self {
            id,
            identity: identity.expect("an identity"),
            common,
            rng: StdRng::seed_from_u64(seed ^ id),
            dir,
            lives: 0,
            starts: Starts::default(),
            disk: MemoryDisk::default(),
            log: None,
            durable: BTreeMap::new(),
            life: None,
            is_paused: false,
            skew_ms: Arc::default(),
            slow_us: Arc::default(),
            is_failing: Arc::default(),
            supply: None,
        }
    }

    /// Whether its power is on.
    pub fn is_on(&self) -> bool {
        self.life.is_some()
    }

    /// Its parts, once it has started.
    pub fn parts(&self) -> Option<Arc<Parts>> {
        self.life.as_ref()?.parts.lock().clone()
    }

    /// Starts a task on it.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(life) = &self.life {
            life.machine.spawn(task);
        }
    }

    /// Starts it.
    pub fn start(&mut self) {
        self.lives += 1;
        self.starts.count(self.lives << 20);
        note!("node {} starts, life {}", self.id, self.lives);
        std::fs::create_dir_all(self.home()).expect("a directory");
        self.disk.draw_from(Power { is_on: power::is_on, cut: power::cut });
        let machine = Machine::new();
        let parts = Arc::<Mutex<Option<Arc<Parts>>>>::default();
        let has_failed = Arc::default();
        let boot = Boot {
            node: self.id,
            life: self.lives,
            identity: self.identity.clone(),
            flushed: Mutex::default(),
            starts: self.starts.clone(),
            common: self.common.clone(),
            dir: self.home(),
            disk: self.disk.clone(),
            log: self.log,
            durable: self.durable.clone(),
            seed: self.rng.random(),
            skew_ms: Arc::clone(&self.skew_ms),
            slow_us: Arc::clone(&self.slow_us),
            on_fault: self.on_fault(&has_failed),
            runtime: machine.handle(),
            telemetry: Arc::new(Metrics::new(talus_commands::names())),
        };
        let (slot, failed) = (Arc::clone(&parts), Arc::clone(&has_failed));
        let is_failing = Arc::clone(&self.is_failing);
        machine.spawn(async move {
            match Arc::new(boot).open().await {
                Ok(opened) => *slot.lock() = Some(opened),
                Err(error) if is_failing.load(Ordering::Relaxed) || !power::is_on() => {
                    note!("a node does not start: {error}");
                    failed.store(true, Ordering::Relaxed);
                }
                Err(error) => panic!("a node does not start: {error}"),
            }
        });
        self.life = Some(Life { machine, parts, has_failed });
    }

    /// A fault is expected only of a disk that was made to fail.
    fn on_fault(&self, has_failed: &Arc<AtomicBool>) -> OnFault {
        let (id, disk) = (self.id, self.disk.clone());
        let (has_failed, is_failing) = (Arc::clone(has_failed), Arc::clone(&self.is_failing));
        Arc::new(move |fault| {
            let expected = is_failing.load(Ordering::Relaxed) || !disk.is_powered();
            assert!(expected, "node {id} stops: {fault}");
            has_failed.store(true, Ordering::Relaxed);
        })
    }

    /// Runs what is ready on it. Returns what it was doing if its power failed meanwhile.
    pub fn run(&mut self) -> Option<&'static str> {
        let life = self.life.as_ref().filter(|_| !self.is_paused)?;
        let is_metered = self.supply.take().map(Supply::connect).is_some();
        life.machine.run();
        let power = is_metered.then(Supply::disconnect);
        if self.log.is_none() {
            self.log = self.parts().map(|parts| parts.shards.system.wal.id());
        }
        if let Some(Err(place)) = power {
            let amid = self.parts().map_or("start", |parts| amid(&place, &parts));
            note!("node {} dies amid {amid}", self.id);
            self.lose_power(true);
            return Some(amid);
        }
        self.supply = power.and_then(Result::ok);
        if life.has_failed.load(Ordering::Relaxed) {
            note!("node {} has failed", self.id);
            self.lose_power(true);
        }
        None
    }

    /// The power fails, or the process is killed if everything that was written survives.
    pub fn lose_power(&mut self, silently: bool) {
        let Some(life) = self.life.take() else { return };
        let parts = life.parts.lock().take();
        if let Some(parts) = &parts {
            for (whose, flushed) in parts.boot.flushed.lock().iter() {
                self.durable.extend(flushed.index().map(|index| (*whose, index)));
            }
        }
        let durable = self.durable.get(&(ShardId::SYSTEM, self.id)).unwrap_or(&0);
        let survives = [0.0, 0.5, 0.9, 1.0][self.rng.random_range(0..4)];
        note!("node {} loses power after {durable}, keeps {survives}", self.id);
        let found = self.disk.after_crash(&mut self.rng, survives);
        self.disk.fail_after(0);
        self.common.network.lose(self.id, silently);
        let old = self.home();
        let image = old.with_extension(format!("{}", self.lives + 1));
        copy(&old, &image).expect("the image of a disk");
        drop(parts);
        drop(life);
        self.common.network.reset(self.id);
        std::fs::remove_dir_all(&old).expect("the old disk is removed");
        self.disk = found;
        self.is_paused = false;
        self.is_failing = Arc::default();
        self.slow_us = Arc::default();
        self.supply = None;
    }

    /// Its power will fail amid its files.
    pub fn die_amid_files(&mut self, supply: Supply) {
        self.supply = Some(supply);
    }

    /// Its power will fail after so many changes of its log's disk.
    pub fn die_amid_log(&mut self, changes: u64) {
        self.disk.fail_after(changes);
        self.supply = Some(Supply::until_cut());
    }

    /// Nothing of what was to fail fails any more.
    pub fn mend(&mut self) {
        self.is_paused = false;
        self.slow_disk(0);
        self.disk.fail_after(u64::MAX);
        self.supply = None;
    }

    /// From now on its log cannot be synced.
    pub fn fail_disk(&self) {
        self.is_failing.store(true, Ordering::Relaxed);
        self.disk.fail_syncs();
    }

    /// From now on its disk takes so much longer.
    pub fn slow_disk(&self, us: u64) {
        self.slow_us.store(us, Ordering::Relaxed);
    }

    /// Its clock jumps.
    pub fn skew(&self, ms: i64) {
        self.skew_ms.store(ms, Ordering::Relaxed);
    }

    fn home(&self) -> PathBuf {
        self.dir.join(format!("n{}", self.id)).with_extension(format!("{}", self.lives.max(1)))
    }
}

/// What a node was doing when its power failed at a place among its files.
fn amid(place: &str, parts: &Parts) -> &'static str {
    const KNOWN: [(&str, &str); 5] = [
        ("elsewhere", "log"),
        ("/SHARDS", "roster"),
        ("/snapshots/building", "build"),
        ("/incoming", "receive"),
        ("/snapshots", "snapshots"),
    ];
    let mut dirs =
        parts.roster.running().into_iter().map(|(shard, it)| parts.roster.dir_of(shard, it.member));
    if place.contains("/shard-") && !dirs.any(|dir| place.contains(&*dir.to_string_lossy())) {
        return "birth or deletion";
    }
    let known = KNOWN.iter().find(|(part, _)| place.contains(part));
    known.map_or("install", |(_, what)| what)
}

/// Copies a directory with what is in it.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    if !from.is_dir() {
        return Ok(());
    }
    for entry in std::fs::read_dir(from)? {
        let (entry, target) = entry.map(|entry| (entry.path(), to.join(entry.file_name())))?;
        if entry.is_dir() {
            copy(&entry, &target)?;
        } else {
            std::fs::copy(entry, target)?;
        }
    }
    Ok(())
}
