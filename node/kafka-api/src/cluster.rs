//! Metadata and DescribeCluster.

use super::errors::code;
use super::{Handler, Operations, concurrently, epoch_number, int32, node_number, unique};
use ottla_access::Resource;
use ottla_broker::admin::{FindTopic, ListVisibleTopics, TopicRef, check_topic_name};
use ottla_broker::{Catalog, Partition, Topic};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::{NodeId, TopicId, is_internal_topic};

impl Handler {
    pub(super) async fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let all = match &request.topics {
            None => true,
            Some(topics) => self.version == 0 && topics.is_empty(),
        };
        let creates = request.allow_auto_topic_creation;
        let mut topics = Vec::new();
        if all && let Ok((catalog, visible)) = self.call(ListVisibleTopics).await {
            let reachable = self.reachable(&catalog);
            topics.extend(visible.iter().map(|topic| described(&catalog, &reachable, topic)));
        }
        let (of_topics, of_cluster) = (
            request.include_topic_authorized_operations,
            request.include_cluster_authorized_operations,
        );
        let requested = request.topics.into_iter().flatten();
        let requested = unique(requested.map(|topic| (topic.name, topic.topic_id)).collect());
        let find = |(name, topic_id)| self.topic(MetadataTopicName { name, topic_id }, creates);
        topics.extend(concurrently(Vec::from_iter(requested), find).await);
        for topic in
            topics.iter_mut().filter(|it| it.error_code != ErrorCode::TopicAuthorizationFailed)
        {
            let resource = Resource::topic(topic.name.as_deref().unwrap_or_default());
            topic.authorized_operations =
                self.authorized_operations(Operations::Topic, of_topics, resource);
        }
        let catalog = self.broker.catalog();
        // librdkafka forgets every broker that is not listed, and never recovers from an empty list.
        let is_any_up = catalog.nodes().any(|it| !it.fenced && self.endpoint(it).is_some());
        let brokers = catalog.nodes().filter(|broker| !broker.fenced || !is_any_up);
        let brokers = brokers.filter_map(|broker| {
            let (node_id, host, port) = self.endpoint(broker)?;
            Some(MetadataBroker { node_id, host, port, rack: broker.rack.clone() })
        });
        MetadataResponse {
            brokers: brokers.collect(),
            cluster_id: Some(self.broker.cluster_id().to_owned()),
            controller_id: self.controller(&catalog),
            topics,
            cluster_authorized_operations: self.authorized_operations(
                Operations::Cluster,
                of_cluster,
                Resource::CLUSTER,
            ),
            ..MetadataResponse::default()
        }
    }

    /// Picks the controller to advertise. Any node with a Kafka listener will do, because all
    /// forward admin requests.
    fn controller(&self, catalog: &Catalog) -> i32 {
        let mut candidates = self.broker.controller_id().into_iter().chain([self.broker.node_id()]);
        let reachable = self.reachable(catalog);
        candidates.find(|id| reachable.contains(id)).map_or(-1, node_number)
    }

    /// The nodes that have the client's listener.
    pub(super) fn reachable(&self, catalog: &Catalog) -> Vec<NodeId> {
        catalog.nodes().filter(|it| self.endpoint(it).is_some()).map(|it| it.node_id).collect()
    }

    async fn topic(
        &self,
        MetadataTopicName { topic_id, name }: MetadataTopicName,
        create: bool,
    ) -> MetadataTopic {
        // Java's consumer sends an empty name with an id.
        let name = name.filter(|name| !name.is_empty() || topic_id == [0; 16]);
        let by_id = || TopicId::from_wire(&topic_id).map(TopicRef::Id);
        let found = match name.clone().map(TopicRef::Name).or_else(by_id) {
            Some(topic) => self.call(FindTopic { topic, create }).await,
            None => Ok(None),
        };
        let error_code = match found {
            Ok(Some((catalog, topic))) => {
                return described(&catalog, &self.reachable(&catalog), &topic);
            }
            Ok(None) => name.as_deref().map_or(ErrorCode::UnknownTopicId, unknown),
            Err(error) => code(&error),
        };
        MetadataTopic { error_code, name, topic_id, ..MetadataTopic::default() }
    }

    pub(super) async fn describe_cluster(
        &self,
        request: DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        let [brokers, controllers] = [1, 2];
        let error_code = match request.endpoint_type {
            kind if kind == brokers => ErrorCode::None,
            kind if kind == controllers => ErrorCode::MismatchedEndpointType,
            _ => ErrorCode::UnsupportedEndpointType,
        };
        if error_code != ErrorCode::None {
            return DescribeClusterResponse { error_code, ..DescribeClusterResponse::default() };
        }
        let catalog = self.broker.catalog();
        let brokers = catalog.nodes().filter(|it| !it.fenced || request.include_fenced_brokers);
        let brokers = brokers.filter_map(|broker| {
            let (broker_id, host, port) = self.endpoint(broker)?;
            let (rack, is_fenced) = (broker.rack.clone(), broker.fenced);
            Some(ClusterBroker { broker_id, host, port, rack, is_fenced })
        });
        DescribeClusterResponse {
            cluster_id: self.broker.cluster_id().to_owned(),
            controller_id: self.controller(&catalog),
            brokers: brokers.collect(),
            cluster_authorized_operations: self.authorized_operations(
                Operations::Cluster,
                request.include_cluster_authorized_operations,
                Resource::CLUSTER,
            ),
            ..DescribeClusterResponse::default()
        }
    }
}

/// The error for a missing topic. Clients retry if the name is valid.
pub(super) fn unknown(topic: &str) -> ErrorCode {
    match check_topic_name(topic) {
        Err(_) if !is_internal_topic(topic) => ErrorCode::InvalidTopic,
        _ => ErrorCode::UnknownTopicOrPartition,
    }
}

fn described(catalog: &Catalog, reachable: &[NodeId], topic: &Topic) -> MetadataTopic {
    let partitions = catalog.partitions_of(topic.id);
    let partitions = partitions
        .map(|(id, partition)| described_partition(catalog, reachable, id.index, partition));
    MetadataTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id.0.into_bytes(),
        is_internal: is_internal_topic(&topic.name),
        partitions: partitions.collect(),
        ..MetadataTopic::default()
    }
}

pub(super) fn described_partition(
    catalog: &Catalog,
    reachable: &[NodeId],
    index: u32,
    partition: &Partition,
) -> MetadataPartition {
    // A leader without the client's listener is reported as unavailable.
    let leader = partition.leader.filter(|id| reachable.contains(id));
    let numbers = |ids: &[NodeId]| ids.iter().map(|id| node_number(*id)).collect();
    let offline = partition.replicas.iter().copied();
    let offline = offline.filter(|id| catalog.node(*id).is_none_or(|broker| broker.fenced));
    MetadataPartition {
        error_code: if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
        index: int32(index),
        leader_id: leader.map_or(-1, node_number),
        leader_epoch: epoch_number(partition.leader_epoch.0),
        replica_nodes: numbers(&partition.replicas),
        isr_nodes: numbers(&partition.isr),
        offline_replicas: offline.map(node_number).collect(),
    }
}
