//! Four libraries through each of three doors, while the leader is killed ten times, or `KILLS` times.
//!
//! Each works in steps, and repeats a request until it is answered. All must go on while the node that was killed is
//! still away. A step is two requests:
//!
//! * `doors.lua`, which may be repeated: the list must have every step once, and in order.
//! * INCR, which may not. The answer to one for each kill can be lost with its connection, and so many may count twice.

use std::io::{self, BufRead, BufReader};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use needs::needs;
use redis::cluster::ClusterClient;
use redis::sentinel::Sentinel;
use redis::{Client, Cmd, ConnectionLike, RedisResult};

use super::{JavaScript, Language, Python, Script};
use crate::processes::{Cluster, PATIENCE, free_port};

/// Between two steps, and between two attempts.
const PAUSE: Duration = Duration::from_millis(20);

#[needs(clients)]
#[test]
fn one_address() {
    survive_kills("address", "forward", false);
}

#[needs(clients)]
#[test]
fn sentinel() {
    survive_kills("sentinel", "forward", false);
}

#[needs(clients)]
#[test]
fn cluster() {
    survive_kills("cluster", "redirect", false);
}

#[needs(clients)]
#[test]
fn cluster_that_splits() {
    survive_kills("cluster", "redirect", true);
}

/// If it `splits`, there is one shard more before each kill.
fn survive_kills(door: &'static str, routing: &str, splits: bool) {
    let kills: usize = std::env::var("KILLS").map_or(10, |kills| kills.parse().unwrap());
    let sentinel_ports = [(); 3].map(|()| free_port());
    let mut cluster = start(routing, sentinel_ports);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
    let ports = if door == "address" { vec![balance(ports)] } else { ports };
    // redis-rs takes nothing for a Sentinel whose ROLE is another. The others can use either port.
    let other_ports = if door == "sentinel" { &sentinel_ports[..] } else { &ports };
    let mut workers = [
        Worker::script(Python, "redis-py", door, &ports),
        Worker::script(JavaScript, "ioredis", door, other_ports),
        Worker::script(JavaScript, "node-redis", door, &ports),
        Worker::redis_rs(door, other_ports),
    ];
    let mut outages = Vec::new();
    for shards in 2..kills + 2 {
        if splits {
            cluster.nodes[0].expect(&["split", "--shards", &shards.to_string()], 0, &[]);
        }
        // node-redis asks for the master after every event of Sentinel, and waits for one that dies just as it is named.
        cluster.await_acquaintance();
        sleep(5 * PAUSE);
        await_steps(&workers);
        let leader = cluster.await_leader();
        cluster.nodes[leader].kill();
        outages.push(await_steps(&workers));
        cluster.nodes[leader].restart();
        cluster.await_health();
    }
    for (at, worker) in workers.iter_mut().enumerate() {
        let mut times: Vec<Duration> = outages.iter().map(|times| times[at]).collect();
        times.sort();
        let [p50, p99, max] =
            [50, 99, 100].map(|percent| times[(kills * percent).div_ceil(100) - 1]);
        let twice = worker.finish(&cluster);
        println!(
            "{door}, {}: p50 {p50:.2?}, p99 {p99:.2?}, max {max:.2?}; {twice} INCR twice",
            worker.name
        );
        assert!(twice <= kills, "more than the answers that can have been lost");
    }
    cluster.assert_equal_digests();
}

fn start(routing: &str, sentinel_ports: [u16; 3]) -> Cluster {
    let routing = format!("--set=server.routing={routing}");
    let [first, others @ ..] =
        sentinel_ports.map(|port| format!("--set=server.sentinel_port={port}"));
    let mut cluster = Cluster::start_with(1, &[&routing, &first]);
    others.iter().for_each(|port| cluster.join(&[&routing, port]));
    cluster.wait_for("all to vote", |it| it.voters() == 3);
    cluster
}

/// How long each takes until it has done a step that it begins after this call.
fn await_steps(workers: &[Worker]) -> Vec<Duration> {
    let (begun, before) = (Instant::now(), Vec::from_iter(workers.iter().map(Worker::steps)));
    let mut times = vec![None; workers.len()];
    while times.contains(&None) {
        for ((worker, before), time) in workers.iter().zip(&before).zip(&mut times) {
            *time = time.or_else(|| (worker.steps() > before + 1).then(|| begun.elapsed()));
            assert!(time.is_some() || begun.elapsed() < PATIENCE, "{} hangs", worker.name);
        }
        sleep(Duration::from_millis(5));
    }
    times.into_iter().flatten().collect()
}

