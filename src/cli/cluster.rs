//! `talus cluster …`: look at a cluster and change it, through any of its nodes.

use super::access::Access;
use super::change::{Change, Request, request};
use super::client::Client;
use super::recover::{PREVIEWED, Recover};
use super::say;
use super::shards::{self, Reshard};
use super::split;
use super::table::{self, Align};
use super::verify::Verified;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;
use talus_admin::Preflight;
use talus_admin::backend::{ClusterView, Done, Health};
use talus_admin::digest::{DigestView, ReplicaDigest, ShardDigests};
use talus_admin::failure::Failure;
use talus_admin::shards::{ShardsView, SplitPreview};
use talus_base::config::Sources;
use talus_migrate::Endpoint;
use ureq::http::Method;

// Whom to ask, and how.
#[derive(Args)]
pub struct Remote {
    /// HTTP addresses of nodes, separated by commas; the first reachable one is used
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "TALUS_URL",
        value_delimiter = ',',
        default_values_t = [own_url()]
    )]
    url: Vec<String>,
    #[command(flatten)]
    access: Access,
    /// Request timeout in seconds
    #[arg(long, global = true, value_name = "SECONDS", default_value_t = 70)]
    timeout: u64,
}

impl Remote {
    pub fn client(&self) -> Result<Client, Failure> {
        self.access.client(&self.url, Duration::from_secs(self.timeout.max(1)))
    }

    /// Where the leader serves Redis clients; or the first address, if that is one for such clients itself.
    pub fn endpoint(&self) -> Result<Endpoint, Failure> {
        let mut url = self.url.first().cloned().unwrap_or_default();
        if !url.starts_with("redis://") && !url.starts_with("rediss://") {
            let view: ClusterView = self.client()?.ask(Method::GET, "/v1/cluster", None)?;
            let leader = view.members.iter().find(|member| Some(member.id) == view.leader);
            let leader = leader.ok_or_else(|| Failure::new("the cluster has no leader"))?;
            let scheme = if url.starts_with("https://") { "rediss" } else { "redis" };
            url = format!("{scheme}://{}", leader.resp);
        }
        self.access.complete(super::import::endpoint(&url)?)
    }
}

#[derive(Args)]
pub struct Cluster {
    #[command(flatten)]
    remote: Remote,
    /// Output format
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "table")]
    output: Format,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Format {
    Table,
    Json,
}

#[derive(Subcommand)]
enum Verb {
    /// Show the members (* marks the responding node). Exit code: 0 healthy, 1 degraded, 2 no quorum, 3 request
    /// failed
    Status {
        /// Refresh at this interval, in seconds
        #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2")]
        watch: Option<u64>,
    },
    /// Show cluster health in one line, with the same exit codes as `status`
    Health,
    /// Check whether the node at --url can serve clients. Exit code: 0 ready, 1 not ready, 3 unreachable
    Ready,
    #[command(flatten)]
    Change(Change),
    /// Show each shard's slots, leader, replicas, size, load and current activity
    Shards,
    #[command(flatten)]
    Reshard(Reshard),
    /// Finalize an upgrade: raise the feature level that node.feature_level_max holds. Afterward, the previous
    /// version cannot run
    Finalize,
    /// Take a Raft snapshot on the node at --url
    Snapshot,
    /// Compare the digests of all replicas at one log index; exits with 1 if they differ
    Digest,
    /// Compare replicas one slot range at a time, and take any that differ from a majority of voters out of
    /// service. Exits with 1 if any differ, or 2 if some could not be compared
    Verify,
    /// Recover from permanent quorum loss: rebuild the shards without a quorum or, if unsharded, bootstrap a new
    /// cluster from the node at --url. Without --unsafe, only shows what would be lost and exits with 3
    Recover(Recover),
}

impl Cluster {
    pub fn run(self) -> Result<ExitCode, Failure> {
        let client = self.remote.client()?;
        match &self.verb {
            Verb::Status { watch: Some(seconds) } => self.watch(&client, *seconds),
            Verb::Status { watch: None } => self.status(&client, table::status),
            Verb::Health => self.status(&client, |view| view.sentence() + "\n"),
            Verb::Ready => self.ready(&client),
            Verb::Shards => self.shards(&client, shards::table),
            Verb::Reshard(asked) => self.reshard(&client, asked),
            Verb::Digest => self.digest(&client),
            Verb::Verify => self.verify(&client),
            Verb::Recover(recover) => {
                let Some(done) = recover.run(&client)? else { return Ok(PREVIEWED.into()) };
                self.print(&done, |done| format!("{}\n", done.message));
                Ok(ExitCode::SUCCESS)
            }
            Verb::Finalize => self.act(&client, (Method::POST, "/v1/finalize".into(), None)),
            Verb::Snapshot => self.act(&client, (Method::POST, "/v1/snapshot".into(), None)),
            Verb::Change(change) => self.change(&client, change),
        }
    }

    fn status(
        &self,
        client: &Client,
        print: fn(&ClusterView) -> String,
    ) -> Result<ExitCode, Failure> {
        let view: ClusterView = client.ask(Method::GET, "/v1/cluster", None)?;
        self.print(&view, print);
        Ok(exit_code(view.health))
    }

