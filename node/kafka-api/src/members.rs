//! Group membership, in the classic and the consumer protocol.

use super::errors::{classic, of_coordinator, of_group};
use super::groups::CONSUMER;
use super::{Handler, epoch_number, unique};
use bytes::Bytes;
use ottla_broker::group::classic::{self as members, Member};
use ottla_broker::group::{
    Assignor, ClassicHeartbeat, ConsumerHeartbeat, CoordinatorError, JoinGroup, LeaveGroup,
    SyncGroup,
};
use ottla_kafka::messages::*;
use ottla_kafka::{ConsumerSubscription, ErrorCode, OrNull};
use ottla_proto::{MAX_CLIENT_ID_BYTES, RequestId, v1};
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for the other members of a group, as in Kafka.
const MAX_REBALANCE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Default session with `group.protocol=consumer`, as in Kafka. These clients hold no lease: they
/// keep reading while they wait 30 s for a frozen coordinator.
pub(super) const SESSION_TIMEOUT_MS: u32 = 45_000;

/// From this version, a new member must rejoin with the id that it was assigned.
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;

/// From this version, the leader can skip the assignment.
const SKIP_ASSIGNMENT_VERSION: i16 = 9;

/// From this version, the protocol name is nullable.
const NULLABLE_PROTOCOL_VERSION: i16 = 7;

impl Handler {
    pub(super) async fn join_group(&self, request: JoinGroupRequest) -> JoinGroupResponse {
        let ms = |ms: i32| u32::try_from(ms).unwrap_or(0);
        // Version 0 has no rebalance timeout.
        let rebalance_timeout_ms = match request.rebalance_timeout_ms {
            -1 => request.session_timeout_ms,
            given => given,
        };
        let protocol = |one: JoinGroupProtocol| members::Protocol {
            name: one.name,
            // Copied, so that it does not retain the much larger request buffer.
            metadata: Bytes::copy_from_slice(&one.metadata),
        };
        let join = members::Join {
            new_id: format!(
                "{}-{}",
                short_client_id(self.context.client_id()),
                RequestId::random().0
            ),
            member: request.member_id.clone(),
            knows_required_id: self.version >= MEMBER_ID_REQUIRED_VERSION,
            knows_skipped_assignment: self.version >= SKIP_ASSIGNMENT_VERSION,
            instance_id: request.group_instance_id,
            client_id: self.context.client_id().to_owned(),
            client_host: self.context.host(),
            session_timeout_ms: ms(request.session_timeout_ms),
            rebalance_timeout_ms: ms(rebalance_timeout_ms),
            same_subscription: if request.protocol_type == CONSUMER {
                same_topics
            } else {
                |_, _| true
            },
            protocol_type: request.protocol_type,
            protocols: request.protocols.into_iter().map(protocol).collect(),
        };
        let joined = self
            .call_until(JoinGroup(request.group_id, join), Instant::now() + MAX_REBALANCE_TIMEOUT)
            .await;
        let reject = |error_code, member_id| JoinGroupResponse {
            error_code,
            member_id,
            protocol_name: (self.version < NULLABLE_PROTOCOL_VERSION).then(String::new),
            ..JoinGroupResponse::default()
        };
        match joined {
            Ok(joined) => {
                let member = |one: members::JoinedMember| JoinedMember {
                    member_id: one.member,
                    group_instance_id: one.instance_id,
                    metadata: one.metadata,
                };
                JoinGroupResponse {
                    generation_id: joined.generation,
                    protocol_type: Some(joined.protocol_type),
                    protocol_name: Some(joined.protocol),
                    leader: joined.leader,
                    skip_assignment: joined.skip_assignment,
                    member_id: joined.member,
                    members: joined.members.into_iter().map(member).collect(),
                    ..JoinGroupResponse::default()
                }
            }
            Err(CoordinatorError::Classic(members::ClassicError::MemberIdRequired(id))) => {
                reject(ErrorCode::MemberIdRequired, id)
            }
            Err(error) => reject(of_group(&error), request.member_id),
        }
    }

    pub(super) async fn sync_group(&self, request: SyncGroupRequest) -> SyncGroupResponse {
        let assignment =
            |one: SyncGroupAssignment| (one.member_id, Bytes::copy_from_slice(&one.assignment));
        let sync = members::Sync {
            member: Member {
                id: request.member_id,
                instance_id: request.group_instance_id,
                generation: request.generation_id,
            },
            protocol: (request.protocol_type, request.protocol_name),
            assignments: request.assignments.into_iter().map(assignment).collect(),
        };
        match self
            .call_until(SyncGroup(request.group_id, sync), Instant::now() + MAX_REBALANCE_TIMEOUT)
            .await
        {
            Ok(synced) => SyncGroupResponse {
                protocol_type: Some(synced.protocol_type),
                protocol_name: Some(synced.protocol),
                assignment: synced.assignment,
                ..SyncGroupResponse::default()
            },
            Err(error) => {
                SyncGroupResponse { error_code: of_group(&error), ..SyncGroupResponse::default() }
            }
        }
    }

    pub(super) async fn heartbeat(&self, request: HeartbeatRequest) -> HeartbeatResponse {
        let member = Member {
            id: request.member_id,
            instance_id: request.group_instance_id,
            generation: request.generation_id,
        };
        let result = self.call(ClassicHeartbeat(request.group_id, member)).await;
        let error_code = result.err().map_or(ErrorCode::None, |error| of_group(&error));
        HeartbeatResponse { throttle_time_ms: 0, error_code }
    }

