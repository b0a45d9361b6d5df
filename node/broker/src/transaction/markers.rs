//! Delivers transaction markers to partitions.

use crate::Peers;
use crate::operation::{Call, Operation};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use ottla_commitlog::ActiveProducer;
use ottla_commitlog::format::{
    BatchHeader, EndTxnMarker, Premise, TxnOutcome, ValidBatch, decode_marker, encode_marker,
};
use ottla_coordinator::group::GroupCoordinator;
use ottla_coordinator::transaction::{
    Marker, MarkerWriter, Producer, decode_partitions, encode_partitions,
};
use ottla_metadata::Metadata;
use ottla_metadata::controller::{DeletionEvent, UpdateDeletedTopic};
use ottla_metadata::image::Image;
use ottla_metadata::records::DeletionState;
use ottla_proto::internal::v1 as internal;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, GROUPS_TOPIC, Leader, LeaderEpoch, NodeId, PartitionId, TopicId};
use ottla_replication::{Acks, LocalPartition, ProduceOptions, Replicas, leader_in};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A retry writes the marker again, so this must exceed a commit on slow disks or links.
const TIMEOUT: Duration = Duration::from_secs(30);

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// Backoff while the metadata has no space for a marker. The coordinator keeps the outcome meanwhile.
const FULL_BACKOFF: Duration = Duration::from_secs(5);

/// Writes markers to partitions, wherever their leaders are.
#[derive(Clone)]
pub(crate) struct Markers {
    pub(crate) node_id: NodeId,
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    pub(crate) groups: GroupCoordinator,
    pub(crate) peers: Arc<dyn Peers>,
}

impl MarkerWriter for Markers {
    fn write(
        &self,
        marker: Marker,
        partitions: BTreeSet<PartitionId>,
    ) -> BoxFuture<'_, BTreeSet<PartitionId>> {
        self.write_everywhere(marker, partitions).boxed()
    }
}

impl Operation for internal::WriteMarkerRequest {
    type Response = internal::WriteMarkerResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (marker, partitions) = Marker::decode(self)?;
        let left = call.broker.markers.write_here(marker, partitions).await;
        Ok(internal::WriteMarkerResponse { left: encode_partitions(&left) })
    }
}

impl Markers {
    async fn write_everywhere(
        &self,
        marker: Marker,
        mut partitions: BTreeSet<PartitionId>,
    ) -> BTreeSet<PartitionId> {
        let mut image = self.metadata.image();
        let is_known = |image: &Image, id: &PartitionId| image.partitions.contains_key(id);
        if !partitions.iter().all(|id| is_known(&image, id)) {
            // Either deleted, or this node's metadata is stale.
            let Ok(current) = self.metadata.current_image(self.controller_deadline()).await else {
                return partitions;
            };
            image = current;
        }
        let mut by_topic = BTreeMap::<TopicId, BTreeSet<PartitionId>>::new();
        for id in partitions.extract_if(.., |id| image.awaits_markers(*id)) {
            by_topic.entry(id.topic).or_default().insert(id);
        }
        partitions.retain(|id| is_known(&image, id));
        let mut left = self.write_at_leaders(&image, marker, partitions).await;
        for (topic, partitions) in by_topic {
            if !self.store(&image, topic, marker.encode(&partitions)).await {
                left.extend(partitions);
            }
        }
        left
    }

    /// Stores the marker for a deleted topic, whose transaction would otherwise stay open after a
    /// restore. Returns false if it needs a retry.
    async fn store(
        &self,
        image: &Image,
        id: TopicId,
        marker: internal::WriteMarkerRequest,
    ) -> bool {
        let deleted = &image.deleted[&id];
        if deleted.state != DeletionState::Restorable {
            // After a restore, the stored markers are written first.
            return deleted.state == DeletionState::Purged;
        }
        let event = DeletionEvent::TransactionEnded(marker.encode_to_vec().into());
        let request = UpdateDeletedTopic { id, offset: deleted.offset, event };
        match Box::pin(self.metadata.administer(request, self.controller_deadline())).await {
            Err(error) if error.reason == R::RecordTooLarge => {
                let topic = &deleted.topic.name;
                tracing::warn!(topic, %error, "a transaction waits for a deleted topic");
                sleep(FULL_BACKOFF).await;
                false
            }
            result => result.is_ok(),
        }
    }

    fn controller_deadline(&self) -> Instant {
        Instant::now() + CONTROLLER_TIMEOUT + self.metadata.slack()
    }

    /// Writes a marker that a mirror's rewind has removed from a log that this node leads.
    pub(crate) async fn write_again(&self, id: PartitionId, batch: Bytes) -> bool {
        let (Ok(header), Ok(end)) = (BatchHeader::parse(&batch), decode_marker(&batch)) else {
            return false;
        };
        let marker = Marker {
            producer: Producer { id: header.producer_id, epoch: header.producer_epoch },
            epoch: header.producer_epoch,
            commit: end.kind == TxnOutcome::Commit,
            coordinator_epoch: LeaderEpoch(end.coordinator_epoch.unsigned_abs()),
        };
        // A later coordinator can only have written to a log that has kept this marker.
        let error = self.write_to(marker, id).await.err();
        error.is_none_or(|error| error.reason == R::TransactionCoordinatorFenced)
    }

    /// Writes the stored markers of a restored partition, in order. Returns whether all are written.
    pub(crate) async fn write_stored(&self, image: &Image, id: PartitionId) -> bool {
        let stored =
            Vec::from_iter(image.deleted[&id.topic].markers.iter().chain(image.markers_of(id)));
        for bytes in stored {
            let request = internal::WriteMarkerRequest::decode(&bytes[..]);
            let Ok(Ok((marker, partitions))) = request.map(Marker::decode) else { continue };
            // Below feature level 7, all partitions of a topic share one list.
            let is_own = partitions.is_empty() || partitions.contains(&id);
            if is_own && !self.write_at_leaders(image, marker, [id].into()).await.is_empty() {
                return false;
            }
        }
        true
    }

