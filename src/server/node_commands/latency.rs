//! LATENCY: spikes of events at this node, and the times of commands.

use std::time::Duration;

use resp::{Reply, ReplyError};

use crate::Server;
use talus_base::clock::unix_seconds;
use talus_base::telemetry::CommandMetrics;
use talus_base::telemetry::histogram::Snapshot;
use talus_base::telemetry::spikes::{Event, History, Spike};

/// LATENCY LATEST.
pub fn latest(server: &Server) -> Reply {
    let latest = |(event, history): (Event, History)| {
        let Spike { unix_s, took_ms } = *history.spikes.back()?;
        let numbers = [unix_s, took_ms, history.longest_ms].map(Reply::count);
        Some(Reply::Array([Reply::bulk(event.name())].into_iter().chain(numbers).collect()))
    };
    Reply::Array(server.telemetry.spikes.all().into_iter().filter_map(latest).collect())
}

fn history_of(server: &Server, name: &str) -> Option<History> {
    let mut all = server.telemetry.spikes.all().into_iter();
    all.find(|(event, _)| event.name() == name).map(|(_, history)| history)
}

/// LATENCY HISTORY.
pub fn history(server: &Server, event: &str) -> Reply {
    let spikes = history_of(server, event).unwrap_or_default().spikes.into_iter();
    let pair = |spike: Spike| Reply::Array([spike.unix_s, spike.took_ms].map(Reply::count).into());
    Reply::Array(spikes.map(pair).collect())
}

/// LATENCY GRAPH: a bar for each spike.
pub fn graph(server: &Server, event: &str) -> Reply {
    const WIDTH: u64 = 50;
    let Some(History { spikes, longest_ms }) = history_of(server, event) else {
        return Reply::Error(ReplyError::Raw(format!(
            "ERR No samples available for event '{event}'"
        )));
    };
    let times = spikes.iter().map(|spike| spike.took_ms);
    let (high, low) = (times.clone().max().unwrap_or(1), times.min().unwrap_or(1));
    let bar = |Spike { unix_s, took_ms }| {
        let bar = "#".repeat((took_ms * WIDTH).div_ceil(high) as usize);
        format!("{:>7} s ago {took_ms:>7} ms {bar}\n", unix_seconds().saturating_sub(unix_s))
    };
    let bars: String = spikes.into_iter().map(bar).collect();
    Reply::text(format!(
        "{event} - high {high} ms, low {low} ms (all time high {longest_ms} ms)\n{bars}"
    ))
}

/// LATENCY RESET: how many events were forgotten.
pub fn reset(server: &Server, names: &[String]) -> Reply {
    let is_meant = |event: Event| {
        names.is_empty() || names.iter().any(|name| name.eq_ignore_ascii_case(event.name()))
    };
    Reply::count(server.telemetry.spikes.forget(is_meant))
}

/// LATENCY DOCTOR.
pub fn doctor(server: &Server) -> Reply {
    let findings: String = server.telemetry.spikes.all().into_iter().map(finding).collect();
    Reply::text(match server.config.now().log.spike_threshold_ms.0 {
        _ if !findings.is_empty() => findings,
        0 => "Latency monitoring is disabled. Enable it with CONFIG SET latency-monitor-threshold \
             <ms>.\n"
            .into(),
        threshold => format!("Nothing has taken {threshold} ms or longer.\n"),
    })
}

fn finding((event, History { spikes, longest_ms }): (Event, History)) -> String {
    let advice = match event {
        Event::Command => {
            "SLOWLOG GET lists the slow requests; their time includes the other events."
        }
        Event::Sweep => "Many keys expire together: spread them, or lower storage.sweep_keys_max.",
        Event::Fsync => "The disk that holds the Raft log is slow or busy with other I/O.",
        Event::Replicate => "The network, or the disks of a majority, are slow: see INFO raft.",
        Event::Apply => "Writes are large or need rows from disk: see storage.memory_bytes.",
    };
    let (name, count) = (event.name(), spikes.len());
    let mean_ms = spikes.iter().map(|spike| spike.took_ms).sum::<u64>() / count.max(1) as u64;
    format!("{name}: {count} spikes, {mean_ms} ms on average, {longest_ms} ms at most. {advice}\n")
}

/// LATENCY HISTOGRAM: how often commands took how long.
pub fn histogram(server: &Server, names: &[String]) -> Reply {
    let commands = server.telemetry.commands.iter();
    let asked = commands.filter(|command| is_asked_for(command.name, names));
    Reply::Map(asked.filter_map(entry).collect())
}

/// A container stands for all its subcommands, as in Redis.
fn is_asked_for(command: &str, names: &[String]) -> bool {
    let container = command.split_once('|').map_or(command, |(container, _)| container);
    let is = |name: &String| {
        name.eq_ignore_ascii_case(command)
            || (name.eq_ignore_ascii_case(container) && is_container(container))
    };
    names.is_empty() || names.iter().any(is)
}

fn is_container(name: &str) -> bool {
    talus_commands::lookup(name.as_bytes()).is_some_and(|command| !command.subcommands.is_empty())
}

fn entry(command: &CommandMetrics) -> Option<(Reply, Reply)> {
    let times = command.time.since_reset();
    let calls = times.count();
    let buckets = buckets(&times).into_iter();
    let buckets = buckets.map(|(micros, count)| (Reply::count(micros), Reply::count(count)));
    let facts = vec![
        (Reply::bulk("calls"), Reply::count(calls)),
        (Reply::bulk("histogram_usec"), Reply::Map(buckets.collect())),
    ];
    (calls > 0).then(|| (Reply::bulk(command.name), Reply::Map(facts)))
}

/// Ends of buckets, each twice the one before, and how many calls took no longer. Buckets to which
/// no call belongs are left out.
fn buckets(times: &Snapshot) -> Vec<(u64, u64)> {
    const DOUBLINGS: u32 = 28;
    let all = times.count();
    let mut buckets = Vec::new();
    let mut before = 0;
    for micros in (0..DOUBLINGS).map(|doubling| 1 << doubling) {
        let count = times.count_up_to(Duration::from_micros(micros));
        if count > before {
            buckets.push((micros, count));
            before = count;
        }
        if count == all {
            return buckets;
        }
    }
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;
    use talus_base::telemetry::Histogram;

    #[test]
    fn buckets_count_up() {
        let histogram = Histogram::default();
        for micros in [1, 3, 3, 100] {
            histogram.record(Duration::from_micros(micros));
        }
        let buckets = buckets(&histogram.snapshot());
        assert_eq!(buckets, [(2, 1), (4, 3), (128, 4)]);
    }
}
