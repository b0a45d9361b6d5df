//! Members of share groups: what they take, and what they say of it (KIP-932).
//!
//! A member has a session with every node that leads partitions of its topics, on the connection on
//! which it asks for them. The session remembers which deliveries the member has, since it names
//! only their offsets. When the connection ends, the jobs that are left go to others.

mod described;
mod fetch;
mod session;

pub(super) use described::share_state;

use super::errors::{code, of_coordinator};
use super::{Call, Kafka, WITHIN, epoch_number, node_number};
use ottla_access::{Operation, Resource};
use ottla_coordinator::groups::{GroupId, MemberId};
use ottla_coordinator::shares::Member;
use ottla_coordinator::{ShareAnswer, ShareRequest};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, OrNull};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId, TopicId};
use session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How often a member is heard: a few times before it counts as silent.
const HEARTBEAT_INTERVAL_MS: i32 = 5_000;

/// Sessions of one connection: a client has one for each of its members.
const MAX_SESSIONS: usize = 100;

/// What is known of the members on a connection.
#[derive(Default)]
pub(super) struct Sessions {
    open: BTreeMap<(GroupId, MemberId), Session>,
    members: BTreeMap<(GroupId, MemberId), Subscribed>,
}

/// A member that sends its heartbeats here.
#[derive(Default)]
struct Subscribed {
    topics: BTreeSet<String>,
    epoch: i32,
    told: BTreeSet<PartitionId>,
}

pub(super) type SharedSessions = Arc<Mutex<Sessions>>;

impl Kafka {
    async fn ask_shares(
        &self,
        group: &GroupId,
        request: ShareRequest,
        deadline: Instant,
    ) -> Result<ShareAnswer, ApiError> {
        self.shares.shares.ask(group, request, deadline).await
    }

    pub(super) async fn share_heartbeat(
        &self,
        call: &Call,
        request: ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        let told = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
            ..ShareGroupHeartbeatResponse::default()
        };
        match self.hear_share_member(call, request).await {
            Ok((member_epoch, assignment)) => ShareGroupHeartbeatResponse {
                member_epoch,
                assignment: OrNull(assignment.map(assigned)),
                ..told
            },
            Err(error) => ShareGroupHeartbeatResponse {
                error_code: of_coordinator(&error),
                error_message: Some(error.message),
                ..told
            },
        }
    }

    /// Returns the member's epoch, and its partitions if they are others than it was told.
    async fn hear_share_member(
        &self,
        call: &Call,
        request: ShareGroupHeartbeatRequest,
    ) -> Result<(i32, Option<BTreeSet<PartitionId>>), ApiError> {
        let ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, .. } = request;
        crate::services::check_group(&group_id)?;
        call.caller.may(Operation::Read, Resource::group(&group_id))?;
        let (group, member) = (GroupId::from(group_id), MemberId::from(member_id));
        let (key, deadline) = ((group.clone(), member.clone()), Instant::now() + WITHIN);
        let mut sessions = call.shares.lock().await;
        if member_epoch < 0 {
            sessions.members.remove(&key);
            // Only the end of a session releases jobs. A client keeps its member id when it
            // rejoins, so a delayed heartbeat would release the jobs of its next session.
            self.ask_shares(&group, ShareRequest::Detach(member), deadline).await?;
            return Ok((member_epoch, None));
        }
        let known = sessions.members.get_mut(&key);
        let known = match (request.subscribed_topic_names, known) {
            (Some(topics), _) => {
                for topic in &topics {
                    call.caller.may(Operation::Describe, Resource::topic(topic))?;
                }
                if sessions.members.len() >= MAX_SESSIONS {
                    return Err(ApiError::new(R::GroupFull, "too many members on one connection"));
                }
                let known = sessions.members.entry(key).or_default();
                known.topics = topics.into_iter().collect();
                known
            }
            (None, Some(known)) if member_epoch > 0 => known,
            (None, _) => {
                return Err(ApiError::new(R::UnknownMember, "join the group again"));
            }
        };
        let image = self.image();
        let topics = known.topics.iter().filter_map(|topic| image.topic_by_name(topic));
        let partitions: BTreeSet<PartitionId> =
            topics.flat_map(|topic| image.partitions_of(topic.id).map(|(id, _)| id)).collect();
        let is_news = member_epoch == 0 || known.told != partitions;
        if is_news {
            known.epoch = known.epoch.wrapping_add(1).max(1);
            known.told.clone_from(&partitions);
        }
        let epoch = known.epoch;
        let client = (call.client_id.clone(), call.client_host.clone());
        let told = is_news.then(|| partitions.clone());
        // Describe is enough for an assignment, as in Kafka, but not to add a topic to the queue.
        let readable = partitions.into_iter().filter(|id| check_read(call, &image, *id).is_ok());
        let member_of =
            Member { client_id: client.0, host: client.1, partitions: readable.collect() };
        self.ask_shares(&group, ShareRequest::Join(member, member_of), deadline).await?;
        Ok((epoch, told))
    }

    fn share_key(
        &self,
        call: &Call,
        group: Option<String>,
        member: Option<String>,
    ) -> Result<(GroupId, MemberId), ErrorCode> {
        let (Some(group), Some(member)) = (group, member) else {
            return Err(ErrorCode::InvalidRequest);
        };
        crate::services::check_group(&group).map_err(|error| code(&error))?;
        let allowed = call.caller.may(Operation::Read, Resource::group(&group));
        allowed.map_err(|error| code(&error))?;
        Ok((group.into(), member.into()))
    }
}

/// Checks that a partition's topic exists, and that the caller may read it.
fn check_read(call: &Call, image: &Image, id: PartitionId) -> Result<(), ErrorCode> {
    let topic = image.topics.get(&id.topic).ok_or(ErrorCode::UnknownTopicId)?;
    call.caller.may(Operation::Read, Resource::topic(&topic.name)).map_err(|error| code(&error))
}

fn id_of(topic: TopicId) -> [u8; 16] {
    topic.to_wire()[..].try_into().unwrap_or_default()
}

fn index_number(index: u32) -> i32 {
    i32::try_from(index).unwrap_or(i32::MAX)
}

fn leader(image: &Image, id: PartitionId) -> LeaderIdAndEpoch {
    let partition = image.partitions.get(&id);
    partition.map_or_else(LeaderIdAndEpoch::default, |partition| LeaderIdAndEpoch {
        leader_id: partition.leader.map_or(-1, node_number),
        leader_epoch: epoch_number(partition.leader_epoch.0),
    })
}

fn by_topic<T>(all: impl Iterator<Item = (PartitionId, T)>) -> BTreeMap<[u8; 16], Vec<T>> {
    let mut topics: BTreeMap<[u8; 16], Vec<T>> = BTreeMap::new();
    for (id, one) in all {
        topics.entry(id_of(id.topic)).or_default().push(one);
    }
    topics
}

fn assigned(partitions: BTreeSet<PartitionId>) -> MemberAssignment {
    let all = by_topic(partitions.into_iter().map(|id| (id, index_number(id.index))));
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
    MemberAssignment { topic_partitions: all.into_iter().map(topic).collect() }
}
