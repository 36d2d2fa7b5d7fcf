//! Keeps a warning that comes again and again from filling the log: after the first few it is counted, and the count
//! is told at growing intervals.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// So often the same line is written as it is.
const WRITTEN_MAX: u64 = 3;
/// Different lines that are counted; others are written.
const LINES_MAX: usize = 256;

/// By the fields of each line. A cheap handle.
#[derive(Clone, Default)]
pub(super) struct Repeats(Arc<Mutex<BTreeMap<String, Count>>>);

#[derive(Default)]
struct Count {
    times: u64,
    minutes: u64,
    came_this_minute: bool,
}

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::WARN {
            return true;
        }
        let mut line = String::new();
        event
            .record(&mut |field: &Field, value: &dyn Debug| _ = write!(line, " {field}={value:?}"));
        self.admits(line)
    }
}

impl Repeats {
    /// Tells the counts for as long as the node runs.
    pub async fn report(self) {
        loop {
            tokio::time::sleep(Duration::from_secs(60)).await;
            self.end_minute().iter().for_each(|summary| tracing::warn!("{summary}"));
        }
    }

    fn admits(&self, line: String) -> bool {
        let mut counts = self.0.lock();
        if counts.len() >= LINES_MAX && !counts.contains_key(&line) {
            return true;
        }
        let count = counts.entry(line).or_default();
        count.times += 1;
        count.came_this_minute = true;
        count.times <= WRITTEN_MAX
    }

    /// Forgets the lines that have stopped coming. Returns the counts that are to be told.
    fn end_minute(&self) -> Vec<String> {
        let mut summaries = Vec::new();
        self.0.lock().retain(|line, Count { times, minutes, came_this_minute }| {
            *minutes += 1;
            if *times > WRITTEN_MAX && (minutes.is_power_of_two() || !*came_this_minute) {
                summaries.push(format!("{times} times in {minutes} min:{line}"));
            }
            std::mem::take(came_this_minute)
        });
        summaries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_one_warning_takes_fifteen_lines() {
        let repeats = Repeats::default();
        let written = || (0..60).filter(|_| repeats.admits(" x".into())).count();
        let lines: usize = (0..24 * 60).map(|_| written() + repeats.end_minute().len()).sum();
        assert_eq!(lines, 14);
        assert_eq!(repeats.end_minute(), ["86400 times in 1441 min: x"]);
        assert!(repeats.admits(" x".into()));
    }
}