    /// Until it is interrupted, or nobody reads it. Nodes that do not answer are part of what is watched.
    fn watch(&self, client: &Client, seconds: u64) -> Result<ExitCode, Failure> {
        let look = || {
            let view = client.ask(Method::GET, "/v1/cluster", None);
            view.map_or_else(|failure| failure.lines(), |view| self.format(&view, table::status))
        };
        while table::redraw(&look()) {
            std::thread::sleep(Duration::from_secs(seconds.max(1)));
        }
        Ok(ExitCode::SUCCESS)
    }

    fn ready(&self, client: &Client) -> Result<ExitCode, Failure> {
        let readiness = client.readiness()?;
        self.print(&readiness, |it| format!("{}\n", it.reason.as_deref().unwrap_or("ready")));
        Ok(if readiness.ready { ExitCode::SUCCESS } else { 1.into() })
    }

    fn shards(
        &self,
        client: &Client,
        print: fn(&ShardsView) -> String,
    ) -> Result<ExitCode, Failure> {
        self.print(&shards::look(client)?, print);
        Ok(ExitCode::SUCCESS)
    }

    fn reshard(&self, client: &Client, asked: &Reshard) -> Result<ExitCode, Failure> {
        match (asked, asked.request()) {
            (Reshard::Split { dry_run: true, .. }, Some((_, _, body))) => {
                self.print(&split::preview(client, body)?, SplitPreview::to_string);
                return Ok(ExitCode::SUCCESS);
            }
            (Reshard::Split { yes: false, .. }, Some((_, _, body))) => {
                split::confirm(client, body)?
            }
            _ => {}
        }
        match asked.request() {
            None => self.shards(client, shards::moves),
            Some((method, path, body)) if asked.waits() => {
                client.ask::<Done>(method, &path, body)?;
                let view = shards::await_steady(client, asked)?;
                self.print(&view, shards::table);
                asked.check_done(&view).map(|()| ExitCode::SUCCESS)
            }
            Some(request) => self.act(client, request),
        }
    }

    fn digest(&self, client: &Client) -> Result<ExitCode, Failure> {
        let view: DigestView = client.ask(Method::GET, "/v1/digest", None)?;
        self.print(&view, digest_table);
        Ok(if view.equal { ExitCode::SUCCESS } else { 1.into() })
    }

    fn verify(&self, client: &Client) -> Result<ExitCode, Failure> {
        let verified = Verified::by(client)?;
        self.print(&verified, Verified::text);
        Ok(verified.exit_code())
    }

    fn change(&self, client: &Client, change: &Change) -> Result<ExitCode, Failure> {
        let action = change.action(client)?;
        if !change.is_dry_run() {
            return self.act(client, request(&action));
        }
        let body = Some(json!(action));
        let preflight: Preflight = client.ask(Method::POST, "/v1/preflight", body)?;
        self.print(&preflight, Preflight::to_string);
        Ok(ExitCode::SUCCESS)
    }

    fn act(&self, client: &Client, (method, path, body): Request) -> Result<ExitCode, Failure> {
        let done: Done = client.ask(method, &path, body)?;
        self.print(&done, |done| format!("{}\n", done.message));
        Ok(ExitCode::SUCCESS)
    }

    fn print<T: Serialize>(&self, answer: &T, table: fn(&T) -> String) {
        say(self.format(answer, table));
    }

    fn format<T: Serialize>(&self, answer: &T, table: fn(&T) -> String) -> String {
        match self.output {
            Format::Table => table(answer),
            Format::Json => serde_json::to_string_pretty(answer).expect("it came as JSON") + "\n",
        }
    }
}

/// Where a node with the default settings serves HTTP, which depends on the release that created `./data`.
fn own_url() -> String {
    let address = Sources::default().load().unwrap_or_default().config.http_address();
    address.map_or_else(String::new, |address| format!("http://{address}"))
}

fn exit_code(health: Health) -> ExitCode {
    match health {
        Health::Healthy => 0.into(),
        Health::Degraded => 1.into(),
        Health::NoQuorum => 2.into(),
    }
}

fn digest_table(view: &DigestView) -> String {
    const COLUMNS: [(&str, Align); 2] = [("NODE", Align::Right), ("DIGEST", Align::Left)];
    let row = |replica: &ReplicaDigest| {
        let error = replica.error.as_deref().unwrap_or("unknown");
        let digest = replica.digest.clone().unwrap_or_else(|| format!("({error})"));
        vec![replica.id.to_string(), digest]
    };
    let print =
        |replicas: &[ReplicaDigest]| table::print(&COLUMNS, replicas.iter().map(row).collect());
    let shard = |it: &ShardDigests| {
        format!("slots from {}, at log index {}:\n{}", it.first, it.index, print(&it.replicas))
    };
    let shards: String = view.shards.iter().map(shard).collect();
    let verdict = if view.equal { "equal" } else { "DIFFERENT" };
    format!("{}{shards} {verdict} at log index {}\n", print(&view.replicas), view.index)
}
