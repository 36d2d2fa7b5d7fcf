//! Shards split and their replicas move, and clients see what they would of one shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use resp::client::Client;
use resp::{Protocol, Reply};
use serde_json::Value;
use talus::clock::wall_clock_ms;
use talus::commands::{Command, Group, by_id, find, names};

use crate::load::{Counting, Load, assert_found};
use crate::processes::{Cluster, Node, flat};
use crate::requests::{Times, keys, requests};

/// A key in each quarter of the slots, in their order.
pub const QUARTERS: [&str; 4] = ["b", "c", "d", "a"];

fn shards(node: &Node) -> Vec<Value> {
    node.get("/v1/shards")["shards"].as_array().unwrap().clone()
}

fn replicas_at(node: &Node, id: u64) -> usize {
    let has = |shard: &&Value| shard["voters"].as_array().unwrap().contains(&id.into());
    shards(node).iter().filter(has).count()
}

/// Those that are on its disk.
pub fn replicas_in(node: &Node) -> usize {
    let files = std::fs::read_dir(node.dir().join("life-1")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with("shard-") && name.contains('.')).count()
}

/// Until all vote in the system shard. [`Cluster::voters`] counts those of the weakest shard.
pub fn await_votes(cluster: &Cluster) {
    let votes = |member: &&Value| member["role"] == "voter" || member["role"] == "leader";
    let voters = |status: Value| status["members"].as_array().unwrap().iter().filter(votes).count();
    cluster.wait_for("votes", |it| voters(it.nodes[0].get("/v1/cluster")) == it.nodes.len());
    cluster.wait_for("one voter set", |it| it.nodes[0].info("raft_voters_changing") == "0");
    cluster.await_convergence();
}

/// Until there are so many shards, and nothing is left to do.
pub fn await_steady(cluster: &Cluster, count: usize) {
    let is_steady = |view: Value| {
        view["is_steady"] == true && view["shards"].as_array().unwrap().len() == count
    };
    cluster.wait_for("steady shards", |it| is_steady(it.nodes[0].get("/v1/shards")));
}

/// Four shards, all at the first node: the second has to ask it for everything.
pub fn with_a_bystander() -> Cluster {
    let mut cluster = Cluster::start_with(1, &["--shards", "4", "--set", "shards.voters=1"]);
    await_steady(&cluster, 4);
    cluster.join(&["--set", "shards.voters=1"]);
    await_votes(&cluster);
    // It may vote before its first probe is answered, and until then stands in for all leaders.
    cluster.wait_for("it to know the leaders", |it| {
        it.nodes[1].say("CLUSTER INFO").contains("cluster_slots_ok:16384")
    });
    cluster.wait_for("it to see the shards", |it| {
        shards(&it.nodes[1]).iter().filter(|shard| !shard["keys"].is_null()).count() == 4
    });
    assert_eq!(replicas_in(&cluster.nodes[1]), 0);
    cluster
}

fn say(client: &mut Client, line: &str) -> String {
    flat(&client.request(&Vec::from_iter(line.split(' '))).unwrap())
}

/// Lines of a request, an arrow, and how its reply begins.
#[track_caller]
pub fn play(client: &mut Client, script: &str) {
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (request, expected) = line.split_once(" → ").unwrap();
        let reply = say(client, request);
        assert!(reply.starts_with(expected), "{line}, but: {reply}");
    }
}

/// Rounds of random requests whose replies depend on no clock and no chance.
fn rounds() -> BoxedStrategy<Vec<Vec<Bytes>>> {
    const GROUPS: [Group; 7] = [
        Group::String,
        Group::Bitmap,
        Group::Hash,
        Group::List,
        Group::Set,
        Group::SortedSet,
        Group::Geo,
    ];
    const GENERIC: [&str; 7] = ["del", "exists", "rename", "copy", "expire", "persist", "type"];
    let is_drawn = |row: &&Command| {
        let varies = ["rand", "spop", "scan", "ttl", "time"].iter().any(|it| row.name.contains(it));
        let is_of_keys = GROUPS.contains(&row.group) || GENERIC.contains(&row.name);
        is_of_keys && !varies && !row.is_internal() && !row.docs.syntax.contains("FIELDS")
    };
    let times = Times { now: wall_clock_ms() as i64, lives: 1_000_000..9_000_000_000 };
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id)).filter(is_drawn);
    let is_plain = |request: &Vec<Bytes>| {
        // With a small number these are deadlines that pass during the test.
        let may_expire = ["ex", "px"].iter().any(|it| {
            request
                .iter()
                .any(|word| word.to_ascii_lowercase().windows(2).any(|w| w == it.as_bytes()))
        });
        let is_soon = may_expire && request.iter().any(|word| is_small_number(word));
        !is_soon && find(request).is_ok_and(|row| row.wait_of(request).is_none())
    };
    vec(requests(rows, &times).prop_filter("it waits or expires", is_plain), 20).boxed()
}

