//! Reads the other copies of a partition for a repair. `None` means that a source did not respond.

use crate::local::Context;
use crate::local::state::wire;
use bytes::Bytes;
use ottla_host::ChannelOptions;
use ottla_proto::internal::v1::replication_service_client::ReplicationServiceClient;
use ottla_proto::internal::v1::{
    HashRecordsRequest, HashRecordsResponse, ReadReplicaRequest, ReadReplicaResponse,
};
use ottla_proto::{NodeId, Offset, PartitionId, service_client};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;

const FETCH_BYTES: u32 = 256 * 1024;

/// Enough for the largest batch on a slow link. Pings detect a dead peer earlier.
const FETCH_TIMEOUT: Duration = ottla_host::transfer_time(ottla_proto::MAX_BATCH_BYTES);

const CHANNEL: ChannelOptions = ChannelOptions::new(Duration::from_secs(2))
    .keep_alive(Duration::from_secs(2), Duration::from_secs(5))
    .bulk();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Replica(NodeId),
    Bucket,
}

pub(super) struct Copies<'a> {
    context: &'a Context,
    id: PartitionId,
    channels: BTreeMap<NodeId, Channel>,
    /// The size of the batches so far.
    pub(super) fetched: u64,
}

async fn bounded<T>(context: &Context, read: impl Future<Output = Option<T>>) -> Option<T> {
    context.stop.run_until_cancelled(Box::pin(timeout(FETCH_TIMEOUT, read))).await?.ok()?
}

impl<'a> Copies<'a> {
    pub(super) fn new(context: &'a Context, id: PartitionId) -> Self {
        Self { context, id, channels: BTreeMap::new(), fetched: 0 }
    }

    /// In-sync replicas first, then the other live ones, then the bucket.
    pub(super) fn sources(&self) -> Vec<Source> {
        let image = self.context.image();
        let Some(partition) = image.partitions.get(&self.id) else { return Vec::new() };
        let mut nodes = partition.replicas.clone();
        nodes.retain(|node| *node != self.context.node_id && image.is_active(*node));
        nodes.sort_by_key(|node| !partition.isr.contains(node));
        nodes.into_iter().map(Source::Replica).chain([Source::Bucket]).collect()
    }

    pub(super) async fn batches(
        &mut self,
        source: Source,
        offsets: Range<Offset>,
    ) -> Option<ReadReplicaResponse> {
        let response = match source {
            Source::Replica(node) => {
                bounded(self.context, self.read_replica(node, offsets.start, false)).await?
            }
            Source::Bucket => {
                let batches = bounded(self.context, self.read_bucket(offsets)).await?;
                ReadReplicaResponse { batches, ..Default::default() }
            }
        };
        self.fetched += response.batches.len() as u64;
        Some(response)
    }

    pub(super) async fn producers(
        &mut self,
        node: NodeId,
        offset: Offset,
    ) -> Option<(Offset, Bytes)> {
        let response = bounded(self.context, self.read_replica(node, offset, true)).await?;
        Some((response.producers_offset, response.producers))
    }

    pub(super) async fn hashes(
        &mut self,
        node: NodeId,
        offset: Offset,
        max_bytes: u32,
    ) -> Option<HashRecordsResponse> {
        let (cluster_id, partition) = (self.context.cluster_id.clone(), wire::key(self.id));
        let request = HashRecordsRequest { cluster_id, partition, offset, max_bytes };
        bounded(self.context, async {
            Some(self.client(node).await?.hash_records(request).await.ok()?.into_inner())
        })
        .await
    }

    async fn client(&mut self, node: NodeId) -> Option<ReplicationServiceClient<Channel>> {
        let channel = match self.channels.entry(node) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => {
                let broker = Arc::clone(self.context.image().brokers.get(&node)?);
                vacant.insert(
                    CHANNEL.connect(&self.context.network, &broker.host, broker.port).await.ok()?,
                )
            }
        };
        Some(service_client!(ReplicationServiceClient, channel.clone()))
    }

    async fn read_replica(
        &mut self,
        node: NodeId,
        offset: Offset,
        producers: bool,
    ) -> Option<ReadReplicaResponse> {
        let request = ReadReplicaRequest {
            cluster_id: self.context.cluster_id.clone(),
            partition: wire::key(self.id),
            offset,
            // Usually one batch is damaged. Requests grow with the damage.
            max_bytes: self.fetched.min(FETCH_BYTES.into()) as u32,
            producers,
        };
        let response = self.client(node).await?.read_replica(request).await;
        response
            .inspect_err(|error| tracing::debug!(%node, %error, "cannot read a replica"))
            .ok()
            .map(tonic::Response::into_inner)
    }

    async fn read_bucket(&self, offsets: Range<Offset>) -> Option<Bytes> {
        let (storage, remote) =
            (self.context.remote.as_ref()?, self.context.image().remote.log(self.id));
        if remote.manifest.is_none() || !(remote.start..remote.end).contains(&offsets.start) {
            return None;
        }
        let offsets = offsets.start..offsets.end.min(remote.end);
        let read = storage.read(self.id, &remote, offsets, FETCH_BYTES as usize).await;
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the bucket"))
            .ok()
            .map(|read| read.batches)
    }
}
