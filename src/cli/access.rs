//! The options by which a command proves itself to a node, and the node to it.

use super::client::Client;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use std::path::{Path, PathBuf};
use std::time::Duration;
use talus_admin::failure::Failure;
use talus_migrate::Endpoint;

#[derive(Args)]
pub struct Access {
    /// File containing the admin token (admin.token), if the nodes require one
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
        let token = self.token_file.as_deref().map(read).transpose()?;
        let mut client = Client::new(urls, token, timeout);
        if let Some(file) = &self.password_file {
            let login = BASE64_STANDARD.encode(format!("{}:{}", self.user, read(file)?));
            client.authorize(format!("Basic {login}"));
        }
        if let Some(file) = &self.ca_cert_file {
            trust(&mut client, file)?;
        }
        Ok(client)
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

/// Has a client believe the CAs in a file.
pub fn trust(client: &mut Client, file: &Path) -> Result<(), Failure> {
    let roots = talus_base::tls::certificates(read(file)?.as_bytes());
    client.trust(&roots.map_err(|why| Failure::new(format!("{}: {why}", file.display())))?);
    Ok(())
}

fn read(file: &Path) -> Result<String, Failure> {
    let text = std::fs::read_to_string(file);
    let text = text.map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    Ok(text.trim().to_owned())
}