fn is_small_number(word: &[u8]) -> bool {
    resp::number::parse_u64(word).is_some_and(|number| number < 1_000_000)
}

/// So many sets of keys, each in a slot of its own.
const TAGS: usize = 32;

fn tagged(tag: usize, key: &[u8]) -> Bytes {
    [format!("{{{tag}}}").as_bytes(), key].concat().into()
}

/// Sends the same rounds to a node and to one that never splits, for as long as `goes_on`. Returns how many.
fn compare(client: Client, model: &Node, goes_on: impl Fn() -> bool) -> usize {
    let (rounds, mut chance) = (rounds(), TestRunner::deterministic());
    let mut clients = [client, model.client().unwrap()];
    let mut play = |tag: usize| {
        let mut round = rounds.new_tree(&mut chance).unwrap().current();
        for request in &mut round {
            let keys =
                Vec::from_iter(find(request).unwrap().keys_of(request).map(|(key, _)| key.clone()));
            let words = request.iter_mut().skip(1).filter(|word| keys.contains(word));
            words.for_each(|key| *key = tagged(tag, key));
        }
        let [found, expected] = clients.each_mut().map(|it| send(it, &round, tag));
        assert_eq!(found.len(), expected.len(), "{round:?}");
        for (request, (found, expected)) in round.iter().zip(found.iter().zip(&expected)) {
            if !is_too_much_from_afar(request, found) {
                assert_eq!(in_order(request, found), in_order(request, expected), "{request:?}");
            }
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
    };
    (0..TAGS).cycle().take_while(|_| goes_on()).map(&mut play).count()
}

/// The replies to a round, which for some tags is a transaction, or a script for each request.
fn send(client: &mut Client, round: &[Vec<Bytes>], tag: usize) -> Vec<Reply> {
    const CALL: &str = "return redis.pcall(unpack(ARGV))";
    match tag % 4 {
        0 => {
            let requests = [&[vec!["MULTI".into()]], round, &[vec!["EXEC".into()]]].concat();
            match client.pipeline(&requests).unwrap().pop().unwrap() {
                Reply::Array(replies) => replies,
                refusal => vec![refusal],
            }
        }
        1 => {
            let head = ["EVAL".into(), CALL.into(), "1".into(), tagged(tag, b"")];
            client
                .pipeline(&Vec::from_iter(round.iter().map(|it| [&head, &it[..]].concat())))
                .unwrap()
        }
        _ => client.pipeline(round).unwrap(),
    }
}

/// A read at another node may be only as much work as a write. LCS of two strings that have grown long is more.
fn is_too_much_from_afar(request: &[Bytes], reply: &Reply) -> bool {
    let is_refused =
        matches!(reply, Reply::Error(why) if why.to_string().contains("has the shard"));
    is_refused && find(request).unwrap().name == "lcs"
}

/// Each cluster has its own order of the elements of a large hash or set.
fn in_order(request: &[Bytes], reply: &Reply) -> Vec<String> {
    let has_no_order = matches!(find(request).unwrap().group, Group::Hash | Group::Set);
    let mut parts = match reply {
        Reply::Array(parts) if has_no_order => parts.iter().map(flat).collect(),
        reply => vec![format!("{reply:?}")],
    };
    parts.sort();
    parts
}

fn digests(node: &Node) -> Vec<Reply> {
    let keys = (0..TAGS).flat_map(|tag| keys().into_iter().map(move |key| tagged(tag, &key)));
    let requests = Vec::from_iter(keys.map(|key| vec!["DEBUG".into(), "DIGEST-VALUE".into(), key]));
    let mut client = node.client().unwrap();
    requests.chunks(50).flat_map(|some| client.pipeline(some).unwrap()).collect()
}

/// Small and large values of several types, which no load touches.
fn write_still_keys(node: &Node) {
    let mut client = node.client().unwrap();
    let commands = ["HSET", "ZADD", "RPUSH", "SADD", "PFADD", "XADD", "SETRANGE"];
    for (n, command) in commands.into_iter().cycle().take(140).enumerate() {
        let pairs = (0..[2, 600][n % 2]).map(|it| format!("{it} element{it}"));
        let pairs = Vec::from_iter(pairs).join(" ");
        let rest = match command {
            "XADD" => format!("1-1 {pairs}"),
            "SETRANGE" => format!("{} end", 10 * pairs.len()),
            _ => pairs,
        };
        let reply = say(&mut client, &format!("{command} still:{n} {rest}"));
        assert!(reply.starts_with(|it: char| it.is_ascii_digit()), "{reply}");
    }
}

/// Those that are found, with the digests of their values, by ranges of 1024 slots.
fn still_digests(node: &Node) -> BTreeMap<u16, Vec<String>> {
    let mut ranges = BTreeMap::<_, Vec<_>>::new();
    for key in node.say("KEYS still:*").split(' ') {
        let digest = node.say(&format!("DEBUG DIGEST-VALUE {key}"));
        assert_eq!(digest.len(), 40, "{key}: {digest}");
        let range = ranges.entry(storage::slot_of(key.as_bytes()) / 1024).or_default();
        range.push(format!("{key} {digest}"));
    }
    ranges.values_mut().for_each(|keys| keys.sort());
    ranges
}

/// What no random request does, for as long as `goes_on`: one client waits for what another adds behind a WATCH.
fn wait_watch_and_expire(clients: [Client; 2], name: &str, goes_on: impl Fn() -> bool) {
    let [mut waiter, mut writer] = clients;
    [&mut waiter, &mut writer].into_iter().for_each(|it| play(it, "SELECT 1 → OK"));
    for key in (0..).take_while(|_| goes_on()).map(|round| format!("{{{name}{round}}}")) {
        waiter.send(&["BLPOP", &format!("{key}list"), "0"]).and_then(|()| waiter.flush()).unwrap();
        let added = format!(
            "XGROUP CREATE {key} all 0 MKSTREAM → OK \n WATCH {key} → OK \n MULTI → OK
            XADD {key} 1-1 f v → QUEUED \n RPUSH {key}list x → QUEUED \n EXEC → 1-1 1"
        );
        play(&mut writer, &added);
        assert_eq!(flat(&waiter.receive().unwrap()), format!("{key}list x"));
        let taken = format!("XREADGROUP GROUP all me STREAMS {key} > → {key} 1-1 f v");
        play(&mut waiter, &format!("{taken} \n XACK {key} all 1-1 → 1 \n PEXPIRE {key} 20 → 1"));
        std::thread::sleep(std::time::Duration::from_millis(100));
        play(&mut writer, &format!("EXISTS {key} {key}list → 0"));
    }
}

fn grow_and_shrink(cluster: &mut Cluster) {
    cluster.nodes[0].expect(&["split", "--shards", "16"], 0, &["15360-16383"]);
    (0..3).for_each(|_| cluster.join(&[]));
    await_votes(cluster);
    let (first, new) = (&cluster.nodes[0], [3, 4, 5].map(|at| cluster.id(at)));
    first.expect(&["balance"], 0, &["a replica moves from node 1 to"]);
    std::thread::scope(|scope| {
        let balancing = scope.spawn(|| first.expect(&["balance", "--start"], 0, &[]));
        let at_new = [3, 4].map(|at| cluster.nodes[at].client().unwrap());
        wait_watch_and_expire(at_new, "new", || !balancing.is_finished());
    });
    for (at, node) in cluster.nodes.iter().enumerate() {
        let share = replicas_at(first, cluster.id(at));
        assert!((6..=10).contains(&share), "a node has {share} of 48 replicas");
        cluster.wait_for("what has left to be deleted", |_| replicas_in(node) == share);
    }
    for id in new.map(|id| id.to_string()) {
        cluster.wait_for("a removal", |_| first.cli(&["remove", &id]).0 == 0);
    }
    cluster.nodes.truncate(3);
    await_steady(cluster, 16);
}

#[test]
fn three_nodes_grow_to_six_with_sixteen_shards_and_shrink_and_no_request_fails() {
    let (mut cluster, model) = (Cluster::start(3), Cluster::start(1));
    [&cluster, &model].into_iter().for_each(|it| write_still_keys(&it.nodes[0]));
    let before = still_digests(&cluster.nodes[0]);
    assert_eq!(before.len(), 16, "each shard is to have some");
    let (addresses, pause) = (cluster.addresses(), std::time::Duration::from_millis(20));
    let (load, counting) =
        (Load::paced(&addresses, "w", pause), Counting::start(&addresses[2..], "count"));
    let asked = cluster.nodes[1].client().unwrap();
    let at_old = [0, 2].map(|at| cluster.nodes[at].client().unwrap());
    let rounds = std::thread::scope(|scope| {
        let changing = std::sync::Arc::new(scope.spawn(|| grow_and_shrink(&mut cluster)));
        let goes_on = move || !changing.is_finished();
        let too = goes_on.clone();
        scope.spawn(|| wait_watch_and_expire(at_old, "old", too));
        compare(asked, &model.nodes[0], goes_on)
    });
    let (tallies, counted, node) = (load.stop(), counting.stop(), &cluster.nodes[0]);
    assert!(rounds > TAGS, "only {rounds} rounds");
    assert!(tallies.iter().all(|it| it.uncertain == 0 && it.refused.is_empty()));
    assert_found(&addresses[0], &tallies);
    assert_eq!(node.say("GET count"), counted.to_string());
    assert!(digests(node) == digests(&model.nodes[0]), "the data differ");
    assert_eq!(still_digests(node), before);
    let written: usize = tallies.iter().map(|it| it.acknowledged.len()).sum();
    let size = |node: &Node| node.say("DBSIZE").parse::<usize>().unwrap();
    assert_eq!(size(node), size(&model.nodes[0]) + written + 1);
    cluster.assert_equal_digests();
}

#[test]
fn splits_and_moves_are_finished_by_nodes_that_were_all_killed_meanwhile() {
    let mut cluster = Cluster::start(4);
    let pause = std::time::Duration::from_millis(10);
    let load = Load::paced(&cluster.addresses(), "w", pause);
    let crash = |cluster: &mut Cluster| {
        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.nodes.iter_mut().for_each(Node::restart);
        cluster.await_leader();
    };
    cluster.nodes[0].expect(&["split", "--shards", "6", "--no-wait"], 0, &[]);
    for count in [1, 3] {
        cluster.wait_for("a split", |it| replicas_in(&it.nodes[1]) >= count);
        crash(&mut cluster);
    }
    await_steady(&cluster, 6);
    cluster.join(&[]);
    await_votes(&cluster);
    cluster.nodes[0].expect(&["balance", "--start", "--no-wait"], 0, &[]);
    cluster.wait_for("a move", |it| replicas_in(&it.nodes[4]) >= 1);
    crash(&mut cluster);
    await_steady(&cluster, 6);
    assert!(replicas_at(&cluster.nodes[0], cluster.id(4)) >= 3);
    assert_found(&cluster.nodes[4].address(), &load.stop());
    cluster.assert_equal_digests();
}

#[test]
fn leaders_spread_and_shards_that_rest_outlive_theirs() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].expect(&["split", "--shards", "6"], 0, &[]);
    let led = |node: &Node, id: u64| shards(node).iter().filter(|it| it["leader"] == id).count();
    let ids = [0, 1, 2].map(|at| cluster.id(at));
    cluster.wait_for("leaders to spread", |it| ids.map(|id| led(&it.nodes[0], id)) == [2; 3]);
    assert_eq!(cluster.nodes[0].say("MSET a 1 b 2 c 3 d 4"), "OK");
    cluster.wait_for("rest", |it| it.nodes.iter().all(|it| it.number("shards_resting") == 6));
    cluster.nodes[0].kill();
    let node = &cluster.nodes[1];
    cluster.wait_for("leaders, unasked", |_| led(node, ids[1]) + led(node, ids[2]) == 6);
    assert_eq!(node.say("MGET a b c d"), "1 2 3 4");
}

