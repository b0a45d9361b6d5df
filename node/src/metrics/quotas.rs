//! Metrics of the quotas of client ids.

use ottla_broker::quotas::Quotas;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Totals per quota, since there may be any number of client ids.
pub(super) struct Shown(pub(super) Arc<Quotas>);

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Quotas")
    }
}

impl Collector for Shown {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        let (figures, unit) = (self.0.figures(), Some(&Unit::Seconds));
        let help = "Time for which client ids were above a quota, and asked to wait";
        let mut family =
            to.encode_descriptor("quota_throttled", help, unit, MetricType::Counter)?;
        for (quota, figures) in &figures {
            let seconds = Duration::from_micros(figures.above).as_secs_f64();
            family
                .encode_family(&[("quota", quota.as_str())])?
                .encode_counter::<NoLabelSet, _, u64>(&seconds, None)?;
        }
        let help = "Requests of client ids that did not wait";
        let mut family = to.encode_descriptor("quota_refused", help, None, MetricType::Counter)?;
        for (quota, figures) in &figures {
            family
                .encode_family(&[("quota", quota.as_str())])?
                .encode_counter::<NoLabelSet, _, u64>(&figures.refused, None)?;
        }
        Ok(())
    }
}
