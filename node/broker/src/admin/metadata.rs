//! The metadata that clients need to find leaders, once or as a stream.

use crate::auth::Permission;
use crate::connection::Reservation;
use crate::operation::{Call, Operation};
use crate::{Broker, RequestContext};
use ottla_access::Resource;
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::topic_metadata;
use ottla_proto::{ApiError, v1};
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::mpsc;

impl Operation for v1::GetMetadataRequest {
    type Response = (v1::GetMetadataResponse, Option<Reservation>);

    async fn execute(
        self,
        Call { broker, context, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let respond = || async {
            let header = broker.header();
            v1::GetMetadataResponse {
                header,
                metadata: Some(snapshot(broker, context, &self.topics).await),
            }
        };
        let first = respond().await;
        let Some(connection) = &context.connection else { return Ok((first, None)) };
        let bytes = first.encoded_len();
        if let Some(reservation) = connection.outgoing.try_reserve(bytes) {
            return Ok((first, Some(reservation)));
        }
        // A client that does not read its responses must not keep snapshots in memory.
        drop(first);
        let reservation = connection.outgoing.reserve(bytes).await;
        Ok((respond().await, Some(reservation)))
    }
}

/// An authorized watch that has not started.
pub struct MetadataWatch {
    broker: Arc<Broker>,
    context: RequestContext,
    topics: Vec<String>,
}

impl Operation for v1::WatchMetadataRequest {
    type Response = MetadataWatch;

    async fn execute(
        self,
        Call { broker, context, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        Ok(MetadataWatch {
            broker: Arc::clone(broker),
            context: context.clone(),
            topics: self.topics,
        })
    }
}

impl MetadataWatch {
    /// Sends the latest snapshot whenever it differs, until the receiver is dropped or the login ends.
    pub async fn run<E>(
        self,
        responses: &mpsc::Sender<Result<v1::WatchMetadataResponse, E>>,
    ) -> Result<(), ApiError> {
        let Self { broker, context, topics } = self;
        let (mut images, mut quorum) = (broker.metadata.images(), broker.metadata.quorum_changes());
        let (mut standing, mut last) = (broker.metadata.standing(), None);
        loop {
            let (header, metadata) =
                (broker.header(), Some(snapshot(&broker, &context, &topics).await));
            // Without a login every topic is hidden, which clients would mistake for a deletion.
            context.check_login()?;
            if last != metadata {
                last.clone_from(&metadata);
                if responses.send(Ok(v1::WatchMetadataResponse { header, metadata })).await.is_err()
                {
                    return Ok(());
                }
            }
            let changed = tokio::select! {
                changed = images.changed() => changed,
                changed = quorum.changed() => changed,
                changed = standing.changed() => changed,
                error = context.revoked(Permission::PerResource) => return Err(error),
            };
            if changed.is_err() {
                return Ok(());
            }
        }
    }
}

async fn snapshot(
    broker: &Broker,
    context: &RequestContext,
    topics: &[String],
) -> v1::ClusterMetadata {
    let _permit = match broker.snapshots.try_acquire() {
        Ok(permit) => Ok(permit),
        Err(_) => broker.snapshots.acquire().await,
    };
    let image = broker.metadata.image();
    let topics = image
        .topics
        .values()
        .filter(|topic| topics.is_empty() || topics.contains(&topic.name))
        .filter(|topic| context.can_describe(Resource::topic(&topic.name)))
        .map(|topic| describe(&image, topic))
        .collect();
    let nodes = image
        .brokers
        .values()
        .map(|node| v1::NodeMetadata {
            node_id: node.node_id.0,
            endpoint: context.endpoint(node),
            rack: node.rack.clone(),
            fenced: node.fenced,
            broker_epoch: node.epoch.0,
        })
        .collect();
    let controller_id = broker.metadata.quorum().leader.map(|id| id.0);
    v1::ClusterMetadata {
        nodes,
        topics,
        controller_id,
        is_stale: broker.standing.borrow().is_stale(),
    }
}

pub(super) fn describe(image: &Image, topic: &Topic) -> v1::TopicMetadata {
    v1::TopicMetadata {
        restore: image.restore_of(topic.id).map(Into::into),
        ..topic_metadata(topic, image.partitions_of(topic.id).map(|(id, one)| (id.index, &**one)))
    }
}
