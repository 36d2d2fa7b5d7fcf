//! Whether a node would start: its data directory, its ports, and the members that it is to join.

use super::{Finding, cluster};
use crate::cli::failure::data_failure;
use crate::config::Config;
use crate::identity::{DataDir, DataError, Identity};
use crate::server::Barred;
use crate::tls::Tls;
use resp::Reply;
use resp::client::Client;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

/// Of a node that runs, its cluster is examined instead.
pub fn examine(config: &Config) -> Vec<Finding> {
    let identity = match identity(Path::new(&config.node.data_dir)) {
        Ok(identity) => identity,
        Err(DataError::InUse(_)) => return cluster::examine(config),
        Err(error) => return Finding::of("data", data_failure(error)),
    };
    let mut findings = vec![data(identity.as_ref()), ports(config)];
    let mend = "`talus tls init` makes certificates, `openssl rand -hex 32` a secret";
    findings.extend(Tls::check(config).err().map(|why| Finding::failure("tls", why, mend)));
    findings.extend(config.node.join.0.iter().map(|at| member(config, at, identity.as_ref())));
    findings
}

/// Who lives in a data directory, by the checks of a start.
fn identity(dir: &Path) -> Result<Option<Identity>, DataError> {
    if !dir.exists() {
        return Ok(None);
    }
    let Some(mut life) = DataDir::open(dir)?.life()? else { return Ok(None) };
    life.check(false).map(|()| Some(life.identity))
}

fn data(identity: Option<&Identity>) -> Finding {
    let Some(identity) = identity else { return Finding::ok("data", "none yet") };
    match Barred::by_marks(identity) {
        Some(barred) => Finding::failure("data", barred.why("this node"), barred.help()),
        None => {
            Finding::ok("data", format!("node {} of cluster {}", identity.node, identity.cluster()))
        }
    }
}

fn ports(config: &Config) -> Finding {
    let bindings = [config.resp_bindings(), config.tls_bindings(), config.rpc_bindings()].concat();
    let needed = bindings.iter().filter(|it| !it.optional).map(|binding| binding.address);
    for address in needed.chain(config.http_address()) {
        if let Err(error) = TcpListener::bind(address) {
            let mend = format!(
                "choose another with --port; who has it: ss -ltnp sport = :{}",
                address.port()
            );
            return Finding::failure("ports", format!("cannot listen on {address}: {error}"), mend);
        }
    }
    Finding::ok("ports", "are free")
}

fn member(config: &Config, address: &str, own: Option<&Identity>) -> Finding {
    match (cluster_at(config, address), own.map(|own| own.cluster().to_string())) {
        (Err(error), _) => {
            let mend = format!(
                "start it, with a --bind that others reach; to try: redis-cli -u redis://{address} PING"
            );
            Finding::warning("join", format!("{address} does not answer: {error}"), Some(mend))
        }
        (Ok(Some(other)), Some(own)) if other != own => {
            let text = format!("{address} belongs to cluster {other}, the data here to {own}");
            Finding::failure("join", text, "join with an empty --data-dir, or go on without --join")
        }
        (Ok(_), _) => Finding::ok("join", format!("{address} answers")),
    }
}

/// None if whoever answers does not tell, as for want of a password, or is not asked for want of TLS.
fn cluster_at(config: &Config, address: &str) -> io::Result<Option<String>> {
    let mut client = Client::connect(address)?;
    if config.tls.replication {
        return Ok(None);
    }
    client.set_timeout(Some(Duration::from_secs(3)))?;
    let Reply::Bulk(json) = client.request(&["TALUS", "MEMBERS"])? else { return Ok(None) };
    let members: serde_json::Value = serde_json::from_slice(&json)?;
    Ok(members["cluster"].as_str().map(String::from))
}
