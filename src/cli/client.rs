//! Asking a running node over HTTP.

use rustls::pki_types::CertificateDer;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::io::{self, Read};
use std::sync::mpsc;
use std::time::Duration;
use talus_admin::failure::Failure;
use talus_admin::routes::Readiness;
use talus_admin::{Code, Refusal};
use ureq::http::request::Builder;
use ureq::http::{HeaderMap, Method, Request, Response};
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Body};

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
        self.ask_first(|url| {
            let (status, text) = self.send(&method, &format!("{url}{path}"), &body)?;
            Ok(read(url, status, &text))
        })
    }

    /// Sends a POST request. The inner error is a refusal by a safety check.
    pub fn post_checked<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &Value,
    ) -> Result<Result<T, Refusal>, Failure> {
        let body = body.to_string();
        self.ask_first(|url| {
            let (status, text) = self.send(&Method::POST, &format!("{url}{path}"), &body)?;
            Ok(match serde_json::from_str::<Refusal>(&text) {
                Ok(refusal) if refusal.code == Code::WouldBreak => Ok(Err(refusal)),
                _ => read(url, status, &text).map(Ok),
            })
        })
    }

    /// Whether the node can serve; that it cannot is an answer, too.
    pub fn readiness(&self) -> Result<Readiness, Failure> {
        self.ask_first(|url| {
            let (status, text) = self.send(&Method::GET, &format!("{url}/health/ready"), "")?;
            Ok(serde_json::from_str(&text).map_err(|_| not_talus(url, status)))
        })
    }

    /// Begins to fetch an answer that may take any time, as long as it keeps coming.
    pub fn download(&self, path: &str) -> Result<Download, Failure> {
        self.ask_first(|url| {
            let request = self.request(&Method::GET, &format!("{url}{path}")).body(())?;
            let request = self.agent.configure_request(request).timeout_global(None).build();
            let (agent, (tell, told)) = (self.agent.clone(), mpsc::sync_channel(1));
            std::thread::spawn(move || drop(tell.send(agent.run(request))));
            let late = |_| ureq::Error::Timeout(ureq::Timeout::RecvResponse);
            let mut response = told.recv_timeout(self.timeout).map_err(late)??;
            Ok(match response.status().as_u16() {
                200 => Ok(Download::of(response, self.timeout)),
                status => Err(refusal(url, status, &response.body_mut().read_to_string()?)),
            })
        })
    }

    /// What comes of asking the first address that can be reached.
    fn ask_first<T>(
        &self,
        ask: impl Fn(&str) -> Result<Result<T, Failure>, ureq::Error>,
    ) -> Result<T, Failure> {
        let mut failure = Failure::new("no node address given; set --url");
        for url in &self.urls {
            match ask(url) {
                Ok(answer) => return answer,
                // Only who was never reached may be followed by another: the request must not
                // be carried out twice.
                Err(error) if is_unreached(&error) => {
                    failure = unreachable(&self.urls.join(" or "), &error);
                }
                Err(error) => return Err(unreachable(url, &error)),
            }
        }
        Err(failure.not_asked())
    }

    fn request(&self, method: &Method, url: &str) -> Builder {
        let request = Request::builder().method(method).uri(url);
        match &self.authorization {
            Some(authorization) => request.header("Authorization", authorization),
            None => request,
        }
    }

    fn send(&self, method: &Method, url: &str, body: &str) -> Result<(u16, String), ureq::Error> {
        let mut request = self.request(method, url);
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

/// A long answer. A thread of its own reads it, since the agent can limit only the time for all of it.
pub struct Download {
    headers: HeaderMap,
    /// The last one is empty, or an error.
    pieces: mpsc::Receiver<io::Result<Vec<u8>>>,
    silence_max: Duration,
}

impl Download {
    fn of(response: Response<Body>, silence_max: Duration) -> Self {
        let ((head, body), (tell, pieces)) = (response.into_parts(), mpsc::sync_channel(4));
        std::thread::spawn(move || {
            let (mut body, mut buffer) = (body.into_reader(), vec![0; resp::PIECE_BYTES]);
            while tell.send(body.read(&mut buffer).map(|len| buffer[..len].to_vec())).is_ok() {}
        });
        Self { headers: head.headers, pieces, silence_max }
    }

    /// The value of a header; empty if there is none.
    pub fn header(&self, name: &str) -> String {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().into()
    }

    /// None at the end.
    pub fn next_piece(&self) -> io::Result<Option<Vec<u8>>> {
        let silent = |_| io::Error::other("timed out waiting for data from the node");
        let piece = self.pieces.recv_timeout(self.silence_max).map_err(silent)??;
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }
}

fn agent(timeout: Duration, roots: &[CertificateDer]) -> Agent {
    const CONNECT_MAX: Duration = Duration::from_secs(3);
    let roots = roots.iter().map(|root| Certificate::from_der(root).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(talus_base::tls::provider());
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
            "set --url to the HTTP address of a running node (by default, its client port + \
             15000); with tls.http, use https:// and --ca-cert-file",
        )
        .not_asked()
}

fn read<T: DeserializeOwned>(url: &str, status: u16, text: &str) -> Result<T, Failure> {
    match status {
        200 => serde_json::from_str(text).map_err(|_| not_talus(url, status)),
        _ => Err(refusal(url, status, text)),
    }
}

fn refusal(url: &str, status: u16, text: &str) -> Failure {
    match serde_json::from_str::<Refusal>(text) {
        // What the node advises is for those who speak HTTP themselves.
        Ok(refusal) if refusal.code == Code::Unauthorized => refusal
            .help(
                "authenticate with --token-file, or --user and --password-file; on a host \
                 with the Talus package, run the command with sudo",
            )
            .into(),
        Ok(refusal) => refusal.into(),
        Err(_) => not_talus(url, status),
    }
}

fn not_talus(url: &str, status: u16) -> Failure {
    Failure::new(format!("{url} returned HTTP {status}, but not a Talus API response"))
        .help("check --url; the default HTTP port is the client port + 15000")
        .not_asked()
}
