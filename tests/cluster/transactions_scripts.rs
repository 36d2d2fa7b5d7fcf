//! Scripts and functions across shards, reads of locked keys, and the metrics of both.

use std::thread;

use resp::client::Client;
use resp::{Protocol, Reply};

use super::shards::{await_steady, play, with_a_bystander};
use crate::processes::{Cluster, Node, flat, until, url_at};

// The keys b, c, d and a are in four different shards.
const TRANSFER: &str = "redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])";
const SUM: &str = "return redis.call('GET', 'a') + redis.call('GET', 'b')";

fn configure(node: &Node, setting: &str, value: &str) {
    assert_eq!(node.ask(&["CONFIG", "SET", setting, value]), Reply::OK);
}

fn without_timeouts(cluster: Cluster) -> Cluster {
    for node in &cluster.nodes {
        configure(node, "shards.transaction_timeout_ms", "600000");
        configure(node, "shards.lock_wait_ms", "600000");
    }
    cluster
}

fn four_shards() -> Cluster {
    let cluster = Cluster::start_with(1, &["--shards", "4"]);
    await_steady(&cluster, 4);
    without_timeouts(cluster)
}

fn ask(client: &mut Client, request: &[&str]) -> String {
    flat(&client.request(request).unwrap())
}

fn eval(client: &mut Client, script: &str, keys: &[&str]) -> String {
    let count = keys.len().to_string();
    ask(client, &[&["EVAL", script, count.as_str()][..], keys].concat())
}

#[track_caller]
fn assert_has(reply: String, part: &str) {
    assert!(reply.contains(part), "expected {part:?} in {reply:?}");
}

/// Sends requests on a new connection, without waiting for their replies.
fn start(node: &Node, requests: &[&[&str]]) -> Client {
    let mut client = node.client().unwrap();
    for &request in requests {
        client.send(request).unwrap();
    }
    client.flush().unwrap();
    client
}

/// Starts a transfer from a to b that keeps its locks until the key `go` exists. It relies on listings not being isolated.
fn hold_locks(node: &Node) -> Client {
    configure(node, "shards.transaction_calls_max", "1000000");
    let script = format!("while #redis.call('KEYS', 'go') == 0 do end {TRANSFER}");
    let client = start(node, &[&["EVAL", &script, "2", "a", "b"]]);
    until("the locks", || node.metric("talus_locked_keys") == Some(2.0));
    client
}

#[test]
fn scripts_and_functions_use_any_keys_with_or_without_local_replicas() {
    let cluster = without_timeouts(with_a_bystander());
    for node in &cluster.nodes {
        let client = &mut node.client().unwrap();
        play(client, "FLUSHALL → OK\nSCRIPT FLUSH → OK\nFUNCTION FLUSH → OK");
        check_forms(client);
        check_calls(client);
        check_client_libraries(client);
        assert_eq!(node.number("cross_shard_mismatches"), 0);
    }
}

#[test]
fn evalsha_finds_a_script_that_eval_cached_in_another_shard() {
    const APPEND: &str = "return redis.call('APPEND', KEYS[1], 'x')";
    const GET: &str = "return redis.call('GET', KEYS[1])";
    let cluster = without_timeouts(with_a_bystander());
    for (node, other) in cluster.nodes.iter().zip(cluster.nodes.iter().rev()) {
        let client = &mut node.client().unwrap();
        let [append, get] = [APPEND, GET].map(|it| ask(client, &["SCRIPT", "LOAD", it]));
        play(client, "FLUSHALL → OK\nSCRIPT FLUSH → OK");

        let pipeline: [Vec<&str>; 6] = [
            vec!["EVAL", APPEND, "1", "a"],
            vec!["EVALSHA", &append, "1", "b"],
            vec!["APPEND", "b", "y"],
            vec!["EVALSHA", &append, "1", "b"],
            vec!["EVALSHA", &append, "2", "c", "a"],
            vec!["GET", "b"],
        ];
        assert_eq!(flat(&Reply::Array(client.pipeline(&pipeline).unwrap())), "1 1 2 3 1 xyx");
        play(client, "MULTI → OK\nAPPEND d y → QUEUED");
        play(client, &format!("EVALSHA {append} 1 d → QUEUED\nEXEC → 1 2"));

        // Each shard now has its own copy.
        let commits = node.number("cross_shard_commits");
        play(client, &format!("EVALSHA {append} 1 d → 3"));
        assert_eq!(node.number("cross_shard_commits"), commits);

        assert_eq!(flat(&other.ask(&["EVAL", GET, "1", "a"])), "x");
        play(client, &format!("EVALSHA_RO {get} 1 b → xyx\nSCRIPT FLUSH → OK"));
        play(client, &format!("EVALSHA_RO {get} 1 b → NOSCRIPT\nEVALSHA {append} 1 d → NOSCRIPT"));

        play(client, "MULTI → OK");
        assert_eq!(eval(client, APPEND, &["a"]), "QUEUED");
        play(client, &format!("EVALSHA {append} 1 b → QUEUED\nEXEC → 2 4"));
    }
}

