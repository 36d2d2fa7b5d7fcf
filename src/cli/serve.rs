//! `talus serve`: run a node.

use super::flags::Settings;
use super::{Node, configuration};
use clap::Args;
use rustix::process::{Signal, getpid, kill_process};
use std::io::Read;
use std::time::Duration;
use talus_admin::failure::Failure;
use talus_base::config::Live;

#[derive(Args)]
pub struct Serve {
    #[command(flatten)]
    settings: Settings,
    /// Validate the configuration and exit
    #[arg(long)]
    check_only: bool,
    /// Start from a copy of this node's data directory. This is safe only if the original will never run again
    /// and the copy was made after it last ran; otherwise, later votes and acknowledged writes are lost
    #[arg(long)]
    original_is_gone: bool,
    /// Stop when standard input is closed, as happens when the parent process exits
    #[arg(long, hide = true)]
    until_stdin_closes: bool,
}

impl Serve {
    pub fn run(self, node: Node) -> Result<(), Failure> {
        let loaded = self.settings.load()?;
        if self.check_only {
            return configuration::check(loaded);
        }
        configuration::warn(&loaded.warnings);
        if self.until_stdin_closes {
            std::thread::spawn(stop_when_stdin_closes);
        }
        node(Live::new(loaded), self.original_is_gone)
    }
}

/// Asks this process to stop, as an operator would; if that takes too long, ends it.
fn stop_when_stdin_closes() {
    const GRACE: Duration = Duration::from_secs(15);
    let mut buffer = [0; 64];
    while std::io::stdin().read(&mut buffer).is_ok_and(|length| length > 0) {}
    // This process exists, and may signal itself.
    let _ = kill_process(getpid(), Signal::TERM);
    std::thread::sleep(GRACE);
    std::process::exit(1);
}
