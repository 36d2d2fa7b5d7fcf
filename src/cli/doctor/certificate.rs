//! The node's own certificate. Files that it cannot use at all keep it from starting, which `node` finds.

use super::Finding;
use talus_base::config::Config;
use talus_base::tls::flaws::{self, Flaw};

pub fn examine(config: &Config) -> Vec<Finding> {
    const TOPIC: &str = "certificate";
    let file = &config.tls.cert_file;
    let renew = || {
        format!(
            "replace the certificate; if `talus tls init` created it, delete {file} and run \
             that command again"
        )
    };
    let finding = |flaw| match flaw {
        Flaw::Refused(why) => Finding::failure(TOPIC, format!("{file} is refused: {why}"), renew()),
        Flaw::ExpiresSoon => {
            Finding::warning(TOPIC, format!("{file} expires within two weeks"), Some(renew()))
        }
        Flaw::LacksName(host) => {
            let text = format!(
                "{file} is not valid for the advertised host {host}, so clients may reject it"
            );
            let mend = format!(
                "run `talus tls init {host}`, or set --advertise to a name in the certificate"
            );
            Finding::warning(TOPIC, text, Some(mend))
        }
    };
    match flaws::of(config) {
        Some(flaws) if flaws.is_empty() => {
            vec![Finding::ok(TOPIC, "matches this host and is valid for more than two weeks")]
        }
        flaws => flaws.into_iter().flatten().map(finding).collect(),
    }
}
