//! Groups: their coordinators, and what tools are shown of them.

use super::described::{consumer_state, is_consumer_group};
use super::errors::{code, refused};
use super::shares::share_state;
use super::{Call, Kafka, Operations, WITHIN, endpoint, once};
use bytes::Bytes;
use ottla_access::{Operation, Resource};
use ottla_coordinator::classic::{self as members, Answer as Told, Request as Ask};
use ottla_coordinator::groups::{self, Group, GroupError, GroupId, GroupState, MemberId};
use ottla_coordinator::{Answer, Refusal, Request};
use ottla_kafka::messages::*;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ErrorCode};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The protocol type of consumers. Connect's workers have another.
pub(super) const CONSUMER: &str = "consumer";

/// The other type of groups, beside [`CONSUMER`].
const CLASSIC: &str = "classic";

/// Share groups, with their own protocol.
const SHARE: &str = "share";

impl Kafka {
    pub(super) async fn find_coordinator(
        &self,
        call: &Call,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let many = call.version >= 4;
        let keys = once(if many { request.coordinator_keys } else { vec![request.key] });
        let mut coordinators = Vec::new();
        for key in keys {
            let found = match request.key_type {
                0 => self.coordinator(call, &key).await,
                1 => match self.place_of_transactions(call, &key).await {
                    Ok(id) => self.leader(id),
                    Err(error_code) => Err(error_code),
                },
                _ => Err(ErrorCode::InvalidRequest),
            };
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

    async fn coordinator(&self, call: &Call, group: &str) -> Result<(i32, String, i32), ErrorCode> {
        let allowed = call.caller.may(Operation::Describe, Resource::group(group));
        allowed.map_err(|error| code(&error))?;
        let placed = self.groups.place(group, Instant::now() + WITHIN).await;
        let id = placed.map_err(|error| match code(&error) {
            ErrorCode::InvalidRequest => ErrorCode::InvalidGroupId,
            _ => ErrorCode::CoordinatorNotAvailable,
        })?;
        self.leader(id)
    }

    fn leader(&self, id: PartitionId) -> Result<(i32, String, i32), ErrorCode> {
        let image = self.image();
        let leader = image.partitions.get(&id).and_then(|partition| partition.leader);
        let broker = leader.and_then(|leader| image.brokers.get(&leader));
        broker.and_then(|broker| endpoint(broker)).ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Asks the coordinator, if the caller may do this with the group.
    pub(super) async fn ask(
        &self,
        (call, operation): (&Call, Operation),
        group: &str,
        request: Request,
        within: Duration,
    ) -> Result<Answer, Refusal> {
        call.caller.may(operation, Resource::group(group))?;
        let deadline = Instant::now() + within;
        self.groups.place(group, deadline).await?;
        timeout_at(deadline, self.groups.coordinator.ask(group, request)).await.unwrap_or_else(
            |_| {
                let message = "the group's coordinator did not answer in time";
                Err(ApiError::new(R::RequestTimedOut, message).into())
            },
        )
    }

    pub(super) async fn ask_classic(
        &self,
        right: (&Call, Operation),
        group: &str,
        ask: Ask,
        within: Duration,
    ) -> Result<Told, Refusal> {
        match self.ask(right, group, Request::Classic(group.into(), ask), within).await? {
            Answer::Classic(told) => Ok(told),
            other => unreachable!("a classic group answers {other:?}"),
        }
    }

    pub(super) async fn list_groups(
        &self,
        call: &Call,
        request: ListGroupsRequest,
    ) -> ListGroupsResponse {
        let mut all = BTreeMap::new();
        let (groups, classic) = tokio::join!(
            self.groups.coordinator.ask_all(|| Request::List),
            self.groups.coordinator.ask_all(|| Request::ListClassic),
        );
        // A group with offsets and classic members is in both lists.
        for answer in groups.into_iter().chain(classic) {
            match answer {
                Answer::Groups(groups) => all.extend(groups.iter().map(|(id, group)| {
                    let kind = if is_consumer_group(group) { CONSUMER } else { CLASSIC };
                    (id.clone(), (CONSUMER.to_owned(), consumer_state(group), kind))
                })),
                Answer::ClassicGroups(groups) => {
                    all.extend(groups.into_iter().map(|(id, group)| {
                        (id, (group.protocol_type, classic_state(group.state), CLASSIC))
                    }))
                }
                _ => {}
            }
        }
        all.extend(self.shares.shares.coordinator.list().await.into_iter().filter_map(|one| {
            let group = one.group?;
            let state = share_state(one.workers.len());
            Some((GroupId::from(group.group), (SHARE.to_owned(), state, SHARE)))
        }));
        let is_in = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(name))
        };
        all.retain(|_, (_, state, kind)| {
            is_in(&request.states_filter, state) && is_in(&request.types_filter, kind)
        });
        let listed = |(id, (protocol_type, state, kind)): (GroupId, (_, &str, &str))| ListedGroup {
            group_id: id.to_string(),
            protocol_type,
            group_state: state.to_owned(),
            group_type: kind.to_owned(),
        };
        all.retain(|id, _| call.caller.sees(Resource::group(id)));
        let groups = all.into_iter().map(listed).collect();
        ListGroupsResponse { groups, ..ListGroupsResponse::default() }
    }

    pub(super) async fn describe_groups(
        &self,
        call: &Call,
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let mut groups = Vec::new();
        for group_id in once(request.groups) {
            let described = self.describe_group(call, &group_id).await;
            let described = described.unwrap_or_else(|error| DescribedGroup {
                error_code: refused(&error),
                group_id,
                ..DescribedGroup::default()
            });
            let authorized_operations = Operations::Group.told(
                request.include_authorized_operations,
                &call.caller,
                Resource::group(&described.group_id),
            );
            groups.push(DescribedGroup { authorized_operations, ..described });
        }
        DescribeGroupsResponse { throttle_time_ms: 0, groups }
    }

    async fn describe_group(&self, call: &Call, name: &str) -> Result<DescribedGroup, Refusal> {
        let right = (call, Operation::Describe);
        let described = DescribedGroup { group_id: name.to_owned(), ..DescribedGroup::default() };
        if let Told::Described(found) = self.ask_classic(right, name, Ask::Describe, WITHIN).await?
            && !found.members.is_empty()
        {
            // Before that it may all be different in the end.
            let is_stable = found.state == members::State::Stable;
            let told = |bytes: Bytes| if is_stable { bytes } else { Bytes::new() };
            let member = |one: members::DescribedMember| DescribedMember {
                member_id: one.member,
                group_instance_id: one.instance_id,
                client_id: one.client_id,
                // As Java writes an address; tools cut the first letter off.
                client_host: format!("/{}", one.client_host),
                member_metadata: told(one.metadata),
                member_assignment: one.assignment,
            };
            return Ok(DescribedGroup {
                group_state: classic_state(found.state).to_owned(),
                protocol_type: found.protocol_type,
                protocol_data: if is_stable { found.protocol } else { String::new() },
                members: found.members.into_iter().map(member).collect(),
                ..described
            });
        }
        let found = match self.ask(right, name, Request::Get(name.into()), WITHIN).await {
            Ok(Answer::Group(found)) => found,
            Ok(other) => unreachable!("a group is asked for, and answers {other:?}"),
            // As Kafka has it: a group that does not exist is dead, which is no error.
            Err(Refusal::Group(GroupError::UnknownGroup)) => {
                return Ok(DescribedGroup { group_state: "Dead".to_owned(), ..described });
            }
            Err(error) => return Err(error),
        };
        let image = self.image();
        let member = |(id, member): (&MemberId, &groups::Member)| DescribedMember {
            member_id: id.to_string(),
            group_instance_id: member.fact.instance_id.clone(),
            client_id: member.fact.client_id.clone(),
            client_host: format!("/{}", member.fact.host),
            member_assignment: assignment(&image, &member.current.assigned).encode(),
            ..DescribedMember::default()
        };
        Ok(DescribedGroup {
            group_state: state(&found).to_owned(),
            protocol_type: CONSUMER.to_owned(),
            protocol_data: found.fact.assignor.name().to_owned(),
            members: found.members.iter().map(member).collect(),
            ..described
        })
    }

    pub(super) async fn delete_groups(
        &self,
        call: &Call,
        request: DeleteGroupsRequest,
    ) -> DeleteGroupsResponse {
        let mut results = Vec::new();
        for group_id in request.group_names {
            let (right, delete) =
                ((call, Operation::Delete), Request::Delete(group_id.as_str().into()));
            let deleted = self.ask(right, &group_id, delete, WITHIN).await;
            let mut error_code = deleted.err().map_or(ErrorCode::None, |error| refused(&error));
            if error_code == ErrorCode::GroupIdNotFound {
                // The caller may delete a group of this name.
                error_code = self.delete_share_group(&group_id).await;
            }
            results.push(DeletedGroup { group_id, error_code });
        }
        DeleteGroupsResponse { throttle_time_ms: 0, results }
    }
}

fn state(group: &Group) -> &'static str {
    match group.state() {
        GroupState::Empty => "Empty",
        GroupState::Reconciling => "PreparingRebalance",
        GroupState::Stable => "Stable",
    }
}

