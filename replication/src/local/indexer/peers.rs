//! What the key indexes of a partition's replicas exchange: copies, and their progress.

use super::Indexer;
use crate::local::Context;
use crate::local::state::wire;
use futures::future::join_all;
use ottla_commitlog::{KeyIndexCopy, KeyIndexPart};
use ottla_host::ChannelOptions;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use ottla_proto::internal::v1::{ReadKeyIndexRequest, ReadKeyIndexResponse};
use ottla_proto::{ApiError, BrokerEpoch, NodeId, Offset, service_client};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

const CHANNEL: ChannelOptions = ChannelOptions::new(Duration::from_secs(2))
    .keep_alive(Duration::from_secs(2), Duration::from_secs(5))
    .bulk();

const PART_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);

/// After this many consecutive failed requests, a follower may join the ISR with any index.
const MAX_UNANSWERED: u32 = 10;

/// Shared by the partitions of a data directory.
pub(super) struct Peers {
    channels: Mutex<BTreeMap<NodeId, (BrokerEpoch, Channel)>>,
    /// Limits the memory and the bandwidth of copies.
    parts: Semaphore,
}

impl Default for Peers {
    fn default() -> Self {
        Self { channels: Mutex::default(), parts: Semaphore::new(2) }
    }
}

pub(crate) async fn serve(
    context: &Context,
    request: ReadKeyIndexRequest,
) -> Result<ReadKeyIndexResponse, ApiError> {
    let partition =
        wire::partition_id(request.partition.as_ref()).and_then(|id| context.partition(id));
    let mut response = ReadKeyIndexResponse::default();
    let Some(indexer) = partition.as_ref().and_then(|it| Indexer::of(context, it)) else {
        return Ok(response);
    };
    response.indexed_to = indexer.covers(0).map(|it| it.offsets.end);
    response.is_failing = indexer.partition.index_error.lock().is_some();
    // Any other replica may have indexed records that the partition has lost since.
    let is_in_sync = context.image().partitions.get(&indexer.partition.id).is_some_and(|it| {
        it.leader_epoch.0 == request.leader_epoch && it.isr.contains(&context.node_id)
    });
    if let Some(until) = request.until.filter(|_| is_in_sync) {
        let part = indexer.on(&indexer.threads.indexing, move |_, log| {
            log.export_key_index(until, &request.cursor)
        });
        if let Some(KeyIndexPart { coverage, entries, cursor }) = part.await? {
            (response.coverage, response.entries, response.cursor) =
                (coverage.into(), entries.into(), cursor.into());
        }
    }
    Ok(response)
}

impl Indexer<'_> {
    async fn ask(
        &self,
        node: NodeId,
        until: Option<Offset>,
        cursor: Vec<u8>,
    ) -> Option<ReadKeyIndexResponse> {
        let (image, channels) = (self.context.image(), &self.threads.peers.channels);
        let broker = image.brokers.get(&node)?;
        let known = channels.lock().get(&node).filter(|(epoch, _)| *epoch == broker.epoch).cloned();
        let channel = match known {
            Some((_, channel)) => channel,
            None => CHANNEL.connect_lazy(&self.context.network, &broker.host, broker.port).ok()?,
        };
        channels.lock().insert(node, (broker.epoch, channel.clone()));
        let request = ReadKeyIndexRequest {
            cluster_id: self.context.cluster_id.clone(),
            partition: wire::key(self.partition.id),
            leader_epoch: image.partitions.get(&self.partition.id)?.leader_epoch.0,
            until,
            cursor: cursor.into(),
        };
        let mut client = service_client!(ReplicationServiceClient, channel);
        let limit = if until.is_some() { PART_TIMEOUT } else { PROGRESS_TIMEOUT };
        Some(
            Box::pin(timeout(limit, client.read_key_index(request))).await.ok()?.ok()?.into_inner(),
        )
    }

    /// Copies the index of the evicted records from any in-sync replica. Returns whether one had it.
    pub(super) async fn copy(&self) -> bool {
        let image = self.context.image();
        let partition = image
            .partitions
            .get(&self.partition.id)
            .filter(|_| image.feature_level >= FeatureLevel::KEYS_WITH_QUEUES);
        for node in partition.map(|it| it.isr.clone()).unwrap_or_default() {
            if node != self.context.node_id && self.copy_from(node).await.is_some() {
                tracing::info!(partition = %self.partition.id, %node, "copied a key index");
                return true;
            }
        }
        false
    }

    async fn copy_from(&self, node: NodeId) -> Option<()> {
        let (mut copy, mut cursor) =
            (KeyIndexCopy::new(self.log, super::uploaded(self.partition))?, Vec::new());
        loop {
            let _permit = self.threads.peers.parts.acquire().await;
            let found = self
                .ask(node, Some(copy.until), cursor)
                .await
                .filter(|it| !it.coverage.is_empty())?;
            let part = KeyIndexPart {
                coverage: found.coverage.into(),
                entries: found.entries.into(),
                cursor: found.cursor.into(),
            };
            let added = self.on(&self.threads.indexing, move |partition, _| {
                copy.add(&part, partition.log_start()).map(|()| (copy, part.cursor))
            });
            (copy, cursor) = added
                .await
                .inspect_err(|error| tracing::info!(%error, "cannot copy a key index"))
                .ok()?;
            if cursor.is_empty() {
                return Some(());
            }
        }
    }

    /// On the leader, lets followers join the ISR once their index has caught up. Redundancy matters
    /// more than the index, so it does not wait for one that fails, or while its own is being built.
    pub(super) async fn admit_followers(&self) {
        let (mut directives, mut unanswered, mut goal) =
            (self.partition.directives(), BTreeMap::new(), None);
        loop {
            let waiting = self.partition.unindexed_followers();
            if waiting.is_empty() {
                (unanswered, goal) = Default::default();
                if directives.changed().await.is_err() {
                    return;
                }
                continue;
            }
            // A follower is always slightly behind, so it must reach the end of the previous round.
            let own = self.covers(0).map_or(0, |it| it.offsets.end);
            let goal = goal.replace(own).unwrap_or(own);
            let responses =
                join_all(waiting.iter().map(|node| self.ask(*node, None, Vec::new()))).await;
            for (node, response) in waiting.into_iter().zip(responses) {
                let failures = unanswered.entry(node).or_insert(0);
                *failures = if response.is_some() { 0 } else { *failures + 1 };
                let is_ready =
                    response.is_some_and(|it| it.is_failing || it.indexed_to >= Some(goal));
                if is_ready || *failures >= MAX_UNANSWERED || self.partition.is_index_late() {
                    self.partition.admit_indexed(node);
                }
            }
            sleep(PROGRESS_INTERVAL).await;
        }
    }
}
