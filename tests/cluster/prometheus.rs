//! The board and the rules in `conf/`, as Debian's Prometheus takes them while it scrapes a cluster.

use std::fs::{canonicalize, read_to_string, write};
use std::process::{Command, Stdio};

use needs::needs;
use serde_json::{Value, json};

use super::telemetry::repeat;
use crate::processes::{Cluster, Tool, free_port, url_at};

struct Prometheus {
    address: String,
    _process: Tool,
}

impl Prometheus {
    fn scraping(cluster: &Cluster) -> Self {
        let target = |port| url_at(port, "").replace("http://", "");
        let targets = Vec::from_iter(cluster.nodes.iter().map(|node| target(node.port)));
        let config = json!({
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": [canonicalize("conf/alerts.yml").unwrap()],
            "scrape_configs": [{"job_name": "talus", "static_configs": [{"targets": targets}]}],
        });
        let (file, address) =
            (cluster.dir().join("prometheus.yml"), format!("127.0.0.1:{}", free_port()));
        write(&file, config.to_string()).unwrap();
        let mut command = Command::new("prometheus");
        command.arg("--config.file").arg(file).args(["--web.listen-address", &address]);
        command.arg("--storage.tsdb.path").arg(cluster.dir().join("series")).stderr(Stdio::null());
        Self { address, _process: Tool::start(&mut command) }
    }

    /// Null while it starts.
    fn ask(&self, path: &str, query: &str) -> Value {
        let request =
            ureq::get(format!("http://{}/api/v1/{path}", self.address)).query("query", query);
        match request.call() {
            Ok(mut answer) => answer.body_mut().read_json::<Value>().unwrap()["data"].take(),
            Err(ureq::Error::StatusCode(400 | 422)) => panic!("refused: {query}"),
            Err(_) => Value::Null,
        }
    }

    fn finds(&self, query: &str) -> bool {
        self.ask("query", query)["result"].as_array().is_some_and(|series| !series.is_empty())
    }
}

/// The texts under a name, however deep.
fn texts(value: &Value, name: &str) -> Vec<String> {
    let below: Vec<&Value> = match value {
        Value::Object(fields) => fields.values().collect(),
        Value::Array(elements) => elements.iter().collect(),
        _ => Vec::new(),
    };
    let own = value[name].as_str().map(str::to_owned);
    own.into_iter().chain(below.into_iter().flat_map(|value| texts(value, name))).collect()
}

fn metrics_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("talus_") && !word.ends_with('_'))
}

#[needs(prometheus)]
#[test]
fn every_panel_has_something_to_draw_and_every_rule_its_metrics() {
    let backups = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(2, &["--backup-location", backups.path().to_str().unwrap()]);
    let prometheus = Prometheus::scraping(&cluster);
    let node = &cluster.nodes[0];
    for line in ["SETRANGE large 199999 x", "INCR large", "EXPIRE large 1000", "SAVE"] {
        node.say(line);
    }
    node.ask(&["EVAL", r#"return redis.error_reply('a"b\\c d')"#, "0"]);
    let board = read_to_string("conf/grafana.json").unwrap();
    let board =
        board.replace("$job", "talus").replace("$instance", ".*").replace("$__rate_interval", "1m");
    let queries = texts(&serde_json::from_str(&board).unwrap(), "expr");
    assert!(queries.len() > 30);
    let await_series = |query: &String| {
        cluster.wait_for(query, |_| {
            if query.contains("_key_") {
                repeat(node, "GET nothing");
                repeat(node, "LPUSH list x");
            }
            prometheus.finds(query)
        });
    };
    queries.iter().filter(|query| !query.contains("talus_shard_")).for_each(await_series);
    node.expect(&["split", "--shards", "2"], 0, &[]);
    queries.iter().for_each(await_series);
    let rules = || prometheus.ask("rules", "");
    cluster.wait_for("the rules to run", |_| texts(&rules(), "health").iter().all(|it| it == "ok"));
    let named = texts(&rules(), "query").join(" ");
    assert!(metrics_in(&named).count() > 10);
    for metric in metrics_in(&named).chain(metrics_in(&board)) {
        cluster.wait_for(metric, |_| prometheus.finds(metric));
    }
}

#[needs(prometheus)]
#[test]
fn each_rule_fires_when_it_should() {
    let tested = Command::new("promtool")
        .args(["test", "rules", "tests/cluster/alerts.yml"])
        .output()
        .unwrap();
    assert!(
        tested.status.success(),
        "{}",
        String::from_utf8_lossy(&[tested.stdout, tested.stderr].concat())
    );
    let cases = read_to_string("tests/cluster/alerts.yml").unwrap();
    let rules = read_to_string("conf/alerts.yml").unwrap();
    for name in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(cases.contains(&format!("alertname=\"{name}\"")), "{name} has no case");
    }
}

#[test]
fn the_page_about_monitoring_names_only_metrics_that_exist() {
    let known = Vec::from_iter(talus::server::metric_catalog().iter().map(|it| it.full_name()));
    let page = read_to_string("docs/monitoring.md").unwrap();
    let unknown = Vec::from_iter(metrics_in(&page).filter(|it| !known.contains(&it.to_string())));
    assert!(unknown.is_empty(), "{unknown:?}");
}
