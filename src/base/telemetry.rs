//! What a node counts and measures, and the log for people.
//!
//! There is one set of numbers, `Metrics`. `/metrics`, INFO and `/v1/stats` all read it.
//! Recording is a relaxed addition to an atomic: no lock, no allocation, no name looked up.
//!
//! Invariants
//! * Nothing on a request's path waits for whoever reads the numbers.
//! * The number of series is bounded: labels come from tables, never from clients.
//! * What is counted only grows, as whoever computes rates from `/metrics` relies on. CONFIG RESETSTAT
//!   remembers how far it was; only what Redis shows (INFO, LATENCY) is counted from there.

pub mod big_keys;
mod export;
pub mod histogram;
pub mod history;
pub mod hot_keys;
pub mod logging;
mod output;
pub mod rates;
mod repeats;
pub mod spikes;
#[cfg(test)]
mod tests;
pub mod traces;

use crate::clock::now;
use big_keys::BigKeys;
pub use export::{Family, Series, render};
pub use histogram::Histogram;
use history::History;
use hot_keys::HotKeys;
use parking_lot::Mutex;
use rates::Rates;
use spikes::{Event, Spikes};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use traces::Tracer;

/// Only rises.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct Counter {
    total: AtomicU64,
    at_reset: AtomicU64,
}

impl Counter {
    /// One more.
    pub fn increment(&self) {
        self.add(1);
    }

    /// So many more.
    pub fn add(&self, count: u64) {
        self.total.fetch_add(count, Relaxed);
    }

