//! Asking a running node over HTTP.

use super::failure::Failure;
use crate::admin::{Code, Refusal};
use rustls::pki_types::CertificateDer;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;
use ureq::Agent;
use ureq::http::{Method, Request};
use ureq::tls::{Certificate, TlsConfig};

/// Speaks to the first of several addresses that can be reached.
#[derive(Clone)]
pub struct Client {
    agent: Agent,
    urls: Vec<String>,
    /// The value of `Authorization`.
    authorization: Option<String>,
    timeout: Duration,
}

impl Client {
    /// `urls` may lack `http://`.
    pub fn new(urls: &[String], token: Option<String>, timeout: Duration) -> Client {
        let complete = |url: &String| match url.contains("://") {
            true => url.trim_end_matches('/').to_owned(),
            false => format!("http://{url}"),
        };
        let authorization = token.map(|token| format!("Bearer {token}"));
        let urls = urls.iter().map(complete).collect();
        Client { agent: agent(timeout, &[]), urls, authorization, timeout }
    }

    /// Sends this instead of a token.
    pub fn authorize(&mut self, authorization: String) {
        self.authorization = Some(authorization);
    }

    /// Believes certificates of these CAs; until then, none.
    pub fn trust(&mut self, roots: &[CertificateDer]) {
        self.agent = agent(self.timeout, roots);
    }

    /// The answer to `METHOD path` with `body`.
    pub fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, Failure> {
        let body = body.map_or_else(String::new, |body| body.to_string());
        let mut failure = Failure::new("no --url to ask");
        for url in &self.urls {
            match self.send(&method, &format!("{url}{path}"), &body) {
                Ok((status, text)) => return read(url, status, &text),
                // Only who was never reached may be followed by another: the request must not
                // be carried out twice.
                Err(error) if is_unreached(&error) => failure = unreachable(url, &error),
                Err(error) => return Err(unreachable(url, &error)),
            }
        }
        Err(failure.not_asked())
    }

    fn send(&self, method: &Method, url: &str, body: &str) -> Result<(u16, String), ureq::Error> {
        let mut request = Request::builder().method(method).uri(url);
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization);
        }
        if !body.is_empty() {
            request = request.header("Content-Type", "application/json");
        }
        let mut response = match *method == Method::POST {
            true => self.agent.run(request.body(body.to_owned())?)?,
            false => self.agent.run(request.body(())?)?,
        };
        Ok((response.status().as_u16(), response.body_mut().read_to_string()?))
    }
}

fn agent(timeout: Duration, roots: &[CertificateDer]) -> Agent {
    const CONNECT_MAX: Duration = Duration::from_secs(3);
    let roots = roots.iter().map(|root| Certificate::from_der(root).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(crate::tls::provider());
    Agent::config_builder()
        .timeout_global(Some(timeout))
        .timeout_connect(Some(CONNECT_MAX.min(timeout)))
        .http_status_as_error(false)
        .proxy(None)
        .tls_config(tls.build())
        .build()
        .into()
}

fn is_unreached(error: &ureq::Error) -> bool {
    use std::io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    match error {
        ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => true,
        ureq::Error::Timeout(timeout) => matches!(timeout, ureq::Timeout::Connect),
        ureq::Error::Io(error) => {
            [ConnectionRefused, HostUnreachable, NetworkUnreachable].contains(&error.kind())
        }
        _ => false,
    }
}

fn unreachable(url: &str, error: &ureq::Error) -> Failure {
    Failure::new(format!("{url} does not answer: {error}"))
        .help(
            "give --url the HTTP address of a running node, by default 15000 above its port for \
             Redis clients; with tls.http it is https://, and needs --ca-cert-file",
        )
        .not_asked()
}

fn read<T: DeserializeOwned>(url: &str, status: u16, text: &str) -> Result<T, Failure> {
    if status == 200 {
        return serde_json::from_str(text).map_err(|_| not_talus(url, status));
    }
    let refusal: Refusal = serde_json::from_str(text).map_err(|_| not_talus(url, status))?;
    Err(match refusal.code {
        // What the node advises is for those who speak HTTP themselves.
        Code::Unauthorized => {
            refusal.help("give --token-file, or --user and --password-file").into()
        }
        _ => refusal.into(),
    })
}

fn not_talus(url: &str, status: u16) -> Failure {
    Failure::new(format!("{url} answers {status}, but not as a node of Talus does"))
        .help("HTTP is served 15000 above the port for Redis clients by default")
        .not_asked()
}