/// A library at work.
struct Worker {
    name: &'static str,
    steps: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
    script: Option<Script>,
    /// It counts the steps.
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// A script prints a line for each step.
    fn script(language: Language, name: &'static str, door: &str, ports: &[u16]) -> Self {
        let mut script = Script::start(language, "doors", &[name, door], ports);
        let lines = BufReader::new(script.child.stdout.take().unwrap()).lines();
        Self::start(name, Some(script), move |steps, _| {
            lines.for_each(|_| _ = steps.fetch_add(1, SeqCst))
        })
    }

    fn redis_rs(door: &'static str, ports: &[u16]) -> Self {
        let urls = Vec::from_iter(ports.iter().map(|port| format!("redis://127.0.0.1:{port}")));
        Self::start("redis-rs", None, move |steps, is_over| _ = work(door, &urls, steps, is_over))
    }

    fn start(
        name: &'static str,
        script: Option<Script>,
        count: impl FnOnce(&AtomicUsize, &AtomicBool) + Send + 'static,
    ) -> Self {
        let (steps, is_over) = (Arc::default(), Arc::default());
        let shared = (Arc::clone(&steps), Arc::clone(&is_over));
        let thread = Some(thread::spawn(move || count(&shared.0, &shared.1)));
        Self { name, steps, is_over, script, thread }
    }

    fn steps(&self) -> usize {
        self.steps.load(SeqCst)
    }

    /// Ends it, and demands that nothing is lost. Returns how many increments there are too many.
    fn finish(&mut self, cluster: &Cluster) -> usize {
        self.is_over.store(true, SeqCst);
        if let Some(mut script) = self.script.take() {
            script.ask_to_end();
            script.finish();
        }
        self.thread.take().unwrap().join().unwrap();
        let (name, steps) = (self.name, self.steps());
        let say = |request: String| {
            let mut answers =
                cluster.nodes.iter().cycle().take(1000).map(|node| node.say(&request));
            answers.find(|answer| !answer.starts_with("MOVED")).unwrap()
        };
        let expected = Vec::from_iter((0..steps).map(|step| step.to_string())).join(" ");
        assert_eq!(say(format!("LRANGE {name}:steps 0 {}", steps - 1)), expected);
        let count: usize = say(format!("GET {name}:count")).parse().unwrap();
        count.checked_sub(steps).unwrap_or_else(|| panic!("{name}: {count} of {steps} are there"))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.is_over.store(true, SeqCst);
    }
}

/// The steps of redis-rs, whose synchronous connections are renewed by their users.
fn work(door: &str, urls: &[String], steps: &AtomicUsize, is_over: &AtomicBool) -> Option<()> {
    let mut kept = None;
    let mut insist = |request: &Cmd| {
        while !is_over.load(SeqCst) {
            let connection = kept.take().map_or_else(|| connect(door, urls.to_vec()), Ok);
            if let Ok(mut connection) = connection
                && let Ok(number) = request.query::<usize>(&mut *connection)
            {
                kept = Some(connection);
                return Some(number);
            }
            sleep(PAUSE);
        }
        None
    };
    loop {
        let (step, script) = (steps.load(SeqCst), include_str!("doors.lua"));
        assert_eq!(insist(redis::cmd("EVAL").arg((script, 1, "redis-rs:steps", step)))?, step + 1);
        insist(redis::cmd("INCR").arg("redis-rs:count"))?;
        steps.fetch_add(1, SeqCst);
        sleep(PAUSE);
    }
}

fn connect(door: &str, urls: Vec<String>) -> RedisResult<Box<dyn ConnectionLike>> {
    Ok(match door {
        "address" => Box::new(Client::open(&*urls[0])?.get_connection()?),
        "sentinel" => {
            Box::new(Sentinel::build(urls)?.master_for("mymaster", None)?.get_connection()?)
        }
        _ => Box::new(
            ClusterClient::builder(urls)
                .retries(2)
                .min_retry_wait(20)
                .max_retry_wait(50)
                .build()?
                .get_connection()?,
        ),
    })
}

/// One port for all nodes, as a load balancer gives it: each connection goes to the next node that takes it.
fn balance(ports: Vec<u16>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        let mut turns = ports.iter().cycle();
        for client in listener.incoming().flatten() {
            let connect = |port: &u16| TcpStream::connect(("127.0.0.1", *port)).ok();
            if let Some(node) = turns.by_ref().take(ports.len()).find_map(connect) {
                relay(client.try_clone().unwrap(), node.try_clone().unwrap());
                relay(node, client);
            }
        }
    });
    own
}

fn relay(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        // Either side may be gone at any time.
        let _ = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
        let _ = to.shutdown(Shutdown::Both);
    });
}
