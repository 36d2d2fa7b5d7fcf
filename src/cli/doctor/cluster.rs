//! The cluster of a node that runs, as that node sees it.

use super::{Access, Finding};
use crate::cli::access;
use crate::cli::client::Client;
use std::net::SocketAddr;
use std::time::Duration;
use talus_admin::alerts::{self, judge};
use talus_admin::backup::BackupView;
use talus_admin::failure::Failure;
use talus_base::config::Config;
use ureq::http::Method;

pub fn examine(config: &Config, access: &Access) -> Vec<Finding> {
    let Some(address) = config.http_address() else {
        let mend = Some("talus serve --http auto".into());
        return vec![Finding::warning(
            "cluster",
            "not checked: the node is running with HTTP disabled (admin.listen)",
            mend,
        )];
    };
    match client(config, access, address).and_then(|it| it.ask(Method::GET, "/v1/cluster", None)) {
        Ok(view) => judge(&view).into_iter().chain(backups(config, access, address)).collect(),
        Err(failure) => Finding::of("cluster", failure),
    }
}

fn backups(config: &Config, access: &Access, address: SocketAddr) -> Option<Finding> {
    let client =
        client(config, access, address).ok().filter(|_| !config.backup.location.is_empty())?;
    let view: BackupView = client.ask(Method::GET, "/v1/backup", None).ok()?;
    let state = format!("{}; {}", view.schedule(), view.verified());
    Some(alerts::backups(state, view.verified_ms.is_some()))
}

fn client(config: &Config, access: &Access, address: SocketAddr) -> Result<Client, Failure> {
    let url = match config.tls.http {
        false => address.to_string(),
        // No certificate names all addresses.
        true if address.ip().is_unspecified() => format!("https://localhost:{}", address.port()),
        true => format!("https://{address}"),
    };
    let (token, password) = (&config.admin.token, &config.server.password);
    let mut client = access.client(&[url], Duration::from_secs(10))?;
    if !token.is_empty() {
        client.authorize(format!("Bearer {token}"));
    } else if !config.admin.trust_local && !access.has_credentials() && !password.is_empty() {
        client.authorize(access::basic("default", password));
    }
    if config.tls.http && !config.tls.ca_cert_file.is_empty() {
        access::trust(&mut client, config.tls.ca_cert_file.as_ref())?;
    }
    Ok(client)
}
