//! A look at the committed state: while it lasts nothing is committed, so it takes microseconds and reads
//! no file.
//!
//! What a look could not tell is seen to before the next one: log time is pushed past the deadline of a
//! key that is due, rows that are in no memory are fetched. What takes longer is for a snapshot
//! ([`super::long_reads`]).

use bytes::Bytes;
use resp::ReplyError;
use storage::{Fetched, RowInFile, View};

use super::{barrier, fetches, unreadable};
use crate::{Replica, damage};
use talus_base::config::Consistency;

/// By log time alone, whatever the clock says.
pub const LOG_TIME: u64 = 0;
/// What takes more steps than this in one look takes long.
pub const STEPS_MAX: u64 = 300_000;
/// So often are rows fetched for one answer; then it takes long.
const FETCHES_MAX: u32 = 16;

/// What is needed to go on after a look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Nothing: it has told all that it was asked.
    Look,
    /// Log time pushed forward.
    Time,
    /// A row from a file.
    Row(RowInFile),
    /// More time than a look may take.
    Long,
}

impl Next {
    /// What a view still needs to answer what it was just asked.
    pub fn after(view: &View<'_>, consistency: Consistency) -> Self {
        match view.steps().left() {
            Some(row) => Self::Row(row),
            None if view.steps().is_cut_short() => Self::Long,
            None if view.needs_time() && consistency.pushes_time() => Self::Time,
            None => Self::Look,
        }
    }
}

/// Looks at one replica, one after the other.
pub struct Looks<'a> {
    replica: &'a Replica,
    clock: u64,
    /// How often rows were fetched for the answer in hand.
    fetches: u32,
    fetched: Fetched,
}

impl<'a> Looks<'a> {
    /// Before the first one.
    pub fn new(replica: &'a Replica) -> Self {
        Self { replica, clock: replica.packer.now_ms(), fetches: 0, fetched: Fetched::default() }
    }

    /// The next answer is in hand.
    pub fn begin_answer(&mut self) {
        self.fetches = 0;
    }

    /// Looks into a database. What `read` makes of it counts only if it needs nothing more.
    pub fn look<T>(&mut self, db: u32, read: impl FnOnce(&mut View<'_>) -> T) -> T {
        let store = self.replica.current.load();
        let mut view = store.view(db, self.clock);
        view.steps().allow(STEPS_MAX);
        view.steps().spare_files();
        view.use_fetched(&self.fetched);
        read(&mut view)
    }

    /// Sees to what the next look needs; `keys` of the database are those that it will look for. False if
    /// that would take long.
    ///
    /// # Errors
    /// When there is no leader with a quorum.
    pub async fn prepare(
        &mut self,
        next: Next,
        db: u32,
        keys: impl FnOnce() -> Vec<Bytes>,
    ) -> Result<bool, ReplyError> {
        match next {
            Next::Look => {}
            Next::Long => return Ok(false),
            Next::Time => {
                push_time(self.replica).await?;
                self.clock = LOG_TIME;
            }
            Next::Row(_) if self.fetches == FETCHES_MAX => return Ok(false),
            Next::Row(row) => {
                self.fetches += 1;
                self.fetch(row, db, keys()).await?;
            }
        }
        Ok(true)
    }

    /// Fetches a row and those of some keys, on a thread that may wait for the disk.
    async fn fetch(&mut self, row: RowInFile, db: u32, keys: Vec<Bytes>) -> Result<(), ReplyError> {
        let (store, is_retry) = (self.replica.current.load_full(), self.fetches > 1);
        let mut fetched = std::mem::take(&mut self.fetched);
        let rows = keys.len();
        let fetch = move || {
            let result = store.fetch_into(&mut fetched, &row, db, &keys, is_retry);
            damage::checked(&store, result).map(|()| fetched)
        };
        let result = fetches::submit(rows, fetch).await;
        self.fetched = result.map_err(|_| unreadable(&raft::ReadError::Stopped))??;
        Ok(())
    }

    /// Looks until all is told; `None` if that takes long.
    ///
    /// # Errors
    /// When there is no leader with a quorum.
    pub async fn until_told<T>(
        mut self,
        db: u32,
        consistency: Consistency,
        keys: impl Fn() -> Vec<Bytes>,
        read: impl Fn(&mut View<'_>) -> T,
    ) -> Result<Option<T>, ReplyError> {
        loop {
            let (told, next) = self.look(db, |view| (read(view), Next::after(view, consistency)));
            if next == Next::Look {
                return Ok(Some(told));
            }
            if !self.prepare(next, db, &keys).await? {
                return Ok(None);
            }
        }
    }
}

/// So many keys that are due are removed on that occasion, the oldest first. Others, and those that log time
/// had passed before, are there for DBSIZE until a sweep comes to them, but for nobody who reads.
const SWEPT_MAX: u32 = 16;

/// Pushes log time forward, and waits until that has come to this node: a leader elsewhere answers
/// before.
///
/// # Errors
/// When there is no leader with a quorum.
pub async fn push_time(replica: &Replica) -> Result<(), ReplyError> {
    replica.sweep(SWEPT_MAX).await;
    barrier(replica).await
}
