//! `talus migrate …`: move from a Redis or a Valkey that goes on serving, and compare two servers.

use std::process::ExitCode;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use ureq::http::Method;

use super::cluster::Remote;
use super::import::{Backends, endpoint};
use super::{progress, say};
use talus_admin::Done;
use talus_admin::failure::Failure;
use talus_migrate::dataset::Purpose;
use talus_migrate::{Cutover, Phase, Source, Status, verify};

const PATH: &str = "/v1/migration";

#[derive(Args)]
pub struct Migrate {
    #[command(flatten)]
    remote: Remote,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Start replicating from a source into an empty cluster, which refuses writes until the cutover
    Start {
        #[arg(value_name = "URL", help = super::import::SOURCE_HELP)]
        source: String,
        /// Skip and count unsupported commands instead of stopping at the first one
        #[arg(long)]
        skip_unknown_commands: bool,
    },
    /// Show migration progress; exits with 1 if a problem blocks the migration
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Wait until the initial copy is complete or a problem occurs
        #[arg(long)]
        wait: bool,
    },
    /// Block writes on the source, wait for its last write to replicate, then accept writes on this cluster
    Cutover {
        /// Do not reconfigure the source; use this if all clients have stopped writing to it
        #[arg(long)]
        source_stopped: bool,
        /// Cut over without the source; writes that have not been replicated are lost
        #[arg(long, conflicts_with = "source_stopped")]
        source_gone: bool,
    },
    /// Stop the migration and delete all migrated data from this cluster
    Abort,
    /// Compare the keys of a server with those of the cluster, or of another server; exits with 1 if they differ
    Verify {
        #[arg(value_name = "URL", help = super::import::SOURCE_HELP)]
        source: String,
        /// Server to compare with, in the same URL format [default: the cluster at --url]
        #[arg(value_name = "URL")]
        target: Option<String>,
        /// Compare only this many keys per database and master on each side
        #[arg(long, value_name = "COUNT", value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
        sample: Option<usize>,
        #[command(flatten)]
        backends: Backends,
    },
}

impl Migrate {
    pub fn run(self) -> Result<ExitCode, Failure> {
        match &self.verb {
            Verb::Start { source, skip_unknown_commands } => {
                let source = Source {
                    server: endpoint(source)?,
                    skips_unknown_commands: *skip_unknown_commands,
                };
                self.act(Method::POST, PATH, Some(json!(source)))
            }
            Verb::Status { json, wait } => self.status(*json, *wait),
            Verb::Cutover { source_stopped, source_gone } => {
                let how = match (source_stopped, source_gone) {
                    (true, _) => Cutover::Stopped,
                    (_, true) => Cutover::Gone,
                    _ => Cutover::Stop,
                };
                self.act(Method::POST, &format!("{PATH}/cutover"), Some(json!(how)))
            }
            Verb::Abort => self.act(Method::DELETE, PATH, None),
            Verb::Verify { source, target, sample, backends } => {
                self.verify(source, target.as_deref(), *sample, backends)
            }
        }
    }

    fn act(&self, method: Method, path: &str, body: Option<Value>) -> Result<ExitCode, Failure> {
        let done: Done = self.remote.client()?.ask(method, path, body)?;
        say(done.message + "\n");
        Ok(ExitCode::SUCCESS)
    }

    fn status(&self, as_json: bool, waits: bool) -> Result<ExitCode, Failure> {
        let client = self.remote.client()?;
        let mut status: Status = client.ask(Method::GET, PATH, None)?;
        while waits && status.phase == Phase::Copying && status.problem.is_none() {
            std::thread::sleep(std::time::Duration::from_millis(200));
            status = client.ask(Method::GET, PATH, None)?;
        }
        say(if as_json { format!("{:#}\n", json!(status)) } else { text(&status) });
        Ok(u8::from(status.problem.is_some()).into())
    }

    fn verify(
        &self,
        source: &str,
        target: Option<&str>,
        sample: Option<usize>,
        backends: &Backends,
    ) -> Result<ExitCode, Failure> {
        let target = target.map_or_else(|| self.remote.endpoint(), endpoint)?;
        let source = backends.discover(&endpoint(source)?, Purpose::Compare)?;
        let target = backends.discover(&target, Purpose::Compare)?;
        let counter = progress::keys();
        let found = verify::compare(source, target, sample, move |keys| counter.set_position(keys));
        let verify::Comparison { keys, differences } = found?;
        let verdict = if differences.count == 0 { ", and no difference was found" } else { "" };
        say(format!("{keys} keys were compared{verdict}\n{}", differences.lines("differences")));
        Ok(u8::from(differences.count > 0).into())
    }
}

fn text(status: &Status) -> String {
    let Some(source) = &status.source else { return "no migration is running\n".into() };
    let offset = status.offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default();
    let lag = status.lag_bytes.map_or("unknown".into(), |bytes| format!("{bytes} bytes"));
    let left = status.seconds_left.map(|seconds| format!(", {seconds} s left")).unwrap_or_default();
    let all = status.keys_at_source.map(|keys| format!(" of {keys}")).unwrap_or_default();
    let copied = status.keys_copied;
    let mut lines = match status.phase {
        Phase::Copying => format!("copying {source}: {copied}{all} keys{left}\n"),
        Phase::Following => {
            format!("following {source}{offset}: lag {lag}{left}\n")
        }
        Phase::Stopped | Phase::None => format!("stopped following {source}{offset}\n"),
    };
    if status.copies > 1 {
        let advice = "raise repl-backlog-size and client-output-buffer-limit at the source";
        lines += &format!(
            "the full copy has started {} times; if it keeps restarting, {advice}\n",
            status.copies
        );
    }
    if status.is_source_stopped {
        lines += "the source refuses writes because a cutover has started; run `talus migrate \
             cutover` again, or `talus migrate abort`\n";
    }
    lines.extend(status.problem.iter().map(|problem| format!("problem: {problem}\n")));
    lines + &status.left_out.lines("left out")
}