fn check_forms(client: &mut Client) {
    let digest = ask(client, &["EVAL", "return redis.sha1hex(ARGV[1])", "0", TRANSFER]);
    let by_digest = ["EVALSHA", &digest, "2", "a", "b"];
    assert_has(ask(client, &by_digest), "NOSCRIPT");
    assert_eq!(eval(client, TRANSFER, &["a", "b"]), "1");
    assert_eq!(ask(client, &by_digest), "2");
    assert_eq!(eval(client, SUM, &[]), "0");
    assert_has(ask(client, &["EVAL_RO", TRANSFER, "2", "a", "b"]), "not allowed from read-only");
    assert_has(eval(client, "return (", &["a", "b"]), "Error compiling script");

    play(client, "FCALL f 2 a b → ERR Function not found");
    for (body, expected) in [(TRANSFER, "3"), (SUM, "0")] {
        let source =
            format!("#!lua name=l\nredis.register_function('f', function(KEYS) {body} end)");
        assert_eq!(ask(client, &["FUNCTION", "LOAD", "REPLACE", &source]), "l");
        assert_eq!(ask(client, &["FCALL", "f", "2", "a", "b"]), expected);
    }

    play(client, "MULTI → OK\nSET c 10 → QUEUED");
    assert_eq!(eval(client, TRANSFER, &["a", "c"]), "QUEUED");
    play(client, "GET a → QUEUED\nEXEC → OK 11 -4");
}

