//! The key locks of cross-shard transactions. They are [mirrored](crate::mirror) system rows.
//!
//! Invariants
//! * While a store has no lock, a key lookup pays one branch for them.
//! * A locked key does not expire, because its holder may have promised to extend its TTL.

use bytes::Bytes;

use crate::error::{Error, Result, damaged};
use crate::header::Entry;
use crate::layout::RowKey;
use crate::row::{Column, Row, hash};
use crate::share::is_foreign;
use crate::txn::Txn;
use crate::view::{Source, View};

/// The row with the number of locks. It exists only while there are any.
pub(crate) const LOCK_COUNT: &[u8] = b"txn/locks";

/// The ID of a cross-shard transaction.
pub type Holder = [u8; 24];

/// The keys that a transaction may use. Looking up another one sets [`crate::Steps::met_lock`].
#[derive(Default)]
pub enum KeyScope {
    /// Those without a lock.
    #[default]
    Unlocked,
    /// Every key.
    All,
    /// These keys, sorted by database and name, and temporary ones.
    Only(Vec<(u32, Bytes)>),
}

/// What a transaction knows about locks. Savepoints do not restore it.
#[derive(Default)]
pub(crate) struct LockState {
    scope: KeyScope,
    /// False only if every key is in scope.
    pub needs_checks: bool,
    /// Whether a mirrored row may have changed.
    pub has_changes: bool,
}

impl LockState {
    pub fn new(has_locks: bool) -> Self {
        Self { needs_checks: has_locks, ..Self::default() }
    }
}

#[doc(hidden)]
impl View<'_> {
    /// Whether any key is locked.
    #[inline]
    pub fn has_locks(&self) -> bool {
        match &self.source {
            Source::Txn(txn) => txn.has_locks(),
            _ => self.layers().1.mirror.has_locks,
        }
    }

    /// The transaction that has locked a key. This charges no steps.
    pub fn lock_holder(&self, db: u32, key: &[u8]) -> Result<Option<Holder>> {
        if !self.has_locks() {
            return Ok(None);
        }
        let Some(row) = self.system_row(&RowKey::lock(db, key))? else { return Ok(None) };
        Holder::try_from(row.value()).map(Some).map_err(|_| damaged("lock row", "its length"))
    }

    /// Chooses whether lookups of locked keys set [`crate::Steps::met_lock`], and clears that flag. The lookups succeed
    /// either way. It is off by default outside a transaction.
    #[inline]
    pub fn respect_locks(&self, on: bool) {
        self.checks_locks.set(on && self.has_locks());
        self.steps().met_lock();
    }

    #[cold]
    pub(crate) fn note_if_locked(&self, key: &[u8]) -> Result<()> {
        let is_refused = match &self.source {
            Source::Txn(txn) => !txn.is_in_scope(self.db(), key),
            _ => self.lock_holder(self.db(), key)?.is_some(),
        };
        if is_refused {
            self.steps().note_lock();
        }
        Ok(())
    }

    /// Whether a lock keeps a key and its fields from expiring. Its holder's steps run at a fixed time instead.
    #[cold]
    pub(crate) fn is_expiry_suspended(&self, key: &[u8]) -> bool {
        if matches!(&self.source, Source::Txn(txn) if matches!(txn.locks.scope, KeyScope::Only(_)))
        {
            return false;
        }
        // Scan callbacks cannot return a fault.
        let holder = self.lock_holder(self.db(), key).inspect_err(|fault| self.core.fail(fault));
        matches!(holder, Ok(Some(_)))
    }
}

