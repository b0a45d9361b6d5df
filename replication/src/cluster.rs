//! What replication needs of the metadata. Production uses [`Metadata`], tests a double.

use futures::FutureExt;
use futures::future::BoxFuture;
use ottla_host::ClusterClock;
use ottla_metadata::controller::{IsrProposal, LogSummary, PartitionOutcome, UpdateDeletedTopic};
use ottla_metadata::image::Image;
use ottla_metadata::planner::UsageReport;
use ottla_metadata::{DiskState, Metadata, ScrubReport};
use ottla_proto::{ApiError, BrokerEpoch, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The cluster's metadata, as this node knows it.
pub trait Cluster: Send + Sync + 'static {
    /// The images in order. A reader may skip some but never sees an older one.
    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// An image with everything that was committed when this was called (a linearizable read).
    /// Fails if no majority of the quorum can be reached until `deadline`.
    fn current_image(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<Image>, ApiError>>;

    /// Sends an event about a deleted topic to the active controller.
    fn update_deleted_topic(
        &self,
        request: UpdateDeletedTopic,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Waits for this process's registration. It does not change while the process lives.
    fn registered(&self) -> BoxFuture<'_, BrokerEpoch>;

    /// Proposes ISRs to the active controller under this broker's registration. Must end
    /// within a few seconds. After an outer error, or for a missing outcome, the result is
    /// unknown.
    fn alter_partition(
        &self,
        changes: Vec<IsrProposal>,
    ) -> BoxFuture<'_, Result<Vec<PartitionOutcome>, ApiError>>;

    /// Reports to the active controller, under this broker's registration, that the disk under
    /// these replicas of this node failed. Must end within a few seconds.
    fn report_offline(&self, partitions: Vec<PartitionId>) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Describes this node's logs of leaderless partitions to the active controller. Must end
    /// within a few seconds.
    fn report_logs(
        &self,
        logs: Vec<(PartitionId, LogSummary)>,
    ) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Reports free space and the sizes of replicas to the active controller. Must end within a few seconds.
    fn report_usage(&self, _report: UsageReport) -> BoxFuture<'_, Result<(), ApiError>> {
        std::future::ready(Ok(())).boxed()
    }

    /// The time of day, checked against the other nodes' clocks.
    fn clock(&self) -> &ClusterClock;

    /// Reports how this node's worst disk responds.
    fn report_disks(&self, _state: DiskState) {}

    /// The time that calls to other nodes need in addition, for a slow network or a lack of CPU.
    fn slack(&self) -> Duration {
        Duration::ZERO
    }

    /// How long this node has waited in vain for other voters before it registered.
    fn waited_for_voters(&self) -> Duration {
        Duration::ZERO
    }

    /// Verifies and repairs this node's metadata files.
    fn scrub(&self) -> BoxFuture<'_, ScrubReport>;
}

impl Cluster for Metadata {
    fn images(&self) -> watch::Receiver<Arc<Image>> {
        Metadata::images(self)
    }

    fn current_image(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<Image>, ApiError>> {
        Metadata::current_image(self, deadline)
    }

    fn update_deleted_topic(
        &self,
        request: UpdateDeletedTopic,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        self.administer(request, deadline).map(|result| result.map(drop)).boxed()
    }

    fn registered(&self) -> BoxFuture<'_, BrokerEpoch> {
        let mut broker = self.broker();
        async move {
            let status = broker.wait_for(|status| status.epoch.is_some()).await;
            match status.ok().and_then(|status| status.epoch) {
                Some(epoch) => epoch,
                // The metadata was shut down: there will be no registration.
                None => std::future::pending().await,
            }
        }
        .boxed()
    }

    fn alter_partition(
        &self,
        changes: Vec<IsrProposal>,
    ) -> BoxFuture<'_, Result<Vec<PartitionOutcome>, ApiError>> {
        Metadata::alter_partition(self, changes)
    }

    fn report_offline(&self, partitions: Vec<PartitionId>) -> BoxFuture<'_, Result<(), ApiError>> {
        Metadata::report_offline(self, partitions)
    }

    fn report_logs(
        &self,
        logs: Vec<(PartitionId, LogSummary)>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Metadata::report_logs(self, logs)
    }

    fn report_usage(&self, report: UsageReport) -> BoxFuture<'_, Result<(), ApiError>> {
        Metadata::report_usage(self, report)
    }

    fn clock(&self) -> &ClusterClock {
        Metadata::clock(self)
    }

    fn report_disks(&self, state: DiskState) {
        Metadata::report_disks(self, state);
    }

    fn slack(&self) -> Duration {
        Metadata::slack(self)
    }

    fn waited_for_voters(&self) -> Duration {
        Metadata::waited_for_voters(self)
    }

    fn scrub(&self) -> BoxFuture<'_, ScrubReport> {
        Metadata::scrub(self)
    }
}