    /// Handles a member whose partitions the coordinator assigns (KIP-848), as in gRPC groups.
    pub(super) async fn member_heartbeat(
        &self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let assignor = request.server_assignor.as_deref();
        if assignor.is_some_and(|name| Assignor::from_name(name).is_none()) {
            let error_message =
                Some(format!("expected {}", Assignor::ALL.map(Assignor::name).join(" or ")));
            let error_code = ErrorCode::UnsupportedAssignor;
            return ConsumerGroupHeartbeatResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        }
        let epoch = request.member_epoch;
        let member_id = match &*request.member_id {
            "" => RequestId::random().0.to_string(),
            known => known.to_owned(),
        };
        let beat = heartbeat(
            request,
            member_id.clone(),
            short_client_id(self.context.client_id()).to_owned(),
        );
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch: epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        match self
            .call(ConsumerHeartbeat { request: beat, default_session_ms: Some(SESSION_TIMEOUT_MS) })
            .await
        {
            Ok(result) => {
                let all = |owned: v1::OwnedPartitions| MemberAssignment {
                    topic_partitions: owned.topics.into_iter().map(partitions_of_topic).collect(),
                };
                ConsumerGroupHeartbeatResponse {
                    // A leaving member gets its own epoch back.
                    member_epoch: if epoch < 0 { epoch } else { epoch_number(result.member_epoch) },
                    heartbeat_interval_ms: epoch_number(result.heartbeat_interval_ms),
                    assignment: OrNull(result.assignment.map(all)),
                    ..response
                }
            }
            Err(error) => {
                let error_code = of_coordinator(&error);
                let error_message = Some(error.message);
                ConsumerGroupHeartbeatResponse { error_code, error_message, ..response }
            }
        }
    }

    pub(super) async fn leave_group(&self, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let leaving = match self.version {
            ..=2 => vec![LeavingMember { member_id: request.member_id, ..Default::default() }],
            _ => request.members,
        };
        let leave = |one: &LeavingMember| members::Leave {
            member: one.member_id.clone(),
            instance_id: one.group_instance_id.clone(),
        };
        let leave = LeaveGroup(request.group_id, leaving.iter().map(leave).collect());
        let left = match self.call(leave).await {
            Ok(left) => left,
            Err(error) => {
                let error_code = of_group(&error);
                return LeaveGroupResponse { error_code, ..LeaveGroupResponse::default() };
            }
        };
        let code =
            |left: Result<(), _>| left.err().map_or(ErrorCode::None, |error| classic(&error));
        let members: Vec<_> = leaving
            .into_iter()
            .zip(left)
            .map(|(one, left)| LeftMember {
                member_id: one.member_id,
                group_instance_id: one.group_instance_id,
                error_code: code(left),
            })
            .collect();
        let only = members.first().map_or(ErrorCode::None, |one| one.error_code);
        let error_code = if self.version <= 2 { only } else { ErrorCode::None };
        LeaveGroupResponse { throttle_time_ms: 0, error_code, members }
    }
}

fn same_topics(before: &Bytes, after: &Bytes) -> bool {
    let topics = |metadata: &Bytes| {
        ConsumerSubscription::decode(metadata.clone()).ok().map(|decoded| unique(decoded.topics))
    };
    topics(before) == topics(after)
}

fn heartbeat(
    request: ConsumerGroupHeartbeatRequest,
    member_id: String,
    client_id: String,
) -> v1::HeartbeatRequest {
    use v1::heartbeat_request::Departure;
    let (names, pattern) = (request.subscribed_topic_names, request.subscribed_topic_regex);
    // A leaving member sends an empty subscription.
    let is_changed = request.member_epoch >= 0 && (names.is_some() || pattern.is_some());
    let subscription = v1::Subscription { topics: names.unwrap_or_default(), pattern };
    let owned = |topics: Vec<TopicPartitions>| v1::OwnedPartitions {
        topics: topics
            .into_iter()
            .map(|topic| v1::TopicPartitions {
                topic_id: topic.topic_id.to_vec().into(),
                topic: String::new(),
                partitions: topic
                    .partitions
                    .iter()
                    .filter_map(|p| u32::try_from(*p).ok())
                    .collect(),
            })
            .collect(),
    };
    v1::HeartbeatRequest {
        group: request.group_id,
        member_id,
        member_epoch: u32::try_from(request.member_epoch).unwrap_or(0),
        instance_id: request.instance_id,
        rack: request.rack_id.filter(|rack| !rack.is_empty()),
        client_id,
        rebalance_timeout_ms: u32::try_from(request.rebalance_timeout_ms).unwrap_or(0),
        subscription: is_changed.then_some(subscription),
        assignor: request.server_assignor,
        owned: request.topic_partitions.map(owned),
        departure: match request.member_epoch {
            -1 => Some(Departure::Leave(true)),
            -2 => Some(Departure::Pause(true)),
            _ => None,
        },
        session_timeout_ms: 0,
        sequence: 0,
        fencing_token: None,
    }
}

fn partitions_of_topic(topic: v1::TopicPartitions) -> TopicPartitions {
    TopicPartitions {
        topic_id: topic.topic_id[..].try_into().unwrap_or_default(),
        partitions: topic.partitions.iter().filter_map(|p| i32::try_from(*p).ok()).collect(),
    }
}

/// Truncates a client id that records or responses repeat.
fn short_client_id(client_id: &str) -> &str {
    &client_id[..client_id.floor_char_boundary(MAX_CLIENT_ID_BYTES)]
}
