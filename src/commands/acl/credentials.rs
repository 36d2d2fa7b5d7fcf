//! Who may log in as a user.

use sha2::{Digest, Sha256};

use super::rule::RuleError;

/// Whether a user is switched on, and its passwords.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    pub(super) is_on: bool,
    /// Any password will do.
    pub(super) is_nopass: bool,
    /// SHA-256 of each password, in hexadecimal digits.
    pub(super) hashes: Vec<Vec<u8>>,
}

impl Credentials {
    /// Whether any password will do.
    pub fn is_nopass(&self) -> bool {
        self.is_nopass
    }

    /// Whether everybody is let in.
    pub fn is_open(&self) -> bool {
        self.is_on && self.is_nopass
    }

    /// Whether a password lets somebody in. The time does not tell how much of its hash is right.
    pub fn admit(&self, password: &[u8]) -> bool {
        let given = hash(password);
        let difference =
            |known: &[u8]| known.iter().zip(&given).fold(0, |all, (a, b)| all | (a ^ b));
        self.is_on && (self.is_nopass || self.hashes.iter().any(|known| difference(known) == 0))
    }

    /// Whether everybody is let in whom `earlier` let in.
    pub fn include(&self, earlier: &Self) -> bool {
        let keeps_all = earlier.hashes.iter().all(|hash| self.hashes.contains(hash));
        !earlier.is_on || self.is_open() || (self.is_on && !earlier.is_nopass && keeps_all)
    }

    /// The same with one more password.
    pub fn with_password(mut self, password: &[u8]) -> Self {
        self.add(hash(password));
        self
    }

    pub(super) fn add(&mut self, hash: Vec<u8>) {
        self.is_nopass = false;
        if !self.hashes.contains(&hash) {
            self.hashes.push(hash);
        }
    }

    pub(super) fn remove(&mut self, hash: &[u8]) -> Result<(), RuleError> {
        let at = self.hashes.iter().position(|known| known == hash);
        self.hashes.remove(at.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    pub(super) fn forget_passwords(&mut self, is_nopass: bool) {
        (self.is_nopass, self.hashes) = (is_nopass, Vec::new());
    }
}

pub(super) fn hash(password: &[u8]) -> Vec<u8> {
    let digits = |byte: &u8| [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
    Sha256::digest(password).iter().flat_map(digits).collect()
}

pub(super) fn parse_hash(text: &[u8]) -> Result<Vec<u8>, RuleError> {
    let is_hex = text.iter().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if text.len() == 64 && is_hex { Ok(text.to_vec()) } else { Err(RuleError::BadHash) }
}
