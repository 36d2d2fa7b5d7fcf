//! Copies the data shards of a cluster that can run cross-shard transactions.
//!
//! ```text
//! flush → pause transactions → checkpoint all shards → resume → upload
//! ```
//! All parts must come from one pause, so no other replica can replace a lost checkpoint. The job makes another attempt
//! instead, which avoids the failed node and shares the files of the parts that are already uploaded.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use raft::NodeId;

use super::held::{Attempt, Flushed, Held, Step};
use super::job::{PARTS_MAX, known_ranges};
use super::parts::{ask, delegate};
use crate::api::orders;
use talus_backup::{Draft, Error, Meter, Part, Result};
use talus_server::Server;

const ATTEMPTS_MAX: usize = 5;

/// Writes a part for each data shard. `earlier` are unusable parts of the same backup.
pub(super) async fn write_parts(
    server: &Arc<Server>,
    draft: Draft,
    earlier: Vec<Part>,
    meter: &Meter,
) -> Result<Vec<Part>> {
    let uploaded = earlier.into_iter().map(|part| (part.slots.start, part)).collect();
    let mut copier =
        Copier { server, draft, meter, uploaded, flushed: BTreeMap::new(), failed: Vec::new() };
    let job = server.backups.job().map_or((0, 0), |job| (job.node, job.begun_ms));
    let mut left = ATTEMPTS_MAX;
    loop {
        // This also finds a shard without a quorum before the others are paused.
        copier.flushed = copier.flush_all().await?;
        left -= 1;
        match copier.attempt(Attempt { id: rand::random(), job }).await {
            Err(why) if left > 0 => tracing::warn!("the backup takes new checkpoints: {why}"),
            outcome => return outcome,
        }
    }
}

struct Copier<'a> {
    server: &'a Arc<Server>,
    draft: Draft,
    meter: &'a Meter,
    /// The latest part of each shard, by first slot.
    uploaded: BTreeMap<u16, Part>,
    flushed: BTreeMap<u16, Flushed>,
    /// The node of each failed upload.
    failed: Vec<NodeId>,
}

impl Copier<'_> {
    async fn flush_all(&self) -> Result<BTreeMap<u16, Flushed>> {
        let flushes = stream::iter(known_ranges(self.server)).map(|slots| self.flush(slots.start));
        flushes.buffer_unordered(PARTS_MAX).try_collect().await
    }

    async fn flush(&self, first: u16) -> Result<(u16, Flushed)> {
        let order = move || Step::Flush { first }.order();
        Ok((first, delegate(self.server, first, &self.failed, order).await?))
    }

    async fn attempt(&mut self, attempt: Attempt) -> Result<Vec<Part>> {
        let shards = self.server.shards.load_full();
        let taken = shards.copy_while_paused(|pause| self.take_all(attempt, pause)).await;
        let all = taken.map_err(|why| Error::OutOfReach(why.to_string()))??;
        let nodes = BTreeSet::from_iter(all.iter().map(|held| held.node));
        let parts = self.upload_all(all).await;
        for node in nodes {
            let (server, order) = (Arc::clone(self.server), Step::Discard { attempt }.order());
            // The watchdog of an unreachable node does this later.
            tokio::spawn(async move { orders::give::<()>(&server, node, order).await });
        }
        parts
    }

    async fn take_all(&self, attempt: Attempt, pause: Option<u64>) -> Result<Vec<Held>> {
        let ranges = stream::iter(known_ranges(self.server));
        let takes = ranges.map(|slots| self.take(slots, attempt, pause));
        takes.buffered(PARTS_MAX).try_concat().await
    }

    /// Takes checkpoints of a shard, and of those that have split off it.
    async fn take(
        &self,
        mut slots: Range<u16>,
        attempt: Attempt,
        pause: Option<u64>,
    ) -> Result<Vec<Held>> {
        let mut all = Vec::new();
        while !slots.is_empty() {
            let (first, flushed) = (slots.start, self.flushed.get(&slots.start).copied());
            let order = move || Step::Take { attempt, first, pause, flushed }.order();
            let held: Option<Held> = delegate(self.server, first, &self.failed, order).await?;
            let held = held.ok_or_else(Error::pause_ended)?;
            slots.start = held.slots.end;
            all.push(held);
        }
        Ok(all)
    }

    async fn upload_all(&mut self, all: Vec<Held>) -> Result<Vec<Part>> {
        let (server, draft, mut uploads) = (self.server, self.draft, Vec::new());
        for held in all {
            let (node, first) = (held.node, held.slots.start);
            let earlier = self.uploaded.get(&first).cloned();
            let order = Step::Upload { draft, held, earlier }.order();
            uploads.push(async move { (node, first, ask::<Part>(server, node, order).await) });
        }
        let (mut uploads, mut parts) = (stream::iter(uploads).buffer_unordered(PARTS_MAX), vec![]);
        while let Some((node, first, outcome)) = uploads.next().await {
            let outcome = outcome.unwrap_or_else(|it| Err(Error::OutOfReach(it.message)));
            let part = outcome.map_err(|why| {
                self.failed.push(node);
                Error::OutOfReach(format!("the shard from slot {first}: node {node}: {why}"))
            })?;
            let earlier = self.uploaded.insert(first, part.clone());
            let counted = earlier.map_or(0, |it| it.bytes_written_by(draft.id));
            self.meter.count(part.bytes_written_by(draft.id).saturating_sub(counted));
            parts.push(part);
        }
        Ok(parts)
    }
}
