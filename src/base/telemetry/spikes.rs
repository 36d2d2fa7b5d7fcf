//! The latency monitor: when which events took longer than a threshold
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/optimization/latency-monitor/>).
//!
//! What is below the threshold takes no lock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::unix_seconds;

/// Spikes kept of each event, as in Redis.
const KEPT: usize = 160;

/// Something that may take long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A request, with its wait for a quorum.
    Command,
    /// The removal of keys whose time has come.
    Sweep,
    /// A write of the log to disk.
    Fsync,
    /// The way of an entry to a quorum.
    Replicate,
    /// Applying entries.
    Apply,
}

impl Event {
    /// Redis's name, where it has the like.
    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Sweep => "expire-cycle",
            Self::Fsync => "aof-fsync-always",
            Self::Replicate => "raft-replicate",
            Self::Apply => "raft-apply",
        }
    }
}

/// The longest that an event took within one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spike {
    /// Which second, since 1970.
    pub unix_s: u64,
    /// How long.
    pub took_ms: u64,
}

/// The spikes of one event.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The last ones, the oldest first.
    pub spikes: VecDeque<Spike>,
    /// The longest of all, kept or not.
    pub longest_ms: u64,
}

/// The spikes of all events.
#[derive(Debug, Default)]
pub struct Spikes {
    threshold_ms: AtomicU64,
    by_event: Mutex<BTreeMap<Event, History>>,
}

impl Spikes {
    /// From now on what takes so long is a spike; 0 is nothing.
    pub fn set_threshold(&self, threshold_ms: u64) {
        self.threshold_ms.store(threshold_ms, Relaxed);
    }

    /// An event has just ended.
    pub fn note(&self, event: Event, took: Duration) {
        let threshold_ms = self.threshold_ms.load(Relaxed);
        if threshold_ms > 0 && took >= Duration::from_millis(threshold_ms) {
            let spike = Spike { unix_s: unix_seconds(), took_ms: took.as_millis() as u64 };
            self.by_event.lock().entry(event).or_default().add(spike);
        }
    }

    /// The events that had any.
    pub fn all(&self) -> BTreeMap<Event, History> {
        self.by_event.lock().clone()
    }

    /// Forgets those of some events. Returns how many of these had any.
    pub fn forget(&self, is_meant: impl Fn(Event) -> bool) -> usize {
        self.by_event.lock().extract_if(.., |event, _| is_meant(*event)).count()
    }
}

impl History {
    fn add(&mut self, spike: Spike) {
        self.longest_ms = self.longest_ms.max(spike.took_ms);
        match self.spikes.back_mut() {
            Some(last) if last.unix_s == spike.unix_s => {
                last.took_ms = last.took_ms.max(spike.took_ms)
            }
            _ => self.spikes.push_back(spike),
        }
        if self.spikes.len() > KEPT {
            self.spikes.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_spike_of_each_of_the_last_seconds_is_kept() {
        let mut history = History::default();
        for unix_s in 0..200 {
            [1, 500 - unix_s, 2]
                .into_iter()
                .for_each(|took_ms| history.add(Spike { unix_s, took_ms }));
        }
        assert_eq!((history.spikes.len(), history.longest_ms), (KEPT, 500));
        assert_eq!(history.spikes[0], Spike { unix_s: 40, took_ms: 460 });
    }
}
