//! Finds coordinators, and lists, describes and deletes groups.

use super::errors::{HIDDEN_TOPICS, of_coordinator, of_group};
use super::shares::share_state;
use super::{Handler, Operations, epoch_number, group_name, int32, java_address, unique};
use bytes::Bytes;
use ottla_access::Resource;
use ottla_broker::group::{
    CoordinatorKey, DescribeGroup, FindCoordinator, GroupDescription, GroupSummary, ListGroups,
    classic,
};
use ottla_broker::share::ListShareGroups;
use ottla_kafka::messages::*;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ErrorCode};
use ottla_proto::v1::{self, GroupState};
use std::collections::BTreeMap;

/// The protocol type of consumers. Connect's workers have another.
pub(super) const CONSUMER: &str = "consumer";

/// The group types other than [`CONSUMER`].
const CLASSIC: &str = "classic";

const SHARE: &str = "share";

impl Handler {
    pub(super) async fn find_coordinator(
        &self,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let many = self.version >= 4;
        let keys = unique(if many { request.coordinator_keys } else { vec![request.key] });
        let mut coordinators = Vec::new();
        for key in keys {
            let found = self.coordinator(request.key_type, key.clone()).await;
            coordinators.push(match found {
                Ok((node_id, host, port)) => {
                    Coordinator { key, node_id, host, port, ..Coordinator::default() }
                }
                Err(error_code) => Coordinator { key, error_code, ..Coordinator::default() },
            });
        }
        if many {
            return FindCoordinatorResponse { coordinators, ..Default::default() };
        }
        let Coordinator { node_id, host, port, error_code, .. } = coordinators.remove(0);
        FindCoordinatorResponse { node_id, host, port, error_code, ..Default::default() }
    }

