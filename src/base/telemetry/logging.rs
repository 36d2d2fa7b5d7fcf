//! The log for people, on standard error or in a file: text on a terminal, one JSON object a line elsewhere.

use super::output::Output;
use super::repeats::Repeats;
use crate::config::Live;
use crate::config::settings::Log;
use crate::config::value::{Level, LogFormat};
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload::{self, Handle};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt};

/// Starts logging for this process as configured, with tasks on the current runtime.
///
/// # Errors
/// When the file cannot be opened.
pub fn start(live: &Live) -> io::Result<()> {
    let log = live.config().log.clone();
    let (filter, handle) = reload::Layer::new(filter(log.level));
    let (output, repeats) = (Output::start(open(&log)?)?, Repeats::default());
    let is_terminal = output.file.load().is_terminal();
    let lines = fmt::layer().log_internal_errors(false).with_writer(Arc::clone(&output));
    let lines = match (log.format, is_terminal) {
        (LogFormat::Text, _) | (LogFormat::Auto, true) => lines.with_ansi(is_terminal).boxed(),
        _ => lines.json().flatten_event(true).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(repeats.clone()).with(lines);
    subscriber.try_init().map_err(io::Error::other)?;
    tokio::spawn(repeats.report());
    tokio::spawn(report_dropped(Arc::clone(&output)));
    tokio::spawn(follow_level(handle, live.clone()));
    tokio::spawn(reopen(output, log, signal(SignalKind::hangup())?));
    Ok(())
}

fn open(log: &Log) -> io::Result<Arc<File>> {
    let file = match log.file.as_str() {
        "" => io::stderr().as_fd().try_clone_to_owned().map(File::from),
        path => File::options().create(true).append(true).open(path),
    };
    file.map(Arc::new).map_err(|error| io::Error::other(format!("{}: {error}", log.file)))
}

async fn report_dropped(output: Arc<Output>) {
    loop {
        tokio::time::sleep(Duration::from_secs(10)).await;
        if let lines @ 1.. = output.take_dropped() {
            tracing::warn!(lines, "log lines were dropped because the log destination is too slow");
        }
    }
}

async fn reopen(output: Arc<Output>, log: Log, mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        match open(&log).map(|file| output.file.store(file)) {
            Ok(()) => tracing::info!("SIGHUP: reopened the log file"),
            Err(error) => {
                tracing::warn!(%error, "SIGHUP: cannot reopen log.file; still writing to the old file")
            }
        }
    }
}

/// What the libraries below us say is of use only to those who look for something.
fn filter(level: Level) -> EnvFilter {
    let ours = match level {
        Level::Error => LevelFilter::ERROR,
        Level::Warn => LevelFilter::WARN,
        Level::Info => LevelFilter::INFO,
        Level::Debug => LevelFilter::DEBUG,
        Level::Trace => LevelFilter::TRACE,
    };
    let libraries =
        if level == Level::Trace { LevelFilter::DEBUG } else { ours.min(LevelFilter::WARN) };
    let directives =
        ["talus", "raft", "storage", "resp", "proto"].map(|name| format!("{name}={ours}"));
    // These call it an error when a member is away or a compaction is put off. Faults reach us as errors of calls.
    let noisy = if ours >= LevelFilter::DEBUG { libraries } else { LevelFilter::OFF };
    EnvFilter::new(format!("{libraries},openraft={noisy},rocksdb={noisy},{}", directives.join(",")))
}

async fn follow_level(handle: Handle<EnvFilter, Registry>, live: Live) {
    let mut changes = live.changes();
    let mut level = live.config().log.level;
    while changes.changed().await.is_ok() {
        let wanted = live.config().log.level;
        if wanted != level && handle.reload(filter(wanted)).is_ok() {
            level = wanted;
            tracing::info!(level = ?wanted, "log level changed");
        }
    }
}
