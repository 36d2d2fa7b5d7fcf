//! Traces of some requests, sent to a collector by OTLP over HTTP.
//!
//! A [`Span`] lasts until it is dropped. Then it waits in a queue for a thread that does nothing but send.
//!
//! Invariants
//! * Nothing waits for the collector: a span that finds the queue full is lost, and counted.
//! * No span has a key, a value or the text of an error in it.

use super::Counter;
use crate::clock::now;
use crate::config::Live;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId};
use opentelemetry::{InstrumentationScope, KeyValue, Value};
use opentelemetry_otlp::WithExportConfig;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant, SystemTime};

const QUEUE_SPANS: usize = 4096;
const BATCH_SPANS: usize = 512;
/// How long spans are gathered, unless a batch is full.
const GATHER: Duration = Duration::from_millis(500);
const EXPORT_MAX: Duration = Duration::from_secs(5);

/// The ids of a trace and of a span in it, as they travel to another node.
pub type Ids = [u8; 24];

/// Begins traces, and sends what becomes of them.
pub struct Tracer {
    config: Live,
    queue: SyncSender<SpanData>,
    lost: Arc<Counter>,
}

impl Tracer {
    /// One for the collector that is configured, if any.
    ///
    /// # Errors
    /// Why there can be no client for it.
    pub fn start(config: &Live) -> Result<Option<Arc<Self>>, String> {
        let Some(url) = config.now().trace.url() else { return Ok(None) };
        // It may have been installed already.
        let _ = Arc::unwrap_or_clone(crate::tls::provider()).install_default();
        let exporter = opentelemetry_otlp::SpanExporter::builder().with_http();
        let exporter = exporter.with_endpoint(url).with_timeout(EXPORT_MAX).build();
        let mut exporter = exporter.map_err(|error| error.to_string())?;
        let node = [
            KeyValue::new("service.name", "talus"),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.instance.id", config.now().advertised().resp),
        ];
        exporter.set_resource(&Resource::builder().with_attributes(node).build());
        let ((queue, spans), lost) = (sync_channel(QUEUE_SPANS), Arc::<Counter>::default());
        let tracer = Self { config: config.clone(), queue, lost: Arc::clone(&lost) };
        let thread = std::thread::Builder::new().name("traces".into());
        thread.spawn(move || send(&exporter, &spans, &lost)).map_err(|error| error.to_string())?;
        Ok(Some(Arc::new(tracer)))
    }

    /// The span of a whole request, if this one is to be traced.
    pub fn sample(self: &Arc<Self>, name: impl FnOnce() -> &'static str) -> Option<Box<Span>> {
        if !rand::random_ratio(1, self.config.now().trace.one_in) {
            return None;
        }
        let trace = TraceId::from_bytes(rand::random());
        let root = Parent { tracer: Arc::clone(self), trace, span: SpanId::INVALID };
        Some(Box::new(root.begin(name())))
    }

    /// A span of another node.
    pub fn remote(self: &Arc<Self>, ids: &Ids) -> Parent {
        let trace = TraceId::from_bytes(std::array::from_fn(|at| ids[at]));
        let span = SpanId::from_bytes(std::array::from_fn(|at| ids[16 + at]));
        Parent { tracer: Arc::clone(self), trace, span }
    }

    /// How many spans have not reached the collector.
    pub fn lost(&self) -> u64 {
        self.lost.get()
    }
}

fn send(exporter: &impl SpanExporter, spans: &Receiver<SpanData>, lost: &Counter) {
    let mut has_failed = false;
    while let Ok(first) = spans.recv() {
        let until = now() + GATHER;
        let more =
            std::iter::from_fn(|| spans.recv_timeout(until.saturating_duration_since(now())).ok());
        let batch = Vec::from_iter([first].into_iter().chain(more).take(BATCH_SPANS));
        let count = batch.len() as u64;
        let sent = futures::executor::block_on(exporter.export(batch));
        match (&sent, has_failed) {
            (Err(error), false) => {
                tracing::warn!(%error, "cannot export traces; start the collector or correct trace.endpoint");
            }
            (Ok(()), true) => tracing::info!("trace export has resumed"),
            _ => {}
        }
        has_failed = sent.is_err();
        lost.add(if has_failed { count } else { 0 });
    }
}

/// A span, for those that begin within it.
#[derive(Clone)]
pub struct Parent {
    tracer: Arc<Tracer>,
    trace: TraceId,
    span: SpanId,
}

impl Parent {
    /// Begins one now.
    pub fn begin(&self, name: &'static str) -> Span {
        Span {
            own: Self { span: SpanId::from_bytes(rand::random()), ..self.clone() },
            parent: self.span,
            name,
            begun: now(),
            ended: None,
            attributes: Vec::new(),
            status: Status::Unset,
        }
    }

    /// Tells of one that is over.
    pub fn record(&self, name: &'static str, time: Range<Instant>) {
        let mut span = self.begin(name);
        (span.begun, span.ended) = (time.start, Some(time.end));
    }

    /// For another node.
    pub fn ids(&self) -> Ids {
        let (trace, span) = (self.trace.to_bytes(), self.span.to_bytes());
        std::array::from_fn(|at| if at < 16 { trace[at] } else { span[at - 16] })
    }
}

impl std::fmt::Debug for Parent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.trace, self.span)
    }
}

/// A part of a request's way.
#[derive(Debug)]
pub struct Span {
    /// For those within it.
    pub own: Parent,
    parent: SpanId,
    name: &'static str,
    /// When it began.
    pub begun: Instant,
    ended: Option<Instant>,
    attributes: Vec<KeyValue>,
    status: Status,
}

impl Span {
    /// Adds an attribute.
    pub fn set(&mut self, name: &'static str, value: impl Into<Value>) {
        self.attributes.push(KeyValue::new(name, value));
    }

    /// It has ended with an error, of which only the kind is told.
    pub fn fail(&mut self, error: &str) {
        self.status = Status::error(super::error_kind(error).to_owned());
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        #[expect(clippy::disallowed_methods, reason = "nothing replicated depends on a trace")]
        let (wall, now) = (SystemTime::now(), now());
        let Parent { tracer, trace, span } = &self.own;
        let is_root = self.parent == SpanId::INVALID;
        let data = SpanData {
            span_context: SpanContext::new(
                *trace,
                *span,
                TraceFlags::SAMPLED,
                false,
                Default::default(),
            ),
            parent_span_id: self.parent,
            parent_span_is_remote: false,
            span_kind: if is_root { SpanKind::Server } else { SpanKind::Internal },
            name: self.name.into(),
            start_time: wall - (now - self.begun),
            end_time: wall - (now - self.ended.unwrap_or(now)),
            attributes: std::mem::take(&mut self.attributes),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: std::mem::take(&mut self.status),
            instrumentation_scope: InstrumentationScope::builder("talus").build(),
        };
        if tracer.queue.try_send(data).is_err() {
            tracer.lost.increment();
        }
    }
}
