//! Export of spans to a collector.

use crate::Tracer;
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracerProvider,
};
use std::time::Duration;

/// Most spans that wait for the collector; further ones are dropped. Takes a few MiB, and
/// covers a collector that is away for some seconds at a hundred traces a second.
pub const MAX_QUEUED_SPANS: usize = 8192;

/// Longest wait for the collector to accept an export, and for the rest at the end.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a span waits for others to be exported with.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Why an exporter cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The endpoint is not an address.
    #[error("{endpoint:?} is not a valid OTLP collector URL, such as http://localhost:4317")]
    Endpoint {
        /// As configured.
        endpoint: String,
    },
    /// OpenTelemetry's exporter refuses the endpoint.
    #[error("spans cannot be sent to {endpoint}: {source}")]
    Build {
        /// As configured.
        endpoint: String,
        source: ExporterBuildError,
    },
}

/// Exports spans to a collector from a thread of its own. If the collector is away, spans are
/// lost and nothing else happens.
#[derive(Debug)]
pub struct Exporter(SdkTracerProvider);

impl Exporter {
    /// Exports the spans of this `instance` of `service` to the collector at `endpoint`,
    /// `http://HOST:PORT`. `sampled`, 0 to 1, is the share of traces that is sampled of those
    /// that begin here; for others the caller decides. Must be called within a tokio runtime,
    /// which must live as long as this.
    ///
    /// # Errors
    /// `endpoint` is not an address. The collector is not contacted.
    pub fn to(
        endpoint: &str,
        service: &'static str,
        instance: String,
        sampled: f64,
    ) -> Result<Self, ExportError> {
        let endpoint = endpoint.to_owned();
        if !endpoint.starts_with("http://") || endpoint.len() == "http://".len() {
            return Err(ExportError::Endpoint { endpoint });
        }
        let exporter = SpanExporter::builder()
            .with_tonic()
            .with_endpoint(&endpoint)
            .with_timeout(EXPORT_TIMEOUT)
            .build()
            .map_err(|source| ExportError::Build { endpoint, source })?;
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(MAX_QUEUED_SPANS)
            .with_scheduled_delay(EXPORT_INTERVAL)
            .build();
        let processor = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
        let resource = Resource::builder()
            .with_service_name(service)
            .with_attribute(KeyValue::new("service.instance.id", instance))
            .build();
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(sampled)));
        let provider = SdkTracerProvider::builder()
            .with_span_processor(processor)
            .with_sampler(sampler)
            .with_resource(resource)
            .build();
        Ok(Self(provider))
    }

    /// Begins the spans to export.
    #[must_use]
    pub fn tracer(&self) -> Tracer {
        Tracer(Some(self.0.tracer("ottla")))
    }

    /// Exports what is left, for ten seconds at most, and blocks the thread meanwhile.
    ///
    /// # Errors
    /// Why the collector did not take everything, for a log line.
    pub fn shutdown(self) -> Result<(), String> {
        // Only a flush returns what the collector did not take.
        let flushed = self.0.force_flush();
        let ended = self.0.shutdown_with_timeout(EXPORT_TIMEOUT);
        flushed.and(ended).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_address_is_told() {
        for bad in ["", "http://", "collector:4317", "https://collector:4317"] {
            let error = Exporter::to(bad, "ottla", "1".to_owned(), 1.0).expect_err(bad);
            assert!(error.to_string().contains(bad), "{error}");
        }
    }
}
