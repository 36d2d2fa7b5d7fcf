//! How long requests took: for `commandstats`, the slow log and the latency monitor; and the samples of them
//! that tell hot keys, or are traced.
//!
//! The clock is read for a whole run of reads or writes, and for the data of a whole transaction; each of their
//! requests is counted with its share. Time that was spent waiting for the client is nobody's.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::log::v1::Item;
use resp::Reply;

use super::Connection;
use super::wire::Begun;
use crate::node_commands::Cost;
use crate::session::{Ending, Finished, Query, bytes_of};
use crate::{Client, Server};
use talus_base::telemetry::traces::{Span, Tracer};
use talus_commands::Command;

/// So many keys of one sample are noted.
const KEYS_MAX: usize = 256;

impl Connection {
    /// Counts the requests of a run that takes `bytes` of memory. `words` are looked up only if they may be recorded.
    pub(crate) fn account_run<'r>(
        &self,
        commands: impl Iterator<Item = &'static Command> + Clone,
        each: Duration,
        bytes: usize,
        words: impl Fn(usize) -> Option<&'r [Bytes]>,
    ) {
        let mut rest = commands.clone().peekable();
        while let Some(first) = rest.next() {
            let more = std::iter::from_fn(|| rest.next_if(|next| next.id == first.id)).count();
            self.server.telemetry.executed(first.id, each, 1 + more);
        }
        if self.server.may_record(each, bytes) {
            for (at, command) in commands.enumerate() {
                self.server.record_request(
                    &self.client,
                    command,
                    words(at).unwrap_or_default(),
                    each,
                );
            }
        }
    }

    /// Notes the keys of the samples among queries.
    pub(crate) fn sample_queries(&mut self, queries: &[Query]) {
        self.countdown.pass(queries.len(), |at| {
            let Query { command, db, request, .. } = &queries[at];
            self.server.note_keys(*db, [(*command, &request[..])]);
        });
    }

    /// The same among writes and transactions.
    pub(crate) fn sample_items(&mut self, items: &[Item]) {
        self.countdown.pass(items.len(), |at| {
            let requests = items[at].requests.iter().map(|request| &request.args[..]);
            let known =
                requests.filter_map(|words| Some((talus_commands::find(words).ok()?, words)));
            self.server.note_keys(items[at].db, known);
        });
    }

    /// Counts a request that was no part of a run.
    pub(crate) fn account_finished(&self, finished: &Finished, begun: Begun) {
        let Finished { command, request, ending, .. } = finished;
        match ending {
            Ending::Rejected => return self.server.telemetry.rejected(command.id),
            Ending::Failed => self.server.telemetry.failed(command.id),
            Ending::Answered => {}
        }
        self.server.account(&self.client, command, request, self.wire.took(begun));
        self.server.account_reply(&self.client, command, request, self.wire.produced_since(begun));
    }
}

impl Server {
    /// Counts a request that was carried out.
    pub(crate) fn account(
        &self,
        client: &Client,
        command: &Command,
        request: &[Bytes],
        took: Duration,
    ) {
        self.telemetry.executed(command.id, took, 1);
        if self.may_record(took, bytes_of(request)) {
            self.record_request(client, command, request, took);
        }
    }

    /// Offers the size of a reply to COMMANDLOG and HOTKEYS.
    #[inline]
    pub(crate) fn account_reply(
        &self,
        client: &Client,
        command: &Command,
        request: &[Bytes],
        bytes: u64,
    ) {
        if self.size_logs.replies.is_slow(bytes) {
            self.size_logs.replies.note(bytes, request, client);
        }
        if self.key_profiler.is_active() {
            self.key_profiler.note(command, request, Cost { time: Duration::ZERO, bytes });
        }
    }

    #[cold]
    fn note_keys<'r>(
        &self,
        db: u32,
        requests: impl IntoIterator<Item = (&'static Command, &'r [Bytes])>,
    ) {
        let keys = requests.into_iter().flat_map(|(command, words)| command.keys_of(words));
        for (key, flags) in keys.take(KEYS_MAX) {
            match flags.modifies() {
                true => self.telemetry.hot_writes.note(db, key),
                false => self.telemetry.hot_reads.note(db, key),
            }
        }
    }

    /// Whether requests that take `bytes` of memory may have to be recorded. Their encoding is always smaller.
    fn may_record(&self, took: Duration, bytes: usize) -> bool {
        self.slowlog.is_slow(took.as_micros() as u64)
            || self.size_logs.requests.is_slow(bytes as u64)
            || self.key_profiler.is_active()
    }

    #[cold]
    fn record_request(
        &self,
        client: &Client,
        command: &Command,
        request: &[Bytes],
        took: Duration,
    ) {
        if command.is_not_slowlogged() {
            return;
        }
        let bytes = encoded_bytes(request);
        self.slowlog.note(took.as_micros() as u64, request, client);
        self.size_logs.requests.note(bytes, request, client);
        if self.key_profiler.is_active() {
            self.key_profiler.note(command, request, Cost { time: took, bytes });
        }
    }
}

/// The size of a request as a RESP array.
fn encoded_bytes(request: &[Bytes]) -> u64 {
    let header = |length: usize| u64::from(length.checked_ilog10().unwrap_or(0)) + 4;
    let words: u64 = request.iter().map(|word| header(word.len()) + word.len() as u64 + 2).sum();
    header(request.len()) + words
}

/// The span of a run of writes or a transaction, if it is to be traced.
pub(crate) fn trace_writes(tracer: &Arc<Tracer>, items: &[Item]) -> Option<Box<Span>> {
    let first = items.first()?;
    let name = || match first.requests.first().filter(|_| !first.transaction) {
        Some(request) => {
            talus_commands::find(&request.args).map_or("unknown", |command| command.name)
        }
        None => "exec",
    };
    trace(tracer, name, first.db, items.len())
}

/// The same of reads.
pub(crate) fn trace_reads(tracer: &Arc<Tracer>, queries: &[Query]) -> Option<Box<Span>> {
    let first = queries.first()?;
    trace(tracer, || first.command.name, first.db, queries.len())
}

/// A run is named after its first request. The attributes are OpenTelemetry's for databases.
fn trace(
    tracer: &Arc<Tracer>,
    name: impl FnOnce() -> &'static str,
    db: u32,
    requests: usize,
) -> Option<Box<Span>> {
    let mut span = tracer.sample(name)?;
    span.set("db.system.name", "redis");
    span.set("db.namespace", db.to_string());
    if requests > 1 {
        span.set("db.operation.batch.size", requests as i64);
    }
    Some(span)
}

/// A span has failed if one of its requests has.
pub(crate) fn note_errors(span: &mut Span, replies: &[Reply]) {
    if let Some(Reply::Error(error)) = replies.iter().find(|reply| reply.is_error()) {
        span.fail(&error.to_string());
    }
}
