//! What the reads of one transaction or view share. It is allocated by the first scan or large request.

use std::cell::{Cell, OnceCell, RefCell};

use crate::batches::Batches;
use crate::collections::RecentPages;
use crate::cursors::Replicated;
use crate::stored_keys::StoredKeys;

pub(crate) type LazyReadState = OnceCell<Box<ReadState>>;

#[derive(Default)]
pub(crate) struct ReadState {
    /// The iterator of the latest walk.
    pub keys: Cell<Option<StoredKeys>>,
    /// Loaded by the first scan of a transaction, and written when that commits.
    pub cursors: RefCell<Option<Replicated>>,
    /// Used by snapshot views only.
    pub pages: RefCell<RecentPages>,
    pub batches: RefCell<Batches>,
}