fn check_calls(client: &mut Client) {
    // The first call is rolled back in its shard, and repeated in the transaction.
    let undeclared = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', '{b}n')}";
    assert_eq!(eval(client, undeclared, &["{a}n"]), "1 1");
    let mixed = "redis.call('SELECT', 1) redis.call('SADD', 'a', 'z', 'x', 'y') redis.call('RENAME', 'a', 'b')
        return {redis.call('SORT', 'b', 'BY', 'nosort'), redis.call('PING'), #redis.call('TIME')[1]}";
    assert_eq!(eval(client, mixed, &["a", "b"]), "x y z PONG 10");
    let failing = "redis.call('SET', KEYS[1], 'kept') redis.call('LPUSH', KEYS[2], 'x')";
    assert_has(eval(client, failing, &["d", "b"]), "WRONGTYPE");
    play(client, "MGET d b {a}n → kept 3 1");
    assert_has(eval(client, "return redis.call('FLUSHALL')", &["a", "b"]), "in a script");
}

/// What Celery, redis-py's pipelines and cache libraries send.
fn check_client_libraries(client: &mut Client) {
    let popped = client.request(&["BRPOP", "{a}queue", "{b}queue", "0.01"]).unwrap();
    assert_eq!(popped, Reply::NullArray);
    let fill = "MULTI → OK\nSET cache:{a} 1 → QUEUED\nSET cache:{c} 1 → QUEUED\nEXEC → OK OK";
    let by_keys = "return redis.call('DEL', unpack(redis.call('KEYS', 'cache:*')))";
    let by_scan = "local cursor, count = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', 'cache:*')
            for _, key in ipairs(page[2]) do count = count + redis.call('DEL', key) end
            cursor = page[1]
        until cursor == '0'
        return count";
    for flush in [by_keys, by_scan] {
        play(client, fill);
        assert_eq!(eval(client, flush, &[]), "2");
        play(client, "EXISTS cache:{a} cache:{c} → 0");
    }
    assert_eq!(eval(client, "return redis.pcall('DBSIZE')", &[]), ask(client, &["DBSIZE"]));
}

#[test]
fn a_cross_shard_script_obeys_limits_and_permissions() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    let client = &mut node.client().unwrap();
    configure(node, "shards.transaction_calls_max", "5");
    let six = "for i = 1, 6 do pcall(redis.call, 'INCR', KEYS[1 + i % 2]) end return 1";
    assert_has(eval(client, six, &["a", "b"]), "shards.transaction_calls_max (5)");
    configure(node, "limits.request_steps_max", "10000000");
    let endless = "redis.call('INCR', KEYS[2]) while true do end";
    assert_has(eval(client, endless, &["a", "b"]), "limits.request_steps_max");
    play(client, "EXISTS a b → 0");

    for (count, refusal) in [(1, resp::ReplyError::Locked), (2, resp::ReplyError::SpansShards)] {
        let script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])";
        let text = refusal.to_string();
        assert_eq!(ask(client, &["EVAL", script, "1", "d", &text]), text);
        assert_eq!(node.say("GET d"), count.to_string());
    }

    play(client, "ACL SETUSER app on >secret ~a ~b +@all → OK\nAUTH app secret → OK");
    assert_eq!(eval(client, TRANSFER, &["a", "b"]), "1");
    let denied = ["EVAL_RO", "return redis.call('GET', 'd')", "2", "a", "b"];
    assert_has(ask(client, &denied), "ACL failure in script");
    play(client, "MULTI → OK");
    assert_eq!(ask(client, &denied), "QUEUED");
    assert_has(ask(client, &["EXEC"]), "ACL failure in script");
    assert_has(node.say("ACL LOG"), "context lua object d");
}

/// The number of log entries that all shards have applied.
fn applied_entries(node: &Node) -> f64 {
    let mut answer = ureq::get(url_at(node.port, "/metrics")).call().unwrap();
    let text = answer.body_mut().read_to_string().unwrap();
    let lines = text.lines().filter(|line| line.starts_with("talus_shard_applied_index{"));
    let sum: f64 = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum();
    assert!(sum > 0.0);
    sum
}

/// Runs a script, and returns its reply and the number of log entries applied meanwhile.
fn eval_counting_entries(node: &Node, script: &str, keys: &[&str]) -> (String, f64) {
    let before = applied_entries(node);
    (eval(&mut node.client().unwrap(), script, keys), applied_entries(node) - before)
}

#[test]
fn many_moves_in_one_transaction_need_few_log_entries() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    let jobs = Vec::from_iter((0..300).map(|number| format!("job{number}"))).join(" ");
    assert_eq!(node.say(&format!("RPUSH a {jobs}")), "300");
    let mut client = node.client().unwrap();
    play(&mut client, "MULTI → OK");
    play(&mut client, &"LMOVE a b LEFT RIGHT → QUEUED\n".repeat(300));
    play(&mut client, "LLEN a → QUEUED");
    let before = applied_entries(node);
    assert_eq!(ask(&mut client, &["EXEC"]), format!("{jobs} 0"));
    let entries = applied_entries(node) - before;
    assert!(entries < 300.0, "{entries} entries");
    assert_eq!(node.say("LRANGE b 0 -1"), jobs);
}

