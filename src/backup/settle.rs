//! Ends the cross-shard transactions that are still prepared after a replay.
//!
//! A transaction has committed if the replayed state of its primary has the record. A `Decide` in the log proves nothing,
//! because the primary may have refused it. The `cut` ensures that all parts of a committed transaction are present.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::ShardId;
use storage::Store;

use super::plan::Scope;
use super::replay::{Replay, Replayed};
use super::restore::open;
use super::{Part, Restored, Result, on_disk};
use talus_base::identity::Seed;
use talus_replication::keyspace::participant::settle_all;
use talus_replication::transaction::{TxnId, rows};

/// The transactions in a replayed store.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// The primary of each intent.
    prepared: BTreeMap<TxnId, ShardId>,
    records: Vec<TxnId>,
}

impl Transactions {
    pub fn of(store: &Store) -> storage::Result<Self> {
        let view = store.view(0, 0);
        let (intents, records) = (rows::intents(&view)?, rows::records(&view)?);
        Ok(Self {
            prepared: intents.iter().map(|it| (it.id, ShardId(it.primary))).collect(),
            records: records.iter().map(|it| it.id).collect(),
        })
    }
}

impl Replay<'_> {
    /// Commits or discards the intents of the shards in scope, and updates their states.
    pub async fn settle(&self, parts: &[Part], shards: &mut [Replayed]) -> Result<()> {
        let committed = self.committed(parts, shards).await?;
        for it in shards {
            let commits = it.transactions.prepared.keys().any(|id| committed.contains(id));
            let state = if it.transactions.prepared.is_empty() || !self.includes(it) {
                continue;
            } else if self.keeps {
                settle_store(&self.store_dir(it.shard), committed.clone()).await?
            } else if commits {
                // A verification has disk space for only one shard, so this store is gone.
                let (dir, _) = self.replay_aside(parts, it.shard).await?;
                let state = settle_store(&dir, committed.clone()).await?;
                self.remove_aside().await.map(|()| state)?
            } else {
                continue;
            };
            it.state = Restored { is_open: it.state.is_open, ..state };
        }
        Ok(())
    }

    /// The records of all primaries that matter. Those outside the scope are replayed for this purpose.
    async fn committed(&self, parts: &[Part], shards: &[Replayed]) -> Result<BTreeSet<TxnId>> {
        let (mut committed, mut unknown) = (BTreeSet::<TxnId>::new(), BTreeSet::<ShardId>::new());
        for it in shards {
            committed.extend(&it.transactions.records);
            if self.includes(it) {
                unknown.extend(it.transactions.prepared.values());
            }
        }
        unknown.retain(|primary| {
            let course = self.plan.cut.as_ref().and_then(|cut| cut.courses.get(primary));
            let may_have_decided = course.is_some_and(|course| course.index > course.after);
            may_have_decided && shards.iter().all(|it| it.shard != *primary)
        });
        while let Some(primary) = unknown.pop_last() {
            let (_, replayed) = self.replay_aside(parts, primary).await?;
            self.remove_aside().await?;
            for it in replayed {
                unknown.remove(&it.shard);
                committed.extend(it.transactions.records);
            }
        }
        Ok(committed)
    }

    /// Replays a shard and its ancestors in a scratch directory. Also returns the path of its store.
    async fn replay_aside(
        &self,
        parts: &[Part],
        shard: ShardId,
    ) -> Result<(PathBuf, Vec<Replayed>)> {
        let slots = shard.first_slot().map_or(0..0, |first| first..first + 1);
        let scope = Scope { has_system: slots.is_empty(), slots };
        let first_store = Seed::store_in(&self.aside_dir());
        let aside = Replay { scope, first_store, keeps: true, ..*self };
        self.meter.extend(aside.bytes(parts));
        let replayed = aside.run(parts).await??;
        Ok((aside.store_dir(shard), replayed))
    }

    async fn remove_aside(&self) -> Result<()> {
        on_disk(&self.aside_dir(), |dir| std::fs::remove_dir_all(dir)).await
    }

    fn aside_dir(&self) -> PathBuf {
        self.first_store.with_file_name("scratch")
    }
}

async fn settle_store(dir: &Path, committed: BTreeSet<TxnId>) -> Result<Restored> {
    let store = open(dir).await?;
    let settled = Arc::clone(&store);
    on_disk(dir, move |_| settle_all(&settled, &committed)).await?;
    let state = Restored::of(&store, dir).await;
    on_disk(dir, move |_| store.close()).await?;
    state
}
