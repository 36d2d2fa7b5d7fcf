//! The change feed: the records of the backlog after a cursor, page by page. A node keeps nothing for a watcher, so any
//! node goes on where another one has left off, and a slow watcher holds nothing up.
//!
//! Invariants
//! * A page has all changes between the cursor that was given and its own, or there is an error.
//! * A page without changes is up to date: it covers every write that was acknowledged before it was asked for.
//! * Changes are told by rights that are as new as they are.
//! * A child shard is read only after its parent has been read up to the split, so the changes of a key stay in order.
//! * A cursor is untrusted: it never adds a shard to the routing table.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use proto::node::v1::{BacklogPage, BacklogRecord, ShardState};
use rand::seq::SliceRandom;
use resp::{Reply, ReplyError};
use storage::{Record, SLOTS};

use super::records::{PAGE_BYTES, fetch, off_thread, position_of};
use crate::read::barrier;
use crate::{Client, Server, Shards, now};
use talus_commands::COMPATIBILITY_LEVEL;
use talus_commands::effects::{Cursor, Entry, Page, Watch};

/// The number of shards that one request reads concurrently.
const SHARDS_AT_ONCE: usize = 16;
/// A request reads no further shards once its entries come from records of this size.
const REPLY_BYTES: usize = 4 * PAGE_BYTES as usize;
/// The polling interval while this node cannot observe a shard.
const POLL_AFTER: Duration = Duration::from_millis(250);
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
    let (shards, begun) = (server.shards.load_full(), now());
    if shards.system.level() < COMPATIBILITY_LEVEL {
        server.check_unsplit("the change feed")?;
    }
    let cluster = shards.system.consensus.cluster().to_string();
    let reader = Reader { server, shards, client, watch: Arc::new(watch) };
    let mut cursor = reader.start(&cluster).await?;
    let mut behind = Vec::from_iter(cursor.0.keys().copied());
    loop {
        let from = cursor.clone();
        let entries = reader.read(&mut cursor, &mut behind).await?;
        let left = match reader.watch.block_ms {
            Some(0) => Duration::MAX,
            ms => Duration::from_millis(ms.unwrap_or(0)).saturating_sub(begun.elapsed()),
        };
        if !entries.is_empty() || behind.is_empty() && left.is_zero() {
            let index = cursor.index().unwrap_or(0);
            return Ok(Page { cluster, index, entries, from, to: cursor });
        }
        if behind.is_empty() {
            let changed = tokio::time::timeout(left.min(CHECK_AFTER), reader.wait(&cursor)).await;
            if !matches!(changed, Ok(true)) {
                barrier(&reader.shards.system).await?;
            }
            behind.extend(cursor.0.keys().copied());
        }
    }
}

/// One request for a page.
struct Reader<'a> {
    server: &'a Server,
    shards: Arc<Shards>,
    client: Option<&'a Client>,
    watch: Arc<Watch>,
}