    /// How many since the start.
    pub fn get(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// How many since the last CONFIG RESETSTAT.
    pub fn since_reset(&self) -> u64 {
        // Another thread may see the reset before what was counted until then.
        self.get().saturating_sub(self.at_reset.load(Relaxed))
    }

    fn reset(&self) {
        self.at_reset.store(self.get(), Relaxed);
    }
}

/// A struct of numbers of one kind, and the list of them with their names.
macro_rules! group {
    ($(#[doc = $about:literal])* $name:ident of $kind:ident { $($(#[doc = $doc:literal])* $field:ident,)* }) => {
        $(#[doc = $about])*
        #[derive(Debug, Default)]
        pub struct $name { $($(#[doc = $doc])* pub $field: $kind,)* }

        impl $name {
            /// All of them: name, what it says, the number.
            pub fn all(&self) -> impl Iterator<Item = (&'static str, &'static str, &$kind)> {
                [$((stringify!($field), concat!($($doc),*), &self.$field)),*].into_iter()
            }
        }
    };
}

group! {
    /// Counts since the start.
    Counters of Counter {
        /// Connections accepted
        connections_received,
        /// Connections rejected by the client limit
        connections_rejected,
        /// Connections closed by the output buffer limit
        output_limit_disconnections,
        /// Connections closed by the query buffer limit
        input_limit_disconnections,
        /// Logins with a wrong user or password
        logins_denied,
        /// Requests denied by ACL command rules
        commands_denied,
        /// Requests denied by ACL key patterns
        keys_denied,
        /// Requests denied by ACL channel patterns
        channels_denied,
        /// Commands executed
        commands_processed,
        /// Requests answered with an error
        errors_replied,
        /// Requests refused with BUSY
        busy_replied,
        /// Writes whose outcome was not known in time
        uncertain_replied,
        /// Requests rejected because there was no quorum
        cluster_down_replied,
        /// Requests forwarded to the leader
        requests_forwarded,
        /// Connections moved between client threads and the Raft thread
        connections_moved,
        /// Bytes read from clients
        net_input_bytes,
        /// Bytes written to clients
        net_output_bytes,
        /// Bytes of log, heartbeats and snapshots received from leaders
        replication_input_bytes,
        /// Bytes of log, heartbeats and snapshots sent to members
        replication_output_bytes,
        /// Reads from client sockets
        net_reads,
        /// Writes to client sockets
        net_writes,
        /// Long reads that ran on a snapshot
        long_reads,
        /// Keys that this node has evicted as the leader
        evicted_keys,
        /// Keys looked up and found
        keyspace_hits,
        /// Keys looked up and not found
        keyspace_misses,
        /// Applied changes to keys and databases
        keyspace_changes,
        /// Large values that were deleted in the background
        values_freed_lazily,
        /// Log entries proposed by this node
        entries_proposed,
        /// Snapshots sent to members and installed there
        sync_full,
        /// Times a member resumed replication from this node's log
        sync_partial_ok,
        /// Times a member needed purged log entries and was offered a snapshot
        sync_partial_err,
        /// Snapshots taken by this node
        snapshots_taken,
        /// Snapshots sent to this node and installed
        snapshots_received,
        /// Slots that this node, as the leader, has found equal on all members
        slots_verified,
        /// Verifications in which this node found diverged replicas
        verifications_failed,
        /// Replicas that this node has set aside for automatic replacement
        replicas_set_aside,
        /// Changes of leader seen
        leader_changes,
        /// Dropped PUBLISH messages, counted per destination node, and dropped keyspace notifications
        messages_lost,
        /// Cross-shard transactions that this node has coordinated and committed
        cross_shard_commits,
        /// Cross-shard requests that ended with an error or a failed WATCH
        cross_shard_failures,
        /// Cross-shard attempts that were aborted and retried
        cross_shard_retries,
        /// Overdue cross-shard transactions that this node has resolved as a shard leader
        cross_shard_resolutions,
        /// Commits whose replies differed from the prepared ones, which indicates a bug
        cross_shard_mismatches,
        /// Times that a request waited for a cross-shard transaction
        lock_waits,
        /// Requests that failed after waiting for shards.lock_wait_ms
        lock_timeouts,
    }
}

group! {
    /// Where a write spends its time.
    WriteStages of Histogram {
        /// Waiting to be packed into an entry
        queue,
        /// From proposal until the entry was given to the log
        append,
        /// From there until it was on disk here, by groups of entries; on every member
        fsync,
        /// From proposal until a quorum had it
        replicate,
        /// From there until it was applied, by groups of entries; on every member
        apply,
        /// From there until whoever proposed it had the reply
        reply,
        /// All of it
        total,
    }
}

group! {
    /// Where a read spends its time.
    ReadStages of Histogram {
        /// Until the leader was confirmed and the state recent enough
        barrier,
        /// Executing it
        read,
        /// All of it
        total,
    }
}

/// What is known of one command.
#[derive(Debug)]
pub struct CommandMetrics {
    /// Its name in lower case, with its subcommand after a `|`.
    pub name: &'static str,
    /// How long executing it took; waiting is not part of it. Its count is the number of calls.
    pub time: Histogram,
    /// Calls by scripts, whose time is that of the script.
    pub by_scripts: Counter,
    /// Refused before it was executed.
    pub rejected: Counter,
    /// Executed, with an error as its answer.
    pub failed: Counter,
}

/// What is recent is between one and two such times old.
const RECENT: Duration = Duration::from_secs(10);

/// The name of a key for people: its beginning, with escapes for what is not printable.
pub fn shown(key: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    let end = if key.len() > BYTES_MAX { "..." } else { "" };
    format!("{}{end}", key[..key.len().min(BYTES_MAX)].escape_ascii())
}

const OTHER_ERRORS: &str = "other";

/// The first word of an error, as in Redis; a script may make that anything.
fn error_kind(text: &str) -> &str {
    const BYTES_MAX: usize = 64;
    text.split(' ').next().filter(|kind| kind.len() <= BYTES_MAX).unwrap_or(OTHER_ERRORS)
}

/// Everything a node counts and measures.
pub struct Metrics {
    /// Counts.
    pub counters: Counters,
    /// Where writes spend their time.
    pub write: WriteStages,
    /// Where reads spend their time.
    pub read: ReadStages,
    /// By command, in the order of the names given to `new`.
    pub commands: Box<[CommandMetrics]>,
    /// Operations and bytes per second, lately.
    pub rates: Rates,
    /// What took long, and when.
    pub spikes: Spikes,
    /// The keys that this node's clients read most often.
    pub hot_reads: HotKeys,
    /// Those that they write most often.
    pub hot_writes: HotKeys,
    /// The keys whose locks requests wait for most often.
    #[doc(hidden)]
    pub contended_keys: HotKeys,
    /// How long they wait.
    #[doc(hidden)]
    pub lock_wait: Histogram,
    /// The largest keys.
    pub big_keys: BigKeys,
    /// What has happened.
    pub history: History,
    /// None unless requests are traced.
    pub tracer: Option<Arc<Tracer>>,
    errors: Mutex<BTreeMap<String, Counter>>,
    /// When histograms aged the last two times.
    aged: Mutex<[Instant; 2]>,
}

impl Metrics {
    /// Nothing counted yet. `commands` are the names of all commands, by their place in the table.
    pub fn new(commands: impl IntoIterator<Item = &'static str>) -> Metrics {
        let command = |name| CommandMetrics {
            name,
            time: Histogram::default(),
            by_scripts: Counter::default(),
            rejected: Counter::default(),
            failed: Counter::default(),
        };
        Metrics {
            counters: Counters::default(),
            write: WriteStages::default(),
            read: ReadStages::default(),
            commands: commands.into_iter().map(command).collect(),
            rates: Rates::default(),
            spikes: Spikes::default(),
            hot_reads: HotKeys::default(),
            hot_writes: HotKeys::default(),
            contended_keys: HotKeys::unsampled(),
            lock_wait: Histogram::default(),
            big_keys: BigKeys::default(),
            history: History::default(),
            tracer: None,
            errors: Mutex::default(),
            aged: Mutex::new([now(); 2]),
        }
    }

    /// The command at `index` was executed so many times, each taking this long.
    pub fn executed(&self, index: usize, time: Duration, times: usize) {
        self.counters.commands_processed.add(times as u64);
        self.spikes.note(Event::Command, time);
        if let Some(command) = self.commands.get(index) {
            command.time.record_many(time, times as u64);
        }
    }

    /// Scripts have called the commands at these indexes, so often each.
    pub fn called_by_scripts(&self, counts: &[(usize, u64)]) {
        for &(index, count) in counts {
            self.commands.get(index).inspect(|command| command.by_scripts.add(count));
        }
    }

    /// The command at `index` was executed, with an error as its answer.
    pub fn failed(&self, index: usize) {
        if let Some(command) = self.commands.get(index) {
            command.failed.increment();
        }
    }

    /// The command at `index` was refused before it was executed.
    pub fn rejected(&self, index: usize) {
        if let Some(command) = self.commands.get(index) {
            command.rejected.increment();
        }
    }

    /// Records a wait for a cross-shard transaction, with the database and name of the locked key if they are known.
    #[doc(hidden)]
    pub fn note_lock_wait(&self, key: Option<(u32, &[u8])>, waited: Duration) {
        self.counters.lock_waits.increment();
        self.lock_wait.record(waited);
        if let Some((db, key)) = key {
            self.contended_keys.note(db, key);
        }
    }

    /// A client was answered with the error `text`. Beyond so many kinds, new ones are counted together.
    /// As counters never fall, none is forgotten while the process runs.
    pub fn error(&self, text: &str) {
        const KINDS_MAX: usize = 128;
        self.counters.errors_replied.increment();
        let kind = error_kind(text);
        match kind {
            "BUSY" => self.counters.busy_replied.increment(),
            "UNCERTAIN" => self.counters.uncertain_replied.increment(),
            "CLUSTERDOWN" => self.counters.cluster_down_replied.increment(),
            _ => {}
        }
        let mut errors = self.errors.lock();
        if let Some(count) = errors.get(kind) {
            count.increment();
            return;
        }
        let kind = if errors.len() < KINDS_MAX { kind } else { OTHER_ERRORS };
        errors.entry(kind.to_owned()).or_default().increment();
    }

    /// How many errors of each kind clients were answered with, as `read` reads a counter.
    pub fn errors(&self, read: fn(&Counter) -> u64) -> BTreeMap<String, u64> {
        self.errors.lock().iter().map(|(kind, count)| (kind.clone(), read(count))).collect()
    }

    /// Lets what is recent age; to be called every second.
    pub fn end_second(&self) {
        self.hot_reads.end_second();
        self.hot_writes.end_second();
        self.contended_keys.end_second();
        let mut aged = self.aged.lock();
        if aged[1].elapsed() >= RECENT {
            *aged = [aged[1], now()];
            self.histograms().for_each(Histogram::age);
        }
    }

    /// The time within which what is [`recent`](Histogram::recent) was recorded.
    pub fn recent_time(&self) -> Duration {
        self.aged.lock()[0].elapsed()
    }

    fn histograms(&self) -> impl Iterator<Item = &Histogram> {
        let stages = self.write.all().chain(self.read.all()).map(|(_, _, times)| times);
        stages.chain([&self.lock_wait]).chain(self.commands.iter().map(|command| &command.time))
    }

    /// Takes a sample of the rates; to be called ten times a second.
    pub fn tick(&self, elapsed: Duration) {
        let counters = &self.counters;
        let totals = [
            counters.commands_processed.get(),
            counters.net_input_bytes.get(),
            counters.net_output_bytes.get(),
            counters.replication_input_bytes.get(),
            counters.replication_output_bytes.get(),
        ];
        self.rates.sample(totals, elapsed);
    }

    /// Counts and times of [`since_reset`](Counter::since_reset) begin here.
    pub fn reset(&self) {
        self.counters.all().for_each(|(_, _, counter)| counter.reset());
        self.histograms().for_each(Histogram::reset);
        for command in &self.commands {
            command.by_scripts.reset();
            command.rejected.reset();
            command.failed.reset();
        }
        self.errors.lock().values().for_each(Counter::reset);
    }
}
