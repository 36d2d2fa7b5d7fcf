//! From files of certificates and secrets to what handshakes need.

use std::sync::Arc;

use ring::hmac;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::nodes::HoldsKey;
use super::{Policy, explain};
use crate::config::value::ClientCertificates;
use crate::config::{Config, text};

/// A shorter secret could be guessed from a proof of it.
const SECRET_BYTES_MIN: usize = 16;
/// The old one and the new one.
const SECRETS_MAX: usize = 2;
/// Several times all the CAs of an operating system.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// All that [`Keys`] follow from.
#[derive(PartialEq)]
pub(super) struct Sources {
    chain: Option<File>,
    key: Option<File>,
    roots: Vec<File>,
    policy: Result<Policy, String>,
    secrets: Option<File>,
    clients: ClientCertificates,
    trusts_certificates: bool,
}

impl Sources {
    pub fn read(config: &Config) -> Self {
        Self {
            chain: File::read(&config.tls.cert_file),
            key: File::read(&config.tls.key_file),
            roots: File::read(&config.tls.ca_cert_file)
                .into_iter()
                .chain(File::read_hashed(if config.uses_tls() {
                    &config.tls.ca_cert_dir
                } else {
                    ""
                }))
                .collect(),
            policy: Policy::of(config),
            secrets: File::read(&config.raft.secret_file),
            clients: config.tls.auth_clients,
            trusts_certificates: config.tls.cluster,
        }
    }
}

#[derive(PartialEq)]
struct File {
    path: String,
    contents: Result<Vec<u8>, String>,
}

impl File {
    /// Nothing if no file is named.
    fn read(path: &str) -> Option<Self> {
        // CONFIG SET might name a pipe or a device, to which there is no end.
        let read = || match std::fs::metadata(path)? {
            it if it.is_file() && it.len() <= FILE_BYTES_MAX => std::fs::read(path),
            _ => Err(std::io::Error::other("not a file of at most 1 MiB")),
        };
        let contents = || read().map_err(|error| error.to_string());
        (!path.is_empty()).then(|| Self { path: path.to_owned(), contents: contents() })
    }

    /// The files of a CA directory that OpenSSL would trust, which have names such as `5ed36f99.0`.
    fn read_hashed(dir: &str) -> Vec<Self> {
        if dir.is_empty() {
            return Vec::new();
        }
        let pattern = format!("{}/{}.[0-9]", glob::Pattern::escape(dir), "[0-9a-f]".repeat(8));
        let paths = glob::glob(&pattern).into_iter().flatten().flatten().filter(|it| it.exists());
        let mut files = Vec::from_iter(paths.filter_map(|path| Self::read(path.to_str()?)));
        if files.is_empty() {
            let why = "tls.ca_cert_dir has no readable certificates; run `openssl rehash` on it";
            files.push(Self { path: dir.into(), contents: Err(why.into()) });
        }
        files
    }

    fn parse<T>(&self, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, String> {
        let contents = self.contents.as_deref().map_err(String::clone);
        contents.and_then(parse).map_err(|why| format!("{}: {why}", self.path))
    }
}

/// What this node shows, and what it believes.
pub(super) struct Keys {
    /// For Redis clients; none if they need a certificate, and there is no CA.
    pub clients: Option<Arc<ServerConfig>>,
    /// For those who need no certificate.
    pub anybody: Arc<ServerConfig>,
    /// For nodes that connect. It lets every certificate pass: see [`super::nodes`].
    pub acceptor: Arc<ServerConfig>,
    /// The same for nodes that are connected to.
    pub dialer: Arc<ClientConfig>,
    /// For connections to the client port of another server.
    pub as_client: Arc<ClientConfig>,
    pub chain: Vec<CertificateDer<'static>>,
    pub secrets: Vec<hmac::Key>,
    /// Whether a certificate makes a node a member.
    pub trusts_certificates: bool,
    roots: Arc<RootCertStore>,
}

impl Keys {
    pub fn of(sources: &Sources) -> Result<Self, String> {
        let own = match (&sources.chain, &sources.key) {
            (Some(chain), Some(key)) => certified(chain, key)?,
            _ => made_up().map_err(|error| format!("cannot make a key: {error}"))?,
        };
        let policy = &sources.policy.clone()?;
        let mut roots = RootCertStore::empty();
        sources.roots.iter().try_for_each(|file| file.parse(|pem| add_roots(pem, &mut roots)))?;
        let roots = Arc::new(roots);
        let secrets = sources.secrets.as_ref().map(|file| file.parse(secrets)).transpose()?;
        let chain = own.cert.clone();
        let own = Arc::new(SingleCertAndKey::from(own));
        let for_clients = |verifier| Arc::new(server(policy, &policy.versions, verifier, &own));
        let mut acceptor = server(policy, &[&TLS13], Arc::new(HoldsKey), &own);
        acceptor.send_tls13_tickets = 0;
        Ok(Self {
            clients: verifier(sources.clients, &roots).map(for_clients),
            anybody: for_clients(WebPkiClientVerifier::no_client_auth()),
            acceptor: Arc::new(acceptor),
            dialer: Arc::new(dialer(policy, &[&TLS13], &own)),
            as_client: Arc::new(dialer(policy, &policy.versions, &own)),
            chain,
            secrets: secrets.unwrap_or_default(),
            trusts_certificates: sources.trusts_certificates,
            roots,
        })
    }

