//! DescribeTopicPartitions: topics in the order of their names, in pages of partitions (KIP-966).

use super::cluster::{described_partition, unknown};
use super::errors::code;
use super::{Handler, Operations, int32, node_number, partition_index};
use ottla_access::Resource;
use ottla_broker::admin::{FindTopic, ListVisibleTopics, TopicRef};
use ottla_broker::{Catalog, Topic};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, OrNull};
use ottla_proto::{NodeId, PartitionId, is_internal_topic};
use std::collections::BTreeSet;
use std::ops::Range;

/// Most partitions in a response: the default of Kafka's `max.request.partition.size.limit`.
const MAX_PARTITIONS: i32 = 2_000;

impl Handler {
    pub(super) async fn describe_topic_partitions(
        &self,
        request: DescribeTopicPartitionsRequest,
    ) -> DescribeTopicPartitionsResponse {
        let mut names: BTreeSet<String> = request.topics.into_iter().map(|one| one.name).collect();
        let all = names.is_empty();
        let mut response = DescribeTopicPartitionsResponse::default();
        if let Some(cursor) = &request.cursor.0
            && (cursor.partition_index < 0 || !(all || names.contains(&cursor.topic_name)))
        {
            let invalid = |name| failed(name, ErrorCode::InvalidRequest);
            response.topics = names.into_iter().map(invalid).collect();
            return response;
        }
        if all && let Ok((_, visible)) = self.call(ListVisibleTopics).await {
            names = visible.iter().map(|topic| topic.name.clone()).collect();
        }
        let cursor = request.cursor.0.unwrap_or_default();
        let mut left = request.response_partition_limit.clamp(1, MAX_PARTITIONS).cast_unsigned();
        for name in names.split_off(&cursor.topic_name) {
            let find = FindTopic { topic: TopicRef::Name(name.clone()), create: false };
            let found = match self.call(find).await {
                // Deleted or hidden since it was listed.
                Ok(None) | Err(_) if all => continue,
                Ok(found) => found,
                Err(error) if code(&error) == unknown(&name) => None,
                Err(error) => {
                    response.topics.push(failed(name, code(&error)));
                    continue;
                }
            };
            let first = if name == cursor.topic_name { cursor.partition_index } else { 0 };
            let next_page = |partition_index| {
                OrNull(Some(PartitionCursor { topic_name: name.clone(), partition_index }))
            };
            if left == 0 {
                response.next_cursor = next_page(first);
                break;
            }
            let topic = match found {
                Some((catalog, topic)) => {
                    let first = partition_index(first).min(topic.partitions);
                    let end = first.saturating_add(left).min(topic.partitions);
                    left -= end - first;
                    if end < topic.partitions {
                        response.next_cursor = next_page(int32(end));
                    }
                    self.page(&catalog, &topic, first..end)
                }
                None => failed(name.clone(), unknown(&name)),
            };
            let authorized_operations =
                self.authorized_operations(Operations::Topic, true, Resource::topic(&name));
            response.topics.push(PagedTopic { authorized_operations, ..topic });
            if response.next_cursor.0.is_some() {
                break;
            }
        }
        response
    }

    fn page(&self, catalog: &Catalog, topic: &Topic, indexes: Range<u32>) -> PagedTopic {
        let reachable = self.reachable(catalog);
        let numbers = |ids: &[NodeId]| ids.iter().map(|id| node_number(*id)).collect();
        let partitions = indexes.filter_map(|index| {
            let partition = catalog.partition(PartitionId { topic: topic.id, index })?;
            let described = described_partition(catalog, &reachable, index, partition);
            Some(PagedPartition {
                // Unlike in Metadata, a missing leader is not an error.
                error_code: ErrorCode::None,
                index: described.index,
                leader_id: described.leader_id,
                leader_epoch: described.leader_epoch,
                replica_nodes: described.replica_nodes,
                isr_nodes: described.isr_nodes,
                eligible_leader_replicas: numbers(&partition.elr),
                last_known_elr: numbers(&partition.last_known_elr),
                offline_replicas: described.offline_replicas,
            })
        });
        PagedTopic {
            name: topic.name.clone(),
            topic_id: topic.id.0.into_bytes(),
            is_internal: is_internal_topic(&topic.name),
            partitions: partitions.collect(),
            ..PagedTopic::default()
        }
    }
}

fn failed(name: String, error_code: ErrorCode) -> PagedTopic {
    PagedTopic { error_code, name, ..PagedTopic::default() }
}
