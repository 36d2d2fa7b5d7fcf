//! How an object is protected: by a checksum, or with a key by encryption.
//!
//! | form | bytes |
//! |---|---|
//! | plain | `talus`, 1, content, SHA-256 of name, 0 and content |
//! | encrypted | `talus`, 2, id of the key (8), salt (32), content and tag by AES-256-GCM |
//!
//! Each object has a key of its own, by HKDF-SHA256 from its salt, so no nonce can repeat. Its name is
//! authenticated with it: an object that is cut short, changed or put in the place of another does not open.

use std::path::Path;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{Context, Digest, SHA256, SHA256_OUTPUT_LEN};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};

use super::{Error, Result};

const PLAIN: &[u8] = b"talus\x01";
const ENCRYPTED: &[u8] = b"talus\x02";
const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
const SECRET_BYTES_MIN: usize = 32;

/// Why an object does not open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    #[error("damaged")]
    Damaged,
    #[error("encrypted, but no key file is configured")]
    NoKey,
    #[error("encrypted with another key")]
    OtherKey,
    #[error("not encrypted, but a key file is configured")]
    NotEncrypted,
}

/// What the keys of objects are derived from.
pub(super) struct Key {
    secret: Prk,
    id: [u8; ID_BYTES],
}

impl Key {
    pub fn read(file: &Path) -> Result<Self> {
        let text = std::fs::read(file).map_err(|why| Error::local(file, why))?;
        let help = "the key must have at least 32 random characters; \
             generate one with: openssl rand -hex 32";
        let secret = Some(text.trim_ascii()).filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        secret.map(Self::new).ok_or_else(|| Error::local(file, help))
    }

    pub fn new(secret: &[u8]) -> Self {
        let secret = Salt::new(HKDF_SHA256, b"talus backup").extract(secret);
        let mut id = [0; SHA256_OUTPUT_LEN];
        secret.expand(&[b"id"], HKDF_SHA256).and_then(|it| it.fill(&mut id)).expect("one block");
        Self { secret, id: *id.first_chunk().expect("a block is longer") }
    }

    fn cipher(&self, salt: &[u8]) -> (LessSafeKey, Nonce) {
        let info = [b"object", salt];
        let key = self.secret.expand(&info, &AES_256_GCM).expect("one block");
        (LessSafeKey::new(UnboundKey::from(key)), Nonce::assume_unique_for_key([0; 12]))
    }

    fn encrypt(&self, name: &str, content: &[u8]) -> Vec<u8> {
        let salt: [u8; SALT_BYTES] = rand::random();
        let (cipher, nonce) = self.cipher(&salt);
        let mut object = [ENCRYPTED, &self.id, &salt, content].concat();
        let body = &mut object[ENCRYPTED.len() + ID_BYTES + SALT_BYTES..];
        let tag = cipher.seal_in_place_separate_tag(nonce, Aad::from(name), body);
        object.extend_from_slice(tag.expect("far less than 64 GB").as_ref());
        object
    }

    fn decrypt(&self, name: &str, sealed: &[u8]) -> Result<Bytes, Flaw> {
        let (id, rest) = sealed.split_at_checked(ID_BYTES).ok_or(Flaw::Damaged)?;
        let (salt, body) = rest.split_at_checked(SALT_BYTES).ok_or(Flaw::Damaged)?;
        let ((cipher, nonce), mut body) = (self.cipher(salt), body.to_vec());
        let opened = cipher.open_in_place(nonce, Aad::from(name), &mut body);
        match (opened.map(|content| content.len()), id == self.id) {
            (Ok(length), true) => Ok(Bytes::from(body).slice(..length)),
            (Err(_), false) => Err(Flaw::OtherKey),
            _ => Err(Flaw::Damaged),
        }
    }
}

/// The object that holds some content under a name.
pub(super) fn seal(key: Option<&Key>, name: &str, content: &[u8]) -> Vec<u8> {
    match key {
        Some(key) => key.encrypt(name, content),
        None => [PLAIN, content, checksum(name, content).as_ref()].concat(),
    }
}

/// The content of an object.
pub(super) fn open(key: Option<&Key>, name: &str, object: &Bytes) -> Result<Bytes, Flaw> {
    if let Some(sealed) = object.strip_prefix(ENCRYPTED) {
        return key.ok_or(Flaw::NoKey)?.decrypt(name, sealed);
    }
    let rest = object.strip_prefix(PLAIN).ok_or(Flaw::Damaged)?;
    let (content, sum) = rest.split_last_chunk::<SHA256_OUTPUT_LEN>().ok_or(Flaw::Damaged)?;
    match key {
        // Anybody can make a checksum.
        Some(_) => Err(Flaw::NotEncrypted),
        None if checksum(name, content).as_ref() == sum => Ok(object.slice_ref(content)),
        None => Err(Flaw::Damaged),
    }
}

fn checksum(name: &str, content: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    [name.as_bytes(), &[0], content].into_iter().for_each(|part| context.update(part));
    context.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_sealed_under_a_name_opens_under_it() {
        for key in [None, Some(&Key::new(b"one"))] {
            let object = Bytes::from(seal(key, "name", b"content"));
            assert_eq!(open(key, "name", &object), Ok("content".into()));
            assert_eq!(open(key, "other", &object), Err(Flaw::Damaged));
            assert_eq!(object.windows(7).any(|part| part == b"content"), key.is_none());
            for at in 0..object.len() {
                let mut changed = object.to_vec();
                changed[at] ^= 1;
                assert_eq!(open(key, "name", &changed.into()), Err(Flaw::Damaged), "byte {at}");
                assert!(open(key, "name", &object.slice(..at)).is_err(), "{at} bytes");
            }
        }
    }

    #[test]
    fn a_wrong_key_is_told_from_damage() {
        let (one, two) = (Key::new(b"one"), Key::new(b"two"));
        let opened = |by, with| open(with, "name", &seal(by, "name", b"").into());
        assert_eq!(opened(Some(&one), Some(&two)), Err(Flaw::OtherKey));
        assert_eq!(opened(Some(&one), None), Err(Flaw::NoKey));
        assert_eq!(opened(None, Some(&one)), Err(Flaw::NotEncrypted));
    }
}
