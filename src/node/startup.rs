//! What a node says when it is ready: a block on a terminal, one JSON line elsewhere.

use serde::Serialize;
use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use talus_base::config::{Disk, Memory};
use talus_base::units::size;

/// What there is to say.
#[derive(Debug, Clone)]
pub struct Started {
    /// This node's id.
    pub node: u64,
    /// The cluster's name.
    pub cluster_name: String,
    /// The cluster's id, in hexadecimal.
    pub cluster: String,
    /// How long it took.
    pub took: Duration,
    /// Where Redis clients are served.
    pub resp: Vec<SocketAddr>,
    /// Where they are served over TLS.
    pub tls: Vec<SocketAddr>,
    /// Where other nodes are served.
    pub rpc: Vec<SocketAddr>,
    /// Where HTTP is served.
    pub http: Option<SocketAddr>,
    /// Whether over TLS.
    pub is_https: bool,
    /// leader, voter, learner, replica.
    pub role: String,
    /// The term.
    pub term: u64,
    /// How many voters there are.
    pub voters: usize,
    /// Where the files are.
    pub data_dir: PathBuf,
    /// Whether only loopback clients are served for want of a password.
    pub protected: bool,
    /// Memory that data may take.
    pub data_bytes: u64,
    /// Memory that the process may have, if that is known.
    pub memory: Option<Memory>,
}

#[derive(Serialize)]
struct Line<'a> {
    event: &'static str,
    version: &'static str,
    node: u64,
    cluster: &'a str,
    cluster_name: &'a str,
    took_ms: u128,
    resp: &'a [SocketAddr],
    tls: &'a [SocketAddr],
    rpc: &'a [SocketAddr],
    http: Option<SocketAddr>,
    role: &'a str,
    term: u64,
    voters: usize,
    data_dir: String,
    protected: bool,
    memory_for_data: u64,
    memory: Option<u64>,
    memory_source: Option<&'a str>,
}

const VERSION: &str = env!("CARGO_PKG_VERSION");

impl Started {
    /// Says it on standard output.
    pub fn announce(&self) {
        let mut output = std::io::stdout().lock();
        let text = if output.is_terminal() { self.block() } else { self.line() };
        // A node serves whether or not anybody listens to what it says.
        let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
    }

    /// One line for programs.
    pub fn line(&self) -> String {
        let line = Line {
            event: "ready",
            version: VERSION,
            node: self.node,
            cluster: &self.cluster,
            cluster_name: &self.cluster_name,
            took_ms: self.took.as_millis(),
            resp: &self.resp,
            tls: &self.tls,
            rpc: &self.rpc,
            http: self.http,
            role: &self.role,
            term: self.term,
            voters: self.voters,
            data_dir: self.data_dir.display().to_string(),
            protected: self.protected,
            memory_for_data: self.data_bytes,
            memory: self.memory.as_ref().map(|memory| memory.bytes),
            memory_source: self.memory.as_ref().map(|memory| memory.source.as_str()),
        };
        serde_json::to_string(&line).expect("numbers and strings are JSON") + "\n"
    }

    /// A few lines for people.
    pub fn block(&self) -> String {
        let id: String = self.cluster.chars().take(4).collect();
        let head = format!(
            "talus {VERSION} · node {} · cluster \"{}\" ({id}…)",
            self.node, self.cluster_name
        );
        let mut text = format!("\n  {head:<56} ready in {:.2} s\n", self.took.as_secs_f64());
        if let Some(resp) = self.resp.first() {
            let url = format!("redis://{resp}");
            text += &format!("  redis     {url:<28} try: redis-cli -p {}\n", resp.port());
        }
        if let Some(tls) = self.tls.first() {
            let url = format!("rediss://{tls}");
            text += &format!("  redis     {url:<28} try: redis-cli --tls -p {}\n", tls.port());
        }
        if let Some(http) = self.http {
            let url = format!("{}://{http}/", if self.is_https { "https" } else { "http" });
            text += &format!("  console   {url}console/\n");
            text += &format!(
                "  http      {url:<28} health /health/ready · metrics /metrics · API /api/openapi.json\n"
            );
        }
        let voters = match self.voters {
            0 => "joining".into(),
            1 => "1 voter".into(),
            voters => format!("{voters} voters"),
        };
        let raft = format!("{}, term {}, {voters}", self.role, self.term);
        text +=
            &format!("  raft      {raft:<28} data {}{}\n", self.data_dir.display(), self.free());
        text += &self.memory();
        if self.protected {
            text += "  ! protected: only loopback may connect until a password is set (server.password)\n";
        }
        text + "\n"
    }

    fn memory(&self) -> String {
        let data = format!("{} for data", size(self.data_bytes));
        let all = self.memory.as_ref();
        let all = all.map(|all| format!("of {} ({})", size(all.bytes), all.source));
        format!("  memory    {data:<28} {}\n", all.unwrap_or_default())
    }

    fn free(&self) -> String {
        let text = |disk: Disk| format!(" (synced writes, {} free)", size(disk.free_bytes));
        Disk::of(&self.data_dir).map(text).unwrap_or_default()
    }
}