#[doc(hidden)]
impl Txn<'_> {
    /// Runs `work` with another scope.
    pub fn with_key_scope<T>(&mut self, scope: KeyScope, work: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.set_key_scope(scope);
        let result = work(self);
        self.set_key_scope(outer);
        result
    }

    /// Changes the scope, and returns the previous one.
    pub fn set_key_scope(&mut self, scope: KeyScope) -> KeyScope {
        self.locks.needs_checks = match scope {
            // A rollback may bring locks back.
            KeyScope::Unlocked => self.locks.has_changes || self.published.mirror.has_locks,
            KeyScope::All => false,
            KeyScope::Only(_) => true,
        };
        std::mem::replace(&mut self.locks.scope, scope)
    }

    /// Fails like a write to a locked key, unless every key is in scope.
    pub fn require_all_keys(&self) -> Result<()> {
        self.require(match self.locks.scope {
            KeyScope::Unlocked => !self.has_locks(),
            KeyScope::All => true,
            KeyScope::Only(_) => false,
        })
    }

    /// Locks a key, which need not exist. The caller removes what has expired before, and suspends expiry afterwards.
    pub fn lock(&mut self, db: u32, key: &[u8], holder: Holder) -> Result<()> {
        let row = RowKey::lock(db, key);
        if self.mirrored(&row).is_none() {
            self.count_locks(1)?;
        }
        self.charge_row(hash(row.bytes()), row.bytes().len() + holder.len());
        self.put_row(Column::System, Row::of(row.bytes(), &holder));
        (self.locks.has_changes, self.locks.needs_checks) = (true, true);
        Ok(())
    }

    /// Takes a locked key out of the expiry index.
    pub fn suspend_expiry(&mut self, db: u32, key: &[u8]) -> Result<()> {
        if let Some(row) = self.expiry_row(db, key)? {
            self.put_row(Column::System, Row::absent(row.bytes()));
        }
        Ok(())
    }

    /// Unlocks a key, and returns it to the expiry index.
    pub fn unlock(&mut self, db: u32, key: &[u8]) -> Result<()> {
        let row = RowKey::lock(db, key);
        if self.mirrored(&row).is_some() {
            self.count_locks(-1)?;
            self.put_row(Column::System, Row::absent(row.bytes()));
        }
        if let Some(row) = self.expiry_row(db, key)? {
            self.add_to_expiry_index(&row);
        }
        Ok(())
    }

    #[cold]
    pub(crate) fn require_key(&self, db: u32, key: &[u8]) -> Result<()> {
        self.require(self.is_in_scope(db, key))
    }

    fn require(&self, is_in_scope: bool) -> Result<()> {
        if is_in_scope {
            return Ok(());
        }
        self.steps().note_lock();
        // Scripts cannot catch this error.
        Err(Error::TooMuch)
    }

    fn is_in_scope(&self, db: u32, key: &[u8]) -> bool {
        match &self.locks.scope {
            KeyScope::Unlocked => self.mirrored(&RowKey::lock(db, key)).is_none(),
            KeyScope::All => true,
            KeyScope::Only(keys) => {
                keys.binary_search_by(|it| (it.0, &it.1[..]).cmp(&(db, key))).is_ok()
                    || self.is_temporary(key)
            }
        }
    }

    fn has_locks(&self) -> bool {
        match self.locks.has_changes {
            true => self.mirrored(&RowKey::keyspace(LOCK_COUNT)).is_some(),
            false => self.published.mirror.has_locks,
        }
    }

    fn mirrored(&self, key: &RowKey) -> Option<&Row> {
        self.published.mirror.get(self.locks.has_changes.then_some(&*self.overlay), key.bytes())
    }

    fn count_locks(&mut self, added: i64) -> Result<()> {
        let row = self.mirrored(&RowKey::keyspace(LOCK_COUNT));
        let bytes = row.map_or(Ok([0; 8]), |row| <[u8; 8]>::try_from(row.value()));
        let count = u64::from_be_bytes(bytes.map_err(|_| damaged("lock count", "its length"))?);
        match count.saturating_add_signed(added) {
            0 => self.delete_system(LOCK_COUNT),
            count => self.put_system(LOCK_COUNT, &count.to_be_bytes()),
        }
        Ok(())
    }

    /// The row that a key needs in the expiry index, whether it has expired or not.
    fn expiry_row(&self, db: u32, key: &[u8]) -> Result<Option<RowKey>> {
        self.steps().spend_on_key(key)?;
        let root = &self.state.root;
        let meta = root.space(db).map(|space| RowKey::meta(space.id, key));
        let Some(meta) = meta.filter(|it| !is_foreign(root, it.bytes())) else { return Ok(None) };
        let Some(row) = self.view().row(Column::Meta, meta.bytes())? else { return Ok(None) };
        let time = Entry::decode(row.value())?.header.next_deadline();
        Ok(time.map(|time| RowKey::expiry(time, meta.bytes())))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::{Options, Shared, Store};

    const HOLDER: Holder = [7; 24];

    fn open(dir: &Path) -> Arc<Store> {
        let options = Options { background: false, ..Options::default() };
        Store::open(dir, &options, &Shared::new(8 << 20)).expect("opens")
    }

    #[test]
    fn a_lock_covers_an_absent_key_and_follows_savepoints() -> Result<()> {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        let mut txn = store.begin();
        let start = txn.savepoint();
        txn.lock(0, b"k", HOLDER)?;
        assert!(!txn.exists(b"k")? && txn.steps().met_lock());
        assert!(txn.set_string(b"k", b"v", None).is_err() && txn.steps().met_lock());
        txn.select(1);
        txn.set_string(b"k", b"v", None)?;
        txn.rollback(start);
        txn.set_string(b"k", b"v", None)?;
        assert!(!txn.steps().met_lock() && !txn.view().has_locks());
        Ok(())
    }

    #[test]
    fn locks_survive_a_restart_and_a_snapshot_keeps_its_own() -> Result<()> {
        let dir = tempfile::tempdir().expect("creates");
        let store = open(dir.path());
        let mut txn = store.begin();
        txn.lock(0, b"k", HOLDER)?;
        store.commit(txn, Bytes::new())?;
        store.close()?;
        drop(store);

        let store = open(dir.path());
        assert_eq!(store.view(0, 0).lock_holder(0, b"k")?, Some(HOLDER));
        let snapshot = store.snapshot()?;
        let mut txn = store.begin();
        txn.unlock(0, b"k")?;
        store.commit(txn, Bytes::new())?;
        assert!(!store.view(0, 0).has_locks());
        let view = snapshot.view(0, 0);
        for on in [false, true] {
            view.respect_locks(on);
            assert_eq!((view.exists(b"k")?, view.steps().met_lock()), (false, on));
        }
        Ok(())
    }
}
