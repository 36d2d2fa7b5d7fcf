//! HOTKEYS: ranks keys by the time and traffic of this node's requests, while a session is active.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use resp::{Reply, ReplyError};
use storage::{SLOTS, slot_of};

use super::process::{CpuTime, cpu_time};
use talus_base::clock::{now, unix_micros};
use talus_commands::Command;
use talus_commands::verbs::{HotKeysOptions, HotKeysVerb};

/// The number of candidates in a ranking.
const CANDIDATES_MAX: usize = 2048;
/// Longer key names are truncated.
const NAME_BYTES_MAX: usize = 1024;
/// Bounds the time for which one request holds the lock.
const REQUEST_KEYS_MAX: usize = 1024;

/// What a request or its reply has cost.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cost {
    pub time: Duration,
    pub bytes: u64,
}

impl Cost {
    fn add(&mut self, other: Self) {
        self.time += other.time;
        self.bytes += other.bytes;
    }
}

/// A node's current or last tracking session.
#[derive(Default)]
pub(crate) struct KeyProfiler {
    /// Changes only under the lock.
    is_active: AtomicBool,
    profile: Mutex<Option<Profile>>,
}

impl KeyProfiler {
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Divides a cost equally among the keys of a request.
    #[cold]
    pub fn note(&self, command: &Command, request: &[Bytes], cost: Cost) {
        let keys = command.keys_of(request).filter(|(_, flags)| flags.is_key());
        let keys = Vec::from_iter(keys.map(|(key, _)| key));
        if let Some(profile) = self.lock().as_mut().filter(|_| self.is_active() && !keys.is_empty())
        {
            profile.note(&keys, cost);
        }
    }

    pub(super) fn carry_out(&self, verb: HotKeysVerb) -> Result<Reply, ReplyError> {
        let refusal = |why: &str| ReplyError::Raw(format!("ERR hotkey tracking session {why}"));
        let mut profile = self.lock();
        match (verb, self.is_active()) {
            (HotKeysVerb::Start(_), true) => return Err(refusal("already in progress")),
            (HotKeysVerb::Start(options), false) => {
                *profile = Some(Profile::new(options));
                self.is_active.store(true, Relaxed);
            }
            (HotKeysVerb::Stop, true) => self.stop(&mut profile),
            (HotKeysVerb::Stop, false) => return Ok(Reply::Null),
            (HotKeysVerb::Reset, true) => return Err(refusal("in progress, stop tracking first")),
            (HotKeysVerb::Reset, false) => *profile = None,
            (HotKeysVerb::Get, _) => {
                return Ok(profile.as_ref().map_or(Reply::Null, Profile::reply));
            }
        }
        Ok(Reply::OK)
    }

    /// Locks the session, and stops it if its duration has passed.
    fn lock(&self) -> MutexGuard<'_, Option<Profile>> {
        let mut profile = self.profile.lock();
        if self.is_active() && profile.as_ref().is_some_and(|it| it.started.elapsed() >= it.limit())
        {
            self.stop(&mut profile);
        }
        profile
    }

    fn stop(&self, profile: &mut Option<Profile>) {
        self.is_active.store(false, Relaxed);
        if let Some(profile) = profile {
            profile.end = Some(profile.progress());
        }
    }
}

struct Profile {
    options: HotKeysOptions,
    started: Instant,
    started_unix_ms: u64,
    cpu_at_start: CpuTime,
    /// The [progress](Self::progress) when it stopped.
    end: Option<(Duration, CpuTime)>,
    all: Cost,
    /// Of requests with a key in the tracked slots.
    selected: Cost,
    sampled: Cost,
    by_nanos: Ranking,
    by_bytes: Ranking,
}

impl Profile {
    fn new(options: HotKeysOptions) -> Self {
        Self {
            options,
            started: now(),
            started_unix_ms: unix_micros() / 1000,
            cpu_at_start: cpu_time(),
            end: None,
            all: Cost::default(),
            selected: Cost::default(),
            sampled: Cost::default(),
            by_nanos: Ranking::default(),
            by_bytes: Ranking::default(),
        }
    }

    fn limit(&self) -> Duration {
        self.options.duration_s.map_or(Duration::MAX, Duration::from_secs)
    }

    /// The session's duration and the process's CPU time.
    fn progress(&self) -> (Duration, CpuTime) {
        self.end.unwrap_or_else(|| (self.started.elapsed().min(self.limit()), cpu_time()))
    }

    fn note(&mut self, keys: &[&Bytes], cost: Cost) {
        self.all.add(cost);
        let (slots, count) = (&self.options.slots, keys.len() as u64);
        let first = keys.iter().take(REQUEST_KEYS_MAX);
        let mut selected =
            first.filter(|key| slots.is_empty() || slots.contains(&slot_of(key))).peekable();
        if selected.peek().is_none() {
            return;
        }
        self.selected.add(cost);
        if rand::random_range(0..self.options.sample_ratio) != 0 {
            return;
        }
        self.sampled.add(cost);
        for key in selected {
            if self.options.by_time {
                self.by_nanos.add(key, cost.time.as_nanos() as u64 / count);
            }
            if self.options.by_bytes {
                self.by_bytes.add(key, cost.bytes / count);
            }
        }
    }

