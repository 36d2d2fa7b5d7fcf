//! All users, and the changes that the ACL command asks for.
//!
//! Invariants
//! * The default user is always there.
//! * No revision is above the version, and none is used twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use resp::ReplyError;

use super::ClusterConfig;
use super::rule::Defaults;
use super::user::{DEFAULT_USER, User};
use crate::errors::refuse;

/// Of the names and rules of all users: every node has them in memory.
pub(super) const BYTES_MAX: usize = 1 << 20;

/// The users of a cluster at one time.
#[derive(Debug, Clone)]
pub struct Users {
    /// Rises with each change; 0 where there never was one.
    pub version: u64,
    /// The last version that only changes of `config` have led to.
    #[doc(hidden)]
    pub initial_version: u64,
    /// The replicated settings. [`Users::insert`] gives them to each user.
    #[doc(hidden)]
    pub config: Arc<ClusterConfig>,
    by_name: BTreeMap<Vec<u8>, Arc<User>>,
    by_revision: BTreeMap<u64, Arc<User>>,
    bytes: usize,
}

/// What is to become of one user.
#[derive(Debug)]
pub struct Change {
    /// Its name.
    pub name: Vec<u8>,
    /// All its rules, see [`User::encode`]; none if it is deleted.
    pub rules: Vec<u8>,
}

impl Default for Users {
    fn default() -> Self {
        let mut users = Self {
            version: 0,
            initial_version: 0,
            config: Arc::default(),
            by_name: [].into(),
            by_revision: [].into(),
            bytes: 0,
        };
        users.insert(User::initial());
        users
    }
}

impl Users {
    /// Whether no user was ever changed.
    #[doc(hidden)]
    pub fn are_initial(&self) -> bool {
        self.version == self.initial_version
    }

    /// The same users and revisions with other settings.
    #[doc(hidden)]
    pub fn with_config(&self, config: ClusterConfig) -> Self {
        let mut users = Self { config: Arc::new(config), ..self.clone() };
        self.iter().for_each(|user| users.insert(User::clone(user)));
        users
    }

    /// The user of that name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user of new connections.
    pub fn default_user(&self) -> &Arc<User> {
        &self.by_name[DEFAULT_USER]
    }

    /// The user of that revision, unless it has been changed or deleted since.
    pub fn by_revision(&self, revision: u64) -> Option<&Arc<User>> {
        self.by_revision.get(&revision)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// Adds a user, in place of one of its name.
    pub fn insert(&mut self, mut user: User) {
        user.config = Arc::clone(&self.config);
        self.remove(&user.name);
        self.bytes += bytes_of(&user);
        let user = Arc::new(user);
        self.by_revision.insert(user.revision, Arc::clone(&user));
        self.by_name.insert(user.name.clone(), user);
    }

    /// Removes a user, which must not be the default one.
    pub fn remove(&mut self, name: &[u8]) {
        if let Some(user) = self.by_name.remove(name) {
            self.by_revision.remove(&user.revision);
            self.bytes -= bytes_of(&user);
        }
    }

    /// What their names and rules take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether they are within their limit.
    pub fn check_size(&self) -> Result<(), ReplyError> {
        if self.bytes <= BYTES_MAX {
            return Ok(());
        }
        Err(refuse(format!("ERR The names and rules of all users may take {BYTES_MAX} bytes")))
    }

    /// What ACL SETUSER changes.
    pub fn plan_set(
        &self,
        name: &[u8],
        rules: &[Bytes],
        defaults: Defaults,
    ) -> Result<Vec<Change>, ReplyError> {
        let old = self.get(name).map_or_else(|| User::new(name, defaults), |old| User::clone(old));
        let new = old.with(rules, defaults).map_err(|error| refuse(format!("ERR {error}")))?;
        Ok(self.change_to(&new).into_iter().collect())
    }

    /// What ACL DELUSER changes.
    pub fn plan_delete(&self, names: &[Bytes]) -> Result<Vec<Change>, ReplyError> {
        if names.iter().any(|name| name == DEFAULT_USER) {
            return Err(refuse("ERR The 'default' user cannot be removed"));
        }
        let known: BTreeSet<&Bytes> =
            names.iter().filter(|name| self.get(name).is_some()).collect();
        Ok(known.into_iter().map(|name| deletion(name)).collect())
    }

    /// What ACL LOAD changes: afterwards there are these users and no others.
    pub fn plan_replace(&self, new: &BTreeMap<Vec<u8>, User>) -> Vec<Change> {
        let gone = self.by_name.keys().filter(|name| !new.contains_key(*name));
        let changed = new.values().filter_map(|user| self.change_to(user));
        gone.map(|name| deletion(name)).chain(changed).collect()
    }

    /// None if the user is so already.
    fn change_to(&self, new: &User) -> Option<Change> {
        let (name, rules) = (new.name.clone(), new.encode());
        self.get(&name).is_none_or(|old| old.encode() != rules).then_some(Change { name, rules })
    }
}

fn deletion(name: &[u8]) -> Change {
    Change { name: name.to_vec(), rules: Vec::new() }
}

fn bytes_of(user: &User) -> usize {
    user.name.len() + user.encode().len()
}