    async fn coordinator(
        &self,
        key_type: i8,
        key: String,
    ) -> Result<(i32, String, i32), ErrorCode> {
        let (node, _) = match key_type {
            0 => self
                .call(FindCoordinator(CoordinatorKey::Group(group_name(&key))))
                .await
                .map_err(|error| of_group(&error.into()))?,
            1 => self
                .call(FindCoordinator(CoordinatorKey::TransactionalId(key)))
                .await
                .map_err(|error| of_coordinator(&error))?,
            _ => return Err(ErrorCode::InvalidRequest),
        };
        self.endpoint(&node).ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    pub(super) async fn list_groups(&self, request: ListGroupsRequest) -> ListGroupsResponse {
        let ((groups, _), (shares, _)) = match tokio::try_join!(
            self.call(ListGroups),
            self.call(ListShareGroups { measure: false })
        ) {
            Ok(lists) => lists,
            Err(error) => {
                return ListGroupsResponse {
                    error_code: of_coordinator(&error),
                    ..Default::default()
                };
            }
        };
        let mut all = BTreeMap::new();
        for (id, summary) in groups {
            all.insert(
                id.to_string(),
                match summary {
                    // As in Kafka, a group that only has offsets is a classic one.
                    GroupSummary::Consumer { state, epoch, .. } => (
                        CONSUMER.to_owned(),
                        consumer_state(state),
                        if epoch > 0 { CONSUMER } else { CLASSIC },
                    ),
                    GroupSummary::Classic(group) => {
                        (group.protocol_type, classic_state(group.state), CLASSIC)
                    }
                },
            );
        }
        for one in shares {
            let Some(group) = one.group else { continue };
            // Setting a share option on a consumer group creates such a queue.
            let has_only_options = one.partitions.is_empty() && one.workers.is_empty();
            if !(has_only_options && all.contains_key(&group.group)) {
                all.insert(group.group, (SHARE.to_owned(), share_state(one.workers.len()), SHARE));
            }
        }
        let is_in = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(name))
        };
        all.retain(|_, (_, state, kind)| {
            is_in(&request.states_filter, state) && is_in(&request.types_filter, kind)
        });
        let listed =
            |(group_id, (protocol_type, state, kind)): (String, (_, &str, &str))| ListedGroup {
                group_id,
                protocol_type,
                group_state: state.to_owned(),
                group_type: kind.to_owned(),
            };
        let groups = all.into_iter().map(listed).collect();
        ListGroupsResponse { groups, ..ListGroupsResponse::default() }
    }

    pub(super) async fn describe_groups(
        &self,
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let mut groups = Vec::new();
        for group_id in unique(request.groups) {
            let described = match self
                .call(DescribeGroup(group_name(&group_id)))
                .await
                .map_err(|error| of_group(&error))
            {
                Ok(found) => DescribedGroup { group_id, ..as_classic(found) },
                Err(error_code @ ErrorCode::GroupIdNotFound) if self.version >= 6 => {
                    let error_message = Some(format!("group `{group_id}` does not exist"));
                    let group_state = "Dead".to_owned();
                    DescribedGroup {
                        error_code,
                        error_message,
                        group_id,
                        group_state,
                        ..Default::default()
                    }
                }
                // Before version 6 (KIP-1043), a group that does not exist is not an error.
                Err(ErrorCode::GroupIdNotFound) => DescribedGroup {
                    group_id,
                    group_state: "Dead".to_owned(),
                    ..Default::default()
                },
                Err(error_code) => DescribedGroup { group_id, error_code, ..Default::default() },
            };
            let authorized_operations = self.authorized_operations(
                Operations::Group,
                request.include_authorized_operations && described.error_code == ErrorCode::None,
                Resource::group(&described.group_id),
            );
            groups.push(DescribedGroup { authorized_operations, ..described });
        }
        DescribeGroupsResponse { throttle_time_ms: 0, groups }
    }

    pub(super) async fn describe_consumer_groups(
        &self,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let mut groups = Vec::new();
        for group_id in unique(request.group_ids) {
            let authorized_operations = self.authorized_operations(
                Operations::Group,
                request.include_authorized_operations,
                Resource::group(&group_id),
            );
            let found = self.call(DescribeGroup(group_id.clone())).await;
            let group = DescribedConsumerGroup { group_id, ..Default::default() };
            groups.push(match found {
                Ok(GroupDescription { hides_assignments: true, .. }) => DescribedConsumerGroup {
                    error_code: ErrorCode::TopicAuthorizationFailed,
                    error_message: Some(HIDDEN_TOPICS.to_owned()),
                    ..group
                },
                // A group that returned to the classic protocol keeps its epoch.
                Ok(GroupDescription { consumer: found, classic, .. })
                    if found.epoch > 0 && classic.members.is_empty() =>
                {
                    DescribedConsumerGroup {
                        group_state: consumer_state(found.state()).to_owned(),
                        authorized_operations,
                        group_epoch: epoch_number(found.epoch),
                        assignment_epoch: epoch_number(found.epoch),
                        assignor_name: found.assignor,
                        members: found.members.into_iter().map(consumer).collect(),
                        ..group
                    }
                }
                // Clients then describe it as a classic group.
                Ok(_) => DescribedConsumerGroup { error_code: ErrorCode::GroupIdNotFound, ..group },
                Err(error) => DescribedConsumerGroup { error_code: of_group(&error), ..group },
            });
        }
        ConsumerGroupDescribeResponse { throttle_time_ms: 0, groups }
    }

    pub(super) async fn delete_groups(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let mut results = Vec::new();
        for group_id in request.group_names {
            let delete =
                v1::DeleteGroupRequest { group: group_name(&group_id), fencing_token: None };
            let deleted = self.call(delete).await;
            let mut error_code = deleted.err().map_or(ErrorCode::None, |error| of_group(&error));
            if error_code == ErrorCode::GroupIdNotFound {
                let deleted = self
                    .call(v1::DeleteShareGroupRequest {
                        group: group_name(&group_id),
                        fencing_token: None,
                    })
                    .await;
                error_code = deleted.err().map_or(ErrorCode::None, |error| of_coordinator(&error));
            }
            results.push(DeletedGroup { group_id, error_code, error_message: None });
        }
        DeleteGroupsResponse { throttle_time_ms: 0, results }
    }
}