fn classic_state(state: members::State) -> &'static str {
    match state {
        members::State::Empty => "Empty",
        members::State::PreparingRebalance => "PreparingRebalance",
        members::State::CompletingRebalance => "CompletingRebalance",
        members::State::Stable => "Stable",
    }
}

/// What a member reads, as Kafka's own consumers tell each other.
fn assignment(image: &Image, partitions: &BTreeSet<PartitionId>) -> ConsumerAssignment {
    let topics = by_topic(image, partitions);
    let topic = |(name, partitions)| AssignedTopic { name, partitions };
    let topics = topics.into_iter().map(topic).collect();
    ConsumerAssignment { topics, ..ConsumerAssignment::default() }
}

/// Partitions under the names of their topics, in the order of the topics' ids.
pub(super) fn by_topic<'a>(
    image: &Image,
    partitions: impl IntoIterator<Item = &'a PartitionId>,
) -> Vec<(String, Vec<i32>)> {
    let mut topics: Vec<(String, Vec<i32>)> = Vec::new();
    for id in partitions {
        let Some(topic) = image.topics.get(&id.topic) else { continue };
        let index = i32::try_from(id.index).unwrap_or(i32::MAX);
        match topics.last_mut().filter(|(name, _)| *name == topic.name) {
            Some((_, partitions)) => partitions.push(index),
            None => topics.push((topic.name.clone(), vec![index])),
        }
    }
    topics
}