#[test]
fn bulk_scripts_need_few_log_entries() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    let queue = "for i = 1, 1000 do redis.call('RPUSH', KEYS[2], redis.call('INCR', KEYS[1])) end
        return redis.call('LINDEX', KEYS[2], -1)";
    let (reply, entries) = eval_counting_entries(node, queue, &["a", "b"]);
    assert!(reply == "1000" && entries < 200.0, "{reply} after {entries} entries");

    let by_keys = "local count = 0
        for _, key in ipairs(redis.call('KEYS', 'k*')) do count = count + redis.call('DEL', key) end
        return count";
    let by_scan = "local cursor, count = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', 'k*')
            for _, key in ipairs(page[2]) do count = count + redis.call('DEL', key) end
            cursor = page[1]
        until cursor == '0'
        return count";
    let pairs = Vec::from_iter((0..3000).map(|number| format!("k{number} 1"))).join(" ");
    for flush in [by_keys, by_scan] {
        assert_eq!(node.say(&format!("MSET {pairs}")), "OK");
        let (reply, entries) = eval_counting_entries(node, flush, &[]);
        assert!(reply == "3000" && entries < 250.0, "{reply} after {entries} entries");
        assert_eq!(node.say("DBSIZE"), "2");
    }
}

#[test]
fn a_script_that_only_computes_ends_when_killed_or_timed_out() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    configure(node, "limits.request_steps_max", "1000000000000");
    let body = "redis.call('INCR', KEYS[2]) while true do end";
    let library = format!("#!lua name=l\nredis.register_function('f', function(KEYS) {body} end)");
    assert_eq!(flat(&node.ask(&["FUNCTION", "LOAD", &library])), "l");
    for (command, code, kill, other) in [
        ("EVAL", body, "SCRIPT KILL", "FUNCTION KILL"),
        ("FCALL", "f", "FUNCTION KILL", "SCRIPT KILL"),
    ] {
        let mut client = start(node, &[&[command, code, "2", "a", "b"]]);
        until("the kill", || {
            assert_has(node.say(other), "NOTBUSY");
            node.say(kill) == "OK"
        });
        assert_has(flat(&client.receive().unwrap()), "Script killed by user");
    }
    configure(node, "shards.transaction_timeout_ms", "200");
    let reply = eval(&mut node.client().unwrap(), body, &["a", "b"]);
    assert_has(reply, "shards.transaction_timeout_ms (200)");
    assert_has(node.say("SCRIPT KILL"), "NOTBUSY");
    assert_eq!(node.say("EXISTS a b"), "0");
}

#[test]
fn a_cross_shard_script_publishes_once_and_is_tracked_and_counted() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    let (client, subscriber) = (&mut node.client().unwrap(), &mut node.client().unwrap());
    play(subscriber, "SUBSCRIBE news → subscribe");
    client.hello(Protocol::Resp3).unwrap();
    play(client, "CLIENT TRACKING ON → OK");
    let script = "redis.call('PUBLISH', 'news', KEYS[1]) redis.call('TYPE', 'b')
        return redis.call('STRLEN', '{c}tracked')";
    for key in ["a", "d", "a"] {
        assert_eq!(eval(client, script, &[key]), "0");
        assert_eq!(flat(&subscriber.receive().unwrap()), format!("message news {key}"));
    }
    assert_has(node.info("cmdstat_strlen"), "calls=3,");
    assert_eq!(node.say("SET {c}tracked 1"), "OK");
    until("the invalidation", || {
        play(client, "PING → PONG");
        client.take_push().is_some_and(|push| flat(&push).contains("{c}tracked"))
    });
}

#[test]
fn reads_of_locked_keys_time_out_and_appear_in_metrics() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    let client = &mut node.client().unwrap();
    play(client, "MSET a 5 b 5 {a}free 1 → OK");
    let mut holder = hold_locks(node);
    configure(node, "shards.lock_wait_ms", "20");
    play(
        client,
        "GET a → BUSY
        GET {a}free → 1
        WATCH b → BUSY
        KEYS * → BUSY
        SCAN 0 → BUSY
        MULTI → OK
        GET b → QUEUED
        EXEC → BUSY",
    );
    play(&mut node.client().unwrap(), "CLIENT CONSISTENCY stale → OK\nGET a → 5");
    until("the contended key", || {
        play(client, "GET a → BUSY");
        let stats = node.get("/v1/stats")["members"][0]["stats"]["transactions"].take();
        stats["contended_keys"][0]["key"] == "a" && node.say("INFO transactions").contains(",key=a")
    });
    assert!(node.number("lock_timeouts") >= 5 && node.number("cross_shard_intents") >= 2);
    assert!(node.metric("talus_lock_wait_seconds_sum").unwrap() >= 0.02);
    assert!(node.metric("talus_oldest_lock_age_seconds").unwrap() > 0.0);
    configure(node, "shards.lock_wait_ms", "600000");
    play(client, "SET go 1 → OK");
    assert_eq!(holder.receive().unwrap(), Reply::Integer(6));
    until("the end of the locks", || node.number("locked_keys") == 0);
    play(client, "ACL SETUSER app on >secret ~x +@all → OK\nAUTH app secret → OK");
    assert!(!ask(client, &["INFO", "transactions"]).contains(",key="));
}

