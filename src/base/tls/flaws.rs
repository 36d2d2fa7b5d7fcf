//! What others will object to in a node's own certificate.

use std::time::Duration;

use rustls::CertificateError::{Expired, ExpiredContext};
use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::ParsedCertificate;

use super::keys::{Keys, Sources};
use super::{NOTICE, explain};
use crate::config::Config;
use crate::config::address::host_and_port;

/// One of them.
#[derive(Debug, PartialEq, Eq)]
pub enum Flaw {
    /// It is refused now, and why.
    Refused(String),
    /// It will be within two weeks.
    ExpiresSoon,
    /// It is not for the host that clients are sent to.
    LacksName(String),
}

/// Those of the certificate that the settings name; none if there is no such file to look at.
pub fn of(config: &Config) -> Option<Vec<Flaw>> {
    let keys =
        Keys::of(&Sources::read(config)).ok().filter(|_| !config.tls.cert_file.is_empty())?;
    // Clients may believe another CA than this node does.
    let counts = |error: &Error| config.tls.cluster || is_expiry(error);
    let refused = objection(&keys, Duration::ZERO).filter(counts);
    let refused = refused.map(|error| Flaw::Refused(explain(&error)));
    let validity = refused.or_else(|| expires_soon(&keys).then_some(Flaw::ExpiresSoon));
    let (host, _) = host_and_port(&config.advertised().resp, 0)?;
    let own = ParsedCertificate::try_from(keys.chain.first()?).ok()?;
    let name = ServerName::try_from(host.as_str());
    let is_named = name.is_ok_and(|name| verify_server_name(&own, &name).is_ok());
    Some(validity.into_iter().chain((!is_named).then_some(Flaw::LacksName(host))).collect())
}

/// Whether it has expired, or will within two weeks.
pub(super) fn expires_soon(keys: &Keys) -> bool {
    objection(keys, NOTICE).as_ref().is_some_and(is_expiry)
}

/// What a node with the same CAs will say to it after a while.
fn objection(keys: &Keys, after: Duration) -> Option<Error> {
    let then = Duration::from_secs(UnixTime::now().as_secs()) + after;
    keys.check_node(&keys.chain, UnixTime::since_unix_epoch(then)).err()
}

fn is_expiry(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(Expired | ExpiredContext { .. }))
}
