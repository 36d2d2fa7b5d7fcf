//! Latency, hot and big keys, events and alerts, as INFO, `/metrics` and `/v1` tell them.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::processes::{Cluster, Node, flat, url_at};

/// What a node says of itself.
fn own_stats(node: &Node) -> Value {
    let (id, all) = (node.number("raft_node_id"), node.get("/v1/stats"));
    all["members"].as_array().unwrap().iter().find(|it| it["id"] == id).unwrap()["stats"].clone()
}

/// Makes a key hot.
pub fn repeat(node: &Node, line: &str) {
    let request: Vec<&str> = line.split(' ').collect();
    node.client().unwrap().pipeline(&vec![request; 2000]).unwrap();
}

#[test]
fn info_metrics_and_stats_agree() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.say("SETRANGE large 199999 x");
    for (kind, line, key) in [("read", "GET a,b", "a,b"), ("write", "LPUSH list x", "list")] {
        // They are ranked anew every second, so one look at all three may be too slow.
        cluster.wait_for("one rate in all three", |_| {
            repeat(node, line);
            let (hot, info) =
                (own_stats(node)[format!("hot_{kind}s")][0].clone(), node.say("INFO hotkeys"));
            let Some(rate) = hot["per_second"].as_f64() else { return false };
            let shown = key.replace(',', r"\x2c");
            hot["key"] == key
                && info.contains(&format!("hot_{kind}_1:db=0,per_second={rate},key={shown}\r\n"))
                && node.metric(&format!("talus_hot_key_{kind}s_per_second{{rank=\"1\"}}"))
                    == Some(rate)
        });
    }
    let (length, stats) = (node.say("LLEN list").parse::<u64>().unwrap(), own_stats(node));
    let big = [("large", "string", 200_000, "bytes"), ("list", "list", length, "elements")];
    for (at, (key, kind, size, unit)) in big.into_iter().enumerate() {
        let told = json!({"db": 0, "key": key, "type": kind, "size": size, "unit": unit});
        assert_eq!(stats["big_keys"][at], told);
        assert_eq!(node.info(&format!("big_{kind}_1")), format!("db=0,{unit}={size},key={key}"));
        let series = format!("talus_big_key_{unit}{{type=\"{kind}\",rank=\"1\"}}");
        assert_eq!(node.metric(&series), Some(size as f64));
    }
    // The log syncs its commit index some time after the last write, which changes the fsync figures once more.
    for path in ["write", "read"] {
        cluster.wait_for(&format!("the {path} stages to agree"), |_| {
            let stages = own_stats(node)[format!("{path}_stages")].take();
            stages.as_array().unwrap().iter().all(|stage| stage_agrees(node, path, stage))
        });
    }
    let listed = talus::server::metric_catalog();
    assert!(listed.iter().any(|family| family.full_name() == "talus_log_syncs_total"));
    cluster.wait_for("the sync counts to agree", |_| {
        node.metric("talus_log_syncs_total") == Some(node.number("log_syncs") as f64)
    });
}

fn stage_agrees(node: &Node, path: &str, stage: &Value) -> bool {
    let name = stage["name"].as_str().unwrap();
    let [count, mean, p50, p99] =
        ["count", "mean_us", "p50_us", "p99_us"].map(|it| stage["all"][it].as_f64().unwrap());
    assert!(count > 0.0, "{path}: {stage}");
    let line = node.info(&format!("latency_{path}_{name}_usec"));
    let metric =
        |part| node.metric(&format!("talus_{path}_stage_seconds_{part}{{stage=\"{name}\"}}"));
    line.starts_with(&format!("count={count},p50={p50:.1},p99={p99:.1},"))
        && metric("count") == Some(count)
        && (metric("sum").unwrap() * 1e6 - mean * count).abs() < 1.0
}

#[test]
fn big_keys_are_found_untouched_and_leave_the_list_when_they_shrink() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    // Behind more keys than one step of the walk takes, in its slot and in others.
    let keys = (0..5000).map(|it| if it % 2 == 0 { format!("{{t}}{it}") } else { it.to_string() });
    let pairs = keys.flat_map(|key| [key, "v".into()]);
    let request = Vec::from_iter(["MSET".to_owned()].into_iter().chain(pairs));
    node.ask(&Vec::from_iter(request.iter().map(String::as_str)));
    node.say("SETRANGE {t}z 199999 x");
    node.say("COPY {t}z other DB 3");
    // Nothing is applied again after this.
    node.stop();
    node.restart();
    let node = &cluster.nodes[0];
    let listed = |line: &str| node.say("INFO bigkeys").contains(line);
    cluster.wait_for("the walk", |_| listed("db=0,bytes=200000,key={t}z") && listed("db=3,"));
    node.say("SET {t}z small");
    cluster
        .wait_for("it to be measured again", |_| !listed("{t}z") && listed("big_string_1:db=3,"));
}

