//! TLS for clients, for HTTP and between nodes, and how nodes know each other.
//!
//! `keys` reads the files, `nodes` is the handshake of two nodes, `handshakes` accepts connections that
//! need one, `authority` makes certificates, `flaws` judges a node's own.
//!
//! Invariants
//! * Files are taken over all together or not at all, and only for connections that are made from then on.
//! * A refusal is an error of the kind `PermissionDenied`, whose text says why in one line.

mod authority;
pub mod flaws;
mod handshakes;
mod keys;
mod nodes;
mod policy;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use raft::{PeerOptions, Peers, Wire};
use rustls::CertificateError::{self, Expired, ExpiredContext};
use rustls::{Error, InvalidMessage};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::config::{Config, Live};
use keys::{Keys, Sources};

pub use authority::{Authority, Holder, Issued};
pub use handshakes::{Accepted, accept};
pub use keys::{certificates, own_certificates, provider};
pub(crate) use policy::Policy;

/// How often the files are looked at.
const RELOAD_PERIOD: Duration = Duration::from_secs(1);
/// So long before its certificate expires a node warns of it.
const NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// Why somebody is refused who begins with something else.
#[derive(Debug, thiserror::Error)]
#[error("it does not speak TLS")]
struct NoTls;

/// The certificates and secrets of this node, as its files last had them whole.
pub struct Tls {
    live: Live,
    keys: ArcSwap<Keys>,
    /// What was last read, whether or not it was of use.
    seen: Mutex<Sources>,
}

impl Tls {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Which file is of no use, and why.
    pub fn open(live: Live) -> Result<Arc<Self>, String> {
        let sources = Sources::read(&live.config());
        let keys = ArcSwap::from_pointee(Keys::of(&sources)?);
        Ok(Arc::new(Self { live, keys, seen: Mutex::new(sources) }))
    }

    /// Whether the files of other settings could be taken over.
    ///
    /// # Errors
    /// As [`Tls::open`].
    pub fn check(config: &Config) -> Result<(), String> {
        Keys::of(&Sources::read(config)).map(drop)
    }

    /// Takes the files over if they, or the settings, have changed.
    pub fn reload(&self) {
        let mut seen = self.seen.lock();
        let sources = Sources::read(&self.live.config());
        if sources == *seen {
            return;
        }
        match Keys::of(&sources).map(|keys| self.keys.store(Arc::new(keys))) {
            Ok(()) => tracing::info!("reloaded certificates and secrets"),
            Err(why) => tracing::warn!("the old certificates and secrets stay in use: {why}"),
        }
        *seen = sources;
    }

    /// Reloads for as long as the node runs, if anything is encrypted.
    pub async fn watch(self: Arc<Self>) {
        while self.live.now().uses_tls() {
            tokio::time::sleep(RELOAD_PERIOD).await;
            let tls = Arc::clone(&self);
            // It fails only while the process ends.
            let _ = tokio::task::spawn_blocking(move || tls.reload()).await;
        }
    }

    /// Derives a 256-bit key for `purpose` from each cluster secret: none without a secret, two during rotation.
    #[doc(hidden)]
    pub fn derive_keys(&self, purpose: &str) -> Vec<ring::hmac::Tag> {
        let keys = self.keys.load();
        keys.secrets.iter().map(|secret| ring::hmac::sign(secret, purpose.as_bytes())).collect()
    }

    /// Whether this node's certificate has expired, or will within two weeks.
    pub fn expires_soon(&self) -> bool {
        flaws::expires_soon(&self.keys.load())
    }

    /// The handshake with a Redis client.
    ///
    /// # Errors
    /// When it is refused, or gone.
    pub async fn accept_client(
        self: Arc<Self>,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let config = self.keys.load().clients.clone().ok_or_else(|| refusal("no CA is set"))?;
        TlsAcceptor::from(config).accept(stream).await.map_err(explained)
    }

    /// The handshake with a client of HTTP, which needs no certificate.
    ///
    /// # Errors
    /// When it is refused, or gone.
    pub async fn accept_http(&self, stream: TcpStream) -> io::Result<Box<dyn Wire>> {
        let config = Arc::clone(&self.keys.load().anybody);
        Ok(Box::new(TlsAcceptor::from(config).accept(stream).await.map_err(explained)?))
    }