/// Describes a group of either protocol in the classic format.
fn as_classic(GroupDescription { consumer, classic, .. }: GroupDescription) -> DescribedGroup {
    if classic.members.is_empty() {
        let topic = |one: v1::TopicPartitions| AssignedTopic {
            name: one.topic,
            partitions: one.partitions.into_iter().map(int32).collect(),
        };
        let member = |one: v1::GroupMember| DescribedMember {
            member_id: one.member_id,
            group_instance_id: one.instance_id,
            client_id: one.client_id,
            client_host: java_address(&one.host),
            member_assignment: ConsumerAssignment {
                topics: existing(one.assigned).map(topic).collect(),
                ..Default::default()
            }
            .encode(),
            ..Default::default()
        };
        let state = match consumer.state() {
            GroupState::Reconciling => classic_state(classic::State::PreparingRebalance),
            state => consumer_state(state),
        };
        return DescribedGroup {
            group_state: state.to_owned(),
            protocol_type: CONSUMER.to_owned(),
            protocol_data: if consumer.members.is_empty() {
                String::new()
            } else {
                consumer.assignor
            },
            members: consumer.members.into_iter().map(member).collect(),
            ..Default::default()
        };
    }
    // The protocol and the metadata can still change during a rebalance.
    let is_stable = classic.state == classic::State::Stable;
    let member = |one: classic::DescribedMember| DescribedMember {
        member_id: one.member,
        group_instance_id: one.instance_id,
        client_id: one.client_id,
        client_host: java_address(&one.client_host),
        member_metadata: if is_stable { one.metadata } else { Bytes::new() },
        member_assignment: one.assignment,
    };
    DescribedGroup {
        group_state: classic_state(classic.state).to_owned(),
        protocol_type: classic.protocol_type,
        protocol_data: if is_stable { classic.protocol } else { String::new() },
        members: classic.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}

fn consumer(member: v1::GroupMember) -> DescribedConsumer {
    let topic = |one: v1::TopicPartitions| DescribedTopicPartitions {
        topic_id: one.topic_id[..].try_into().unwrap_or_default(),
        topic_name: one.topic,
        partitions: one.partitions.into_iter().map(int32).collect(),
    };
    let assignment =
        |topics| DescribedAssignment { topic_partitions: existing(topics).map(topic).collect() };
    let subscription = member.subscription.unwrap_or_default();
    DescribedConsumer {
        member_id: member.member_id,
        instance_id: member.instance_id,
        rack_id: member.rack,
        member_epoch: epoch_number(member.member_epoch),
        client_id: member.client_id,
        client_host: java_address(&member.host),
        subscribed_topic_names: subscription.topics,
        subscribed_topic_regex: Some(subscription.pattern.unwrap_or_default()),
        assignment: assignment(member.assigned),
        target_assignment: assignment(member.target),
        member_type: if member.classic { CLASSIC_MEMBER } else { CONSUMER_MEMBER },
    }
}

/// Omits deleted topics, which have no name.
fn existing(topics: Vec<v1::TopicPartitions>) -> impl Iterator<Item = v1::TopicPartitions> {
    topics.into_iter().filter(|one| !one.topic.is_empty())
}

fn consumer_state(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty | GroupState::Unspecified => "Empty",
        GroupState::Reconciling => "Reconciling",
        GroupState::Stable => "Stable",
    }
}

fn classic_state(state: classic::State) -> &'static str {
    match state {
        classic::State::Empty => "Empty",
        classic::State::PreparingRebalance => "PreparingRebalance",
        classic::State::CompletingRebalance => "CompletingRebalance",
        classic::State::Stable => "Stable",
    }
}
