//! The protocol versions and cipher suites that the settings allow.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};

use crate::config::Config;

const TLS13_SUITES: [(&str, CipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
    ("TLS_CHACHA20_POLY1305_SHA256", CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
];

/// With their names in OpenSSL, and in its order.
const TLS12_SUITES: [(&str, CipherSuite); 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES256-GCM-SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-AES128-GCM-SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
];

/// Each of its versions has a suite, and so has TLS 1.3, which peers always use.
#[derive(Clone, PartialEq)]
pub(crate) struct Policy {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    suites: Vec<CipherSuite>,
    pub(super) prefer_server_ciphers: bool,
    pub(super) session_caching: bool,
    /// What the settings ask for and Talus cannot provide.
    pub warnings: Vec<String>,
}

impl Policy {
    /// Fails if no client could connect. As in Redis, the settings are not examined while TLS is unused.
    pub fn of(config: &Config) -> Result<Self, String> {
        let unrestricted = Default::default();
        let tls = if config.uses_tls() { &config.tls } else { &unrestricted };
        let mut warnings = Vec::new();
        let mut versions = versions(&tls.protocols.0, &mut warnings)?;
        let older = cipher_list(if tls.ciphers.is_empty() { "DEFAULT" } else { &tls.ciphers });
        if older.is_empty() && versions.contains(&&TLS12) {
            versions.retain(|version| **version != TLS12);
            let message = none_of("tls.ciphers", &TLS12_SUITES);
            if versions.is_empty() {
                return Err(message);
            }
            warnings.push(format!("TLS 1.2 is disabled because {message}"));
        }
        if tls.ciphers.contains("@SECLEVEL") {
            warnings.push(
                "@SECLEVEL in tls.ciphers is NOT enforced; list the allowed ciphers instead".into(),
            );
        }
        let mut suites = tls13_suites(&tls.ciphersuites)?;
        suites.extend(older.into_iter().map(|(_, suite)| suite));
        let (prefer_server_ciphers, session_caching) =
            (tls.prefer_server_ciphers, tls.session_caching);
        Ok(Self { versions, suites, prefer_server_ciphers, session_caching, warnings })
    }

    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let all = super::provider();
        let find =
            |id: &CipherSuite| all.cipher_suites.iter().find(|it| it.suite() == *id).copied();
        let cipher_suites = self.suites.iter().filter_map(find).collect();
        Arc::new(CryptoProvider { cipher_suites, ..CryptoProvider::clone(&all) })
    }
}

fn versions(
    names: &[String],
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut versions = if names.is_empty() { vec![&TLS13, &TLS12] } else { Vec::new() };
    for name in names {
        match name.to_ascii_lowercase().as_str() {
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1" | "tlsv1.1" => warnings.push(format!("tls.protocols: {name} is not supported")),
            _ => return Err(format!("tls.protocols: {name:?} is not TLSv1.2 or TLSv1.3")),
        }
    }
    if versions.is_empty() {
        return Err("tls.protocols must include TLSv1.2 or TLSv1.3".into());
    }
    Ok(versions)
}

fn tls13_suites(list: &str) -> Result<Vec<CipherSuite>, String> {
    if list.is_empty() {
        return Ok(TLS13_SUITES.map(|(_, suite)| suite).into());
    }
    let find = |name: &str| TLS13_SUITES.into_iter().find(|it| it.0 == name).map(|it| it.1);
    let suites = Vec::from_iter(list.split([':', ',', ' ']).filter_map(find));
    if suites.is_empty() { Err(none_of("tls.ciphersuites", &TLS13_SUITES)) } else { Ok(suites) }
}

fn none_of(setting: &str, suites: &[(&str, CipherSuite)]) -> String {
    let names = Vec::from_iter(suites.iter().map(|it| it.0)).join(", ");
    format!("{setting} allows none of the supported ciphers: {names}")
}

/// Evaluates a cipher list in OpenSSL's format.
fn cipher_list(list: &str) -> Vec<(&'static str, CipherSuite)> {
    let mut available = TLS12_SUITES.to_vec();
    let mut selected: Vec<(&str, CipherSuite)> = Vec::new();
    for rule in list.replace('@', ":@").split([':', ',', ';', ' ']) {
        let (operator, keywords) = rule.split_at(usize::from(rule.starts_with(['!', '-', '+'])));
        let matches =
            |it: &(&str, CipherSuite)| keywords.split('+').all(|word| describes(word, it));
        match operator {
            "!" => {
                available.retain(|it| !matches(it));
                selected.retain(|it| !matches(it));
            }
            "-" => selected.retain(|it| !matches(it)),
            "+" => selected.sort_by_key(matches),
            _ if rule == "@STRENGTH" => selected.sort_by_key(|it| describes("AES128", it)),
            _ => {
                let new = Vec::from_iter(
                    available.iter().filter(|it| matches(it) && !selected.contains(it)),
                );
                selected.extend(new);
            }
        }
    }
    selected
}

/// Keywords such as `RSA` and `SHA256` name a key exchange or a MAC that none of these suites uses.
fn describes(keyword: &str, (name, suite): &(&str, CipherSuite)) -> bool {
    match keyword {
        "ALL" | "DEFAULT" | "HIGH" | "TLSv1.2" | "ECDH" | "ECDHE" | "EECDH" | "kECDHE"
        | "kEECDH" => true,
        "aRSA" => name.contains("RSA"),
        "aECDSA" => name.contains("ECDSA"),
        "AESGCM" | "FIPS" => name.contains("GCM"),
        "AES" | "AES128" | "AES256" | "CHACHA20" | "ECDSA" => name.contains(keyword),
        _ => keyword == *name || Some(keyword) == suite.as_str(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected positions in `TLS12_SUITES` are from `openssl ciphers`.
    #[test]
    fn cipher_lists_select_what_openssl_selects() {
        for (list, expected) in [
            ("DEFAULT:!MEDIUM", "012345"),
            ("HIGH:!aNULL:!MD5:!RSA:!SHA256:!SHA384", "012345"),
            ("EECDH+AESGCM:EDH+AESGCM", "0145"),
            ("ECDHE-RSA-AES128-GCM-SHA256,CHACHA20", "523"),
            ("!AES128:ALL", "0123"),
            ("ALL:-AES256:AES256+aRSA", "23451"),
            ("ALL:+ECDSA", "135024"),
            ("AES128:AES256:@STRENGTH", "0145"),
            ("AES256-SHA", ""),
        ] {
            let expected = expected.bytes().map(|digit| TLS12_SUITES[usize::from(digit - b'0')]);
            assert_eq!(cipher_list(list), Vec::from_iter(expected), "{list}");
        }
    }

    #[test]
    fn unsupported_choices_are_reported() {
        let policy = |protocols: &str, ciphers: &str, ciphersuites: &str| {
            let mut config = Config::default();
            config.tls.port = 1;
            config.tls.protocols.0 = protocols.split_whitespace().map(String::from).collect();
            (config.tls.ciphers, config.tls.ciphersuites) = (ciphers.into(), ciphersuites.into());
            Policy::of(&config).map(|policy| policy.warnings.concat())
        };
        assert!(policy("TLSv1.1", "", "").unwrap_err().contains("must include"));
        assert!(policy("TLS1.3", "", "").unwrap_err().contains("is not TLSv1.2"));
        assert!(policy("TLSv1.2", "RC4", "").unwrap_err().starts_with("tls.ciphers allows none"));
        assert!(
            policy("", "", "TLS_AES_128_CCM_SHA256").unwrap_err().starts_with("tls.ciphersuites")
        );
        assert!(policy("", "RC4", "").unwrap().starts_with("TLS 1.2 is disabled"));
        assert!(policy("", "DEFAULT@SECLEVEL=3", "").unwrap().starts_with("@SECLEVEL"));
        assert!(policy("TLSv1 TLSv1.2", "", "").unwrap().contains("TLSv1 is not supported"));
    }
}
