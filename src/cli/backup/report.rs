//! Describes the state that `talus backup restore` or `verify` has produced.

use std::ops::Range;

use talus_backup::{Extent, Omitted, Plan, Restored, time_text};

/// The result of restoring a sharded cluster.
pub(super) struct Report<'a> {
    pub plan: &'a Plan,
    pub shards: &'a [Restored],
    /// Set if every shard was restored to the end of its own archive.
    pub extents: Option<Vec<Extent>>,
    /// Set with `--consistent`.
    pub omitted: Option<Vec<Omitted>>,
}

impl Report<'_> {
    pub fn text(&self) -> String {
        let count = self.shards.iter().filter(|it| !it.slots.is_empty()).count();
        let keys: u64 = self.shards.iter().map(|it| it.keys).sum();
        let mut lines = vec![format!("{count} shards {}: {keys} keys", self.moment())];
        lines.extend(self.early_shards().iter().map(|(slots, time_ms)| {
            format!("{}: as of {}, where the archived log ends", name(slots), time_text(*time_ms))
        }));
        lines.extend(self.plan.shortened().iter().map(|it| {
            format!(
                "shard {}: omitted {} log entries from {} on, because shard {} lacks its part of \
                 a cross-shard transaction",
                it.first_slot,
                it.entries,
                time_text(it.time_ms),
                it.needed_slot
            )
        }));
        lines.extend(self.omitted.iter().flatten().map(|Omitted { slots, writes, last_ms }| {
            let last = time_text(*last_ms);
            format!("{}: omitted {writes} archived writes, the last from {last}", name(slots))
        }));
        if self.omitted.as_ref().is_some_and(Vec::is_empty) {
            lines.push("no archived write is omitted".into());
        }
        lines.join("\n ")
    }

    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let is_backup_only = self.plan.time_ms().is_none() && self.extents.is_none();
        let changed_during_backup = is_backup_only && self.latest_ms() > self.plan.backup.time_ms;
        if changed_during_backup || !self.early_shards().is_empty() {
            let advice = match self.omitted {
                None => "; --consistent restores all shards to one time",
                Some(_) => "; use --to-time with an earlier time",
            };
            warnings.push(format!(
                "the shards end at different times, so a write can be present while an earlier \
                 write to another shard is missing{advice}"
            ));
        }
        if let Some(time_ms) = self.plan.shortened().iter().map(|it| it.time_ms).min() {
            warnings.push(format!(
                "some archived writes from {} on are omitted, so that no cross-shard transaction \
                 is restored in part",
                time_text(time_ms)
            ));
        }
        if let Some((_, Some(previous))) = self.plan.flush_ms() {
            warnings.push(format!(
                "another flush ran shortly before this one; to restore the state before that \
                 flush, use --before-flush --to-time {}",
                time_text(previous)
            ));
        }
        warnings
    }

    fn moment(&self) -> String {
        match (self.plan.time_ms(), self.plan.flush_ms()) {
            (Some(time), Some((flush, _))) if time == flush => {
                format!("just before the flush at {}", time_text(flush))
            }
            (Some(time), _) => format!("at {}", time_text(time)),
            (None, _) if self.extents.is_none() => {
                format!("with all writes up to {}", time_text(self.plan.backup.time_ms))
            }
            (None, _) if !self.plan.shortened().is_empty() => {
                format!("with archived writes up to {}", time_text(self.latest_ms()))
            }
            (None, _) => {
                let last = time_text(self.latest_ms());
                format!("with all archived writes of each shard, the latest from {last}")
            }
        }
    }

    fn latest_ms(&self) -> u64 {
        self.shards.iter().map(|it| it.time_ms).max().unwrap_or(0)
    }

    /// The shards that may lack writes from before the target, each with the time at which it ends.
    fn early_shards(&self) -> Vec<(Range<u16>, u64)> {
        let extents = self.extents.as_deref().unwrap_or_default();
        let latest = extents.iter().map(|it| it.written_ms).max().unwrap_or(0);
        let ends = extents.iter().map(|it| (it.slots.clone(), it.complete_ms.max(it.written_ms)));
        let mut early = Vec::from_iter(ends.filter(|(_, end)| *end < latest));
        let open = self.shards.iter().filter(|it| it.is_open);
        early.extend(open.map(|it| (it.slots.clone(), it.time_ms)));
        early.sort_by_key(|(slots, _)| (slots.start, slots.end));
        early.dedup_by_key(|(slots, _)| slots.clone());
        early
    }
}

pub(super) fn name(slots: &Range<u16>) -> String {
    match slots.is_empty() {
        true => "users, functions and limits".into(),
        false => format!("slots {} to {}", slots.start, slots.end - 1),
    }
}
