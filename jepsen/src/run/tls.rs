//! TLS between the nodes of a run. What they need for it is made anew each time; clients speak none.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cluster::{Problem, Target, tool};

/// By what nodes know each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Tls {
    /// A certificate of a CA of their own; one does for all.
    Certificate,
    /// A secret that they share.
    Secret,
}

impl Tls {
    /// As it is asked for.
    pub fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Secret => "secret",
        }
    }

    /// Those of nodes whose files are in `dir`.
    pub(super) fn settings(self, dir: &Path) -> Vec<(String, String)> {
        let file = |key: &str, name| (key.to_owned(), dir.join(name).display().to_string());
        match self {
            Self::Certificate => vec![
                ("tls.cluster".to_owned(), "true".to_owned()),
                file("tls.cert_file", "node.crt"),
                file("tls.key_file", "node.key"),
                file("tls.ca_cert_file", "ca.crt"),
            ],
            Self::Secret => vec![file("raft.secret_file", "secret")],
        }
    }

    /// Makes those files.
    pub(super) fn prepare(self, target: &Target, dir: &Path) -> Result<(), Problem> {
        fs::create_dir_all(dir)?;
        if let (Self::Certificate, Target::Talus(talus)) = (self, target) {
            let mut init = Command::new(talus);
            return tool::insist(init.args(["tls", "init", "node", "--dir"]).arg(dir)).map(drop);
        }
        Ok(fs::write(dir.join("secret"), format!("{:032x}\n", rand::random::<u128>()))?)
    }
}
