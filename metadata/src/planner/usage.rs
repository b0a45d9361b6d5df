//! What brokers report about their disks and replicas. The controller keeps it only in memory.

use crate::image::Image;
use crate::records::{DiskPressure, FeatureLevel};
use ottla_proto::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// From this utilization on, a disk gets replicas only if no other can take them.
pub(super) const CROWDED: f64 = 0.80;
pub(super) const UNCROWDED: f64 = 0.75;

/// The current reports.
pub type Usage = BTreeMap<NodeId, Arc<UsageReport>>;

/// Whether every broker's release sends and accepts reports.
pub(crate) fn has_usage_reports(image: &Image) -> bool {
    image.brokers.values().all(|it| it.levels.max >= FeatureLevel::AUTOPILOT)
}

pub(crate) fn awaits_report(image: &Image, usage: &Usage, node: NodeId) -> bool {
    image.is_active(node) && !usage.contains_key(&node) && has_usage_reports(image)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    /// The online data directories whose space is known, by number.
    pub disks: BTreeMap<usize, DiskUsage>,
    pub replicas: BTreeMap<PartitionId, ReplicaUsage>,
    /// Some logs are not open yet, so their sizes are missing.
    pub is_partial: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    pub log_bytes: u64,
    pub free_bytes: u64,
    /// The free space below which the disk rejects writes.
    pub reserved_bytes: u64,
    pub is_full: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaUsage {
    pub disk: usize,
    pub bytes: u64,
    /// A moving average of the bytes per second that clients write to and read from this replica.
    pub traffic: u64,
}

impl DiskUsage {
    /// The space that logs can use. Unlike the size of the disk, it excludes other programs' files.
    pub(super) fn capacity(&self) -> f64 {
        (self.log_bytes as f64 + self.free_bytes as f64 - self.reserved_bytes as f64).max(1.0)
    }

    /// The free space that copies leave for the writes of clients.
    #[must_use]
    pub fn headroom(&self) -> u64 {
        self.reserved_bytes.saturating_add(self.reserved_bytes.max(self.capacity() as u64 / 10))
    }
}

impl UsageReport {
    /// The part of the report that the metadata stores, because elections and new topics depend on it.
    pub(crate) fn pressure(&self, image: &Image, before: &DiskPressure) -> DiskPressure {
        let all = |test: &dyn Fn(&DiskUsage) -> bool| {
            !self.disks.is_empty() && self.disks.values().all(test)
        };
        let limit = if before.is_crowded { UNCROWDED } else { CROWDED };
        let is_crowded = (self.is_partial && before.is_crowded)
            || all(&|it| it.is_full || it.log_bytes as f64 >= limit * it.capacity());
        let is_full = all(&|it| it.is_full);
        let full = self.replicas.iter().filter(|(_, it)| {
            !is_full && self.disks.get(&it.disk).is_some_and(|disk| disk.is_full)
        });
        let paused = self.replicas.iter().filter(|(id, it)| {
            image.restore_of(id.topic).is_some()
                && self.disks.get(&it.disk).is_some_and(|disk| disk.free_bytes < disk.headroom())
        });
        DiskPressure {
            is_crowded,
            is_full,
            full_replicas: full.map(|(id, _)| *id).collect(),
            paused_restores: paused.map(|(id, _)| *id).collect(),
        }
    }
}
