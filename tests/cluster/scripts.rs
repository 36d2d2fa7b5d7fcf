//! Scripts come to the same on every replica, whenever that began.

use resp::Reply;

use super::pubsub::{CHANNEL, hear, subscribe};
use super::shards::{QUARTERS, await_steady};
use super::sync::{OPTIONS, fill};
use crate::processes::{Cluster, Node};

/// Stores all that might differ between processes.
const BODY: &str = "
    local keys, seen = {}, {math.random(), redis.call('TIME'), gcinfo(), os.clock()}
    for i = 1, 20 do keys[{}] = i keys['k' .. i] = i end
    for key in pairs(keys) do seen[#seen + 1] = tostring(key) end
    calls = calls + 1
    return redis.call('RPUSH', 'seen', calls .. cjson.encode(seen))";

fn load(node: &Node, script: &str) -> String {
    let Reply::Bulk(digest) = node.ask(&["SCRIPT", "LOAD", script]) else { panic!("{script}") };
    String::from_utf8_lossy(&digest).into_owned()
}

/// With the one function `f`.
fn library(body: &str) -> String {
    format!("#!lua name=l\nredis.register_function('f', function() {body} end)")
}

#[test]
fn replicas_agree_on_scripts_after_a_restart_and_a_snapshot() {
    // Without the limit on how fast a snapshot is sent.
    let mut cluster = Cluster::start_with(3, &OPTIONS[..6]);
    let library = format!(
        "#!lua name=l\nlocal calls = 0 redis.register_function('f', function() {BODY} end)"
    );
    assert_eq!(cluster.nodes[0].ask(&["FUNCTION", "LOAD", &library]), Reply::bulk("l"));
    let digest = load(&cluster.nodes[1], &format!("local calls = 0 {BODY}"));
    let mut pushed = 0;
    let mut call_all = |cluster: &Cluster| {
        for node in cluster.nodes.iter().cycle().take(20) {
            for request in [["EVALSHA", &digest, "0"], ["FCALL", "f", "0"]] {
                pushed += 1;
                assert_eq!(node.ask(&request), Reply::Integer(pushed));
            }
        }
    };
    call_all(&cluster);
    let leader = cluster.await_leader();
    cluster.nodes[(leader + 1) % 3].kill();
    cluster.nodes[(leader + 1) % 3].restart();
    fill(&cluster, &[leader]);
    cluster.join(&[]);
    cluster.wait_for("a snapshot", |c| c.nodes[3].number("snapshots_received") > 0);
    cluster.wait_for("a voter more", |c| c.voters() == 4);
    cluster.await_health();
    call_all(&cluster);
    cluster.assert_equal_digests();
}

#[test]
fn what_a_script_publishes_is_heard_once_unless_it_exceeds_its_budget() {
    let cluster = Cluster::start_with(3, &["--set", "limits.request_steps_max=10000000"]);
    let mut subscribers: Vec<_> = cluster.nodes.iter().map(subscribe).collect();
    let publish = |message, then| {
        let script = format!("redis.call('PUBLISH', unpack(ARGV)) redis.call('INCR', 'n') {then}");
        cluster.nodes[1].ask(&["EVAL", &script, "0", CHANNEL, message])
    };
    assert!(publish("first", "error('late')").is_error());
    let endless = publish("never", "while true do pcall(function() while true do end end) end");
    assert!(format!("{endless:?}").contains("request_steps_max"), "{endless:?}");
    assert_eq!(publish("last", "return redis.call('GET', 'n')"), Reply::bulk("2"));
    for subscriber in &mut subscribers {
        assert_eq!([hear(subscriber), hear(subscriber)], ["first", "last"]);
    }
    cluster.assert_equal_digests();
}

#[test]
fn a_script_that_only_reads_takes_no_entry_however_long_it_runs() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.ask(&["SET", "k", "v"]);
    let script = "for i = 1, ARGV[1] do end return redis.call('GET', KEYS[1])";
    let digest = load(node, script);
    let before = node.number("raft_applied_index");
    for rounds in ["1", "100000"] {
        for [command, script] in [["EVAL", script], ["EVALSHA", &digest], ["EVALSHA_RO", &digest]] {
            assert_eq!(node.ask(&[command, script, "1", "k", rounds]), Reply::bulk("v"));
        }
    }
    assert_eq!(node.number("raft_applied_index"), before);
}

#[test]
fn reads_that_compute_end_at_the_budget_of_their_node() {
    let cluster = Cluster::start_with(1, &["--set", "limits.request_steps_max=5000000"]);
    let node = &cluster.nodes[0];
    let nested = "[".repeat(100) + &"]".repeat(100);
    assert_eq!(node.ask(&["JSON.SET", "doc", "$", &nested]), Reply::OK);
    node.ask(&[&["RPUSH", "list"][..], &["8.988465674311580536567e307"; 400]].concat());
    let large = load(node, "return #('a'):rep(1e7)");
    let endless = load(node, "while true do redis.pcall('JSON.GET', 'doc') end");
    for request in [
        ["EVALSHA_RO", &large, "0"],
        ["EVALSHA_RO", &endless, "0"],
        ["SORT_RO", "list", "DESC"],
        ["JSON.TYPE", "doc", "$..*..*..*"],
        ["JSON.GET", "doc", "$..[?(@..[?(@..[?(@..[?(@..a)])])])]"],
    ] {
        let reply = node.ask(&request);
        assert!(format!("{reply:?}").contains("more than 5000000 steps"), "{request:?}");
    }
}

