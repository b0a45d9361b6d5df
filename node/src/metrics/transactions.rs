//! Metrics of open transactions, for which readers of committed records wait.

use ottla_coordinator::transaction::TransactionCoordinator;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(super) struct Shown(pub(super) TransactionCoordinator);

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transactions")
    }
}

impl Collector for Shown {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        let open = self.0.open();
        let help = "Transactions that this node coordinates, and whose end not all partitions know";
        to.encode_descriptor("transactions_open", help, None, MetricType::Gauge)?
            .encode_gauge(&(open.count as u64))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = open.oldest_ms.map_or(now, Duration::from_millis);
        let help = "Age of the oldest of them; 0 if there is none";
        let (name, unit) = ("transaction_oldest_open", Some(&Unit::Seconds));
        to.encode_descriptor(name, help, unit, MetricType::Gauge)?
            .encode_gauge(&now.saturating_sub(since).as_secs_f64())
    }
}