    /// The handshake with a node that has connected to this one.
    ///
    /// # Errors
    /// When one refuses the other, or it is gone.
    pub async fn accept_node(&self, stream: TcpStream) -> io::Result<Box<dyn Wire>> {
        Ok(Box::new(nodes::accept(&self.keys.load_full(), stream).await?))
    }

    /// Makes this node a Redis client on a connection, over TLS if that `is_wanted`.
    ///
    /// # Errors
    /// When the server is gone, or has no certificate of the CA.
    pub async fn as_client(&self, stream: TcpStream, is_wanted: bool) -> io::Result<Box<dyn Wire>> {
        if !is_wanted {
            return Ok(Box::new(stream));
        }
        Ok(Box::new(nodes::dial_as_client(&self.keys.load_full(), stream).await?))
    }

    /// Connections to the other nodes, driven by the runtime behind `handle`.
    pub fn peers(self: &Arc<Self>, handle: Handle) -> Peers {
        let mut options = PeerOptions::default();
        if !self.live.now().nodes_use_tls() {
            return Peers::new(handle, options);
        }
        // Three round trips instead of one.
        options.connect_timeout *= 3;
        let tls = Arc::clone(self);
        let dial: raft::Dial =
            Arc::new(move |address| Box::pin(Arc::clone(&tls).dial(address.to_owned())));
        Peers::over(dial, handle, options)
    }

    async fn dial(self: Arc<Self>, address: String) -> io::Result<Box<dyn Wire>> {
        let stream = connect(&address).await?;
        let is_plain = |error: &io::Error| error.get_ref().is_some_and(|why| why.is::<NoTls>());
        match nodes::dial(&self.keys.load_full(), stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) if is_plain(&error) && self.live.now().raft.allow_plain => {
                Ok(Box::new(connect(&address).await?))
            }
            Err(error) if is_refusal(&error) => {
                tracing::warn!("no connection to the node at {address}: {error}");
                Err(error)
            }
            Err(error) => Err(error),
        }
    }
}

/// A connection to another node, without TLS yet.
///
/// # Errors
/// When it is not reached soon.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let limit = PeerOptions::default().connect_timeout;
    let stream = tokio::time::timeout(limit, TcpStream::connect(address)).await??;
    stream.set_nodelay(true).map(|()| stream)
}

/// The error of a connection that one side does not want.
pub fn refusal(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

/// Whether one side does not want the other, so that trying again is of no use.
pub fn is_refusal(error: &io::Error) -> bool {
    // With a text of ours: a firewall's is of the same kind.
    error.kind() == io::ErrorKind::PermissionDenied && error.get_ref().is_some()
}

/// Makes a refusal of what TLS has objected to; other errors stay as they are.
pub fn explained(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => refusal(NoTls),
        Some(objection) => refusal(explain(objection)),
        None => error,
    }
}

/// In words that stay the same, so that the log can count their repetitions.
fn explain(error: &Error) -> String {
    use CertificateError as Certificate;
    match error {
        Error::InvalidCertificate(error) => match error {
            Expired | ExpiredContext { .. } => "expired certificate",
            Certificate::NotValidYet | Certificate::NotValidYetContext { .. } => {
                "certificate that is not valid yet"
            }
            Certificate::UnknownIssuer | Certificate::BadSignature => {
                "no certificate of a trusted CA"
            }
            Certificate::InvalidPurpose | Certificate::InvalidPurposeContext { .. } => {
                "certificate for another purpose"
            }
            // rustls passes this error of webpki on without a variant of its own.
            Certificate::Other(why) if format!("{why:?}").contains("UnsupportedCertVersion") => {
                "X.509 version 1 certificate; reissue it as version 3 with the same key: add \
                 `-extfile <(echo subjectAltName=DNS:HOST)` to `openssl x509 -req`"
            }
            other => return format!("unusable certificate: {other}"),
        },
        Error::NoCertificatesPresented => "no certificate",
        Error::DecryptError => "replayed or damaged handshake",
        Error::AlertReceived(alert) => return format!("it refuses this node: {alert:?}"),
        other => return other.to_string(),
    }
    .to_owned()
}