#[test]
fn deadlines_watches_sessions_scripts_and_users_outlast_a_split() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let [mut calm, mut disturbed, mut client] = [(); 3].map(|()| node.client().unwrap());
    play(&mut calm, "WATCH a → OK");
    play(&mut disturbed, "WATCH d → OK");
    let sha = node.say("SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    assert_eq!(node.say("ACL SETUSER ann on nopass ~a +@all"), "OK");
    play(&mut client, "SET d 1 EX 5000 → OK");
    let session = say(&mut client, "CLIENT SESSION NEW");
    play(&mut client, "CLIENT SEQ 1 → OK \n INCR {a}n → 1");

    node.expect(&["split", "--shards", "4"], 0, &[]);
    play(&mut calm, "MULTI → OK \n SET a 1 → QUEUED \n EXEC → OK");
    play(&mut disturbed, "MULTI → OK \n SET d 2 → QUEUED \n EXEC → Null");
    assert!(matches!(node.ask(&["TTL", "d"]), Reply::Integer(4000..=5000)));
    assert_eq!(node.say(&format!("EVALSHA {sha} 1 c")), "1");
    let mut again = node.client().unwrap();
    say(&mut again, &format!("CLIENT SESSION {session}"));
    play(&mut again, "CLIENT SEQ 1 → OK \n INCR {a}n → 1 \n CLIENT SEQ 2 → OK \n INCR {a}n → 2");
    play(&mut node.client().unwrap(), "AUTH ann x → OK \n INCR a → 2 \n INCR b → NOPERM");
    assert_eq!(node.say("PEXPIRE d 1"), "1");
    cluster.wait_for("a sweep", |_| node.say("DBSIZE") == "3");
}