#[test]
fn requests_wait_for_locks_and_pcall_cannot_catch_a_conflict() {
    let cluster = four_shards();
    let node = &cluster.nodes[0];
    assert_eq!(node.say("MSET a 5 b 5"), "OK");
    let mut holder = hold_locks(node);
    let script = "return {redis.call('INCR', KEYS[1]), pcall(redis.call, 'GET', 'a')}";
    let mut spanning = start(node, &[&["EVAL", script, "2", "c", "d"]]);
    let mut local = start(node, &[&["EVAL", script, "1", "{a}n"]]);
    let mut reader = start(node, &[&["GET", "b"], &["GET", "b"], &["EVAL", SUM, "0"]]);
    until("a wait", || node.number("lock_waits") > 0);
    assert_eq!(node.say("SET go 1"), "OK");
    let next = |client: &mut Client| flat(&client.receive().unwrap());
    assert_eq!([next(&mut holder), next(&mut spanning), next(&mut local)], ["6", "1 1 4", "1 1 4"]);
    assert_eq!([(); 3].map(|()| next(&mut reader)), ["6", "6", "10"]);
}

#[test]
fn readers_never_see_half_a_transfer_or_go_back_in_time() {
    let cluster = without_timeouts(with_a_bystander());
    assert_eq!(cluster.nodes[0].say("MSET a 0 b 0"), "OK");
    let mut writer = cluster.nodes[0].client().unwrap();
    let transfers = thread::spawn(move || {
        for count in 1..=60 {
            assert_eq!(eval(&mut writer, TRANSFER, &["a", "b"]), count.to_string());
        }
    });
    let mut readers = Vec::from_iter(cluster.nodes.iter().map(|node| node.client().unwrap()));
    let get = vec!["GET", "b"];
    let pipeline =
        [get.clone(), vec!["EVAL_RO", "return redis.call('GET', 'b')", "2", "a", "b"], get];
    while !transfers.is_finished() {
        for reader in &mut readers {
            let mut seen = vec![-ask(reader, &["GET", "a"]).parse::<i64>().unwrap()];
            let replies = reader.pipeline(&pipeline).unwrap();
            seen.extend(replies.iter().map(|reply| flat(reply).parse::<i64>().unwrap()));
            assert!(seen.is_sorted(), "{seen:?}");
            assert_eq!(eval(reader, SUM, &[]), "0");
        }
    }
    transfers.join().unwrap();
}

#[test]
fn scripts_keep_their_released_errors_at_level_4() {
    let cluster = Cluster::start_with(1, &["--shards", "2", "--set", "node.feature_level_max=4"]);
    await_steady(&cluster, 2);
    let client = &mut cluster.nodes[0].client().unwrap();
    let listing = "redis.call('INCR', KEYS[1]) return redis.pcall('KEYS', '*')";
    let refusal = "ERR 'keys' in a script is not possible in a cluster with shards";
    assert_eq!(eval(client, listing, &["a"]), refusal);
    let straying = "redis.call('INCR', KEYS[1]) return redis.pcall('GET', 'b')";
    assert_has(eval(client, straying, &["a"]), "CROSSSLOT Keys in request");
    assert_eq!(ask(client, &["GET", "a"]), "1");
}
