//! As whom a connection is logged in.
//!
//! As in Redis, a login outlasts its password. But a node that is behind may let somebody in by a password that is
//! gone already, or by none. So that holds only once the login is *confirmed*: when the node has been up to date at
//! some moment since, and the user was still the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use talus_commands::acl::{User, Users};

/// The login of one connection. Only that connection changes it, and a change of cluster.
#[derive(Default)]
pub struct Login {
    /// None until its session begins.
    user: Mutex<Option<Arc<User>>>,
    is_confirmed: AtomicBool,
    /// How often the users of the node had changed when `user` was last looked up.
    generation: AtomicU64,
}

impl Login {
    /// The user by whose rules its requests are checked.
    pub fn user(&self) -> Arc<User> {
        self.user.lock().clone().unwrap_or_else(|| Arc::new(User::initial()))
    }

    /// Logs in anew.
    pub fn begin(&self, user: Arc<User>) {
        *self.user.lock() = Some(user);
        self.is_confirmed.store(false, Ordering::Relaxed);
    }

    /// From now on it outlasts its password.
    pub fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }

    /// Whether it does.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    /// What its user has become; none if the login has ended.
    pub fn user_among<'u>(&self, users: &'u Users) -> Option<&'u Arc<User>> {
        let Some(old) = self.user.lock().clone() else { return Some(users.default_user()) };
        let new = users.get(&old.name).filter(|new| new.id == old.id)?;
        (self.is_confirmed() || new.credentials.include(&old.credentials)).then_some(new)
    }

    /// Goes on with what its user is in a generation.
    pub fn update(&self, user: Arc<User>, generation: u64) {
        *self.user.lock() = Some(user);
        self.generation.store(generation, Ordering::Relaxed);
    }

    /// Whether it has served no request yet: the first one brings an update.
    pub fn is_unused(&self) -> bool {
        self.generation() == 0
    }

    /// That of the last update.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }
}
