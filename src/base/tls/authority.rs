//! A private certificate authority (CA), for `talus tls init`.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData, date_time_ymd,
};
use sha2::{Digest, Sha256};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long the certificate of a CA is valid.
const AUTHORITY_DAYS: u32 = 20 * 365;

/// Signs certificates. All that it is follows from its key, so no certificate has to be read.
pub struct Authority {
    key: KeyPair,
}

/// Whom a certificate is for.
pub enum Holder<'a> {
    /// A node, which clients reach under this name or IP address, or on its own machine.
    Node(&'a str),
    /// A Redis client. It cannot pass for a node.
    Client,
}

/// A certificate and its private key, in PEM.
pub struct Issued {
    /// For everybody to see.
    pub certificate: String,
    /// For its holder alone.
    pub key: String,
}

impl Authority {
    /// A new CA.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub fn generate() -> Result<Issued, Error> {
        let authority = Self { key: KeyPair::generate()? };
        let certificate = authority.params().self_signed(&authority.key)?.pem();
        Ok(Issued { certificate, key: authority.key.serialize_pem() })
    }

    /// One that was generated before, by its key.
    ///
    /// # Errors
    /// When that is no key.
    pub fn open(key: &str) -> Result<Self, Error> {
        KeyPair::from_pem(key).map(|key| Self { key })
    }

    /// A certificate that is valid for so many days.
    ///
    /// # Errors
    /// When the name of a node is none.
    pub fn issue(&self, holder: &Holder<'_>, days: u32) -> Result<Issued, Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (name, mut hosts, purposes) = match *holder {
            Holder::Node(host) => {
                (host, vec![host, "localhost", "127.0.0.1", "::1"], vec![ServerAuth, ClientAuth])
            }
            Holder::Client => ("client", Vec::new(), vec![ClientAuth]),
        };
        hosts.sort_unstable();
        hosts.dedup();
        let hosts = CertificateParams::new(Vec::from_iter(hosts.into_iter().map(String::from)))?;
        let mut params = named(hosts, name, days);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &Issuer::new(self.params(), &self.key))?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    fn params(&self) -> CertificateParams {
        // While one CA replaces another, both are trusted: their names must differ.
        let digest = Sha256::digest(self.key.der_bytes());
        let mark: String = digest[..4].iter().map(|byte| format!("{byte:02x}")).collect();
        let name = format!("Talus CA {mark}");
        let mut params = named(CertificateParams::default(), &name, AUTHORITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
    }
}

/// Valid since long ago, so that a clock which is behind does no harm.
fn named(mut params: CertificateParams, name: &str, days: u32) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(crate::clock::unix_seconds());
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = now + DAY * days;
    params
}
