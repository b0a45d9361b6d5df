//! What the autopilot on this node keeps in memory.

use crate::image::Image;
use crate::planner::{Scheduler, Usage, UsageReport};
use ottla_proto::v1::HealthCondition;
use ottla_proto::{BrokerEpoch, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Three times the longest interval between reports.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);

type Registration = (NodeId, BrokerEpoch);

pub(crate) struct AutopilotState {
    pub(crate) started: Instant,
    /// Held from planning until the moves have started, so that no space is promised twice and no
    /// cancellation is overtaken.
    pub(crate) scheduler: tokio::sync::Mutex<Scheduler>,
    pub(crate) conditions: Mutex<Vec<HealthCondition>>,
    reports: Mutex<BTreeMap<NodeId, ReceivedReport>>,
    /// The active brokers, and since when they have been the same.
    brokers: Mutex<(Vec<Registration>, Instant)>,
}

struct ReceivedReport {
    epoch: BrokerEpoch,
    at: Instant,
    report: Arc<UsageReport>,
}

impl AutopilotState {
    pub(crate) fn new() -> Self {
        let started = Instant::now();
        Self {
            started,
            scheduler: Default::default(),
            conditions: Mutex::default(),
            reports: Mutex::default(),
            brokers: Mutex::new((Vec::new(), started)),
        }
    }

    /// Called when this node stops being the controller.
    pub(crate) fn reset(&self) {
        self.conditions.lock().clear();
        self.reports.lock().clear();
        self.brokers.lock().0.clear();
    }

    pub(crate) fn store(&self, (node, epoch): Registration, report: Arc<UsageReport>) {
        self.reports.lock().insert(node, ReceivedReport { epoch, at: Instant::now(), report });
    }

    pub(crate) fn usage(&self, image: &Image) -> Usage {
        let mut reports = self.reports.lock();
        reports.retain(|node, it| {
            !it.report.is_partial
                && it.at.elapsed() < REPORT_LIFETIME
                && image.brokers.get(node).is_some_and(|broker| broker.epoch <= it.epoch)
        });
        reports.iter().map(|(node, it)| (*node, Arc::clone(&it.report))).collect()
    }

    pub(crate) fn is_settled(&self, image: &Image) -> bool {
        let active = Vec::from_iter(
            image.brokers.values().filter(|it| it.is_active()).map(|it| (it.node_id, it.epoch)),
        );
        let mut known = self.brokers.lock();
        if known.0 != active {
            *known = (active, Instant::now());
        }
        known.1.elapsed() >= Duration::from_millis(image.placement.cluster.balance_after_ms)
    }
}
