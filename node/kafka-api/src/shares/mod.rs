//! Share group members (KIP-932).
//!
//! A member has a session with each leader of its partitions, tied to the connection that it
//! fetches on. When the connection closes, its remaining jobs are released.

mod described;
mod fetch;
mod offsets;
mod session;

pub(super) use described::share_state;

use super::errors::{code, of_coordinator};
use super::{Handler, epoch_number, group_by_topic, int32, node_number};
use ottla_broker::Catalog;
use ottla_broker::share::{CheckShareGroup, JoinShareGroup, LeaveShareGroup, MemberKey};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, OrNull};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId, TopicId};
use session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Allows several heartbeats before a member counts as unresponsive.
const HEARTBEAT_INTERVAL_MS: i32 = 5_000;

/// Maximum sessions per connection. A client has one per member.
const MAX_SESSIONS: usize = 100;

/// The share sessions and members of a connection.
#[derive(Default)]
pub(super) struct Sessions {
    open: BTreeMap<MemberKey, Session>,
    members: BTreeMap<MemberKey, Subscribed>,
}

/// A member that sends its heartbeats here.
#[derive(Default)]
struct Subscribed {
    topics: BTreeSet<String>,
    epoch: i32,
    assignment: BTreeSet<PartitionId>,
}

pub(super) type SharedSessions = Arc<Mutex<Sessions>>;

impl Handler {
    pub(super) async fn share_heartbeat(
        &self,
        request: ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
            ..ShareGroupHeartbeatResponse::default()
        };
        match self.update_share_member(request).await {
            Ok((member_epoch, assignment)) => ShareGroupHeartbeatResponse {
                member_epoch,
                assignment: OrNull(assignment.map(assigned)),
                ..response
            },
            Err(error) => ShareGroupHeartbeatResponse {
                error_code: of_coordinator(&error),
                error_message: Some(error.message),
                ..response
            },
        }
    }

    /// Returns the member's epoch, and its assignment if that has changed.
    async fn update_share_member(
        &self,
        request: ShareGroupHeartbeatRequest,
    ) -> Result<(i32, Option<BTreeSet<PartitionId>>), ApiError> {
        let ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, .. } = request;
        let key = MemberKey { group: group_id.into(), member: member_id.into() };
        let mut sessions = self.shares.lock().await;
        if member_epoch < 0 {
            sessions.members.remove(&key);
            self.call(LeaveShareGroup(key)).await?;
            return Ok((member_epoch, None));
        }
        let known = sessions.members.get(&key);
        let topics = match (request.subscribed_topic_names, known) {
            (Some(_), None) if sessions.members.len() >= MAX_SESSIONS => {
                return Err(ApiError::new(R::GroupFull, "too many members on one connection"));
            }
            (Some(topics), _) => topics.into_iter().collect(),
            (None, Some(known)) if member_epoch > 0 => known.topics.clone(),
            (None, _) => {
                self.call(CheckShareGroup(key.group, BTreeSet::new())).await?;
                return Err(ApiError::new(R::UnknownMember, "rejoin the group"));
            }
        };
        let assignment = self.call(JoinShareGroup(key.clone(), topics.clone())).await?;
        let member = sessions.members.entry(key).or_default();
        member.topics = topics;
        let has_changed = member_epoch == 0 || member.assignment != assignment;
        if has_changed {
            member.epoch = member.epoch.wrapping_add(1).max(1);
            member.assignment.clone_from(&assignment);
        }
        Ok((member.epoch, has_changed.then_some(assignment)))
    }
}

/// The code for a partition of a share request, which names topics by id.
fn partition_code(error: &ApiError) -> ErrorCode {
    if error.reason == R::UnknownTopic { ErrorCode::UnknownTopicId } else { code(error) }
}

fn id_of(topic: TopicId) -> [u8; 16] {
    topic.to_wire()[..].try_into().unwrap_or_default()
}

fn leader(catalog: &Catalog, id: PartitionId) -> LeaderIdAndEpoch {
    let partition = catalog.partition(id);
    partition.map_or_else(LeaderIdAndEpoch::default, |partition| LeaderIdAndEpoch {
        leader_id: partition.leader.map_or(-1, node_number),
        leader_epoch: epoch_number(partition.leader_epoch.0),
    })
}

fn assigned(partitions: BTreeSet<PartitionId>) -> MemberAssignment {
    let all = group_by_topic(partitions.into_iter().map(|id| (id_of(id.topic), int32(id.index))));
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
    MemberAssignment { topic_partitions: all.map(topic).collect() }
}
