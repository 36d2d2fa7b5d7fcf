//! Removing what is no longer kept, while other nodes may be taking backups.
//!
//! No chunk is touched that a backup after the newest verified one has written, and a running backup shares only
//! chunks of the newest one, which is kept. If that is another by its end, it withdraws itself (`create`).
//! Manifests go first, so that no backup is listed whose chunks are gone.

use std::collections::BTreeSet;

use super::archive::{GAPS, Gap};
use super::catalog::{BACKUPS, FILES, owner_of};
use super::{Backup, Check, Repository, Result};

impl Repository {
    /// Keeps so many verified backups, all that came after the oldest of these, and the log of each shard from there on.
    ///
    /// # Errors
    /// When the location fails. The next time the rest is done.
    pub async fn prune(&self, verified: usize) -> Result<()> {
        let backups = self.backups().await?;
        let kept = kept(&backups, verified);
        let newest = kept.iter().rfind(|backup| backup.check == Check::Verified);
        let (Some(oldest), Some(newest)) = (kept.first(), newest) else { return Ok(()) };
        let mut old = self.list(BACKUPS).await?;
        old.retain(|name| owner_of(name).is_some_and(|id| id < oldest.id));
        self.delete(BACKUPS, old).await?;

        let used = self.chunks_of(kept, newest).await?;
        let mut unused = self.list(FILES).await?;
        unused.retain(|it| !used.contains(it) && owner_of(it).is_some_and(|id| id < newest.id));
        self.delete(FILES, unused).await?;

        self.prune_archives(kept).await?;
        self.prune_watermarks(oldest.id.time_ms).await
    }

    /// A shard that some backup lacks is born in the replay of that, and so needs all of its log.
    async fn prune_archives(&self, kept: &[Backup]) -> Result<()> {
        let mut held = Vec::new();
        for backup in kept {
            held.push(self.indexes(backup.id).await?);
        }
        let by_all = |shard| held.iter().map(|it| it.get(&shard).copied()).min().flatten();
        for shard in held.iter().take(1).flat_map(|it| it.keys().copied()).collect::<Vec<_>>() {
            if let Some(index) = by_all(shard) {
                self.archive(shard).prune(index).await?;
            }
        }
        let mut gaps = self.gaps().await?;
        gaps.retain(|gap| Some(gap.last) <= by_all(gap.shard));
        self.delete(GAPS, gaps.iter().map(Gap::name).collect()).await
    }

    async fn chunks_of(&self, backups: &[Backup], newest: &Backup) -> Result<BTreeSet<String>> {
        let mut chunks = BTreeSet::new();
        for backup in backups {
            let parts = match self.parts(backup.id).await {
                // Nobody can restore it. But only the newest tells what backups share that were taken since
                // the listing, and the pruning after one of those may have removed it.
                Err(super::Error::Damaged { .. }) if backup != newest => Vec::new(),
                parts => parts?,
            };
            for file in parts.iter().flat_map(|part| &part.files) {
                chunks.extend(file.chunks().map(|number| file.chunk_name(number)));
            }
        }
        Ok(chunks)
    }
}

fn kept(backups: &[Backup], verified: usize) -> &[Backup] {
    let places = (0..backups.len()).filter(|at| backups[*at].check == Check::Verified);
    &backups[places.rev().nth(verified.saturating_sub(1)).unwrap_or(0)..]
}
