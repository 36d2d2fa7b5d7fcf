//! The node's own certificate. Files that it cannot use at all keep it from starting, which `node` finds.

use super::Finding;
use talus_base::config::Config;
use talus_base::tls::flaws::{self, Flaw};

pub fn examine(config: &Config) -> Vec<Finding> {
    const TOPIC: &str = "certificate";
    let file = &config.tls.cert_file;
    let renew =
        || format!("replace it; if it is of `talus tls init`, delete {file} and run that again");
    let finding = |flaw| match flaw {
        Flaw::Refused(why) => Finding::failure(TOPIC, format!("{file} is refused: {why}"), renew()),
        Flaw::ExpiresSoon => {
            Finding::warning(TOPIC, format!("{file} expires within two weeks"), Some(renew()))
        }
        Flaw::LacksName(host) => {
            let text =
                format!("{file} is not for {host}, where clients are sent: they may refuse it");
            let mend = format!("talus tls init {host}, or --advertise a name that it has");
            Finding::warning(TOPIC, text, Some(mend))
        }
    };
    match flaws::of(config) {
        Some(flaws) if flaws.is_empty() => {
            vec![Finding::ok(TOPIC, "is for this host, and good for more than two weeks")]
        }
        flaws => flaws.into_iter().flatten().map(finding).collect(),
    }
}
