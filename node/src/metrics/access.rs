//! Requests that access control refuses.

use ottla_broker::auth::Authorizer;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use std::fmt;
use std::sync::Arc;

pub(super) struct Shown(pub(super) Arc<Authorizer>);

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shown")
    }
}

impl Collector for Shown {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Requests that were refused because no ACL allows them, or would have been";
        to.encode_descriptor("access_refused", help, None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&self.0.denied(), None)
    }
}