impl Reader<'_> {
    /// The requested position. A cursor of another cluster is invalid, even if this cluster was restored from it.
    async fn start(&self, cluster: &str) -> Result<Cursor, FeedError> {
        let Some(text) = &self.watch.after else { return self.latest().await };
        let cursor = parse(text, cluster)?;
        if !self.knows_shards_of(&cursor) {
            self.latest().await?;
        }
        if self.knows_shards_of(&cursor) { Ok(cursor) } else { Err(mismatch()) }
    }

    fn knows_shards_of(&self, cursor: &Cursor) -> bool {
        let mut firsts = cursor.0.keys().flatten();
        firsts.all(|first| self.shards.route_of(*first).shard.first_slot() == Some(*first))
    }

    /// The current position. Each shard's state names the next shard, which this adds to the routing table.
    async fn latest(&self) -> Result<Cursor, FeedError> {
        let system = self.state(None).await?;
        if system.end == u32::from(SLOTS) {
            return Ok(Cursor::at(system.index));
        }
        let mut states = BTreeMap::<u16, ShardState>::new();
        let (mut cursor, mut next) = (Cursor::default(), 0);
        while next < SLOTS {
            if let Some(state) = states.get(&next) {
                cursor.0.insert(Some(next), position_of(state));
                next = state.end as u16;
                continue;
            }
            self.shards.learn(next);
            let mut firsts = Vec::from_iter(self.shards.routes().iter().map(|it| it.first()));
            firsts.retain(|first| *first >= next);
            firsts.truncate(SHARDS_AT_ONCE);
            let calls = Vec::from_iter(firsts.iter().map(|first| self.state(Some(*first))));
            let found = join_all(calls).await;
            for (first, state) in firsts.into_iter().zip(found) {
                states.insert(first, state?);
            }
        }
        Ok(cursor)
    }

    async fn state(&self, shard: Option<u16>) -> Result<ShardState, FeedError> {
        let page = fetch(self.server, &self.shards, shard, None).await?;
        check_kept(shard, &page)?;
        Ok(page.state.unwrap_or_default())
    }

    /// Reads at most one page from each shard in `behind`. If no entry results, `behind` is left with the shards that
    /// have more records.
    async fn read(
        &self,
        cursor: &mut Cursor,
        behind: &mut Vec<Option<u16>>,
    ) -> Result<Vec<Entry>, FeedError> {
        let (mut unread, mut entries, mut bytes) = (std::mem::take(behind), Vec::new(), 0);
        // The reply may fill up before the last shard, so a fixed order could starve that one.
        unread.shuffle(&mut rand::rng());
        while !unread.is_empty() && bytes < REPLY_BYTES {
            let group = unread.split_off(unread.len().saturating_sub(SHARDS_AT_ONCE));
            let mut calls = Vec::new();
            for shard in &group {
                calls.push(fetch(self.server, &self.shards, *shard, Some(cursor.0[shard].index)));
            }
            let pages = join_all(calls).await;
            for (shard, page) in group.into_iter().zip(pages) {
                let slots = shard.map(|_| cursor.slots(shard));
                let records = advance(cursor, behind, shard, page?)?;
                let size: usize = records.iter().map(|record| record.stream.len()).sum();
                let visible = self.filter(records, slots).await?;
                bytes += if visible.is_empty() { 0 } else { size };
                entries.extend(visible);
            }
        }
        Ok(entries)
    }

    /// The changes that the consumer has asked for and may read.
    async fn filter(
        &self,
        records: Vec<Record>,
        slots: Option<Range<u16>>,
    ) -> Result<Vec<Entry>, ReplyError> {
        let request = ["TALUS", "CHANGES"].map(Bytes::from);
        let user = self.client.map(|client| self.server.recheck(client, &request)).transpose()?;
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let watch = Arc::clone(&self.watch);
        let decode = move || -> storage::Result<Vec<Entry>> {
            let mut entries = Vec::new();
            for record in &records {
                let entry = watch.entry(record, user.as_deref())?;
                entries.extend(entry.map(|entry| entry.within(slots.clone())));
            }
            Ok(entries)
        };
        let entries = off_thread(decode).await;
        entries.map_err(|fault| ReplyError::Raw(format!("ERR cannot read the backlog: {fault}")))
    }

    /// Waits until a shard has passed the cursor. Returns false after a pause if a shard cannot be observed.
    async fn wait(&self, cursor: &Cursor) -> bool {
        self.shards.listen().await;
        let mut waits = FuturesUnordered::new();
        for (shard, position) in &cursor.0 {
            waits.push(self.shards.passes(*shard, position.index));
        }
        let has_passed = waits.next().await == Some(true);
        if !has_passed {
            tokio::time::sleep(POLL_AFTER).await;
        }
        has_passed
    }
}

fn parse(text: &[u8], cluster: &str) -> Result<Cursor, FeedError> {
    let mut parts = text.rsplitn(2, |byte| *byte == b'-');
    let cursor = parts.next().and_then(Cursor::parse).ok_or_else(|| {
        ReplyError::Raw("ERR invalid position: expected a cursor or a log index".into())
    })?;
    match parts.next().is_some_and(|named| named != cluster.as_bytes()) {
        true => Err(FeedError::NotKept("the cursor belongs to another cluster".into())),
        false => Ok(cursor),
    }
}

