//! Multi-key and blocking commands whose keys span shards.
//!
//! With four shards, the keys `a`, `b`, `c` and `d` are all in different ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use resp::Reply;
use resp::client::Client;
use talus::clock::wall_clock_ms;
use talus_commands::{Command, Group};

use super::shards::{await_steady, play, with_a_bystander};
use crate::processes::{Cluster, Node, flat, until};
use crate::requests::{Times, requests};

/// Values for two of the three keys that generated requests use for each type. `#` stands for 1 and 2.
const VALUES: &[&str] = &[
    "SET string# ab#ba EX 100000",
    "HSET hash# a 1 b #",
    "RPUSH list# 3 # 10 5 8",
    "SADD set# 1 3 10 #",
    "SADD set2 a b c",
    "ZADD sorted-set# 1 a # b 3 #",
    "GEOADD sorted-set# 1 1 c 2 # d",
    "PFADD hyperloglog# a b #",
    "XADD stream# 1-1 f #",
    "XADD stream# 9-2 f #",
    "XGROUP CREATE stream# g 0",
    r#"JSON.SET json# $ {"a":[#],"b":{"a":true}}"#,
    "CMS.INITBYDIM cms# 3 2",
    "CMS.INCRBY cms# a #",
    "TDIGEST.CREATE tdigest#",
    "TDIGEST.ADD tdigest# 5 #",
];

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| Bytes::from(word.to_owned())).collect()
}

/// A cluster under comparison, with a subscription to all of its keyspace events.
struct Side {
    client: Client,
    events: Client,
}

impl Side {
    fn new(node: &Node) -> Self {
        assert_eq!(node.say("CONFIG SET notify-keyspace-events KAn"), "OK");
        let mut events = node.client().unwrap();
        events.request(&["PSUBSCRIBE", "__keyspace@*"]).unwrap();
        Self { client: node.client().unwrap(), events }
    }

    fn reset(&mut self) {
        assert_eq!(self.client.request(&["FLUSHALL"]).unwrap(), Reply::OK);
        let lines = VALUES.iter().flat_map(|line| ["1", "2"].map(|it| line.replace('#', it)));
        let replies = self.client.pipeline(&Vec::from_iter(lines.map(|it| words(&it)))).unwrap();
        assert!(!replies.iter().any(Reply::is_error), "{replies:?}");
    }

    /// The reply to a request, followed by the state of its keys. Within MULTI, nothing blocks.
    fn outcome(&mut self, command: &Command, request: &[Bytes]) -> Vec<Reply> {
        let transaction = [words("MULTI"), request.to_vec(), words("EXEC")];
        let mut outcome = self.client.pipeline(&transaction).unwrap();
        if let (Group::Set, Reply::Array(replies)) = (command.group, &mut outcome[2])
            && let [Reply::Array(members)] = &mut replies[..]
        {
            members.sort_by_key(flat);
        }
        for key in BTreeSet::from_iter(talus_commands::keys_of(request)) {
            let mut ask = |line: &str| {
                let args =
                    words(line).into_iter().map(|it| if it == "KEY" { key.clone() } else { it });
                self.client.request(&Vec::from_iter(args)).unwrap()
            };
            match flat(&ask("TYPE KEY")).as_str() {
                "set" => outcome.push(ask("SORT_RO KEY ALPHA")),
                "stream" => outcome.extend([ask("XRANGE KEY - +"), ask("XINFO GROUPS KEY")]),
                _ => outcome.push(ask("DUMP KEY")),
            }
            outcome.push(ask("OBJECT ENCODING KEY"));
            outcome.push(Reply::Bool(ask("TTL KEY") == Reply::Integer(-1)));
        }
        outcome
    }

    /// The events of each key since the last call, and the remaining keys.
    fn summary(&mut self) -> (BTreeMap<String, Vec<String>>, BTreeSet<String>) {
        self.client.request(&["INCR", "end"]).unwrap();
        let mut events = BTreeMap::<String, Vec<String>>::new();
        while events.get("__keyspace@0__:end").is_none_or(|it| it.len() < 2) {
            let Reply::Array(message) = self.events.receive().unwrap() else {
                panic!("no message")
            };
            events.entry(flat(&message[2])).or_default().push(flat(&message[3]));
        }
        // Consecutive changes of a repeated key are one event, and other keys separate them only within a shard.
        events.values_mut().for_each(Vec::dedup);
        let keys = flat(&self.client.request(&["KEYS", "*"]).unwrap());
        (events, keys.split(' ').map(str::to_owned).collect())
    }
}

