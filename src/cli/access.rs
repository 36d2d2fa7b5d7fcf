//! The options by which a command proves itself to a node, and the node to it.

use super::client::Client;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use talus_admin::failure::Failure;
use talus_base::config::Sources;
use talus_migrate::Endpoint;

const PACKAGED_CONFIG: &str = "/etc/talus/talus.toml";

#[derive(Args)]
pub struct Access {
    /// File containing the admin token (admin.token), if the nodes require one [default: for this host's node,
    /// the token in its environment variables, $TALUS_CONFIG or /etc/talus/talus.toml]
    #[arg(long, global = true, value_name = "FILE", env = "TALUS_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// File containing an ACL user's password, as an alternative to the token
    #[arg(long, global = true, value_name = "FILE", env = "TALUS_PASSWORD_FILE")]
    password_file: Option<PathBuf>,
    /// ACL user to authenticate as with --password-file
    #[arg(long, global = true, value_name = "NAME", env = "TALUS_USER", default_value = "default")]
    user: String,
    /// CA certificate file for verifying the nodes' certificates (https:// URLs)
    #[arg(long, global = true, value_name = "FILE", env = "TALUS_CA_CERT_FILE")]
    ca_cert_file: Option<PathBuf>,
}

impl Access {
    /// A client for these addresses.
    pub fn client(&self, urls: &[String], timeout: Duration) -> Result<Client, Failure> {
        let mut client = Client::new(urls, None, timeout);
        if let Some(authorization) = self.authorization(urls)? {
            client.authorize(authorization);
        }
        if let Some(file) = &self.ca_cert_file {
            trust(&mut client, file)?;
        }
        Ok(client)
    }

    /// Whether an option or its variable names credentials.
    pub fn has_credentials(&self) -> bool {
        self.token_file.is_some() || self.password_file.is_some()
    }

    fn authorization(&self, urls: &[String]) -> Result<Option<String>, Failure> {
        let bearer = |token| format!("Bearer {token}");
        let token = self.token_file.as_deref().map(read).transpose()?;
        let Some(file) = &self.password_file else {
            return Ok(token.or_else(|| local_token(local_config(), urls)).map(bearer));
        };
        let login = basic(&self.user, &read(file)?);
        // A pod has the default user's password and the token. Only the token works without a quorum.
        let own = local_token(None, urls).filter(|_| self.user == "default");
        Ok(Some(own.map_or(login, bearer)))
    }

    /// A port for Redis clients, with user and CA as for HTTP unless it has its own.
    pub fn complete(&self, mut endpoint: Endpoint) -> Result<Endpoint, Failure> {
        if let (None, Some(file)) = (&endpoint.password, &self.password_file) {
            endpoint.user.get_or_insert_with(|| self.user.clone());
            endpoint.password = Some(read(file)?);
        }
        if let (None, Some(file)) = (&endpoint.ca_cert, &self.ca_cert_file) {
            endpoint.ca_cert = Some(read(file)?);
        }
        Ok(endpoint)
    }
}

/// The `Authorization` header of an ACL user.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

fn local_config() -> Option<PathBuf> {
    let packaged = || Some(PathBuf::from(PACKAGED_CONFIG)).filter(|file| file.exists());
    std::env::var_os("TALUS_CONFIG").map(PathBuf::from).or_else(packaged)
}

/// The token of the node that `file` and the environment configure, if all `urls` reach that node on this host.
fn local_token(file: Option<PathBuf>, urls: &[String]) -> Option<String> {
    let config = Sources::of_process(file, Vec::new()).load().ok()?.config;
    let listen = config.http_address()?;
    let is_own = |url: &String| {
        let authority = url.split_once("://").map_or(url.as_str(), |(_, rest)| rest);
        let address = authority.trim_end_matches('/').replace("localhost:", "127.0.0.1:");
        address.parse::<SocketAddr>().is_ok_and(|it| {
            let is_covered = listen.ip().is_unspecified() && it.ip().is_loopback();
            it == listen || (is_covered && it.port() == listen.port())
        })
    };
    Some(config.admin.token).filter(|token| !token.is_empty() && urls.iter().all(is_own))
}

/// Has a client believe the CAs in a file.
pub fn trust(client: &mut Client, file: &Path) -> Result<(), Failure> {
    let roots = talus_base::tls::certificates(read(file)?.as_bytes());
    client.trust(&roots.map_err(|why| Failure::new(format!("{}: {why}", file.display())))?);
    Ok(())
}

fn read(file: &Path) -> Result<String, Failure> {
    let text = talus_base::config::text::read_to_string(file);
    let text = text.map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    Ok(text.trim().to_owned())
}
