//! Metrics of client requests: count, duration and outcome.

use super::histogram::{self, MICROS};
use ottla_broker::metrics::{RequestKind, RequestMetrics};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) struct Shown(pub(super) Arc<RequestMetrics>);

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Requests")
    }
}

impl Collector for Shown {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        let RequestMetrics { took, fetched, fetched_bytes, fetched_records, .. } = &*self.0;
        let help = "Time to answer: a write as its acks asks, a read once there is something";
        let mut family =
            to.encode_descriptor("request", help, Some(&Unit::Seconds), MetricType::Histogram)?;
        for kind in RequestKind::ALL {
            let labelled = &[("kind", kind.name())];
            let one = family.encode_family(labelled)?;
            histogram::encode(one, &took[kind as usize], MICROS)?;
        }
        let counters = [
            ("fetches", "Reads of clients that were answered", None, fetched),
            ("fetched", "Bytes of records given to clients", Some(Unit::Bytes), fetched_bytes),
            ("fetched_records", "Records given to clients", None, fetched_records),
        ];
        for (name, help, unit, value) in counters {
            to.encode_descriptor(name, help, unit.as_ref(), MetricType::Counter)?
                .encode_counter::<NoLabelSet, _, u64>(&value.load(Ordering::Relaxed), None)?;
        }
        let help = "Requests that were refused or could not be carried out";
        let mut family = to.encode_descriptor("request_errors", help, None, MetricType::Counter)?;
        for ((kind, reason), count) in &*self.0.failed.lock() {
            family
                .encode_family(&[("kind", kind.name()), ("reason", reason)])?
                .encode_counter::<NoLabelSet, _, u64>(count, None)?;
        }
        let help = "Open streams of clients";
        let mut family = to.encode_descriptor("client_streams", help, None, MetricType::Gauge)?;
        let open = [
            (RequestKind::Produce, &self.0.produce_streams),
            (RequestKind::Fetch, &self.0.consume_streams),
        ];
        for (kind, open) in open {
            family
                .encode_family(&[("kind", kind.name())])?
                .encode_gauge(&open.load(Ordering::Relaxed))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::ApiError;
    use ottla_proto::v1::ErrorReason;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;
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
        registry.register_collector(Box::new(Shown(Arc::clone(&requests))));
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