/// Compares one shard with 16, for `count` generated requests of each command that can name several keys.
fn compare(count: usize) {
    let clusters = [Cluster::start(1), Cluster::start_with(1, &["--shards", "16"])];
    await_steady(&clusters[1], 16);
    let mut sides = clusters.each_ref().map(|cluster| Side::new(&cluster.nodes[0]));
    let times = Times { now: wall_clock_ms() as i64, lives: 10_000_000..9_000_000_000 };
    let (mut runner, mut compared) = (TestRunner::deterministic(), 0);
    let commands = talus_commands::all().filter(|it| {
        let has_keys = !it.keys.is_empty() && !it.keys.is_first_word();
        has_keys && (it.is_read() || it.is_write()) && !it.is_script()
    });
    for command in commands {
        let strategy = requests([command].into_iter(), &times);
        let is_comparable = |request: &Vec<Bytes>| {
            let keys = Vec::from_iter(talus_commands::keys_of(request));
            let shards = keys.iter().map(|key| storage::slot_of(key) / 1024);
            // The `expire` event of a repeated key depends on whether another key of its shard comes between.
            let repeats_ttl =
                command.name == "msetex" && BTreeSet::from_iter(&keys).len() < keys.len();
            // SORT patterns stay within a shard, and CLAIM reports idle times.
            BTreeSet::from_iter(shards).len() > 1
                && !repeats_ttl
                && command.keys.unnamed(request).is_none()
                && !request.contains(&Bytes::from("CLAIM"))
        };
        let generated = (0..30 * count).map(|_| strategy.new_tree(&mut runner).unwrap().current());
        let generated = Vec::from_iter(generated.filter(is_comparable).take(count));
        compared += usize::from(!generated.is_empty());
        for batch in generated.chunks(8) {
            sides.iter_mut().for_each(Side::reset);
            for request in batch {
                let [expected, found] = sides.each_mut().map(|it| it.outcome(command, request));
                assert_eq!(found, expected, "{request:?}");
            }
            let [expected, found] = sides.each_mut().map(Side::summary);
            assert_eq!(found, expected, "{batch:?}");
        }
    }
    assert!(compared >= 50, "only {compared} commands had keys in several shards");
}

#[test]
fn every_multi_key_command_behaves_as_in_one_shard() {
    compare(8);
}

#[test]
fn full_size_every_multi_key_command_behaves_as_in_one_shard() {
    compare(160);
}

#[test]
fn commands_see_earlier_ones_and_an_oversized_copy_aborts_them_all() {
    let limit = "shards.transaction_copy_bytes_max=1kb";
    let cluster = Cluster::start_with(1, &["--shards", "4", "--set", limit]);
    await_steady(&cluster, 4);
    let script = format!(
        "MULTI → OK
         RPUSH a x y → QUEUED
         RPOPLPUSH a b → QUEUED
         COPY b c DB 1 → QUEUED
         SELECT 1 → QUEUED
         LMPOP 2 d c LEFT → QUEUED
         SELECT 0 → QUEUED
         DBSIZE → QUEUED
         EXEC → 2 y 1 OK c y OK 2
         RPUSH a{} → 1001
         LMOVE a b LEFT LEFT → x
         MULTI → OK
         SET d 1 → QUEUED
         RENAME a c → QUEUED
         EXEC → CROSSSLOT the cross-shard request exceeds shards.transaction_copy_bytes_max (1024)
         EXISTS c d → 0
         LLEN a → 1000",
        " job".repeat(1000)
    );
    play(&mut cluster.nodes[0].client().unwrap(), &script);
}

