//! The command line. Every subcommand says what is wrong in one line and what to do in another.
//!
//! `flags` reads options off the table of settings, `cluster` speaks to a running node over HTTP,
//! `playground` runs several nodes as child processes. The server itself is given to `run`, so
//! that nothing here knows what a node is made of.

mod access;
mod backup;
mod change;
mod client;
mod cluster;
mod configuration;
mod docs;
mod doctor;
mod export;
mod flags;
mod import;
mod migrate;
mod playground;
mod pod;
mod progress;
mod recover;
mod scratch;
mod serve;
mod shards;
mod split;
mod table;
#[cfg(test)]
mod tests;
mod tls;
mod top;
mod verify;

use clap::{CommandFactory, Parser, Subcommand};
use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use talus_admin::failure;
pub use talus_admin::failure::{Failure, data_failure};
pub use talus_node::startup;

/// Runs a node with a configuration until it is told to stop; in a copy of its data directory only if
/// the original is gone.
pub type Node = fn(talus_base::config::Live, bool) -> Result<(), Failure>;

/// A Redis-compatible, strongly consistent, durable key-value service
#[derive(Parser)]
#[command(name = "talus", version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Run a node
    Serve(serve::Serve),
    /// Run a cluster on this machine, with temporary data
    Playground(playground::Playground),
    /// Inspect and manage a cluster
    Cluster(cluster::Cluster),
    /// Take, schedule, list, verify and restore backups
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Show live load and hot keys for all members of a cluster
    Top(top::Top),
    /// Check this machine and the configuration that `serve` would use with the same options, and the cluster
    /// if the node is running. Exits with 1 on warnings (except those about local access), or 2 on failures
    Doctor(doctor::Doctor),
    /// Import keys from an RDB file, an AOF or a running server; exits with 2 if some were skipped
    Import(import::Import),
    /// Migrate from a live Redis or Valkey server
    Migrate(migrate::Migrate),
    /// Export a snapshot of all data as RDB, JSON or Redis commands
    Export(export::Export),
    /// Check and show settings
    #[command(subcommand)]
    Config(configuration::Configuration),
    /// Generate TLS certificates
    #[command(subcommand)]
    Tls(tls::Tls),
    /// Print a shell completion script
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Generate a man page for each command
    Man {
        /// Output directory, which must exist
        dir: PathBuf,
    },
    /// Kubernetes preStop hook: remove this node from the cluster if its StatefulSet is scaling down
    #[command(hide = true)]
    PreStop(pod::PreStop),
    /// Write the documentation to a directory as HTML; every node also serves it at /docs/
    Docs(docs::Docs),
    /// Print the version
    Version {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

/// All subcommands and options.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Does what this process's arguments ask for; `node` runs a node.
pub fn run(node: Node) -> ExitCode {
    match Cli::try_parse() {
        Ok(cli) => cli.verb.run(node).unwrap_or_else(|failure| failure.report()),
        Err(usage) => {
            let asked = !usage.use_stderr();
            // Nobody is left to be told that nobody reads the help.
            let _ = usage.print();
            if asked { ExitCode::SUCCESS } else { failure::USAGE.into() }
        }
    }
}

impl Verb {
    fn run(self, node: Node) -> Result<ExitCode, Failure> {
        match self {
            Verb::Serve(serve) => serve.run(node).map(|()| ExitCode::SUCCESS),
            Verb::Playground(playground) => playground.run().map(|()| ExitCode::SUCCESS),
            Verb::Cluster(cluster) => cluster.run(),
            Verb::Backup(backup) => backup.run().map(|()| ExitCode::SUCCESS),
            Verb::Top(top) => top.run(),
            Verb::Doctor(doctor) => Ok(doctor.run()),
            Verb::Import(import) => import.run(),
            Verb::Migrate(migrate) => migrate.run(),
            Verb::Export(export) => export.run().map(|()| ExitCode::SUCCESS),
            Verb::Config(configuration) => configuration.run().map(|()| ExitCode::SUCCESS),
            Verb::Tls(tls) => tls.run().map(|()| ExitCode::SUCCESS),
            Verb::Completions { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Cli::command(), "talus", &mut script);
                say(String::from_utf8_lossy(&script));
                Ok(ExitCode::SUCCESS)
            }
            Verb::Man { dir } => clap_mangen::generate_to(Cli::command(), &dir)
                .map(|()| ExitCode::SUCCESS)
                .map_err(|error| Failure::new(format!("{}: {error}", dir.display()))),
            Verb::PreStop(pod) => pod.run().map(|()| ExitCode::SUCCESS),
            Verb::Docs(docs) => docs.run().map(|()| ExitCode::SUCCESS),
            Verb::Version { json } => {
                say(version(json) + "\n");
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

/// Prints, and goes on if nobody reads it, as behind `| head`: `print!` would panic in the middle of the work.
fn say(text: impl Display) {
    let _ = write!(io::stdout(), "{text}");
}

fn version(json: bool) -> String {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    match json {
        true => serde_json::json!({ "name": "talus", "version": VERSION }).to_string(),
        false => format!("talus {VERSION}"),
    }
}
