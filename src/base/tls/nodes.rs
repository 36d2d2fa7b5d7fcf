//! How two nodes find out that they belong together, before a byte of gRPC passes between them.
//!
//! ```text
//! dialer                     acceptor
//!    ←───────── TLS 1.3 ─────────→     each shows a certificate, and that it holds its key
//!    ────────── proofs ──────────→
//!    ←──── verdict, proofs ───────
//!    ────────── verdict ─────────→
//! ```
//! A node is believed if it proves the cluster's secret, or if its certificate is one of the cluster's
//! CA. As either will do, certificates are judged after TLS's own handshake, which lets all of them
//! pass. A verdict is empty, or the reason of a refusal, so that both sides can log it.
//!
//! Invariants
//! * The secret is never sent. A proof is its HMAC of the prover's side and of a value that TLS derives
//!   for this connection (RFC 5705). So it cannot be replayed, reflected, or relayed by somebody between.
//! * Whoever only connects gets no proof from which to guess the secret.
//! * What begins like a request of RESP is refused, whatever the certificate: MIGRATE shows this node's to any port
//!   that a client names, and goes on with that client's bytes.

use std::io;
use std::sync::Arc;

use raft::Wire;
use ring::hmac;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{ConnectionCommon, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use super::keys::{Keys, provider};
use super::{explain, explained, refusal};

const DIALER: &[u8] = b"dialer";
const ACCEPTOR: &[u8] = b"acceptor";
const EXPORTER_LABEL: &[u8] = b"EXPORTER-talus-node-1";
const PROOF_BYTES: usize = ring::digest::SHA256_OUTPUT_LEN;

pub(super) async fn dial(keys: &Keys, tcp: TcpStream) -> io::Result<client::TlsStream<TcpStream>> {
    let mut stream = encrypt(&keys.dialer, tcp).await?;
    let meeting = Meeting::of(keys, stream.get_ref().1)?;
    meeting.prove(DIALER, &mut stream).await?;
    meeting.examine(ACCEPTOR, &mut stream).await?;
    Ok(stream)
}

pub(super) async fn accept(
    keys: &Keys,
    tcp: TcpStream,
) -> io::Result<server::TlsStream<TcpStream>> {
    let acceptor = TlsAcceptor::from(Arc::clone(&keys.acceptor));
    let mut stream = acceptor.accept(tcp).await.map_err(explained)?;
    let meeting = Meeting::of(keys, stream.get_ref().1)?;
    meeting.examine(DIALER, &mut stream).await?;
    meeting.prove(ACCEPTOR, &mut stream).await?;
    Ok(stream)
}

/// At the port for Redis clients there are no proofs: only the certificate counts.
pub(super) async fn dial_as_client(
    keys: &Keys,
    tcp: TcpStream,
) -> io::Result<client::TlsStream<TcpStream>> {
    let stream = encrypt(&keys.as_client, tcp).await?;
    Meeting::of(keys, stream.get_ref().1)?.judge_certificate().map_err(refusal)?;
    Ok(stream)
}

/// With somebody who is not known yet.
pub(super) async fn encrypt(
    config: &Arc<rustls::ClientConfig>,
    tcp: TcpStream,
) -> io::Result<client::TlsStream<TcpStream>> {
    let name = ServerName::from(tcp.peer_addr()?.ip());
    TlsConnector::from(Arc::clone(config)).connect(name, tcp).await.map_err(explained)
}

/// What is known after TLS's handshake.
struct Meeting<'k> {
    keys: &'k Keys,
    /// The other side's.
    chain: Vec<CertificateDer<'static>>,
    /// Known to both ends of this connection, and to nobody else.
    binding: [u8; 32],
}

impl<'k> Meeting<'k> {
    fn of<Side>(keys: &'k Keys, tls: &ConnectionCommon<Side>) -> io::Result<Self> {
        let binding = tls.export_keying_material([0; 32], EXPORTER_LABEL, None);
        let chain = tls.peer_certificates().unwrap_or_default().to_vec();
        Ok(Self { keys, chain, binding: binding.map_err(io::Error::other)? })
    }

    async fn prove(&self, side: &[u8], stream: &mut dyn Wire) -> io::Result<()> {
        let sign = |secret| hmac::sign(secret, &self.claim(side)).as_ref().to_vec();
        let proofs: Vec<u8> = self.keys.secrets.iter().flat_map(sign).collect();
        send(stream, &proofs).await?;
        match receive(stream).await?.as_slice() {
            [] => Ok(()),
            why => Err(refusal(format!("it refuses this node: {}", printable(why)))),
        }
    }

    async fn examine(&self, side: &[u8], stream: &mut dyn Wire) -> io::Result<()> {
        let verdict = self.judge(side, &receive(stream).await?);
        let sent = send(stream, verdict.as_ref().err().map_or(&[], String::as_bytes)).await;
        verdict.map_err(refusal).and(sent)
    }

    fn judge(&self, side: &[u8], proofs: &[u8]) -> Result<(), String> {
        // The `*` of RESP stands for a length of 42.
        if !proofs.len().is_multiple_of(PROOF_BYTES) {
            return Err("the peer is not a Talus node".into());
        }
        let claim = self.claim(side);
        let is_proven = |secret| {
            proofs.chunks(PROOF_BYTES).any(|proof| hmac::verify(secret, &claim, proof).is_ok())
        };
        if self.keys.secrets.iter().any(is_proven) {
            return Ok(());
        }
        let secret = if proofs.is_empty() { "no cluster secret" } else { "wrong cluster secret" };
        match (self.keys.trusts_certificates, self.keys.secrets.is_empty()) {
            (false, _) => Err(secret.into()),
            (true, true) => self.judge_certificate(),
            (true, false) => self.judge_certificate().map_err(|why| format!("{secret}, {why}")),
        }
    }

    fn judge_certificate(&self) -> Result<(), String> {
        self.keys.check_node(&self.chain, UnixTime::now()).map_err(|error| explain(&error))
    }

    fn claim(&self, side: &[u8]) -> Vec<u8> {
        [&self.binding, side].concat()
    }
}

/// A message is its length in one byte, and so many bytes.
async fn send(stream: &mut dyn Wire, message: &[u8]) -> io::Result<()> {
    let length = u8::try_from(message.len()).unwrap_or(u8::MAX);
    stream.write_all(&[&[length], &message[..length.into()]].concat()).await?;
    stream.flush().await
}

async fn receive(stream: &mut dyn Wire) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u8().await.map_err(explained)?.into()];
    stream.read_exact(&mut message).await.map_err(explained)?;
    Ok(message)
}

/// A stranger's words must not forge lines of the log.
fn printable(text: &[u8]) -> String {
    text.iter().filter(|byte| (b' '..=b'~').contains(byte)).map(|byte| char::from(*byte)).collect()
}

/// Checks only that the other side holds the key of its certificate. Whose that is, [`Meeting`] judges.
#[derive(Debug)]
pub(super) struct HoldsKey;

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// What both traits of verifiers have alike.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &algorithms())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

impl ServerCertVerifier for HoldsKey {
    signatures!();

    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
}

impl ClientCertVerifier for HoldsKey {
    signatures!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
}
