//! `talus doctor`: what would keep a node from starting or from doing well, and the command that mends it.
//!
//! It takes the settings as `talus serve` does. `machine` looks at disk and kernel, `node` at data directory and
//! ports, and `cluster` at what the node says if it runs.
//!
//! Invariants
//! * Nothing is changed, and no file is left.

mod certificate;
mod cluster;
mod damage;
mod exposure;
mod machine;
mod node;
mod upgrade;

use super::access::Access;
use super::flags::Settings;
use clap::Args;
use std::process::ExitCode;
use talus_admin::alerts::Finding;
use talus_base::config::Live;

#[derive(Args)]
pub struct Doctor {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    access: Access,
}

impl Doctor {
    pub fn run(self) -> ExitCode {
        let findings = self.examine();
        findings.iter().for_each(super::say);
        let graded = findings.iter().filter(|finding| finding.topic != exposure::TOPIC);
        graded.map(|finding| finding.grade as u8).max().unwrap_or(0).into()
    }

    fn examine(self) -> Vec<Finding> {
        let loaded = match self.settings.load() {
            Ok(loaded) => loaded,
            Err(failure) => return Finding::of("settings", failure),
        };
        let mut findings = vec![Finding::ok("settings", "are known, and fit together")];
        findings.extend(loaded.warnings.iter().map(|it| Finding::warning("settings", it, None)));
        findings.extend(certificate::examine(&loaded.config));
        findings.extend(machine::examine(&loaded.config));
        findings.extend(exposure::examine(&loaded.config));
        findings.extend(damage::examine(std::path::Path::new(&loaded.config.node.data_dir)));
        findings.extend(node::examine(&Live::new(loaded), &self.access));
        findings
    }
}
