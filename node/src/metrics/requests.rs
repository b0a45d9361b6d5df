//! Metrics of client requests: count, duration and outcome.

use super::encoder::{BYTES, Encoder, SECONDS};
use super::histogram::{self, MICROS};
use ottla_broker::clients::Clients;
use ottla_broker::metrics::{RequestKind, RequestMetrics};
use prometheus_client::metrics::MetricType;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn encode(to: &mut Encoder<'_>, metrics: &RequestMetrics) -> fmt::Result {
    let RequestMetrics { took, fetched, fetched_bytes, fetched_records, .. } = metrics;
    let help = "Request latency, including replication but not a fetch's wait for records";
    let mut family = to.0.encode_descriptor("request", help, SECONDS, MetricType::Histogram)?;
    for kind in RequestKind::ALL {
        let label = [("kind", kind.name())];
        histogram::encode(family.encode_family(&label)?, &took[kind as usize], MICROS)?;
    }
    let help = "Bytes of records received from clients";
    to.counter(("produced", help, BYTES), metrics.produced_bytes.load(Relaxed))?;
    to.counter(("fetches", "Completed client fetches", None), fetched.load(Relaxed))?;
    let help = "Bytes of records returned to clients";
    to.counter(("fetched", help, BYTES), fetched_bytes.load(Relaxed))?;
    let help = "Records returned to clients";
    to.counter(("fetched_records", help, None), fetched_records.load(Relaxed))?;
    let help = "Requests that failed";
    let failed = metrics.failed.lock().clone().into_iter();
    let failed = failed.map(|((kind, reason), n)| ([("kind", kind.name()), ("reason", reason)], n));
    to.counters(("request_errors", help, None), failed)?;
    let violations = metrics.schema_violations.lock().clone();
    let violations = violations.iter().map(|(topic, count)| ([("topic", topic.as_str())], *count));
    to.counters(
        ("schema_violations", "Records that violated their topic's schema", None),
        violations,
    )?;
    let open = [
        ([("kind", RequestKind::Produce.name())], metrics.produce_streams.load(Relaxed)),
        ([("kind", RequestKind::Fetch.name())], metrics.consume_streams.load(Relaxed)),
    ];
    to.gauges(("client_streams", "Open client streams", None), open)
}

pub(super) fn encode_rejections(to: &mut Encoder<'_>, clients: &Clients) -> fmt::Result {
    let help = "Rejected requests that `ottla cluster clients` explains";
    let totals = clients.totals().into_iter().map(|(reason, count)| ([("reason", reason)], count));
    to.counters(("client_rejections", help, None), totals)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::encoder::register;
    use ottla_proto::ApiError;
    use ottla_proto::v1::ErrorReason;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn counts_what_ends_well_and_what_does_not_by_reason() {
        let requests = Arc::new(RequestMetrics::default());
        let refused = ApiError::new(ErrorReason::NotEnoughReplicas, "one of two");
        requests.produced(Duration::from_millis(3), &Ok(()));
        requests.produced::<()>(Duration::from_millis(3), &Err(refused.clone()));
        requests.fetched(100, 7);
        requests.failed(RequestKind::Fetch, &refused);
        requests.succeeded(RequestKind::Group, Duration::from_secs(1));
        let stream = requests.open_produce_stream();
        let mut registry = Registry::with_prefix("ottla");
        let shown = Arc::clone(&requests);
        register(&mut registry, move |to| super::encode(to, &shown));
        let text = || {
            let mut text = String::new();
            encode(&mut text, &registry).expect("encodes");
            text
        };
        let found = text();
        for line in [
            "ottla_request_seconds_count{kind=\"produce\"} 1",
            "ottla_request_seconds_bucket{le=\"0.002048\",kind=\"produce\"} 0",
            "ottla_request_seconds_bucket{le=\"0.004096\",kind=\"produce\"} 1",
            "ottla_request_seconds_sum{kind=\"group\"} 1.0",
            "ottla_request_seconds_count{kind=\"admin\"} 0",
            "ottla_fetches_total 1",
            "ottla_fetched_bytes_total 100",
            "ottla_fetched_records_total 7",
            "ottla_request_errors_total{kind=\"produce\",reason=\"NOT_ENOUGH_REPLICAS\"} 1",
            "ottla_request_errors_total{kind=\"fetch\",reason=\"NOT_ENOUGH_REPLICAS\"} 1",
            "ottla_client_streams{kind=\"produce\"} 1",
            "ottla_client_streams{kind=\"fetch\"} 0",
        ] {
            assert!(found.lines().any(|have| have == line), "{line} is not in\n{found}");
        }
        drop(stream);
        assert!(text().contains("ottla_client_streams{kind=\"produce\"} 0"));
    }
}
