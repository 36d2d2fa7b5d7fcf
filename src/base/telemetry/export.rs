//! The numbers in the text format of Prometheus (OpenMetrics).

use super::histogram::Snapshot;
use super::{CommandMetrics, Counter, Histogram, Metrics};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::Duration;

const PREFIX: &str = "talus";

/// Upper ends of the buckets that are shown, in microseconds; the others are in between.
const SHOWN_US: [u64; 18] = [
    25, 50, 100, 250, 500, 1000, 2000, 4000, 8000, 16_000, 32_000, 64_000, 128_000, 256_000,
    512_000, 1_000_000, 4_000_000, 16_000_000,
];

/// One metric, with all its series.
#[derive(Debug)]
pub struct Family {
    /// Without `talus_` and `_total`.
    pub name: &'static str,
    /// Counter, gauge or histogram.
    pub kind: MetricType,
    /// What it says.
    pub help: &'static str,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// There may be none.
    pub series: Vec<Series>,
}

impl Family {
    /// As a query names it.
    pub fn full_name(&self) -> String {
        let end = if matches!(self.kind, MetricType::Counter) { "_total" } else { "" };
        format!("{PREFIX}_{}{end}", self.name)
    }
}

/// The values of its labels, and what it is now.
#[derive(Debug)]
pub struct Series(Vec<String>, Value);

#[derive(Debug)]
enum Value {
    Number(f64),
    Times(Box<Snapshot>),
}

impl Series {
    /// That of a counter or a gauge.
    pub fn new<const N: usize>(labels: [&dyn ToString; N], number: f64) -> Self {
        Self(labels.map(ToString::to_string).into(), Value::Number(number))
    }
}

impl Metrics {
    /// What is counted and timed as it happens. Commands that nobody has called are left out.
    pub fn families(&self) -> Vec<Family> {
        let counter = |(name, help, counter): (_, _, &Counter)| {
            let series = vec![Series::new([], counter.get() as f64)];
            Family { name, kind: MetricType::Counter, help, labels: &[], series }
        };
        let commands = self.commands.iter().map(|it| (it.name, it.time.snapshot()));
        let called = commands.filter(|(_, times)| times.count() > 0);
        let by_command = |count: fn(&CommandMetrics) -> &Counter| {
            self.commands.iter().map(move |it| (it.name, count(it).get()))
        };
        let stage = |(stage, _, times): (_, _, &Histogram)| (stage, times.snapshot());
        let (writes, reads) = (self.write.all().map(stage), self.read.all().map(stage));
        let (rejected, failed) = (by_command(|it| &it.rejected), by_command(|it| &it.failed));
        let errors = self.errors(Counter::get).into_iter();
        let labelled = [
            times("write_stage_seconds", &["stage"], "Write latency by stage", writes),
            times("read_stage_seconds", &["stage"], "Read latency by stage", reads),
            times("command_seconds", &["command"], "Command execution time", called),
            counts(
                "commands_rejected",
                &["command"],
                "Commands rejected before execution",
                rejected,
            ),
            counts("commands_failed", &["command"], "Commands answered with an error", failed),
            counts("errors", &["kind"], "Error replies by prefix", errors),
        ];
        let lock_wait = Family {
            name: "lock_wait_seconds",
            kind: MetricType::Histogram,
            help: "Duration of waits for cross-shard transactions",
            labels: &[],
            series: vec![Series(Vec::new(), Value::Times(self.lock_wait.snapshot().into()))],
        };
        self.counters.all().map(counter).chain(labelled).chain([lock_wait]).collect()
    }
}

fn times(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    times: impl Iterator<Item = (&'static str, Snapshot)>,
) -> Family {
    let series = times.map(|(label, times)| Series(vec![label.into()], Value::Times(times.into())));
    Family { name, kind: MetricType::Histogram, help, labels, series: series.collect() }
}

fn counts(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
    counts: impl Iterator<Item = (impl ToString, u64)>,
) -> Family {
    let series = counts.filter(|(_, count)| *count > 0);
    let series = series.map(|(label, count)| Series::new([&label], count as f64)).collect();
    Family { name, kind: MetricType::Counter, help, labels, series }
}

/// As `/metrics` answers.
pub fn render(families: Vec<Family>) -> String {
    let mut registry = Registry::with_prefix(PREFIX);
    registry.register_collector(Box::new(Export(families)));
    let mut text = String::new();
    encode(&mut text, &registry).expect("strings take everything");
    text
}

#[derive(Debug)]
struct Export(Vec<Family>);

impl Collector for Export {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { name, kind, help, labels, series } in &self.0 {
            let mut metric = encoder.encode_descriptor(name, help.trim(), None, *kind)?;
            for Series(values, value) in series {
                let labels = Vec::from_iter(labels.iter().copied().zip(values.iter().cloned()));
                match labels.is_empty() {
                    true => value.encode(*kind, &mut metric)?,
                    false => value.encode(*kind, &mut metric.encode_family(&labels)?)?,
                }
            }
        }
        Ok(())
    }
}

impl Value {
    fn encode(&self, kind: MetricType, metric: &mut MetricEncoder<'_>) -> fmt::Result {
        match (self, kind) {
            (Self::Number(number), MetricType::Counter) if number.fract() == 0.0 => {
                metric.encode_counter::<NoLabelSet, _, u64>(&(*number as u64), None)
            }
            (Self::Number(number), MetricType::Counter) => {
                metric.encode_counter::<NoLabelSet, _, u64>(number, None)
            }
            (Self::Number(number), _) => metric.encode_gauge(number),
            (Self::Times(times), _) => histogram(metric, times),
        }
    }
}

fn histogram(metric: &mut MetricEncoder<'_>, times: &Snapshot) -> fmt::Result {
    let mut before = 0;
    let mut bucket = |us: u64| {
        let up_to = times.count_up_to(Duration::from_micros(us));
        (us as f64 / 1e6, up_to - std::mem::replace(&mut before, up_to))
    };
    let mut buckets: Vec<(f64, u64)> = SHOWN_US.iter().map(|us| bucket(*us)).collect();
    buckets.push((f64::INFINITY, times.count() - before));
    metric.encode_histogram::<NoLabelSet>(times.sum().as_secs_f64(), times.count(), &buckets, None)
}
