//! Traces of single writes (OpenTelemetry): spans in clients, leaders and followers, and their
//! export over OTLP/gRPC. They show where a slow write was slow.
//!
//! - **The sender of a request decides** whether it is traced, and sends a W3C `traceparent`
//!   with it. A node never begins a trace. So sampling is decided once, and a request without
//!   a `traceparent` costs next to nothing.
//! - **The `traceparent` is in the message**, not in gRPC's metadata: one stream carries the
//!   writes of many callers.
//! - **Followers get it with the records** (`Append.trace_parents`). A leader remembers the
//!   last 64 traced writes of a partition in its leadership; a follower that catches up later
//!   gets none.
//! - **Spans are explicit**, not those of the `tracing` crate. A write passes through tasks, a
//!   partition's actor and other nodes, so there is no call stack for a span to follow.
//! - **Records get no trace header**, since that would change what is stored. A program whose
//!   consumers should continue the trace adds a header itself.
//!
//! Not traced: fetches, groups, metadata. There is no TLS to the collector.
//!
//! Not its job: log lines (`tracing`), metrics (`/metrics`), and where in a message the
//! `traceparent` is (`proto`).

#[cfg(feature = "otlp")]
mod exporter;
mod traceparent;

#[cfg(feature = "otlp")]
pub use exporter::{ExportError, Exporter, MAX_QUEUED_SPANS};

use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanKind, Status, TraceContextExt as _, Tracer as _,
};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::trace::{SdkTracer, Span as SdkSpan};
use std::borrow::Cow;

/// The role of a process in a span, as in OpenTelemetry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// It sends records to a node.
    Producer,
    /// It answers a call.
    Server,
    /// It receives what another node passes on.
    Consumer,
}

/// Begins spans. Cheap to clone; the default begins none.
#[derive(Clone, Debug, Default)]
pub struct Tracer(Option<SdkTracer>);

impl Tracer {
    /// A span that begins a trace of its own, if the sampler selects it.
    #[must_use]
    pub fn root(&self, name: impl Into<Cow<'static, str>>, side: Side) -> Span {
        self.span(name, side, &Context::new())
    }

    /// A child span of one in another process. None if that one is not sampled, or
    /// `traceparent` is invalid: a malformed one never fails a request.
    #[must_use]
    pub fn below(&self, traceparent: &str, name: impl Into<Cow<'static, str>>, side: Side) -> Span {
        match traceparent::parse(traceparent) {
            Some(parent) if self.0.is_some() && parent.is_sampled() => {
                self.span(name, side, &Context::new().with_remote_span_context(parent))
            }
            _ => Span::default(),
        }
    }

    fn span(&self, name: impl Into<Cow<'static, str>>, side: Side, parent: &Context) -> Span {
        let Some(tracer) = &self.0 else { return Span::default() };
        let kind = match side {
            Side::Producer => SpanKind::Producer,
            Side::Server => SpanKind::Server,
            Side::Consumer => SpanKind::Consumer,
        };
        let builder = SpanBuilder::from_name(name).with_kind(kind);
        let span = tracer.build_with_context(builder, parent);
        Span(span.is_recording().then(|| Box::new(span)))
    }
}

/// A timed operation, which ends when this is dropped. The default is no span: it costs
/// nothing, and its methods do nothing.
#[derive(Debug, Default)]
pub struct Span(Option<Box<SdkSpan>>);

impl Span {
    /// The `traceparent` for other processes; empty without a span.
    #[must_use]
    pub fn traceparent(&self) -> String {
        self.0.as_ref().map(|span| traceparent::write(span.span_context())).unwrap_or_default()
    }

    /// Whether there is a span.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// Sets an attribute. Use the names of OpenTelemetry's semantic conventions where there is
    /// one.
    pub fn set(&mut self, name: &'static str, value: impl Into<Value>) {
        if let Some(span) = &mut self.0 {
            span.set_attribute(KeyValue::new(name, value));
        }
    }

    /// Marks the span as failed.
    pub fn fail(&mut self, why: &impl ToString) {
        if let Some(span) = &mut self.0 {
            span.set_status(Status::error(why.to_string()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::trace::{SpanId, TracerProvider as _};
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
    use std::sync::mpsc;

    /// The SDK's own in-memory exporter would enable its metrics and logs in the whole workspace.
    #[derive(Debug)]
    struct Exporter(mpsc::Sender<SpanData>);

    impl SpanExporter for Exporter {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            batch.into_iter().for_each(|span| drop(self.0.send(span)));
            Ok(())
        }
    }

    fn memory() -> (Tracer, mpsc::Receiver<SpanData>) {
        let (sender, spans) = mpsc::channel();
        let provider = SdkTracerProvider::builder().with_simple_exporter(Exporter(sender)).build();
        (Tracer(Some(provider.tracer("ottla"))), spans)
    }

    #[test]
    fn a_span_is_below_the_one_that_another_process_told_of() {
        let (tracer, spans) = memory();
        let root = tracer.root("send", Side::Producer);
        let mut below = tracer.below(&root.traceparent(), "produce", Side::Server);
        below.set("messaging.system", "ottla");
        drop((below, root));
        let spans = Vec::from_iter(spans.try_iter());
        let by_name = |name| spans.iter().find(|span| span.name == name).expect(name);
        let (root, below) = (by_name("send"), by_name("produce"));
        assert_eq!(below.parent_span_id, root.span_context.span_id());
        assert_eq!(below.span_context.trace_id(), root.span_context.trace_id());
        assert_eq!((&root.span_kind, root.parent_span_id), (&SpanKind::Producer, SpanId::INVALID));
    }

    #[test]
    fn nothing_is_traced_that_nobody_wants_traced() {
        let (tracer, spans) = memory();
        let of = |traceparent| tracer.below(traceparent, "produce", Side::Server);
        assert!(!of("").is_recorded());
        assert!(!of("nonsense").is_recorded());
        assert!(!of("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00").is_recorded());
        assert!(of("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01").is_recorded());
        assert_eq!(spans.try_iter().count(), 1);

        let off = Tracer::default();
        assert_eq!(off.root("send", Side::Producer).traceparent(), "");
        let sampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        assert!(!off.below(sampled, "produce", Side::Server).is_recorded());
    }
}
