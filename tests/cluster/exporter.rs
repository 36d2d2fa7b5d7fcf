//! Debian's `prometheus-redis-exporter`, unchanged, finds true numbers at a leader and at a follower.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use needs::needs;

use crate::processes::{Cluster, Node, Tool, free_port};

const PROGRAM: &str = "prometheus-redis-exporter";

struct Exporter {
    process: Tool,
    address: String,
}

impl Exporter {
    fn start() -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(PROGRAM);
        command.args(["-web.listen-address", &address, "-check-keys", "db0=list*"]);
        command.args([
            "-check-streams",
            "db0=stream",
            "-export-client-list",
            "-include-config-metrics",
        ]);
        Self { process: Tool::start(command.stderr(Stdio::piped())), address }
    }

    fn assert_finds(&self, node: &Node, lines: &[&str]) {
        let url = format!("http://{}/scrape?target={}", self.address, node.address());
        let text = ureq::get(url).call().unwrap().body_mut().read_to_string().unwrap();
        let missing: Vec<_> =
            lines.iter().filter(|line| !text.contains(&format!("\n{line}"))).collect();
        assert!(missing.is_empty(), "{text}\nlacks {missing:#?}");
    }

    fn log(mut self) -> String {
        self.process.0.kill().unwrap();
        std::io::read_to_string(self.process.0.stderr.take().unwrap()).unwrap()
    }
}

const REQUESTS: &[&str] = &[
    "CONFIG SET latency-monitor-threshold 10",
    "RPUSH list a b c",
    "SET text x EX 1000",
    "XADD stream 1-1 f v",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group me STREAMS stream >",
    "CLIENT TRACKING ON",
    "GET nothing",
    "SETRANGE a:b,c=d 100000 x",
    "INCR list",
    "DEBUG SLEEP 0.02",
    "SUBSCRIBE news",
];

/// Beginnings of lines.
const EVERYWHERE: &[&str] = &[
    "redis_up 1",
    "redis_exporter_last_scrape_error{err=\"\"} 0",
    "redis_db_keys{db=\"db0\"} 4",
    "redis_db_keys_expiring{db=\"db0\"} 1",
    "redis_key_size{db=\"db0\",key=\"list\"} 3",
    "redis_stream_group_messages_pending{db=\"db0\",group=\"group\",stream=\"stream\"} 1",
    "redis_config_maxclients ",
    "redis_connected_clients_details{",
    "redis_memory_used_bytes ",
];
/// What else the exporter's own board for Grafana (763) draws, at a node that has had requests.
const ON_ITS_BOARD: &[&str] = &[
    "redis_uptime_in_seconds ",
    "redis_connected_clients ",
    "redis_blocked_clients ",
    "redis_memory_max_bytes ",
    "redis_commands_processed_total ",
    "redis_commands_total{",
    "redis_commands_duration_seconds_total{",
    "redis_keyspace_hits_total ",
    "redis_keyspace_misses_total ",
    "redis_net_input_bytes_total ",
    "redis_net_output_bytes_total ",
    "redis_expired_keys_total ",
    "redis_evicted_keys_total ",
];
const AT_THE_LEADER: &[&str] = &[
    "redis_connected_slaves 2",
    "redis_connected_slave_offset_bytes{",
    "redis_commands_total{cmd=\"rpush\"} 1",
    "redis_commands_failed_calls_total{cmd=\"incr\"} 1",
    "redis_errors_total{err=\"WRONGTYPE\"} 1",
    "redis_keyspace_misses_total 1",
    "redis_tracking_clients 1",
    "redis_pubsub_channels 1",
    "redis_latency_spike_last{event_name=\"command\"} ",
    "redis_last_slow_execution_duration_seconds ",
];

#[needs(exporter)]
#[test]
fn the_exporter_for_redis_reads_every_node() {
    let exporter = Exporter::start();
    let cluster = Cluster::start(3);
    let leader = cluster.await_leader();
    let (leader, follower) = (&cluster.nodes[leader], &cluster.nodes[(leader + 1) % 3]);
    let mut client = leader.client().unwrap();
    let requests: Vec<Vec<_>> = REQUESTS.iter().map(|line| line.split(' ').collect()).collect();
    client.pipeline(&requests).unwrap();
    // After a read it has applied all of that.
    follower.ask(&["DBSIZE"]);
    cluster.wait_for("the exporter", |_| TcpStream::connect(&exporter.address).is_ok());
    exporter.assert_finds(leader, &[EVERYWHERE, ON_ITS_BOARD, AT_THE_LEADER].concat());
    exporter
        .assert_finds(follower, &[EVERYWHERE, ON_ITS_BOARD, &["redis_master_link_up{"]].concat());
    let log = exporter.log();
    assert!(!log.contains("level=error"), "{log}");
}
