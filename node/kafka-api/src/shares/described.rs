//! Describes share groups and their offsets.

use super::id_of;
use crate::errors::{HIDDEN_TOPICS, of_coordinator};
use crate::{Handler, Operations, int32, java_address, offset_number, unique};
use ottla_access::Resource;
use ottla_broker::Catalog;
use ottla_broker::share::DescribeShareGroup;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1;
use std::collections::BTreeMap;

impl Handler {
    pub(crate) async fn describe_share_groups(
        &self,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let mut groups = Vec::new();
        for group_id in unique(request.group_ids) {
            let described = self.call(DescribeShareGroup(group_id.clone())).await;
            let authorized_operations = self.authorized_operations(
                Operations::Group,
                request.include_authorized_operations,
                Resource::group(&group_id),
            );
            let catalog = self.broker.catalog();
            let group = DescribedShareGroup { group_id, ..Default::default() };
            groups.push(match described {
                Ok((_, true)) => DescribedShareGroup {
                    error_code: ErrorCode::TopicAuthorizationFailed,
                    error_message: Some(HIDDEN_TOPICS.to_owned()),
                    ..group
                },
                Ok((found, _)) => DescribedShareGroup {
                    group_state: share_state(found.workers.len()).to_owned(),
                    authorized_operations,
                    group_epoch: 1,
                    assignment_epoch: 1,
                    assignor_name: "simple".to_owned(),
                    members: found.workers.iter().map(|one| member(&catalog, one)).collect(),
                    ..group
                },
                Err(error) => DescribedShareGroup {
                    error_code: of_coordinator(&error),
                    error_message: Some(error.message),
                    ..group
                },
            });
        }
        ShareGroupDescribeResponse { throttle_time_ms: 0, groups }
    }

    pub(crate) async fn describe_share_offsets(
        &self,
        request: DescribeShareGroupOffsetsRequest,
    ) -> DescribeShareGroupOffsetsResponse {
        let mut groups = Vec::new();
        for ShareGroupOffsetsWanted { group_id, topics } in request.groups {
            let found = match self
                .call(v1::DescribeShareGroupRequest { group: group_id.clone() })
                .await
            {
                Ok(found) => found,
                Err(error) if error.reason == v1::ErrorReason::UnknownGroup => Default::default(),
                Err(error) => {
                    let error_code = of_coordinator(&error);
                    let error_message = Some(error.message);
                    groups.push(ShareGroupOffsets {
                        group_id,
                        error_code,
                        error_message,
                        ..Default::default()
                    });
                    continue;
                }
            };
            let is_requested = |one: &&v1::SharePartition| {
                topics.as_ref().is_none_or(|topics| {
                    let index = int32(one.partition);
                    let matches = |topic: &ShareTopicWanted| {
                        topic.topic_name == one.topic
                            && (topic.partitions.is_empty() || topic.partitions.contains(&index))
                    };
                    topics.iter().any(matches)
                })
            };
            let catalog = self.broker.catalog();
            let mut by_topic: BTreeMap<String, Vec<SharePartitionOffset>> = BTreeMap::new();
            for one in found.partitions.iter().filter(is_requested) {
                by_topic.entry(one.topic.clone()).or_default().push(SharePartitionOffset {
                    partition_index: int32(one.partition),
                    start_offset: offset_number(one.start),
                    lag: offset_number(one.ready + one.leased + one.later + one.dead + one.unread),
                    ..SharePartitionOffset::default()
                });
            }
            for topic in
                topics.iter().flatten().filter(|it| self.context.can_see_topic(&it.topic_name))
            {
                let partitions = by_topic.entry(topic.topic_name.clone()).or_default();
                let mut missing = unique(topic.partitions.clone());
                partitions.iter().for_each(|it| _ = missing.remove(&it.partition_index));
                partitions.extend(missing.into_iter().map(|partition_index| {
                    SharePartitionOffset {
                        partition_index,
                        start_offset: -1,
                        lag: -1,
                        ..Default::default()
                    }
                }));
            }
            let topic = |(topic_name, partitions): (String, _)| {
                let id = catalog.topic(&topic_name).map(|topic| id_of(topic.id));
                ShareTopicOffsets { topic_id: id.unwrap_or_default(), topic_name, partitions }
            };
            let hidden = topics.iter().flatten();
            let hidden = hidden.filter(|one| !self.context.can_see_topic(&one.topic_name));
            let topics = by_topic.into_iter().map(topic).chain(hidden.map(unauthorized)).collect();
            groups.push(ShareGroupOffsets { group_id, topics, ..Default::default() });
        }
        DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups }
    }
}

fn unauthorized(topic: &ShareTopicWanted) -> ShareTopicOffsets {
    let partition = |index: &i32| SharePartitionOffset {
        partition_index: *index,
        error_code: ErrorCode::TopicAuthorizationFailed,
        ..SharePartitionOffset::default()
    };
    ShareTopicOffsets {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..ShareTopicOffsets::default()
    }
}

/// Returns Kafka's name for the state of a share group.
pub(crate) fn share_state(members: usize) -> &'static str {
    if members == 0 { "Empty" } else { "Stable" }
}

fn member(catalog: &Catalog, one: &v1::ShareWorker) -> DescribedShareMember {
    let topic = |name: &String| {
        let found = catalog.topic(name)?;
        Some(DescribedTopicPartitions {
            topic_id: id_of(found.id),
            topic_name: name.clone(),
            partitions: (0..found.partitions).map(int32).collect(),
        })
    };
    DescribedShareMember {
        member_id: one.member_id.clone(),
        member_epoch: 1,
        client_id: one.client_id.clone(),
        client_host: java_address(&one.host),
        subscribed_topic_names: one.topics.clone(),
        assignment: DescribedAssignment {
            topic_partitions: one.topics.iter().filter_map(topic).collect(),
        },
        ..DescribedShareMember::default()
    }
}
