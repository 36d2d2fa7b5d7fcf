//! Whether a node would start: its data directory, its ports, and the members that it is to join.

use super::{Access, Finding, cluster};
use std::net::TcpListener;
use std::path::Path;
use talus_admin::failure::data_failure;
use talus_base::config::{Config, Live};
use talus_base::identity::{DataDir, DataError, Identity};
use talus_base::members::{Caller, JoinError, ask_members};
use talus_base::tls::Tls;
use talus_server::Barred;

/// Of a node that runs, its cluster is examined instead.
pub fn examine(live: &Live, access: &Access) -> Vec<Finding> {
    let config = &*live.config();
    let identity = match identity(Path::new(&config.node.data_dir)) {
        Ok(identity) => identity,
        Err(DataError::InUse(_)) => return cluster::examine(config, access),
        Err(error) => return Finding::of("data", data_failure(error)),
    };
    let mut findings = vec![data(identity.as_ref()), ports(config)];
    findings.extend(super::upgrade::examine(live).unwrap_or_default());
    let mend = "create certificates with `talus tls init`, or a cluster secret with `openssl rand -hex \
         32`";
    match Tls::open(live.clone()) {
        Ok(tls) => {
            let ask = |at: &String| member(Caller { tls: &tls, live }, at, identity.as_ref());
            findings.extend(config.node.join.0.iter().map(ask));
        }
        Err(why) => findings.push(Finding::failure("tls", why, mend)),
    }
    findings
}

/// Who lives in a data directory, by the checks of a start.
fn identity(dir: &Path) -> Result<Option<Identity>, DataError> {
    if !dir.exists() {
        return Ok(None);
    }
    let data = DataDir::open(dir)?;
    if let Some((_, identity)) = data.format_1_state()? {
        return Ok(Some(identity));
    }
    let Some(mut life) = data.life()? else { return data.seed().map(|_| None) };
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
                "choose another port with --port; to see what uses this one: ss -ltnp sport = :{}",
                address.port()
            );
            return Finding::failure("ports", format!("cannot listen on {address}: {error}"), mend);
        }
    }
    Finding::ok("ports", "are free")
}

fn member(caller: Caller<'_>, address: &str, own: Option<&Identity>) -> Finding {
    match (cluster_at(address, caller), own.map(|own| own.cluster().to_string())) {
        (Err(JoinError::NotNow(why)), _) => {
            let mend = format!(
                "start that node with a --bind address that other nodes can reach; to test it: \
                 redis-cli -u redis://{address} PING"
            );
            Finding::warning("join", why, Some(mend))
        }
        (Err(error), _) => Finding::warning("join", error.to_string(), Some(error.help().into())),
        (Ok(other), Some(own)) if other != own => {
            let text = format!(
                "{address} belongs to cluster {other}, but the data directory belongs to {own}"
            );
            Finding::failure("join", text, "join with an empty --data-dir, or start without --join")
        }
        (Ok(_), _) => Finding::ok("join", format!("{address} answers")),
    }
}

fn cluster_at(address: &str, caller: Caller<'_>) -> Result<String, JoinError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    Ok(runtime.block_on(ask_members(address, caller))?.cluster)
}