#[test]
fn names_of_keys_are_for_who_may_list_them_all() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.say("SETRANGE private 199999 x");
    let over_http = |authorization: String| {
        let request =
            ureq::get(url_at(node.port, "/v1/stats")).header("Authorization", authorization);
        request.call().unwrap().body_mut().read_to_string().unwrap()
    };
    cluster.wait_for("a hot key", |_| {
        repeat(node, "STRLEN private");
        node.get("/v1/stats").to_string().matches("private").count() == 2
    });
    for (rules, may) in
        [("%R~* +scan", true), ("~p* +scan", false), ("%W~* +scan", false), ("~*", false)]
    {
        assert_eq!(node.say(&format!("ACL SETUSER ann reset on >word +info {rules}")), "OK");
        let stats = over_http(format!("Basic {}", BASE64_STANDARD.encode("ann:word")));
        let requests = [vec!["AUTH", "ann", "word"], vec!["INFO", "everything"]];
        let info = flat(&node.client().unwrap().pipeline(&requests).unwrap()[1]);
        for text in [stats, info] {
            assert!(text.contains("200000") && text.contains("private") == may, "{rules}: {text}");
        }
    }
}

#[test]
fn being_on_the_machine_shows_no_more_names_than_a_client_would_get() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    node.say("SETRANGE private 199999 x");
    node.say("CONFIG SET requirepass word");
    let claim = format!("Basic {}", BASE64_STANDARD.encode("default:wrong"));
    let request = ureq::get(url_at(node.port, "/v1/stats")).header("Authorization", claim);
    let claimed: Value = request.call().unwrap().body_mut().read_json().unwrap();
    for stats in [node.get("/v1/stats"), claimed] {
        let big = &stats["members"][0]["stats"]["big_keys"][0];
        assert_eq!((&big["size"], &big["key"]), (&json!(200_000), &Value::Null));
    }
}

/// The events of a kind that concern a member, as a node tells them.
pub fn events(node: &Node, kind: &str, member: u64) -> Vec<Value> {
    let all = node.get("/v1/events").as_array().unwrap().clone();
    assert!(all.is_sorted_by_key(|event| event["time_ms"].as_u64()));
    all.into_iter().filter(|event| event["kind"] == kind && event["member"] == member).collect()
}

#[test]
fn a_failover_is_told_everywhere_also_by_the_node_that_missed_it() {
    let mut cluster = Cluster::start(3);
    cluster.await_acquaintance();
    let dead = cluster.await_leader();
    let id = cluster.id(dead);
    cluster.wait_for("no alert", |it| it.nodes[dead].get("/v1/alerts") == json!([]));
    cluster.nodes[dead].kill();
    let leader = cluster.await_leader();
    let (follower, leader_id) = (3 - dead - leader, cluster.id(leader));
    let is_told = |it: &Cluster, node: usize| !events(&it.nodes[node], "away", id).is_empty();
    cluster.wait_for("its absence", |it| is_told(it, follower) && is_told(it, leader));
    let node = &cluster.nodes[follower];
    assert_eq!(events(node, "away", id).pop().unwrap()["topology"]["away"], json!([id]));
    let alerts = node.get("/v1/alerts").to_string();
    assert!(alerts.contains(&format!("talus cluster remove {id}")), "{alerts}");
    cluster.wait_for("the numbers of those that live", |_| {
        node.get("/v1/stats")["members"].as_array().unwrap().iter().all(|it| match it["id"] == id {
            true => it["missing"] == "silent",
            false => it["stats"]["log"]["last_index"].as_u64() > Some(0),
        })
    });

    cluster.nodes[leader].expect(&["snapshot"], 0, &[]);
    cluster.nodes[dead].restart();
    let node = &cluster.nodes[dead];
    let kinds = [("leader", leader_id), ("away", id), ("started", id), ("snapshot", leader_id)];
    cluster.wait_for("its history", |_| {
        kinds.iter().all(|(it, id)| !events(node, it, *id).is_empty())
    });
    cluster.wait_for("its return", |it| !events(&it.nodes[follower], "back", id).is_empty());
    let since_ms = events(node, "started", id)[0]["time_ms"].as_u64().unwrap();
    assert_eq!(node.get(&format!("/v1/events?since_ms={since_ms}"))[0]["time_ms"], since_ms);
}
