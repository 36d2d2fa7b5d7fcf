//! The model of random commands against servers that carry them out: Redis itself, and Talus, which
//! also tells how those are called that no model knows.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use jepsen::client::{Client, Reply};
use jepsen::cluster::{Cluster, Disk, Mode, Options, Target};
use jepsen::commands::documented::Documented;
use jepsen::commands::draw::{Draw, everything};
use jepsen::commands::state::State;
use jepsen::commands::{Call, Word, outcomes};
use needs::needs;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

const CLIENTS: i64 = 8;
const PLOTS: i64 = 8;
const OPERATIONS: usize = 100;

/// Sends random commands, and compares each answer with what the model says of it.
fn agrees(at: SocketAddr) {
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            scope.spawn(move || (0..PLOTS).for_each(|plot| play(at, client * PLOTS + plot)));
        }
    });
}

fn play(at: SocketAddr, plot: i64) {
    let mut rng = ChaCha8Rng::seed_from_u64(plot.unsigned_abs());
    let mut client = Client::connect(at).unwrap();
    let mut states = BTreeSet::from([State::default()]);
    for number in 0..=OPERATIONS {
        let count = rng.random_range(1..4);
        let mut draw = Draw { plot, rng: &mut rng };
        let commands = match number {
            OPERATIONS => everything(plot),
            _ if count == 1 => vec![draw.command(true)],
            _ => draw.transaction(count, true),
        };
        let replies = answers(&mut client, &commands);
        let calls: Vec<Call> = commands.iter().map(|words| Call::new(words).unwrap()).collect();
        let next = states.iter().flat_map(|state| outcomes(state, &calls, Some(&replies)));
        let next: BTreeSet<State> = next.collect();
        assert!(!next.is_empty(), "{}\ngave {replies:?}\nwith {states:?}", shown(&commands));
        states = next;
    }
}

fn answers(client: &mut Client, commands: &[Vec<Word>]) -> Vec<Reply> {
    client.begin();
    match commands {
        [command] => vec![client.ask(command).unwrap()],
        commands => client.execute(commands).unwrap().unwrap(),
    }
}

fn shown(commands: &[Vec<Word>]) -> String {
    let word = |word: &Word| word.escape_ascii().to_string();
    let command = |words: &Vec<Word>| words.iter().map(word).collect::<Vec<_>>().join(" ");
    commands.iter().map(command).collect::<Vec<_>>().join("\n")
}

/// Dropping it ends it.
struct Redis(Child);

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[needs(redis)]
#[test]
fn the_model_answers_as_redis_does() {
    let at = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--save", "", "--port", &at.port().to_string()]);
    let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap();
    let _redis = Redis(child);
    let begun = Instant::now();
    while Client::connect(at).is_err() {
        assert!(begun.elapsed() < Duration::from_secs(90), "redis-server does not start");
        std::thread::sleep(Duration::from_millis(50));
    }
    agrees(at);
}

/// A cluster of one.
fn talus(dir: &Path) -> Cluster {
    let options = Options {
        nodes: 1,
        shards: None,
        mode: Mode::Loopback,
        target: Target::Talus(crate::binary::talus()),
        binaries: Vec::new(),
        dir: dir.to_owned(),
        settings: Vec::new(),
        disk: Disk::Plain,
        clock: false,
        env: Vec::new(),
    };
    Cluster::start(options).unwrap()
}

#[test]
fn the_model_answers_as_talus_does() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = talus(dir.path());
    agrees(cluster.redis(1));
}

/// Every command with keys meets faults in the workload `random`, if only its documentation tells how it
/// is called. Those named here succeed only with fitting arguments, or on what others left.
#[test]
fn commands_that_are_sent_as_they_are_documented_succeed() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = talus(dir.path());
    let mut client = Client::connect(cluster.redis(1)).unwrap();
    let documented = Documented::ask(&mut client).unwrap();
    let (mut rng, mut succeeded) = (ChaCha8Rng::seed_from_u64(1), BTreeSet::new());
    for _ in 0..400 {
        let requests = documented.requests(50, &mut rng);
        for (request, reply) in requests.iter().zip(answers(&mut client, &requests)) {
            match reply {
                Reply::Error(error) => assert_ne!(request[0], b"EVAL", "{error}"),
                Reply::Nil => {}
                _ => _ = succeeded.insert(request[0].clone()),
            }
        }
    }
    for name in ["EVAL", "hexpire", "xreadgroup", "xautoclaim", "json.arrappend", "bf.madd"] {
        assert!(succeeded.contains(name.as_bytes()), "{name} never succeeded");
    }
}
