//! Share groups as tools see them, which also delete them.

use super::{id_of, index_number};
use crate::kafka::errors::of_coordinator;
use crate::kafka::{Call, Kafka, Operations, WITHIN, offset_number, once};
use ottla_access::{Operation, Resource};
use ottla_coordinator::ShareRequest;
use ottla_coordinator::groups::GroupId;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, v1};
use std::collections::BTreeMap;
use tokio::time::Instant;

impl Kafka {
    pub(in crate::kafka) async fn describe_share_groups(
        &self,
        call: &Call,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let mut groups = Vec::new();
        for group_id in once(request.group_ids) {
            let described = self.describe_share_group(call, &group_id).await;
            let authorized_operations = Operations::Group.told(
                request.include_authorized_operations,
                &call.caller,
                Resource::group(&group_id),
            );
            let image = self.image();
            let group =
                DescribedShareGroup { group_id, authorized_operations, ..Default::default() };
            groups.push(match described {
                Ok(found) => DescribedShareGroup {
                    group_state: share_state(found.workers.len()).to_owned(),
                    group_epoch: 1,
                    assignment_epoch: 1,
                    assignor_name: "simple".to_owned(),
                    members: found.workers.iter().map(|one| member(&image, one)).collect(),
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

    async fn describe_share_group(
        &self,
        call: &Call,
        group: &str,
    ) -> Result<v1::DescribeShareGroupResponse, ApiError> {
        call.caller.may(Operation::Describe, Resource::group(group))?;
        self.shares.describe(group, Instant::now() + WITHIN).await
    }

    pub(in crate::kafka) async fn delete_share_group(&self, group: &str) -> ErrorCode {
        let (group, deadline) = (GroupId::from(group), Instant::now() + WITHIN);
        let deleted = self.ask_shares(&group, ShareRequest::Delete, deadline).await;
        deleted.err().map_or(ErrorCode::None, |error| of_coordinator(&error))
    }

    pub(in crate::kafka) async fn describe_share_offsets(
        &self,
        call: &Call,
        request: DescribeShareGroupOffsetsRequest,
    ) -> DescribeShareGroupOffsetsResponse {
        let mut groups = Vec::new();
        for ShareGroupOffsetsWanted { group_id, topics } in request.groups {
            let found = match self.describe_share_group(call, &group_id).await {
                Ok(found) => found,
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
            let is_wanted = |one: &&v1::SharePartition| {
                topics.as_ref().is_none_or(|topics| {
                    let index = index_number(one.partition);
                    let is_it = |topic: &ShareTopicWanted| {
                        topic.topic_name == one.topic
                            && (topic.partitions.is_empty() || topic.partitions.contains(&index))
                    };
                    topics.iter().any(is_it)
                })
            };
            let image = self.image();
            let mut told: BTreeMap<String, Vec<SharePartitionOffset>> = BTreeMap::new();
            for one in found.partitions.iter().filter(is_wanted) {
                told.entry(one.topic.clone()).or_default().push(SharePartitionOffset {
                    partition_index: index_number(one.partition),
                    start_offset: offset_number(one.start),
                    lag: offset_number(one.ready + one.leased + one.later + one.dead + one.unread),
                    ..SharePartitionOffset::default()
                });
            }
            let topic = |(topic_name, partitions): (String, _)| {
                let id = image.topic_by_name(&topic_name).map(|topic| id_of(topic.id));
                ShareTopicOffsets { topic_id: id.unwrap_or_default(), topic_name, partitions }
            };
            let topics = told.into_iter().map(topic).collect();
            groups.push(ShareGroupOffsets { group_id, topics, ..Default::default() });
        }
        DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups }
    }
}

/// As Kafka names the state of a share group with so many members.
pub(in crate::kafka) fn share_state(members: usize) -> &'static str {
    if members == 0 { "Empty" } else { "Stable" }
}

fn member(image: &Image, one: &v1::ShareWorker) -> DescribedShareMember {
    let topic = |name: &String| {
        let found = image.topic_by_name(name)?;
        Some(DescribedTopicPartitions {
            topic_id: id_of(found.id),
            topic_name: name.clone(),
            partitions: (0..found.partitions).map(index_number).collect(),
        })
    };
    DescribedShareMember {
        member_id: one.member_id.clone(),
        member_epoch: 1,
        client_id: one.client_id.clone(),
        client_host: format!("/{}", one.host),
        subscribed_topic_names: one.topics.clone(),
        assignment: DescribedAssignment {
            topic_partitions: one.topics.iter().filter_map(topic).collect(),
        },
        ..DescribedShareMember::default()
    }
}