    fn reply(&self) -> Reply {
        let HotKeysOptions { by_time, by_bytes, count, sample_ratio, .. } = self.options;
        let has_slots = !self.options.slots.is_empty();
        let has_samples = has_slots && sample_ratio > 1;
        let (duration, cpu) = self.progress();
        let micros = |cost: Cost| Reply::count(cost.time.as_micros());
        let bytes = |cost: Cost| Reply::count(cost.bytes);
        let millis = |seconds: f64| Reply::Integer((seconds * 1000.0).round() as i64);
        let fields = [
            (true, "tracking-active", Reply::count(self.end.is_none())),
            (true, "sample-ratio", Reply::count(sample_ratio)),
            (true, "selected-slots", self.slot_ranges()),
            (has_samples, "sampled-commands-selected-slots-us", micros(self.sampled)),
            (has_slots, "all-commands-selected-slots-us", micros(self.selected)),
            (true, "all-commands-all-slots-us", micros(self.all)),
            (has_samples, "net-bytes-sampled-commands-selected-slots", bytes(self.sampled)),
            (has_slots, "net-bytes-all-commands-selected-slots", bytes(self.selected)),
            (true, "net-bytes-all-commands-all-slots", bytes(self.all)),
            (true, "collection-start-time-unix-ms", Reply::count(self.started_unix_ms)),
            (true, "collection-duration-ms", Reply::count(duration.as_millis())),
            (by_time, "total-cpu-time-user-ms", millis(cpu.user - self.cpu_at_start.user)),
            (by_time, "total-cpu-time-sys-ms", millis(cpu.system - self.cpu_at_start.system)),
            (by_bytes, "total-net-bytes", bytes(self.sampled)),
            (by_time, "by-cpu-time-us", self.by_nanos.reply(count, 1000)),
            (by_bytes, "by-net-bytes", self.by_bytes.reply(count, 1)),
        ];
        let shown =
            fields.into_iter().filter_map(|(shows, name, value)| shows.then_some((name, value)));
        Reply::Array(vec![Reply::named(shown)])
    }

    fn slot_ranges(&self) -> Reply {
        let chosen = &self.options.slots;
        let slots =
            Vec::from_iter((0..SLOTS).filter(|it| chosen.is_empty() || chosen.contains(it)));
        let range = |run: &[u16]| {
            let ends = run.first().into_iter().chain(run[1..].last());
            Reply::Array(ends.map(|slot| Reply::count(*slot)).collect())
        };
        Reply::Array(slots.chunk_by(|a, b| a + 1 == *b).map(range).collect())
    }
}

/// The heaviest keys, by the Space-Saving algorithm with batched eviction. Reported weights are lower bounds.
#[derive(Default)]
struct Ranking {
    /// Each key's `floor` at insertion, and its weight since then.
    candidates: BTreeMap<Vec<u8>, (u64, u64)>,
    /// No evicted key weighs more than this.
    floor: u64,
}

impl Ranking {
    fn add(&mut self, key: &[u8], weight: u64) {
        let name = &key[..key.len().min(NAME_BYTES_MAX)];
        if let Some((_, total)) = self.candidates.get_mut(name) {
            *total += weight;
        } else if weight > 0 {
            self.candidates.insert(name.to_vec(), (self.floor, weight));
        }
        if self.candidates.len() > CANDIDATES_MAX {
            let mut bounds: Vec<u64> =
                self.candidates.values().map(|(base, own)| base + own).collect();
            self.floor = *bounds.select_nth_unstable(CANDIDATES_MAX / 2).1;
            self.candidates.retain(|_, (base, own)| *base + *own > self.floor);
        }
    }

    /// The first `count` keys, each followed by its weight in multiples of `unit`.
    fn reply(&self, count: usize, unit: u64) -> Reply {
        let mut ranked =
            Vec::from_iter(self.candidates.iter().map(|(key, (_, own))| (Reverse(*own), key)));
        ranked.sort_unstable();
        let mut words = Vec::new();
        for (Reverse(weight), key) in ranked.into_iter().take(count) {
            words.extend([Reply::bulk(key.clone()), Reply::count(weight / unit)]);
        }
        Reply::Array(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_hot_key_displaces_heavier_old_keys() {
        let mut ranking = Ranking::default();
        (0..2000_u32).for_each(|key| ranking.add(&key.to_le_bytes(), 100));
        for key in 2000..22_000_u32 {
            ranking.add(&key.to_le_bytes(), 1);
            ranking.add(b"hot", 1);
            assert!(ranking.candidates.len() <= CANDIDATES_MAX);
        }
        // The first eviction happens at the 48th new key and discards 47 hits.
        let expected = vec![Reply::bulk("hot"), Reply::Integer(20_000 - 47)];
        assert_eq!(ranking.reply(1, 1), Reply::Array(expected));
    }
}