/// Moves the cursor over a page, up to its first split, and returns the records that it has passed. Shards with more to
/// read are added to `behind`.
fn advance(
    cursor: &mut Cursor,
    behind: &mut Vec<Option<u16>>,
    shard: Option<u16>,
    page: BacklogPage,
) -> Result<Vec<Record>, FeedError> {
    let (state, end) = (page.state.unwrap_or_default(), cursor.slots(shard).end);
    if let Some(first) = shard.filter(|_| state.epoch != cursor.0[&shard].epoch) {
        return Err(FeedError::NotKept(format!(
            "the cursor predates an unsafe recovery of shard {first}, which may have lost \
             delivered changes; take an export and resume from its cursor"
        )));
    }
    check_kept(shard, &page)?;
    let mut records = Vec::with_capacity(page.records.len());
    for BacklogRecord { index, stream, notes } in page.records {
        let record = Record { index, offset: 0, stream, notes };
        match record.child_slots() {
            None => records.push(record),
            Some(child) if child.end != end => return Err(mismatch()),
            Some(child) => {
                cursor.advance(shard, index);
                cursor.split(shard, child.start);
                behind.extend(shard.into_iter().chain([child.start]).map(Some));
                return Ok(records);
            }
        }
    }
    if page.reached < state.index {
        behind.push(shard);
    } else if state.end != u32::from(end) {
        return Err(mismatch());
    }
    cursor.advance(shard, page.reached);
    Ok(records)
}

fn check_kept(shard: Option<u16>, page: &BacklogPage) -> Result<(), FeedError> {
    if page.not_kept.is_empty() {
        return Ok(());
    }
    let place = shard.map(|first| format!(" (shard {first})")).unwrap_or_default();
    Err(FeedError::NotKept(format!("{}{place}", page.not_kept)))
}

fn mismatch() -> FeedError {
    let why = "the position does not match the shards of this cluster; use a cursor from TALUS \
               CHANGES or from an export";
    FeedError::NotKept(why.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Advances over a page of shard 0, which has slots 0-99 at index 9 in epoch 3. It split at index 7.
    fn advanced(text: &str, indexes: &[u64], reached: u64) -> String {
        let record = |&index: &u64| match index {
            7 => BacklogRecord { index, stream: Bytes::new(), notes: vec![0, 100, 64, 0].into() },
            _ => BacklogRecord { index, stream: "effects".into(), notes: Bytes::new() },
        };
        let state = Some(ShardState { first: 0, end: 100, index: 9, epoch: 3, has_locks: false });
        let records = indexes.iter().map(record).collect();
        let page = BacklogPage { state, reached, records, ..BacklogPage::default() };
        let mut cursor = Cursor::parse(text.as_bytes()).expect("it is valid");
        let mut behind = Vec::new();
        match advance(&mut cursor, &mut behind, Some(0), page) {
            Ok(records) => format!("{} to {cursor}, then {behind:?}", records.len()),
            Err(error) => format!("{error:?}"),
        }
    }

    #[test]
    fn a_page_ends_at_a_split() {
        assert_eq!(advanced("0.4.3", &[5], 5), "1 to 0.5.3, then [Some(0)]");
        let split = advanced("0.5.3", &[6, 7, 8], 9);
        assert_eq!(split, "1 to 0.7.3_100.7.3, then [Some(0), Some(100)]");
        assert_eq!(advanced("0.7.3_100.7.3", &[8], 9), "1 to 0.9.3_100.7.3, then []");
    }

    #[test]
    fn a_cursor_of_another_history_is_refused() {
        assert!(advanced("0.7_100.7", &[8], 9).contains("unsafe recovery of shard 0"));
        assert!(advanced("0.7.3", &[8], 9).contains("does not match the shards"));
        assert!(advanced("0.6.3_100.9.3", &[7], 9).contains("does not match the shards"));
    }
}
