//! Where a server is, and how one gets in.

use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde::{Deserialize, Serialize};
use url::Url;
use utoipa::ToSchema;

use talus_base::config::address::join_host_port;
use talus_base::tls::{certificates, own_certificates, provider};

/// A server that speaks Redis's protocol.
// It is not `Debug`, and is displayed without its secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// A host name or IP address.
    pub host: String,
    /// The client port.
    pub port: u16,
    /// The ACL user; the default user if omitted.
    pub user: Option<String>,
    /// The password. If omitted, the connection does not authenticate.
    pub password: Option<String>,
    /// Connect with TLS. The server's certificate must match `host`.
    #[serde(default)]
    pub tls: bool,
    /// Trusted CA certificates in PEM; the system's CAs if omitted.
    pub ca_cert: Option<String>,
    /// The client certificate in PEM.
    pub cert: Option<String>,
    /// The client certificate's private key in PEM.
    pub key: Option<String>,
}

impl Endpoint {
    /// Reads `redis[s]://[[USER]:PASSWORD@]HOST[:PORT][?OPTION=FILE&…]`, and the files.
    ///
    /// # Errors
    /// What is wrong, without the URL: that may have a password.
    pub fn parse(url: &str) -> Result<Self, String> {
        let wrong = || "invalid URL: expected redis[s]://[[USER]:PASSWORD@]HOST[:PORT]".to_owned();
        let url = Url::parse(url).map_err(|_| wrong())?;
        if !["redis", "rediss"].contains(&url.scheme()) || url.path().len() > 1 {
            return Err(wrong());
        }
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let mut endpoint = Self {
            host: url.host_str().ok_or_else(wrong)?.replace(['[', ']'], ""),
            port: url.port().unwrap_or(6379),
            user: Some(decoded(url.username())).filter(|user| !user.is_empty()),
            password: url.password().map(decoded),
            tls: url.scheme() == "rediss",
            ..Self::default()
        };
        url.query_pairs().try_for_each(|(option, file)| endpoint.read(&option, &file))?;
        Ok(endpoint)
    }

    fn read(&mut self, option: &str, file: &str) -> Result<(), String> {
        let field =
            match option {
                "password-file" => &mut self.password,
                "ca-cert-file" if self.tls => &mut self.ca_cert,
                "cert-file" if self.tls => &mut self.cert,
                "key-file" if self.tls => &mut self.key,
                _ => return Err(
                    "unsupported URL option: use password-file or, with rediss://, ca-cert-file, \
                 cert-file and key-file"
                        .into(),
                ),
            };
        let text = talus_base::config::text::read_to_string(file)
            .map_err(|error| format!("{file}: {error}"))?;
        *field = Some(text.trim().to_owned());
        Ok(())
    }

    pub(super) fn tls_config(
        &self,
    ) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error + Send + Sync>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.ca_cert {
            Some(pem) => certificates(pem.as_bytes())?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let Some(cert) = &self.cert else { return Ok(Arc::new(config.with_no_client_auth())) };
        let key = PrivateKeyDer::from_pem_slice(self.key.as_deref().unwrap_or(cert).as_bytes());
        let key = key.map_err(|_| "no private key in PEM without a passphrase")?;
        Ok(Arc::new(config.with_client_auth_cert(own_certificates(cert.as_bytes())?, key)?))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&join_host_port(&self.host, self.port))
    }
}