    /// Returns the partitions that need a retry.
    async fn write_at_leaders(
        &self,
        image: &Image,
        marker: Marker,
        partitions: BTreeSet<PartitionId>,
    ) -> BTreeSet<PartitionId> {
        let mut left = BTreeSet::new();
        let mut by_leader: BTreeMap<NodeId, (Leader, BTreeSet<PartitionId>)> = BTreeMap::new();
        for id in partitions {
            match leader_in(image, id) {
                None => drop(left.insert(id)),
                Some(leader) => {
                    let entry =
                        by_leader.entry(leader.node_id).or_insert((leader, BTreeSet::new()));
                    entry.1.insert(id);
                }
            }
        }
        let written = by_leader.into_values().map(|(leader, partitions)| async move {
            if leader.node_id == self.node_id {
                return self.write_here(marker, partitions).await;
            }
            match self.write_at(image, &leader, marker, &partitions).await {
                Ok(left) => left,
                Err(error) => {
                    tracing::debug!(node = %leader.node_id, %error, "markers are sent again");
                    partitions
                }
            }
        });
        left.extend(join_all(written).await.into_iter().flatten());
        left
    }

    /// Stops waiting for a leader that has been replaced since `before`.
    async fn write_at(
        &self,
        before: &Image,
        leader: &Leader,
        marker: Marker,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<BTreeSet<PartitionId>, ApiError> {
        let mut images = self.metadata.images();
        let is_replaced = |now: &Arc<Image>| {
            partitions.iter().any(|id| {
                let epoch = |image: &Image| image.partitions.get(id).map(|it| it.leader_epoch);
                epoch(now) != epoch(before)
            })
        };
        tokio::select! {
            biased;
            response = self.peers.write_marker(leader, marker.encode(partitions), TIMEOUT) => {
                decode_partitions(response?.left)
            }
            _ = images.wait_for(is_replaced) => Ok(partitions.clone()),
        }
    }

    /// Writes a marker to partitions that this node leads. Returns those that need a retry.
    async fn write_here(
        &self,
        marker: Marker,
        partitions: BTreeSet<PartitionId>,
    ) -> BTreeSet<PartitionId> {
        let written = partitions.into_iter().map(|id| async move {
            // It would end the producer's earlier transaction, whose own marker is pending.
            if self.metadata.image().mirrors.check_markers_written(id.topic).is_err() {
                return Some(id);
            }
            let written = timeout(TIMEOUT, self.write_to(marker, id)).await;
            let late = || ApiError::new(R::RequestTimedOut, "writing the marker timed out");
            let error = written.unwrap_or_else(|_| Err(late())).err()?;
            tracing::debug!(partition = %id, %error, "a marker is not written yet");
            Some(id)
        });
        join_all(written).await.into_iter().flatten().collect()
    }

    pub(super) async fn write_to(&self, marker: Marker, id: PartitionId) -> Result<(), ApiError> {
        let image = self.metadata.image();
        let unknown =
            || ApiError::new(R::UnknownPartition, "the partition is unknown to this node");
        let topic = &image.topics.get(&id.topic).ok_or_else(unknown)?.name;
        if topic == GROUPS_TOPIC {
            return self.groups.end_transaction(id, marker).await;
        }
        let status = self.replicas.status(id);
        let leading = status.as_ref().and_then(LocalPartition::leading);
        let not_leader = || ApiError::new(R::NotLeader, "this node does not lead the partition");
        let leader_epoch = Some(leading.ok_or_else(not_leader)?.leader_epoch);
        let deadline = Instant::now() + TIMEOUT;
        let options = ProduceOptions { leader_epoch, ..ProduceOptions::new(Acks::All, deadline) };
        // Otherwise it would commit an earlier transaction, whose own marker was lost.
        let is_earlier =
            |it: &ActiveProducer| it.id == marker.producer.id && it.epoch < marker.epoch;
        let commit =
            marker.commit && !self.replicas.interrupted_transactions(id).iter().any(is_earlier);
        let batch = batch(Marker { commit, ..marker }, self.metadata.clock().now_ms())?;
        let written = match self.replicas.produce(topic, id.index, batch, options).await {
            Ok(ticket) => ticket.wait().await.map(drop),
            Err(error) => Err(error),
        };
        match written {
            // The marker is a duplicate, and the next transaction has started.
            Err(error) if error.reason == R::InvalidProducerEpoch => Ok(()),
            // An empty mirror has no transaction to end.
            Err(error) if error.reason == R::TopicReadOnly => Ok(()),
            written => written,
        }
    }
}

fn batch(marker: Marker, now_ms: i64) -> Result<ValidBatch, ApiError> {
    let Marker { producer: Producer { id, epoch }, commit, coordinator_epoch, .. } = marker;
    let kind = if commit { TxnOutcome::Commit } else { TxnOutcome::Abort };
    // Leader epochs fit in 31 bits.
    let coordinator_epoch = i32::try_from(coordinator_epoch.0).unwrap_or(i32::MAX);
    let content = EndTxnMarker { kind, coordinator_epoch };
    let batch = ValidBatch::marker(encode_marker(&content, id, epoch, now_ms));
    let batch = batch.map_err(|error| ApiError::new(R::Internal, error.to_string()))?;
    Ok(batch.only_if(Premise::Ends(marker.epoch)))
}