#[test]
fn any_node_answers_over_all_shards() {
    let cluster = with_a_bystander();
    for node in &cluster.nodes {
        let mut client = node.client().unwrap();
        let script = "
            MSET a 1 b 2 c 3 d 4 {a}2 5 → OK
            MGET d nothing a b {a}2 → 4 Null 1 2 5
            EXISTS a b nothing a → 3
            TOUCH c d → 2
            DBSIZE → 5
            KEYS ? → b c d a
            SLOTSINFO → 3300 1 7365 1 11298 1 15495 2
            SLOTSSCAN 7365 0 → 0 c
            SLOTSMGRTONE host 6379 1000 c → ERR Pika's 'slotsmgrtone' is not supported
            RENAME a {a}3 → OK
            RENAMENX b {a}3 → 0
            MSETNX x 1 b 1 → 0
            SUNION {a}4 b → WRONGTYPE
            XREAD BLOCK 1 STREAMS {a}s {b}s $ $ → Null
            EVAL redis.call('set',KEYS[1],9);return(redis.call('get','d')) 1 b → 4
            EVAL_RO return(redis.call('get','d')) 1 b → 4
            MULTI → OK
            INCR b → QUEUED
            INCR d → QUEUED
            EXEC → 10 5
            MGET b d → 10 5
            SWAPDB 0 1 → ERR 'swapdb' is not possible in a cluster with shards
            DEL b nothing {a}2 → 2
            UNLINK c {a}3 → 2
            RANDOMKEY → d
            SELECT 1 → OK
            MSET a 1 b 2 → OK
            FLUSHDB → OK
            DBSIZE → 0
            SELECT 0 → OK
            DBSIZE → 1
            FLUSHALL → OK
            DBSIZE → 0";
        play(&mut client, script);
    }
}

