//! `MetadataService`: what clients need to find leaders, once or as a stream of changes.

use super::{Answers, Context};
use crate::access::Caller;
use crate::limits::{connection_of, held_until_encoded};
use ottla_access::{Operation, Resource};
use ottla_metadata::image::{Image, Partition, Topic};
use ottla_proto::v1::metadata_service_server::MetadataService;
use ottla_proto::{ApiError, v1};
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Metadata snapshots queued for a watcher. A slow one misses those in between, never the
/// latest.
const WATCH_QUEUE: usize = 1;

#[derive(Clone)]
pub(crate) struct MetadataWatch {
    context: Context,
    /// Bounds the snapshots that are made at the same time to half of the processors. One of
    /// thousands of partitions takes milliseconds, and a thousand requests for it would
    /// otherwise all run before the next step of a write.
    turns: Arc<Semaphore>,
}

impl MetadataWatch {
    pub(crate) fn new(context: Context) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self { context, turns: Arc::new(Semaphore::new((processors / 2).max(1))) }
    }

    async fn answer(&self, caller: &Caller, topics: &[String]) -> v1::GetMetadataResponse {
        let header = self.context.header();
        v1::GetMetadataResponse { header, metadata: Some(self.picture(caller, topics).await) }
    }

    async fn picture(&self, caller: &Caller, topics: &[String]) -> v1::ClusterMetadata {
        let _turn = match self.turns.try_acquire() {
            Ok(turn) => turn,
            Err(_) => self.turns.acquire().await.expect("never closed"),
        };
        let image = self.context.metadata.image();
        let topics = image
            .topics
            .values()
            .filter(|topic| topics.is_empty() || topics.contains(&topic.name))
            .filter(|topic| caller.sees(Resource::topic(&topic.name)))
            .map(|topic| describe(&image, topic))
            .collect();
        let nodes = image
            .brokers
            .values()
            .map(|broker| v1::NodeMetadata {
                node_id: broker.node_id.0,
                endpoint: Some(v1::Endpoint {
                    host: broker.host.clone(),
                    port: broker.port.into(),
                }),
                rack: broker.rack.clone(),
                fenced: broker.fenced,
                broker_epoch: broker.epoch.0,
            })
            .collect();
        let controller_id = self.context.metadata.quorum().leader.map(|id| id.0);
        v1::ClusterMetadata { nodes, topics, controller_id }
    }
}

/// Refuses topics that the caller may not see, instead of leaving them out: it would wait for
/// them. An empty name stands for none.
fn check_named(caller: &Caller, topics: &[String]) -> Result<(), ApiError> {
    let mut named = topics.iter().filter(|name| !name.is_empty());
    named.try_for_each(|name| caller.may(Operation::Describe, Resource::topic(name)))
}

/// A topic with all its partitions.
pub(crate) fn describe(image: &Image, topic: &Topic) -> v1::TopicMetadata {
    let partitions =
        image.partitions_of(topic.id).map(|(id, found)| partition(id.index, found)).collect();
    v1::TopicMetadata {
        name: topic.name.clone(),
        topic_id: topic.id.to_wire().into(),
        partitions,
        configs: topic.config.set_options().into_iter().collect(),
        max_message_bytes: topic.config.max_message_bytes,
    }
}

fn partition(index: u32, partition: &Partition) -> v1::PartitionMetadata {
    v1::PartitionMetadata {
        partition: index,
        leader_id: partition.leader.map(|id| id.0),
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        replicas: partition.replicas.iter().map(|id| id.0).collect(),
        isr: partition.isr.iter().map(|id| id.0).collect(),
        elr: partition.elr.iter().map(|id| id.0).collect(),
        last_known_elr: partition.last_known_elr.iter().map(|id| id.0).collect(),
        recovering: partition.recovering,
        adding_replicas: partition.adding().iter().map(|id| id.0).collect(),
        removing_replicas: partition.removing().iter().map(|id| id.0).collect(),
    }
}

#[tonic::async_trait]
impl MetadataService for MetadataWatch {
    async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<v1::GetMetadataResponse>, Status> {
        let (caller, topics) = (&self.context.caller(&request), &request.get_ref().topics);
        check_named(caller, topics)?;
        let first = self.answer(caller, topics).await;
        let Some(connection) = connection_of(&request) else { return Ok(Response::new(first)) };
        let bytes = first.encoded_len();
        if let Some(held) = connection.answers().try_hold(bytes) {
            return Ok(held_until_encoded(first, Some(held)));
        }
        // A client that does not read its responses gets no further ones.
        drop(first);
        let held = connection.answers().hold(bytes).await;
        Ok(held_until_encoded(self.answer(caller, topics).await, Some(held)))
    }

    type WatchMetadataStream = Answers<v1::WatchMetadataResponse>;

    async fn watch_metadata(
        &self,
        request: Request<v1::WatchMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        let caller = self.context.caller(&request);
        let topics = request.into_inner().topics;
        check_named(&caller, &topics)?;
        let (answers, receiver) = mpsc::channel(WATCH_QUEUE);
        let (service, stop) = (self.clone(), self.context.stop.clone());
        let mut images = self.context.metadata.images();
        let mut quorum = self.context.metadata.quorum_changes();
        tokio::spawn(async move {
            let mut last = None;
            loop {
                let header = service.context.header();
                let picture = service.picture(&caller, &topics).await;
                // Without a login every topic is hidden, which clients would take for a deletion.
                if let Err(error) = caller.check_login() {
                    return drop(answers.send(Err(error.into())).await);
                }
                if last.as_ref() != Some(&picture) {
                    last = Some(picture.clone());
                    let answer = v1::WatchMetadataResponse { header, metadata: Some(picture) };
                    if answers.send(Ok(answer)).await.is_err() {
                        return;
                    }
                }
                let changed = tokio::select! {
                    changed = images.changed() => changed,
                    changed = quorum.changed() => changed,
                    _ = caller.revoked(|| caller.check_login()) => Ok(()),
                    () = stop.cancelled() => return,
                    () = answers.closed() => return,
                };
                if changed.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}