    /// Whether a certificate is that of a node: of the CA, and good for a server, unlike that of a client.
    /// Names are not compared, as in Redis: members move.
    pub fn check_node(&self, chain: &[CertificateDer], at: UnixTime) -> Result<(), rustls::Error> {
        let (own, above) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let own = ParsedCertificate::try_from(own)?;
        let algorithms = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&own, &self.roots, above, at, algorithms)
    }
}

/// The cryptography of all TLS here.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds with cc alone")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn server(
    policy: &Policy,
    versions: &[&'static rustls::SupportedProtocolVersion],
    verifier: Arc<dyn ClientCertVerifier>,
    own: &Arc<SingleCertAndKey>,
) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(policy.provider())
        .with_protocol_versions(versions)
        .expect("a policy has a suite for each version")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own.clone());
    config.ignore_client_order = policy.prefer_server_ciphers;
    if !policy.session_caching {
        config.session_storage = Arc::new(NoServerSessionStorage {});
    }
    config
}

fn dialer(
    policy: &Policy,
    versions: &[&'static rustls::SupportedProtocolVersion],
    own: &Arc<SingleCertAndKey>,
) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(policy.provider())
        .with_protocol_versions(versions)
        .expect("a policy has a suite for each version")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(HoldsKey))
        .with_client_cert_resolver(own.clone());
    config.resumption = Resumption::disabled();
    config
}

/// None without the CA that it would need.
fn verifier(
    wanted: ClientCertificates,
    roots: &Arc<RootCertStore>,
) -> Option<Arc<dyn ClientCertVerifier>> {
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    match wanted {
        ClientCertificates::Required => builder.build().ok(),
        ClientCertificates::Optional => builder.allow_unauthenticated().build().ok(),
        ClientCertificates::Ignored => Some(WebPkiClientVerifier::no_client_auth()),
    }
}

fn certified(chain: &File, key: &File) -> Result<CertifiedKey, String> {
    let certificates = chain.parse(own_certificates)?;
    key.parse(|pem| {
        let key = PrivateKeyDer::from_pem_slice(&text::decode(pem));
        let key = key.map_err(|_| "no private key in PEM without a passphrase")?;
        let certified = CertifiedKey::from_der(certificates, key, &provider());
        certified.map_err(|error| format!("not the key of {} ({error})", chain.path))
    })
}

/// For a node that has only a secret: TLS needs a certificate, though nobody believes it.
fn made_up() -> Result<CertifiedKey, Box<dyn std::error::Error>> {
    let made = rcgen::generate_simple_self_signed([])?;
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    Ok(CertifiedKey::from_der(vec![made.cert.into()], key, &provider())?)
}

/// All certificates in a file.
///
/// # Errors
/// When there is none, or one is cut short.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_slice_iter(&text::decode(pem)).collect::<Result<Vec<_>, _>>();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| "no complete PEM certificates".into())
}

/// Like [`certificates`], for a chain that this process presents.
#[doc(hidden)]
pub fn own_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain = certificates(pem)?;
    ParsedCertificate::try_from(&chain[0]).map_err(|error| explain(&error))?;
    Ok(chain)
}

fn add_roots(pem: &[u8], roots: &mut RootCertStore) -> Result<(), String> {
    certificates(pem)?
        .into_iter()
        .try_for_each(|it| roots.add(it))
        .map_err(|error| error.to_string())
}

fn secrets(bytes: &[u8]) -> Result<Vec<hmac::Key>, String> {
    let decoded = text::decode(bytes);
    if *decoded == *bytes {
        return secret_lines(bytes);
    }
    // Earlier releases count a byte order mark as part of the secret, and must still be able to connect.
    match (secret_lines(&decoded), secret_lines(bytes)) {
        (Ok(decoded), Ok(raw)) => Ok([decoded, raw].concat()),
        (decoded, raw) => decoded.or(raw),
    }
}

fn secret_lines(text: &[u8]) -> Result<Vec<hmac::Key>, String> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    let is_short = lines.iter().any(|line| line.len() < SECRET_BYTES_MIN);
    if is_short || !(1..=SECRETS_MAX).contains(&lines.len()) {
        return Err(format!("not one or two lines of at least {SECRET_BYTES_MIN} characters"));
    }
    Ok(lines.iter().map(|line| hmac::Key::new(hmac::HMAC_SHA256, line)).collect())
}
