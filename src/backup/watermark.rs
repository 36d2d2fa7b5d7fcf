//! Watermarks, which distinguish an idle shard from one whose last writes were not archived.
//!
//! Each node overwrites one object with the watermarks of all shards that it leads or has recently led.

use std::ops::Range;

use futures::{StreamExt, TryStreamExt, stream};
use raft::{NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::{Error, REQUESTS_MAX, Repository, Result};

const WATERMARKS: &str = "watermarks";

/// States that a shard's log up to `index` has every write to `slots` that was acknowledged by `time_ms`.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watermark {
    /// Empty for the system shard.
    pub slots: Range<u16>,
    pub index: u64,
    pub time_ms: u64,
}

impl Watermark {
    fn shard(&self) -> ShardId {
        if self.slots.is_empty() { ShardId::SYSTEM } else { ShardId::from_slot(self.slots.start) }
    }
}

/// The time up to which a shard is complete if it is replayed to `index`, or 0 if that is unknown.
pub(super) fn complete_ms(all: &[Watermark], shard: ShardId, index: u64) -> u64 {
    let own = all.iter().filter(|it| it.shard() == shard && it.index <= index);
    // The index decides, because the clock of an earlier leader may have been ahead.
    let own = own.max_by_key(|it| (it.index, it.time_ms));
    let is_of_ancestor = |it: &&Watermark| {
        it.shard() != shard && shard.first_slot().is_some_and(|first| it.slots.contains(&first))
    };
    let inherited = || all.iter().filter(is_of_ancestor).max_by_key(|it| (it.index, it.time_ms));
    own.or_else(inherited).map_or(0, |it| it.time_ms)
}

impl Repository {
    /// Replaces the watermarks of a node.
    #[doc(hidden)]
    pub async fn write_watermarks(&self, node: NodeId, all: &[Watermark]) -> Result<()> {
        self.location.put_json(&self.name(WATERMARKS, node), &all).await
    }

    /// The watermarks of a node. A damaged object counts as empty, which only understates the archives.
    #[doc(hidden)]
    pub async fn watermarks_of(&self, node: NodeId) -> Result<Vec<Watermark>> {
        match self.location.find_json(&self.name(WATERMARKS, node)).await {
            Err(Error::Damaged { .. }) => Ok(Vec::new()),
            found => found.map(Option::unwrap_or_default),
        }
    }

    pub(super) async fn watermarks(&self) -> Result<Vec<Watermark>> {
        let nodes = self.nodes_with_watermarks().await?;
        let read = stream::iter(nodes).map(|node| self.watermarks_of(node));
        read.buffered(REQUESTS_MAX).try_concat().await
    }

    /// Deletes the objects of nodes that have reported nothing since `time_ms`.
    pub(super) async fn prune_watermarks(&self, time_ms: u64) -> Result<()> {
        // A running node's watermarks lag behind a backup that has just been taken.
        const MARGIN_MS: u64 = 3_600_000;
        let limit = time_ms.saturating_sub(MARGIN_MS);
        for node in self.nodes_with_watermarks().await? {
            if self.watermarks_of(node).await?.iter().all(|it| it.time_ms < limit) {
                self.delete(WATERMARKS, vec![node.to_string()]).await?;
            }
        }
        Ok(())
    }

    async fn nodes_with_watermarks(&self) -> Result<Vec<NodeId>> {
        Ok(self.list(WATERMARKS).await?.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_with_the_highest_reachable_index_counts() {
        let all = [(0..0, 3, 700), (0..100, 5, 100), (0..50, 8, 900), (0..50, 9, 300)]
            .map(|(slots, index, time_ms)| Watermark { slots, index, time_ms });
        let at = |first, index| complete_ms(&all, ShardId::from_slot(first), index);
        assert_eq!([at(0, 4), at(0, 7), at(0, 9)], [0, 100, 300]);
        assert_eq!([at(50, 0), at(100, 9)], [100, 0]);
        assert_eq!(complete_ms(&all, ShardId::SYSTEM, 9), 700);
    }
}
