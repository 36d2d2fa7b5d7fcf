//! Keeps the source's password and TLS key out of the Raft log, the store and backups.
//!
//! The password comes from `node.source_password_file` if that is set. All other secrets are encrypted with
//! ChaCha20-Poly1305, once for each cluster secret, so that either secret opens them during a rotation. Encryption
//! needs feature level 5, because earlier versions cannot read it.

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::{Endpoint, Plan, about};
use talus_base::config::text;
use talus_base::tls::Tls;
use talus_commands::COMPATIBILITY_LEVEL;

const KEY_PURPOSE: &str = "talus migration source credentials";
const SETTING: &str = "node.source_password_file";

/// What one node has for protecting and recovering credentials.
pub struct Keyring {
    keys: Vec<LessSafeKey>,
    password_file: String,
    level: u32,
}

impl Keyring {
    /// Uses the node's current secrets. `level` is the cluster's feature level.
    pub fn new(tls: &Tls, password_file: &str, level: u32) -> Self {
        let keys = tls.derive_keys(KEY_PURPOSE).iter().map(|it| cipher(it.as_ref())).collect();
        Self { keys, password_file: password_file.into(), level }
    }

    /// Completes an endpoint that an operator has given with the password from the node's file.
    pub fn complete(&self, mut server: Endpoint) -> io::Result<Endpoint> {
        if self.password_file.is_empty() {
            return Ok(server);
        }
        let password = self.read_password()?;
        if *server.password.get_or_insert_with(|| password.clone()) != password {
            return Err(io::Error::other(format!(
                "the given password differs from the one in {SETTING}; omit it, or correct the file"
            )));
        }
        Ok(server)
    }

    /// Stores a [completed](Self::complete) endpoint in a plan, as well protected as this node allows.
    pub fn store(&self, plan: &mut Plan, mut server: Endpoint) {
        let has_file = !self.password_file.is_empty();
        server.password.take_if(|_| has_file);
        plan.needs_password_file = has_file && self.level >= COMPATIBILITY_LEVEL;
        self.encrypt(plan, server);
    }

    /// Recovers the endpoint of a plan with its credentials.
    pub fn open(&self, plan: &Plan) -> io::Result<Endpoint> {
        let mut server = self.decrypt(plan)?;
        if server.password.is_none() && (plan.needs_password_file || !self.password_file.is_empty())
        {
            server.password = Some(self.read_password()?);
        }
        Ok(server)
    }

    /// Encrypts a plan with exactly the current secrets, after a rotation or an upgrade. Returns whether it changed.
    pub fn refresh(&self, plan: &mut Plan) -> bool {
        let is_current = plan.encrypted.len() == self.keys.len()
            && self.keys.iter().all(|key| decrypt_with(key, plan).is_some());
        let server = self.decrypt(plan).ok().filter(|it| !is_current && self.encrypts(it));
        server.map(|server| self.encrypt(plan, server)).is_some()
    }

    /// A warning for the operator if a plan contains readable credentials.
    pub fn warning(&self, plan: &Plan) -> Option<String> {
        let (what, alternative) = match (&plan.server.password, has_secrets(&plan.server)) {
            (Some(_), _) => ("password", format!(", or set {SETTING} on every node")),
            (None, true) => ("TLS key", String::new()),
            (None, false) => return None,
        };
        let remedy = match self.keys.is_empty() {
            true => "set raft.secret_file".into(),
            false => format!("upgrade to feature level {COMPATIBILITY_LEVEL}"),
        };
        Some(format!(
            "the source's {what} is stored unencrypted in the Raft log, the data and backups, so \
             revoke it after the migration; to avoid this, {remedy}{alternative}"
        ))
    }