#[test]
fn info_and_cluster_tell_of_all_shards_and_a_rewrite_shortens_their_logs() {
    let cluster = with_a_bystander();
    let [holder, bystander] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(bystander.say("MSET a 1 {a}2 2 b 3 c 4"), "OK");
    for node in &cluster.nodes {
        assert!(node.info("db0").starts_with("keys=4,"));
        assert!(node.info("shard12288").starts_with("slots=12288-16383,leader=1,voters=1,keys=2,"));
        let ranges = "slots 0 4095 4096 8191 8192 12287 12288 16383 nodes";
        assert!(node.say("CLUSTER SHARDS").contains(ranges));
        let spare = format!(" 127.0.0.1 {} ", bystander.port);
        cluster.wait_for("all nodes to be named", |_| node.say("CLUSTER SLOTS").contains(&spare));
    }
    let script = "
        CLUSTER SLOT-STATS SLOTSRANGE 3299 3300 → 3299 key-count 0 3300 key-count 1
        CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 2 → 15495 key-count 2 3300 key-count 1
        CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 1 ASC → 0 key-count 0
        CLUSTER SLOT-STATS SLOTSRANGE 2 1 → ERR Invalid or out of range slot";
    play(&mut holder.client().unwrap(), script);
    assert_eq!(bystander.say("CLUSTER SLOT-STATS ORDERBY KEY-COUNT"), "", "it leads no slot");

    let index = |name| holder.metric(&format!("talus_shard_{name}_index{{shard=\"0\"}}")).unwrap();
    let applied = index("applied");
    holder.say("BGREWRITEAOF");
    cluster.wait_for("a shorter log", |_| index("purged") >= applied);
}

