//! `talus backup …`. Running nodes take backups; `stored` reads them, and needs no node.

mod report;
mod stored;

use std::num::NonZeroU64;
use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use serde_json::json;
use ureq::http::Method;

use super::client::Client;
use super::cluster::Remote;
use super::{progress, say};
use talus_admin::Done;
use talus_admin::backup::{BackupView, Interval};
use talus_admin::failure::Failure;
use talus_backup::{Job, Phase};

/// Between two looks at how far something is.
const PAUSE: Duration = Duration::from_millis(200);
/// So often in a row a node may fail to tell of its job.
const SILENCES_MAX: u32 = 10;

#[derive(Subcommand)]
pub enum Backup {
    /// Back up the cluster to the nodes' --backup-location and wait until the backup is verified
    Create {
        #[command(flatten)]
        remote: Remote,
    },
    /// Set or show the backup schedule
    Schedule(Schedule),
    /// List the backups at a location and the log indexes that can be restored
    List(stored::List),
    /// Verify a backup by restoring it into a temporary directory and checking its digest
    Verify(stored::Verify),
    /// Restore a backup into an empty data directory, from which `talus serve` bootstraps a new cluster
    Restore(stored::Restore),
}

#[derive(Args)]
pub struct Schedule {
    #[command(flatten)]
    remote: Remote,
    /// Interval between backups, such as 6h or 1day
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    every: Option<NonZeroU64>,
    /// Disable scheduled backups
    #[arg(long, conflicts_with = "every")]
    off: bool,
}

impl Backup {
    pub fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create { remote } => create(&remote.client()?),
            Self::Schedule(schedule) => schedule.run(),
            Self::List(list) => block_on(list.run()),
            Self::Verify(verify) => block_on(verify.run()),
            Self::Restore(restore) => block_on(restore.run()),
        }
    }
}

impl Schedule {
    fn run(self) -> Result<(), Failure> {
        let client = self.remote.client()?;
        if self.every.is_none() && !self.off {
            let view: BackupView = client.ask(Method::GET, "/v1/backup", None)?;
            say(format!("{}; {}\n", view.schedule(), view.verified()));
            return Ok(());
        }
        let body = Some(json!(Interval { every_s: self.every }));
        let done: Done = client.ask(Method::POST, "/v1/backup/schedule", body)?;
        say(done.message + "\n");
        Ok(())
    }
}

fn create(client: &Client) -> Result<(), Failure> {
    let mut job: Job = client.ask(Method::POST, "/v1/backup/jobs", None)?;
    let bar = progress::bar("", 0);
    while job.is_running() {
        let doing = if job.phase == Phase::Writing { "is writing" } else { "is verifying" };
        bar.set_message(format!("node {} {doing}", job.node));
        show(&bar, (job.bytes_done, job.bytes_total));
        job = follow(client, &job)?;
    }
    drop(bar);
    let outcome = format!("node {}: {}", job.node, job.outcome.unwrap_or_default());
    if job.phase == Phase::Failed {
        return Err(Failure::new(outcome));
    }
    say(outcome + "\n");
    Ok(())
}

/// A job as it is a moment later.
fn follow(client: &Client, job: &Job) -> Result<Job, Failure> {
    for _ in 0..SILENCES_MAX {
        std::thread::sleep(PAUSE);
        let jobs: Vec<Job> = client.ask(Method::GET, "/v1/backup/jobs", None).unwrap_or_default();
        let is_it = |it: &Job| (it.node, it.begun_ms) == (job.node, job.begun_ms);
        if let Some(job) = jobs.into_iter().find(is_it) {
            return Ok(job);
        }
    }
    let text = format!("node {} stopped reporting the progress of this backup", job.node);
    Err(Failure::new(text).help("run `talus backup list` to see whether it completed"))
}

fn show(bar: &ProgressBar, (done, total): (u64, u64)) {
    bar.set_length(total.max(done));
    bar.set_position(done);
}

fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    // Its threads have the stack that applying the log needs.
    let runtime = raft::runtime(1);
    let runtime =
        runtime.map_err(|error| Failure::new(format!("cannot start threads: {error}")))?;
    let outcome = runtime.block_on(work);
    // One of them may hang at the location.
    runtime.shutdown_timeout(Duration::from_secs(5));
    outcome
}

fn seconds(text: &str) -> Result<NonZeroU64, String> {
    let time = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    NonZeroU64::new(time.as_secs()).ok_or_else(|| "the interval must be at least 1 second".into())
}
