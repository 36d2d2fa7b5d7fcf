//! Reports the damage that a node has recorded in its data directory, whether or not the node is running.

use super::Finding;
use std::path::Path;
use talus_base::identity::{LastFault, Quarantine, SetAside};

const TOPIC: &str = "damage";

pub fn examine(data_dir: &Path) -> Vec<Finding> {
    let Ok(number) = std::fs::read_to_string(data_dir.join("CURRENT")) else { return Vec::new() };
    let dir = data_dir.join(format!("life-{}", number.trim()));
    let failure = |text: String| Finding::failure(TOPIC, text, LastFault::HELP);
    let mut findings = Vec::from_iter(LastFault::read(&dir).map(failure));
    match Quarantine::open(&dir) {
        Ok(quarantine) => findings.extend(quarantine.replicas().into_iter().map(set_aside)),
        Err(error) => findings.push(Finding::warning(TOPIC, error.to_string(), None)),
    }
    findings
}

fn set_aside(SetAside { first, cause, .. }: SetAside) -> Finding {
    let fix = "check the disk; the replica is replaced automatically if its shard has a quorum \
         (docs/damaged-replica.md)";
    let text = format!("the replica of shard {first} is set aside: {cause}");
    Finding::warning(TOPIC, text, Some(fix.into()))
}