#[test]
fn a_pipeline_takes_effect_in_its_order_over_all_shards_if_that_is_set() {
    let cluster = Cluster::start_with(1, &["--shards", "4"]);
    await_steady(&cluster, 4);
    let [mut writer, mut subscriber] = [(); 2].map(|()| cluster.nodes[0].client().unwrap());
    play(&mut writer, "CONFIG SET shards.keep_order yes → OK");
    play(&mut subscriber, "SUBSCRIBE order → subscribe");
    let keys = QUARTERS.repeat(10);
    let tell = |key| vec!["EVAL", "redis.call('publish', 'order', KEYS[1])", "1", key];
    writer.pipeline(&Vec::from_iter(keys.iter().copied().map(tell))).unwrap();
    for key in keys {
        assert_eq!(flat(&subscriber.receive().unwrap()), format!("message order {key}"));
    }
}

#[test]
fn a_long_script_that_reads_is_not_told_that_a_key_of_another_shard_is_absent() {
    let cluster = Cluster::start_with(1, &["--shards", "2"]);
    await_steady(&cluster, 2);
    let script = "for i = 1, 300000 do end return redis.call('get', 'a')";
    assert_eq!(cluster.nodes[0].say("SET a there"), "OK");
    assert_eq!(flat(&cluster.nodes[0].ask(&["EVAL_RO", script, "1", "b"])), "there");
}

#[test]
fn a_scan_meets_each_key_once_while_shards_split() {
    let cluster = Cluster::start(1);
    let (node, mut found, mut cursor) = (&cluster.nodes[0], Vec::new(), "0".to_owned());
    let pairs: String = (0..500).map(|key| format!(" {key} x")).collect();
    assert_eq!(node.say(&format!("MSET{pairs}")), "OK");
    for count in 2.. {
        let reply = node.say(&format!("SCAN {cursor} COUNT 100"));
        let mut words = reply.split_whitespace();
        cursor = words.next().unwrap().to_owned();
        found.extend(words.map(|key| key.parse::<usize>().unwrap()));
        if cursor == "0" {
            break;
        }
        node.expect(&["split", "--shards", &count.min(5).to_string()], 0, &[]);
    }
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter(0..500));
}

#[test]
fn a_node_without_replicas_wakes_invalidates_and_notifies() {
    let cluster = with_a_bystander();
    let [holder, bystander] = &cluster.nodes[..] else { unreachable!() };
    for (request, write, answer) in [
        ("BLPOP a 0", "RPUSH a x", "a x"),
        ("XREAD BLOCK 0 STREAMS b $", "XADD b 1-1 f v", "b 1-1 f v"),
    ] {
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| bystander.say(request));
            cluster.wait_for("a waiter", |_| bystander.number("blocked_clients") == 1);
            holder.say(write);
            assert_eq!(waiter.join().unwrap(), answer);
        });
    }

    let mut cache = bystander.client().unwrap();
    cache.hello(Protocol::Resp3).unwrap();
    play(&mut cache, "CLIENT TRACKING ON → OK \n GET c → Null");
    holder.say("SET c 1");
    let invalidation =
        Reply::Push(vec![Reply::bulk("invalidate"), Reply::Array(vec![Reply::bulk("c")])]);
    assert_eq!(cache.receive().unwrap(), invalidation);

    let mut subscriber = bystander.client().unwrap();
    play(&mut subscriber, "SUBSCRIBE news → subscribe");
    for publish in ["PUBLISH news 1", "EVAL redis.call('publish','news',1) 1 d"] {
        holder.say(publish);
        assert_eq!(flat(&subscriber.receive().unwrap()), "message news 1");
    }
}

