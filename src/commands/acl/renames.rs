//! Redis's `rename-command`.
//!
//! A request gets its command's original name where it enters: in a session or in `redis.call`. The log, MONITOR, the
//! slow log and Redis replicas therefore see only original names, and the server's own requests are unaffected.
//! A new name works like a password, so only its SHA-256 is kept.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use resp::ReplyError;

use super::{credentials, unsupported};
use crate::{Command, lookup};

/// Bounds the work of hashing the name of an unknown command.
const NAME_BYTES_MAX: usize = 512;

/// Maps original names to the hashes of their new names. The hash of a disabled command is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Renames(BTreeMap<Bytes, Vec<u8>>);

fn hash(name: &[u8]) -> Option<Vec<u8>> {
    (name.len() <= NAME_BYTES_MAX).then(|| credentials::hash(&name.to_ascii_lowercase()))
}

impl Renames {
    /// Applies `[old, new]` directives in order. As in Redis, `old` can be the result of an earlier directive.
    ///
    /// # Errors
    /// The number of the first invalid directive and the reason. Names may be secrets, so none is quoted.
    pub fn parse(directives: &[Vec<Vec<u8>>]) -> Result<Self, String> {
        let mut renames = Self::default();
        for (number, directive) in (1..).zip(directives) {
            let added = match &directive[..] {
                [old, new] => renames.add(&old.to_ascii_lowercase(), &new.to_ascii_lowercase()),
                _ => Err("expected a command and its new name"),
            };
            added.map_err(|why| format!("directive {number}: {why}"))?;
        }
        Ok(renames)
    }

    fn add(&mut self, old: &[u8], new: &[u8]) -> Result<(), &'static str> {
        if old.contains(&b'|') {
            return Err("a subcommand cannot be renamed; restrict it with an ACL rule");
        }
        let exists = lookup(old).is_some_and(|it| !it.is_internal()) || unsupported::is_known(old);
        let original = match self.original_of(old) {
            Some(original) => original.clone(),
            None if exists && !self.0.contains_key(old) => Bytes::copy_from_slice(old),
            None => return Err("no such command; check its spelling and earlier directives"),
        };
        if original == "auth" || original == "talus" {
            return Err("nodes need AUTH and TALUS to join the cluster; use ACL rules instead");
        }
        self.0.insert(original.clone(), Vec::new());
        let is_command = lookup(new).is_some() && !self.0.contains_key(new);
        if is_command || self.original_of(new).is_some() || matches!(new, b"post" | b"host:") {
            return Err("the new name is already in use; choose another one");
        }
        if !new.is_empty() {
            self.0.insert(original, hash(new).ok_or("the new name is longer than 512 bytes")?);
        }
        Ok(())
    }

    fn original_of(&self, name: &[u8]) -> Option<&Bytes> {
        let hash = hash(name)?;
        self.0.iter().find(|(_, new)| **new == hash).map(|(original, _)| original)
    }

    /// Whether every command has its original name.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The request with its command's original name. A command above `level` does not shadow a new name.
    ///
    /// # Errors
    /// The request uses the original name of a renamed or disabled command.
    #[inline]
    pub fn restore<'r>(
        &self,
        level: u32,
        request: &'r [Bytes],
    ) -> Result<Cow<'r, [Bytes]>, ReplyError> {
        if self.is_empty() { Ok(request.into()) } else { self.translate(level, request) }
    }

    fn translate<'r>(
        &self,
        level: u32,
        request: &'r [Bytes],
    ) -> Result<Cow<'r, [Bytes]>, ReplyError> {
        let Some((name, args)) = request.split_first() else { return Ok(request.into()) };
        let command = lookup(name).filter(|it| it.since_level <= level);
        if command.is_some_and(|it| !self.0.contains_key(it.name.as_bytes())) {
            return Ok(request.into());
        }
        match self.original_of(name) {
            Some(original) => Ok(std::iter::once(original).chain(args).cloned().collect()),
            None if command.is_some() => Err(ReplyError::unknown_command(request)),
            None => Ok(request.into()),
        }
    }

    /// The command that a client's request names.
    #[inline]
    pub fn find(&self, request: &[Bytes]) -> Result<&'static Command, ReplyError> {
        crate::find(&self.restore(u32::MAX, request)?)
    }

    /// Whether a command has the same name in both.
    pub fn agree_on(&self, other: &Self, command: &Command) -> bool {
        let name = command.name.split('|').next().unwrap_or_default().as_bytes();
        self.0.get(name) == other.0.get(name)
    }

    /// The original names of the renamed commands that Talus does not implement.
    pub fn unsupported(&self) -> impl Iterator<Item = &[u8]> {
        self.0.keys().map(|name| &name[..]).filter(|name| lookup(name).is_none())
    }

    /// The format of the log and the store: one line per command, with its name, a space and the hash.
    pub fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(name, hash)| [&name[..], b" ", hash, b"\n"].concat()).collect()
    }

    /// Reads the result of [`Renames::encode`].
    pub fn decode(text: &[u8]) -> Self {
        let entry = |line: &[u8]| {
            let space = line.iter().position(|byte| *byte == b' ')?;
            Some((Bytes::copy_from_slice(&line[..space]), line[space + 1..].to_vec()))
        };
        Self(text.split(|byte| *byte == b'\n').filter_map(entry).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Renames, String> {
        let directive = |pair: &str| pair.split('=').map(Vec::from).collect();
        Renames::parse(&Vec::from_iter(text.split(' ').map(directive)))
    }

    #[test]
    fn directives_apply_in_order_and_ignore_case() {
        let parsed = parse("GET=tmp STRLEN=get TMP=strlen KEYS= DEL=Secret VADD=").unwrap();
        assert!(!String::from_utf8(parsed.encode()).unwrap().contains("ecret"));
        let renames = Renames::decode(&parsed.encode());
        assert_eq!(renames, parsed);
        let find = |name: &'static str| renames.find(&[name.into()]).map_or("-", |it| it.name);
        let found = ["get", "strlen", "tmp", "keys", "", "del", "sECRET", "set"].map(find);
        assert_eq!(found, ["strlen", "get", "-", "-", "-", "-", "del", "set"]);
        assert_eq!(Vec::from_iter(renames.unsupported()), [b"vadd"]);
    }

    #[test]
    fn invalid_directives_are_refused_without_their_names() {
        for (text, expected) in [
            ("FLUSHAL=secret", "1: no such command"),
            ("KEYS= KEYS=secret", "2: no such command"),
            ("TALUS.SWEEP=", "1: no such command"),
            ("KEYS=get", "1: the new name is already in use"),
            ("KEYS=secret GET=SECRET", "2: the new name is already in use"),
            ("CONFIG|SET=", "1: a subcommand"),
            ("AUTH=secret", "1: nodes need AUTH"),
            (&format!("GET={}", "secret".repeat(100)), "1: the new name is longer"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
