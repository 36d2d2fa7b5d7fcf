//! Everything is lost. After faults, all nodes and their disks go amid writes; what is restored from the backups
//! is compared with what clients were told.
//!
//! It is no fault of a run, whose checkers rightly forbid what it does: it loses the last seconds.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use jepsen::client::{Client, Trouble};
use jepsen::cluster::http::Request;
use jepsen::cluster::{Cluster, Disk, Mode, Options, Target};
use jepsen::nemesis::{Fault, Partition, Until, Who, install};

const NODES: u32 = 3;
const FAULT: Duration = Duration::from_secs(4);
const PATIENCE: Duration = Duration::from_secs(60);

/// An addition to a set, of a number that no other has.
struct Write {
    number: i64,
    /// Its log index, unless the outcome is unknown.
    acknowledged: Option<i64>,
}

fn add(cluster: &Cluster, node: u32, key: &str, number: i64) -> Result<i64, Trouble> {
    let mut client = Client::connect(cluster.redis(node))?;
    client.read(&["CLIENT", "LASTINDEX", "ON"])?;
    client.write(&["SADD", key, &number.to_string()])?;
    let index = client.read(&["CLIENT", "LASTINDEX"]).and_then(|reply| reply.integer());
    index.map_err(|trouble| Trouble::Unknown(trouble.to_string()))
}

/// All writes through one node that were not refused.
fn write(cluster: &Cluster, node: u32, stop: &AtomicBool) -> Vec<Write> {
    let numbers = (i64::from(node) << 32..).take_while(|_| !stop.load(Ordering::Relaxed));
    let written = numbers.filter_map(|number| {
        std::thread::sleep(Duration::from_millis(20));
        match add(cluster, node, "set", number) {
            Ok(index) => Some(Write { number, acknowledged: Some(index) }),
            Err(Trouble::Refused(_)) => None,
            Err(_) => Some(Write { number, acknowledged: None }),
        }
    });
    written.collect()
}

/// Waits until the archive has everything acknowledged so far, and returns that log index.
fn await_archive(cluster: &Cluster) -> Result<i64, String> {
    let deadline = Instant::now() + PATIENCE;
    cluster.settle(deadline).map_err(|it| it.to_string())?;
    let mut goal = None;
    while Instant::now() < deadline {
        goal = goal.or_else(|| add(cluster, 1, "marker", 0).ok());
        let view = cluster.ask_any("/v1/backup", &Request::Get).ok();
        let archived = view.and_then(|view| view["archived_index"].as_i64());
        if let Some(goal) = goal.filter(|goal| archived >= Some(*goal)) {
            return Ok(goal);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Err(format!("the archive does not reach log index {goal:?}"))
}

/// Returns all writes, and a log index that was reported as archived before the last fault.
fn write_until_all_is_lost(cluster: &Cluster) -> (Vec<Write>, i64) {
    let stop = &AtomicBool::new(false);
    let faults =
        [Fault::Failover, Fault::Partition(Partition::Halves(Who::Leader)), Fault::Failover];
    std::thread::scope(|scope| {
        let writers = (1..=NODES).map(|node| scope.spawn(move || write(cluster, node, stop)));
        let writers = Vec::from_iter(writers);
        let mut archived = 0;
        let suffered = faults.iter().try_for_each(|fault| {
            archived = await_archive(cluster)?;
            let effect = install(fault, cluster).map_err(|it| it.to_string())?;
            effect.last(&Until { end: Instant::now() + FAULT, stop })
        });
        stop.store(true, Ordering::Relaxed);
        (1..=NODES).for_each(|node| cluster.node(node).unwrap().wipe().unwrap());
        suffered.unwrap();
        (writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect(), archived)
    })
}

/// Founds a cluster with what these options restore. Returns the log index of that, and the set in it.
fn restore(cluster: &Cluster, talus: &Path, backups: &Path, args: &[&str]) -> (i64, BTreeSet<i64>) {
    // Only a node that has never run is started without --join.
    let mut options = cluster.options().clone();
    (options.nodes, options.settings) = (1, Vec::new());
    options.dir = options.dir.join(format!("restored-{}", args.len()));
    let mut command = Command::new(talus);
    command.args(["backup", "restore"]).arg(backups).args(args).arg("--data-dir");
    let output = command.arg(options.dir.join("n1/data")).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{said}");
    let index = said.split("log index ").nth(1).unwrap().split(',').next().unwrap();
    let members = Cluster::start(options).unwrap().command(1, &["SMEMBERS", "set"]).unwrap();
    (index.parse().unwrap(), members.numbers().unwrap().into_iter().collect())
}

fn compare(writes: &[Write], (index, mut found): (i64, BTreeSet<i64>)) {
    for Write { number, acknowledged } in writes {
        let is_found = found.remove(number);
        if let Some(at) = acknowledged {
            assert_eq!(is_found, *at <= index, "the write at log index {at}, restored to {index}");
        }
    }
    assert_eq!(found, BTreeSet::new(), "these were refused, or never written");
}

#[test]
fn what_was_acknowledged_up_to_an_index_is_restored_and_nothing_after_it() {
    let talus = crate::binary::talus();
    let dir = tempfile::tempdir().unwrap();
    let backups = dir.path().join("backups");
    let options = Options {
        nodes: NODES,
        shards: None,
        mode: Mode::Loopback,
        target: Target::Talus(talus.clone()),
        binaries: Vec::new(),
        dir: dir.path().into(),
        settings: vec![("backup.location".into(), backups.display().to_string())],
        disk: Disk::Plain,
        clock: false,
        env: Vec::new(),
    };
    let cluster = Cluster::start(options).unwrap();
    cluster.ask_any("/v1/backup/jobs", &Request::Post(None)).unwrap();
    let deadline = Instant::now() + PATIENCE;
    while cluster.ask_any("/v1/backup", &Request::Get).unwrap()["verified_ms"].is_null() {
        assert!(Instant::now() < deadline, "no backup is taken");
        std::thread::sleep(Duration::from_millis(100));
    }
    let (writes, archived) = write_until_all_is_lost(&cluster);

    let newest = restore(&cluster, &talus, &backups, &[]);
    let acknowledged = writes.iter().filter_map(|write| write.acknowledged);
    assert!(archived <= newest.0, "the archive ends at log index {}", newest.0);
    let mut indexes = Vec::from_iter(acknowledged.filter(|at| *at <= newest.0));
    indexes.sort_unstable();
    let middle = indexes[indexes.len() / 2].to_string();
    compare(&writes, newest);
    compare(&writes, restore(&cluster, &talus, &backups, &["--to-index", &middle]));
}