#[test]
fn users_functions_scripts_and_limits_are_those_of_all_shards() {
    let cluster = with_a_bystander();
    let [holder, bystander] = &cluster.nodes[..] else { unreachable!() };
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    assert_eq!(flat(&bystander.ask(&["FUNCTION", "LOAD", library])), "l");
    let sha = bystander.say("SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    assert_eq!(bystander.say("ACL SETUSER ann on nopass ~* +@all"), "OK");
    let mut ann = holder.client().unwrap();
    play(&mut ann, "AUTH ann x → OK");
    for key in QUARTERS {
        play(&mut ann, &format!("FCALL f 1 {key} → 7 \n EVALSHA {sha} 1 {key} → 1"));
    }
    let script = "ACL SETUSER ann -incr → OK \n FUNCTION DELETE l → OK \n SCRIPT FLUSH → OK";
    play(&mut bystander.client().unwrap(), script);
    for key in QUARTERS {
        let gone =
            format!("FCALL f 1 {key} → ERR Function not \n EVALSHA {sha} 1 {key} → NOSCRIPT");
        play(&mut ann, &format!("{gone} \n INCR {key} → NOPERM \n DECR {key} → 0"));
    }
}

#[test]
fn a_client_of_redis_cluster_is_sent_to_the_leader_of_each_shard() {
    let cluster = Cluster::start_with(3, &["--set", "server.routing=redirect"]);
    let node = &cluster.nodes[0];
    node.expect(&["split", "--shards", "3"], 0, &[]);
    let masters = |node: &Node| node.say("CLUSTER NODES").matches("master - ").count();
    let is_spread = |node: &Node| {
        let moved = QUARTERS.map(|key| node.say(&format!("SET {key} 1")).starts_with("MOVED"));
        masters(node) == 3 && moved.contains(&true) && moved.contains(&false)
    };
    cluster.wait_for("leaders to spread", |it| it.nodes.iter().all(is_spread));
    let Reply::Array(ranges) = node.ask(&["CLUSTER", "SLOTS"]) else { panic!("no ranges") };
    assert!(ranges.len() == 3 && flat(&ranges[1]).starts_with("5461 10921 127.0.0.1"));
}

#[test]
fn a_client_of_redis_cluster_follows_a_shard_that_moves() {
    let args = ["--shards=2", "--set=shards.voters=1", "--set=server.routing=redirect"];
    let mut cluster = Cluster::start_with(1, &args);
    await_steady(&cluster, 2);
    cluster.join(&args);
    await_votes(&cluster);
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let sends_on =
        |from: &Node, to: &Node| from.say("GET b") == format!("MOVED 3300 {}", to.address());
    assert_eq!(old.say("SET b 1"), "OK");
    cluster.wait_for("the way there", |_| sends_on(new, old));
    let moved = ["move", "0", "--from", "1", "--to", &cluster.id(1).to_string()];
    cluster.wait_for("the way back", |_| old.cli(&moved).0 == 0 && sends_on(old, new));
    assert_eq!(new.say("GET b"), "1");
}

#[test]
fn a_large_shard_splits_and_new_nodes_are_used_if_the_settings_say_so() {
    let settings = ["shards.split_bytes=4mb", "shards.balance=true", "shards.voters=1"];
    let args = Vec::from_iter(settings.into_iter().flat_map(|it| ["--set", it]));
    let mut cluster = Cluster::start_with(1, &args);
    let mut client = cluster.nodes[0].client().unwrap();
    for key in 0..60 {
        let value = Vec::from_iter((0..100_000).map(|_| rand::random::<u8>()));
        client.request(&[b"SET", key.to_string().as_bytes(), &value]).unwrap();
    }
    cluster.join(&args);
    cluster.wait_for("a move", |it| {
        replicas_at(&it.nodes[0], it.id(1)) > 0 && replicas_in(&it.nodes[1]) > 0
    });
    assert_eq!(cluster.nodes[1].say("DBSIZE"), "60");
}

#[test]
fn what_cannot_be_done_with_shards_is_refused() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.expect(&["balance", "--start"], 3, &["split it first"]);
    assert_eq!(node.say("TALUS BACKLOG 1000000"), "OK");
    node.expect(&["split", "--at", "7"], 3, &["backlog"]);
    assert_eq!(node.say("TALUS BACKLOG 0"), "OK");
    node.expect(&["split", "--at", "16384"], 3, &["between 1 and 16383"]);
    node.expect(&["split", "--at", "7"], 0, &["0-6", "7-16383"]);
    node.expect(&["split", "--shards", "1"], 3, &["do not merge"]);
    assert!(node.say("PSYNC ? -1").contains("with shards"));
}