    fn read_password(&self) -> io::Result<String> {
        let path = &self.password_file;
        if path.is_empty() {
            return Err(io::Error::other(format!("this migration needs {SETTING} on every node")));
        }
        match text::read_to_string(path).map_err(about(format!("{SETTING} {path}"))) {
            Ok(text) if !text.trim().is_empty() => Ok(text.trim().into()),
            Ok(_) => Err(io::Error::other(format!("{SETTING} {path} is empty"))),
            // Never `InvalidData`: the operator can repair the file.
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn encrypts(&self, server: &Endpoint) -> bool {
        self.level >= COMPATIBILITY_LEVEL && !self.keys.is_empty() && has_secrets(server)
    }

    fn encrypt(&self, plan: &mut Plan, server: Endpoint) {
        if !self.encrypts(&server) {
            (plan.server, plan.encrypted) = (server, Vec::new());
            return;
        }
        plan.encrypted = self.keys.iter().map(|key| encrypt_with(key, &server)).collect();
        plan.server = Endpoint { host: server.host, port: server.port, ..Endpoint::default() };
    }

    fn decrypt(&self, plan: &Plan) -> io::Result<Endpoint> {
        if plan.encrypted.is_empty() {
            return Ok(plan.server.clone());
        }
        self.keys.iter().find_map(|key| decrypt_with(key, plan)).ok_or_else(|| {
            io::Error::other(
                "the source's credentials are encrypted with a cluster secret that is not in \
                 raft.secret_file; add that secret, or repeat talus migrate start to supply them again",
            )
        })
    }
}

/// The file of a client certificate can also contain its key.
fn has_secrets(server: &Endpoint) -> bool {
    server.password.is_some() || server.key.is_some() || server.cert.is_some()
}

fn cipher(key: &[u8]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 256 bits"))
}

/// Returns the nonce, the ciphertext and the tag in Base64.
fn encrypt_with(key: &LessSafeKey, server: &Endpoint) -> String {
    let nonce: [u8; NONCE_LEN] = rand::random();
    let mut data = serde_json::to_vec(server).expect("it is plain data");
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut data)
        .expect("the input is far below the cipher's limit");
    BASE64_STANDARD.encode([&nonce[..], &data].concat())
}

fn decrypt_with(key: &LessSafeKey, plan: &Plan) -> Option<Endpoint> {
    plan.encrypted.iter().find_map(|text| {
        let mut bytes = BASE64_STANDARD.decode(text).ok()?;
        let (nonce, data) = bytes.split_first_chunk_mut()?;
        let plain = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), data);
        serde_json::from_slice(plain.ok()?).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Source;

    fn keyring(secrets: &[u8], level: u32) -> Keyring {
        let keys = secrets.iter().map(|secret| cipher(&[*secret; 32])).collect();
        Keyring { keys, password_file: String::new(), level }
    }

    fn server() -> Endpoint {
        let server = Endpoint::parse("rediss://mover:hidden-password@source").unwrap();
        Endpoint { cert: Some("hidden-pair".into()), key: Some("hidden-key".into()), ..server }
    }

    #[test]
    fn each_step_of_a_rotation_can_open_the_credentials() {
        let mut plan = Plan::default();
        keyring(&[1], 5).store(&mut plan, server());
        assert!(keyring(&[2], 5).open(&plan).is_err() && !keyring(&[2], 5).refresh(&mut plan));
        for secrets in [&[1, 2][..], &[2]] {
            assert!(keyring(secrets, 5).refresh(&mut plan));
            assert!(!keyring(secrets, 5).refresh(&mut plan));
            assert!(secrets.iter().all(|it| keyring(&[*it], 5).open(&plan).unwrap() == server()));
        }
        assert!(keyring(&[1], 5).open(&plan).is_err());
    }

    #[test]
    fn level_4_keeps_the_released_row_until_the_upgrade() {
        let mut plan = Plan::default();
        keyring(&[1], 4).store(&mut plan, server());
        assert!(!keyring(&[1], 4).refresh(&mut plan));
        assert!(serde_json::from_slice::<Source>(&plan.row()).unwrap().server == server());
        assert!(keyring(&[1], 4).warning(&plan).unwrap().contains("feature level 5"));
        assert!(keyring(&[1], 5).refresh(&mut plan));
        assert!(!String::from_utf8_lossy(&plan.row()).contains("hidden-"));
        assert_eq!(keyring(&[1], 5).warning(&plan), None);
    }
}