#[test]
fn write_restrictions_refuse_commands_that_would_change_nothing() {
    let cluster = Cluster::start_sharded(1, 2);
    let node = &cluster.nodes[0];
    assert_eq!(node.say("SET b 1"), "OK");
    assert_eq!(node.say("MSETNX a 2 b 2"), "0");
    assert_eq!(node.say("CONFIG SET maxmemory 1"), "OK");
    until("a full store", || node.say("MSETNX a 2 b 2").starts_with("OOM"));
    assert!(node.say("LMPOP 2 a c LEFT").starts_with("Null"));
    assert_eq!(node.say("CONFIG SET min-replicas-to-write 1"), "OK");
    until("too few replicas", || node.say("LMPOP 2 a c LEFT").starts_with("NOREPLICAS"));
    assert_eq!(node.say("SUNION a c"), "");
}

/// Sends a request, and returns when the node has `blocked` waiting clients.
fn block(node: &Node, line: &str, blocked: u64) -> Client {
    let mut client = node.client().unwrap();
    client.send(&words(line)).unwrap();
    client.flush().unwrap();
    until("the client blocks", || node.number("blocked_clients") == blocked);
    client
}

#[test]
fn blocking_commands_wake_at_a_node_without_replicas() {
    let cluster = with_a_bystander();
    let (owner, bystander) = (&cluster.nodes[0], &cluster.nodes[1]);
    for key in ["c", "d"] {
        assert_eq!(owner.say(&format!("XGROUP CREATE {key} g 0 MKSTREAM")), "OK");
    }
    for (request, write, expected) in [
        ("BRPOP a b 0", "LPUSH a x", "a x"),
        ("BLMPOP 0 2 a b LEFT COUNT 5", "RPUSH b x y", "b x y"),
        ("BZPOPMIN a b 0", "ZADD b 1 x", "b x 1"),
        ("XREADGROUP GROUP g me BLOCK 0 STREAMS c d > >", "XADD d 1 f v", "d 1-0 f v"),
        ("XREAD BLOCK 0 STREAMS c d $ $", "XADD d 2 f w", "d 2-0 f w"),
        ("BLMOVE a b LEFT LEFT 0", "LPUSH a z", "z"),
    ] {
        let mut client = block(bystander, request, 1);
        owner.say(write);
        assert_eq!(flat(&client.receive().unwrap()), expected, "{request}");
    }
    assert_eq!(bystander.say("BLPOP a b 0"), "b z");
    assert!(bystander.say("BLPOP a b 0.01").starts_with("Null"));
    assert!(bystander.say("BLPOP a c 0").starts_with("WRONGTYPE"));
}

#[test]
fn racing_pushes_to_two_shards_are_each_popped_once() {
    const JOBS: usize = 40;
    let cluster = with_a_bystander();
    let pop = |mut client: Client| {
        Vec::from_iter((0..JOBS / 2).map(|_| flat(&client.request(&words("BRPOP a b 0")).unwrap())))
    };
    let popped = std::thread::scope(|scope| {
        let clients = [0, 0, 1, 1].map(|at: usize| cluster.nodes[at].client().unwrap());
        let workers = clients.map(|client| scope.spawn(move || pop(client)));
        for (node, key) in cluster.nodes.iter().zip(["a", "b"]) {
            let mut client = node.client().unwrap();
            scope.spawn(move || {
                for job in 0..JOBS {
                    let reply = client.request(&words(&format!("LPUSH {key} {job}"))).unwrap();
                    assert!(!reply.is_error(), "{reply:?}");
                }
            });
        }
        BTreeSet::from_iter(workers.into_iter().flat_map(|worker| worker.join().unwrap()))
    });
    let pushed = (0..JOBS).flat_map(|job| [format!("a {job}"), format!("b {job}")]);
    assert_eq!(popped, BTreeSet::from_iter(pushed));
}

#[test]
fn blocked_clients_survive_a_split_between_their_keys() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut popper = block(node, "BRPOP a b 0", 1);
    let mut mover = block(node, "BRPOPLPUSH c b 0", 2);
    node.expect(&["split", "--shards", "4"], 0, &[]);
    assert_eq!(node.say("LPUSH c job"), "1");
    assert_eq!(flat(&mover.receive().unwrap()), "job");
    assert_eq!(flat(&popper.receive().unwrap()), "b job");
    until("the queues are empty", || node.number("total_blocking_keys") == 0);
}
