//! Writes metric families, and turns a function that does so into a collector.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Registry, Unit};
use std::fmt;

pub(super) const BYTES: Option<&Unit> = Some(&Unit::Bytes);
pub(super) const SECONDS: Option<&Unit> = Some(&Unit::Seconds);

/// Calls `collect` at every scrape.
pub(super) fn register(
    registry: &mut Registry,
    collect: impl Fn(&mut Encoder<'_>) -> fmt::Result + Send + Sync + 'static,
) {
    registry.register_collector(Box::new(CollectorFn(collect)));
}

struct CollectorFn<F>(F);

impl<F> fmt::Debug for CollectorFn<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CollectorFn")
    }
}

impl<F: Fn(&mut Encoder<'_>) -> fmt::Result + Send + Sync + 'static> Collector for CollectorFn<F> {
    fn encode(&self, to: DescriptorEncoder<'_>) -> fmt::Result {
        (self.0)(&mut Encoder(to))
    }
}

/// The name, help text and unit of a family.
type Descriptor<'a> = (&'a str, &'a str, Option<&'a Unit>);

/// Each method writes one family.
pub(super) struct Encoder<'a>(pub(super) DescriptorEncoder<'a>);

impl Encoder<'_> {
    pub(super) fn gauge(
        &mut self,
        (name, help, unit): Descriptor<'_>,
        value: impl EncodeGaugeValue,
    ) -> fmt::Result {
        self.0.encode_descriptor(name, help, unit, MetricType::Gauge)?.encode_gauge(&value)
    }

    pub(super) fn counter(
        &mut self,
        (name, help, unit): Descriptor<'_>,
        value: impl EncodeCounterValue,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, unit, MetricType::Counter)?;
        metric.encode_counter::<NoLabelSet, _, u64>(&value, None)
    }

    /// Writes a gauge for each set of labels.
    pub(super) fn gauges(
        &mut self,
        (name, help, unit): Descriptor<'_>,
        samples: impl IntoIterator<Item = (impl EncodeLabelSet, impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, unit, MetricType::Gauge)?;
        for (labels, value) in samples {
            family.encode_family(&labels)?.encode_gauge(&value)?;
        }
        Ok(())
    }

    /// Writes a counter for each set of labels.
    pub(super) fn counters(
        &mut self,
        (name, help, unit): Descriptor<'_>,
        samples: impl IntoIterator<Item = (impl EncodeLabelSet, impl EncodeCounterValue)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, unit, MetricType::Counter)?;
        for (labels, value) in samples {
            family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
        }
        Ok(())
    }
}
