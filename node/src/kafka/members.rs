//! Members of groups, of both protocols.

use super::errors::{classic, of_coordinator, refused};
use super::groups::CONSUMER;
use super::{Call, Kafka, WITHIN, epoch_number, once};
use bytes::Bytes;
use ottla_access::Operation;
use ottla_coordinator::Refusal;
use ottla_coordinator::classic::{self as members, Answer as Told, Member, Request as Ask};
use ottla_coordinator::groups::{Assignor, GroupOptions};
use ottla_kafka::messages::*;
use ottla_kafka::{ConsumerSubscription, ErrorCode, OrNull};
use ottla_proto::{MAX_CLIENT_ID_BYTES, RequestId, v1};
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for the other members of a group, as in Kafka.
const LONGEST_REBALANCE: Duration = Duration::from_secs(1_800);

/// Default session with `group.protocol=consumer`, as in Kafka. These clients hold no lease: they
/// keep reading while they wait 30 s for a frozen coordinator.
const SESSION_TIMEOUT_MS: u32 = 45_000;

/// From this version on a client joins a second time, with the id that it was given.
const KNOWS_REQUIRED_ID: i16 = 4;

/// From this version on a leader can be told that everything is assigned.
const KNOWS_SKIPPED_ASSIGNMENT: i16 = 9;

/// Before this version a null is no text.
const NULL_PROTOCOL: i16 = 7;

impl Kafka {
    pub(super) async fn join_group(
        &self,
        call: &Call,
        request: JoinGroupRequest,
    ) -> JoinGroupResponse {
        let ms = |ms: i32| u32::try_from(ms).unwrap_or(0);
        // The first version has no timeout for rebalances.
        let rebalance_timeout_ms = match request.rebalance_timeout_ms {
            -1 => request.session_timeout_ms,
            given => given,
        };
        let protocol = |one: JoinGroupProtocol| members::Protocol {
            name: one.name,
            // Its own memory: that of the request is much larger.
            metadata: Bytes::copy_from_slice(&one.metadata),
        };
        let join = members::Join {
            new_id: format!("{}-{}", start_of(&call.client_id), RequestId::random().0),
            member: request.member_id.clone(),
            knows_required_id: call.version >= KNOWS_REQUIRED_ID,
            knows_skipped_assignment: call.version >= KNOWS_SKIPPED_ASSIGNMENT,
            instance_id: request.group_instance_id,
            client_id: call.client_id.clone(),
            client_host: call.client_host.clone(),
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
            .ask_classic(
                (call, Operation::Read),
                &request.group_id,
                Ask::Join(join),
                LONGEST_REBALANCE,
            )
            .await;
        let refuse = |error_code, member_id| JoinGroupResponse {
            error_code,
            member_id,
            protocol_name: (call.version < NULL_PROTOCOL).then(String::new),
            ..JoinGroupResponse::default()
        };
        match joined {
            Ok(Told::Joined(joined)) => {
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
            Ok(_) => refuse(ErrorCode::UnknownServerError, request.member_id),
            Err(Refusal::Classic(members::ClassicError::MemberIdRequired(id))) => {
                refuse(ErrorCode::MemberIdRequired, id)
            }
            Err(error) => refuse(refused(&error), request.member_id),
        }
    }

    pub(super) async fn sync_group(
        &self,
        call: &Call,
        request: SyncGroupRequest,
    ) -> SyncGroupResponse {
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
            .ask_classic(
                (call, Operation::Read),
                &request.group_id,
                Ask::Sync(sync),
                LONGEST_REBALANCE,
            )
            .await
        {
            Ok(Told::Synced(synced)) => SyncGroupResponse {
                protocol_type: Some(synced.protocol_type),
                protocol_name: Some(synced.protocol),
                assignment: synced.assignment,
                ..SyncGroupResponse::default()
            },
            Ok(_) => SyncGroupResponse {
                error_code: ErrorCode::UnknownServerError,
                ..SyncGroupResponse::default()
            },
            Err(error) => {
                SyncGroupResponse { error_code: refused(&error), ..SyncGroupResponse::default() }
            }
        }
    }

    pub(super) async fn heartbeat(
        &self,
        call: &Call,
        request: HeartbeatRequest,
    ) -> HeartbeatResponse {
        let member = Member {
            id: request.member_id,
            instance_id: request.group_instance_id,
            generation: request.generation_id,
        };
        let told = self
            .ask_classic((call, Operation::Read), &request.group_id, Ask::Heartbeat(member), WITHIN)
            .await;
        let error_code = told.err().map_or(ErrorCode::None, |error| refused(&error));
        HeartbeatResponse { throttle_time_ms: 0, error_code }
    }

    /// A member that the coordinator assigns partitions to (KIP-848), as in gRPC's groups.
    pub(super) async fn member_heartbeat(
        &self,
        call: &Call,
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
        let beat = heartbeat(request, member_id.clone(), call.client_id.clone());
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch: epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        let deadline = Instant::now() + WITHIN;
        let configured = self.groups.coordinator.options().session_timeout_ms;
        let is_default = configured == GroupOptions::default().session_timeout_ms;
        let session_ms = is_default.then_some(SESSION_TIMEOUT_MS);
        let host = call.connection.session().host().to_string();
        match self.groups.member_heartbeat(&call.caller, host, beat, session_ms, deadline).await {
            Ok(told) => {
                let all = |owned: v1::OwnedPartitions| MemberAssignment {
                    topic_partitions: owned.topics.into_iter().map(partitions_of_topic).collect(),
                };
                ConsumerGroupHeartbeatResponse {
                    // A member that leaves gets its own number back.
                    member_epoch: if epoch < 0 { epoch } else { epoch_number(told.member_epoch) },
                    heartbeat_interval_ms: epoch_number(told.heartbeat_interval_ms),
                    assignment: OrNull(told.assignment.map(all)),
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

    pub(super) async fn leave_group(
        &self,
        call: &Call,
        request: LeaveGroupRequest,
    ) -> LeaveGroupResponse {
        let leaving = match call.version {
            ..=2 => vec![LeavingMember { member_id: request.member_id, ..Default::default() }],
            _ => request.members,
        };
        let leave = |one: &LeavingMember| members::Leave {
            member: one.member_id.clone(),
            instance_id: one.group_instance_id.clone(),
        };
        let ask = Ask::Leave(leaving.iter().map(leave).collect());
        let left =
            match self.ask_classic((call, Operation::Read), &request.group_id, ask, WITHIN).await {
                Ok(Told::Left(left)) => left,
                Ok(_) => Vec::new(),
                Err(error) => {
                    let error_code = refused(&error);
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
        let error_code = if call.version <= 2 { only } else { ErrorCode::None };
        LeaveGroupResponse { throttle_time_ms: 0, error_code, members }
    }
}

fn same_topics(before: &Bytes, after: &Bytes) -> bool {
    let topics = |metadata: &Bytes| {
        ConsumerSubscription::decode(metadata.clone()).ok().map(|decoded| once(decoded.topics))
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
    // A member that leaves has no subscription any more, and says so.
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
        sequence: 0,
    }
}

fn partitions_of_topic(topic: v1::TopicPartitions) -> TopicPartitions {
    TopicPartitions {
        topic_id: topic.topic_id[..].try_into().unwrap_or_default(),
        partitions: topic.partitions.iter().filter_map(|p| i32::try_from(*p).ok()).collect(),
    }
}

/// So much of a client's id as a member's id, which every answer repeats, is to begin with.
fn start_of(client_id: &str) -> &str {
    &client_id[..client_id.floor_char_boundary(MAX_CLIENT_ID_BYTES)]
}
