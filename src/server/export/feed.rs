//! The change feed: the records of the backlog after a cursor, page by page. A node keeps nothing for a watcher, so any
//! node goes on where another one has left off, and a slow watcher holds nothing up.
//!
//! Invariants
//! * A page has all changes between the cursor that was given and its own, or there is an error.
//! * A page without changes is up to date: it covers every write that was acknowledged before it was asked for.
//! * Changes are told by rights that are as new as they are.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use resp::{Reply, ReplyError, number};
use storage::{After, Store};
use tokio::sync::Semaphore;

use crate::read::barrier;
use crate::read::consistency::applied_index;
use crate::{Client, Replica, Server, now};
use talus_commands::acl::User;
use talus_commands::effects::{Entry, Page, Watch};

/// So many bytes of records are read at once, or one that is longer.
pub(crate) const PAGE_BYTES: u64 = 256 << 10;
/// Who waits for changes asks so often whether there is still a quorum that could make some.
const CHECK_AFTER: Duration = Duration::from_secs(1);

/// Why there is no page.
#[derive(Debug)]
pub enum FeedError {
    /// Not all changes after the cursor are kept, at any node: the watcher has to begin anew.
    NotKept(String),
    /// Anything else.
    Refused(ReplyError),
}

impl From<ReplyError> for FeedError {
    fn from(error: ReplyError) -> Self {
        Self::Refused(error)
    }
}

/// TALUS CHANGES, behind a barrier.
pub(crate) async fn changes(server: &Server, client: &Client, watch: Watch) -> Reply {
    match next_page(server, Some(client), watch).await {
        Ok(page) => page.reply(),
        Err(FeedError::NotKept(why)) => Reply::Error(ReplyError::Raw(format!("NOTKEPT {why}"))),
        Err(FeedError::Refused(error)) => Reply::Error(error),
    }
}

/// The next changes for a client, or without one for somebody who may read all keys.
///
/// # Errors
/// They are not kept, the client has no right to them, or there is no leader with a quorum.
pub async fn poll_changes(
    server: &Server,
    client: Option<&Client>,
    watch: Watch,
) -> Result<Page, FeedError> {
    barrier(&server.replica.load_full()).await?;
    next_page(server, client, watch).await
}

async fn next_page(
    server: &Server,
    client: Option<&Client>,
    watch: Watch,
) -> Result<Page, FeedError> {
    server.check_unsplit("the change feed")?;
    let (replica, watch, begun) = (server.replica.load_full(), Arc::new(watch), now());
    let mut page = Page { cluster: replica.consensus.cluster().to_string(), ..Page::default() };
    let mut applied = replica.consensus.watch_applied();
    page.index = start(&replica, &page.cluster, watch.after.as_ref())?;
    loop {
        applied.mark_unchanged();
        let latest = applied_index(replica.current.load().applied());
        let request = ["TALUS", "CHANGES"].map(Bytes::from);
        let user = client.map(|client| server.recheck(client, &request)).transpose()?;
        let (asked, after) = (Arc::clone(&watch), page.index);
        let read = move |store: &Store| read_page(store, &asked, user.as_deref(), after, latest);
        (page.index, page.entries) = read_backlog(&replica, read).await?;
        let left = match watch.block_ms {
            Some(0) => Duration::MAX,
            ms => Duration::from_millis(ms.unwrap_or(0)).saturating_sub(begun.elapsed()),
        };
        if !page.entries.is_empty() || page.index == latest && left.is_zero() {
            return Ok(page);
        }
        if page.index == latest {
            let changed = tokio::time::timeout(left.min(CHECK_AFTER), applied.changed()).await;
            if !matches!(changed, Ok(Ok(()))) {
                barrier(&replica).await?;
            }
        }
    }
}

/// The log index that a cursor stands for. That of another cluster says nothing here, also if this one was made from it.
fn start(replica: &Replica, cluster: &str, cursor: Option<&Bytes>) -> Result<u64, FeedError> {
    let latest = applied_index(replica.current.load().applied());
    let Some(cursor) = cursor else { return Ok(latest) };
    let mut parts = cursor.rsplitn(2, |byte| *byte == b'-');
    let index = parts.next().and_then(number::parse_u64);
    match index.ok_or_else(|| {
        ReplyError::Raw("ERR invalid position: expected a cursor or a log index".into())
    })? {
        _ if parts.next().is_some_and(|named| named != cluster.as_bytes()) => {
            Err(FeedError::NotKept("the cursor belongs to another cluster".into()))
        }
        index if index > latest => Err(FeedError::NotKept(format!(
            "the position is beyond the latest log index, {latest}"
        ))),
        index => Ok(index),
    }
}

/// Up to which index a page gets, not beyond `latest`, and what it has.
fn read_page(
    store: &Store,
    watch: &Watch,
    user: Option<&User>,
    after: u64,
    latest: u64,
) -> storage::Result<Result<(u64, Vec<Entry>), FeedError>> {
    let not_kept = |why: String| Ok(Err(FeedError::NotKept(why)));
    let Some(backlog) = store.backlog()? else {
        return not_kept(
            "the change backlog is disabled; run TALUS BACKLOG <bytes> to retain future changes"
                .into(),
        );
    };
    let Some(records) = store.records(&backlog, After::Index(after), PAGE_BYTES)? else {
        return not_kept(format!("the changes after log index {after} are not in the backlog"));
    };
    let unfinished = records.last().filter(|last| last.index < backlog.last_index);
    let end = unfinished.map_or(latest, |last| last.index.min(latest));
    let records = records.iter().take_while(|record| record.index <= end);
    let entries = records.filter_map(|record| watch.entry(record, user).transpose());
    Ok(Ok((end, entries.collect::<storage::Result<_>>()?)))
}

/// Reads on a thread that may wait for the disk. Few do so at a time, since a record may be large.
pub(crate) async fn read_backlog<T: Send + 'static>(
    replica: &Replica,
    read: impl FnOnce(&Store) -> storage::Result<T> + Send + 'static,
) -> T {
    static READERS: Semaphore = Semaphore::const_new(4);
    let (turn, store) = (READERS.acquire().await, replica.current.load_full());
    let read = move || {
        let _turn = turn;
        read(&store).unwrap_or_else(|fault| talus_base::fault::fatal(&fault))
    };
    match tokio::task::spawn_blocking(read).await {
        Ok(found) => found,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The process ends.
        Err(_) => std::future::pending().await,
    }
}