#[test]
fn a_call_that_was_taken_for_a_read_gets_what_it_needs_of_the_log() {
    let cluster = Cluster::start(3);
    let follower = &cluster.nodes[(cluster.await_leader() + 1) % 3];
    let mut client = follower.client().unwrap();
    let [reads, writes] =
        ["GET", "INCR"].map(|it| library(&format!("return redis.call('{it}', 'n')")));
    let script = "return redis.call('GET', 'n')";
    let digest = load(follower, script);
    for count in 1..=10 {
        client.pipeline(&[vec!["FUNCTION", "LOAD", "REPLACE", &reads], vec!["GET", "n"]]).unwrap();
        let requests = [
            vec!["SCRIPT", "FLUSH"],
            vec!["FUNCTION", "LOAD", "REPLACE", &writes],
            vec!["FCALL", "f", "0"],
            vec!["GET", "n"],
            vec!["EVAL", script, "0"],
            vec!["EVALSHA_RO", &digest, "0"],
        ];
        let replies = client.pipeline(&requests).unwrap();
        assert_eq!(replies[2], Reply::Integer(count));
        assert_eq!(replies[3..], vec![Reply::bulk(count.to_string()); 3]);
    }
    cluster.assert_equal_digests();
}

#[test]
fn an_endless_read_can_be_killed_and_refuses_others_only_under_a_threshold() {
    const ENDLESS: &str = "while true do pcall(function() while true do end end) end";
    let cluster = Cluster::start_with(1, &["--set", "limits.request_steps_max=100000000000"]);
    let node = &cluster.nodes[0];
    let says = |request: &[&str], text| format!("{:?}", node.ask(request)).contains(text);
    let mut client = node.client().unwrap();
    let mut is_killed_by = |request: String, meanwhile: &dyn Fn()| {
        client.send_raw(request.as_bytes());
        client.flush().unwrap();
        meanwhile();
        format!("{:?}", client.receive().unwrap()).contains("killed by user")
    };
    node.ask(&["FUNCTION", "LOAD", &library(ENDLESS)]);
    assert!(is_killed_by("FCALL f 0\r\n".into(), &|| {
        cluster.wait_for("the function", |_| says(&["FUNCTION", "STATS"], "duration_ms"));
        assert_eq!(node.ask(&["SET", "k", "v"]), Reply::OK);
        assert!(says(&["SCRIPT", "KILL"], "No scripts"));
        assert_eq!(node.ask(&["FUNCTION", "KILL"]), Reply::OK);
    }));
    assert_eq!(node.ask(&["CONFIG", "SET", "lua-time-limit", "1"]), Reply::OK);
    assert!(is_killed_by(format!("EVAL '{ENDLESS}' 0\r\n"), &|| {
        cluster.wait_for("BUSY", |_| says(&["GET", "k"], "only call SCRIPT KILL"));
        assert_eq!(node.ask(&["SCRIPT", "KILL"]), Reply::OK);
        assert_eq!(node.ask(&["GET", "k"]), Reply::bulk("v"));
    }));
}

#[test]
fn replicas_collect_garbage_at_the_same_points() {
    const SCRIPT: &str = "for i = 1, 3000 do
        local cycle = {('a'):rep(1e5), redis.call('LRANGE', 'sizes', -3, -1)} cycle.self = cycle
        if i % 10 == 0 then redis.call('RPUSH', 'sizes', collectgarbage('count')) end
    end return redis.call('LLEN', 'sizes')";
    let cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[1].ask(&["EVAL", SCRIPT, "0"]), Reply::Integer(300));
    cluster.assert_equal_digests();
}

#[test]
fn many_loaded_scripts_reach_all_shards_and_survive_a_restart() {
    let mut cluster = Cluster::start_with(1, &["--shards", "2"]);
    await_steady(&cluster, 2);
    let script = |number: i64| format!("return {number}, '{}'", " ".repeat(200_000));
    let mut digests: Vec<_> = (0..35).map(|it| load(&cluster.nodes[0], &script(it))).collect();
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    cluster.await_health();
    let node = &cluster.nodes[0];
    digests.push(load(node, &script(35)));
    for (number, digest) in (0..).zip(&digests) {
        for key in QUARTERS {
            assert_eq!(node.ask(&["EVALSHA", digest, "1", key]), Reply::Integer(number));
        }
    }
    assert_eq!(node.ask(&["SCRIPT", "FLUSH"]), Reply::OK);
    for key in QUARTERS {
        assert!(node.say(&format!("EVALSHA {} 1 {key}", digests[0])).contains("NOSCRIPT"));
    }
}
