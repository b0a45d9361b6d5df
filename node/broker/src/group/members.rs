//! Requests of group members, under the consumer protocol and the classic protocol.

use super::classic::{self, ClassicError};
use super::{CoordinatorError, coordinate, messages, offsets_partition};
use crate::operation::{Call, Operation};
use crate::{NodeInfo, internal_topics};
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::group::consumer::{GroupOptions, Heartbeat};
use ottla_coordinator::transaction::TransactionCoordinator;
use ottla_metadata::records::{FeatureLevel, GroupConfig};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, LeaderEpoch, TRANSACTIONS_TOPIC};
use std::sync::Arc;

pub enum CoordinatorKey {
    Group(String),
    TransactionalId(String),
}

pub struct FindCoordinator(pub CoordinatorKey);

impl Operation for FindCoordinator {
    type Response = (Arc<NodeInfo>, LeaderEpoch);

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let id = match &self.0 {
            CoordinatorKey::Group(group) => Some(offsets_partition(call, group).await?),
            CoordinatorKey::TransactionalId(id) => {
                let image = internal_topics::ensure(
                    &call.broker.metadata,
                    TRANSACTIONS_TOPIC,
                    call.deadline,
                );
                TransactionCoordinator::partition_of(&*image.await?, id)
            }
        };
        let catalog = call.broker.catalog();
        let found = id.and_then(|id| {
            Some((Arc::clone(catalog.leader(id)?), catalog.partition(id)?.leader_epoch))
        });
        found
            .ok_or_else(|| ApiError::new(R::CoordinatorNotAvailable, "no coordinator is available"))
    }
}

/// A heartbeat of a member whose partitions the coordinator assigns.
pub struct ConsumerHeartbeat {
    pub request: v1::HeartbeatRequest,
    /// The session timeout of a member without a lease, unless the operator has configured one.
    pub default_session_ms: Option<u32>,
}

impl Operation for ConsumerHeartbeat {
    type Response = v1::HeartbeatResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let groups = &call.broker.groups;
        let (options, config) =
            (groups.options(), call.broker.metadata.image().group_config(&self.request.group));
        let session_ms = config
            .session_timeout_ms
            .or(requested_session_ms(call, &self.request)?)
            .unwrap_or_else(|| default_session_ms(options, self.default_session_ms));
        let guard = call.context.guard(self.request.fencing_token);
        let heartbeat = Heartbeat {
            session_timeout_ms: (session_ms != options.session_timeout_ms).then_some(session_ms),
            interval_ms: config.heartbeat_interval_ms,
            holds_lease: self.default_session_ms.is_none(),
            user: call.context.acl_user().filter(|_| call.broker.authorizer.is_enforced()),
            ..messages::heartbeat(self.request, call.context.host())?
        };
        let group = Arc::clone(&heartbeat.group);
        let (response, interval_ms) =
            coordinate(call, &group, groups.heartbeat(heartbeat, guard)).await?;
        let lease_ms =
            GroupOptions { session_timeout_ms: session_ms, ..*options }.member_lease_ms();
        let image = call.broker.metadata.image();
        let assignment =
            |owned| v1::OwnedPartitions { topics: messages::partitions(&image, &owned) };
        Ok(v1::HeartbeatResponse {
            header: call.broker.header(),
            member_epoch: response.epoch,
            // The two options are set independently, and the lease must outlast a late heartbeat.
            heartbeat_interval_ms: config
                .heartbeat_interval_ms
                .unwrap_or(interval_ms)
                .min(lease_ms / 2),
            assignment: response.assignment.map(assignment),
            session_timeout_ms: lease_ms,
        })
    }
}

fn requested_session_ms(
    call: Call<'_>,
    request: &v1::HeartbeatRequest,
) -> Result<Option<u32>, ApiError> {
    let (ms, range) = (request.session_timeout_ms, GroupConfig::SESSION_TIMEOUTS_MS);
    if ms == 0 {
        return Ok(None);
    }
    if !range.contains(&ms) {
        let (min, max) = range.into_inner();
        return Err(ApiError::invalid(format!(
            "the session timeout must be {min} to {max} ms, got {ms}"
        )));
    }
    // The next coordinator must know how long the member's lease lasts.
    Ok((call.broker.metadata.image().feature_level >= FeatureLevel::CLASSIC_GROUPS).then_some(ms))
}

/// Returns the session timeout in a group without its own: the node's if the operator changed it,
/// and otherwise that of the client's protocol.
pub(crate) fn default_session_ms(options: &GroupOptions, of_protocol: Option<u32>) -> u32 {
    let is_default = options.session_timeout_ms == GroupOptions::default().session_timeout_ms;
    of_protocol.filter(|_| is_default).unwrap_or(options.session_timeout_ms)
}

/// Joins the classic group of this name.
pub struct JoinGroup(pub String, pub classic::Join);

impl Operation<CoordinatorError> for JoinGroup {
    type Response = classic::Joined;

    async fn execute(self, call: Call<'_>) -> Result<classic::Joined, CoordinatorError> {
        let join = call.broker.groups.classic_join(&self.0, self.1, call.context.guard(None));
        coordinate(call, &self.0, join).await
    }
}

macro_rules! classic_operations {
    ($($name:ident($request:ty) -> $response:ty = $method:ident;)*) => {
        $(/// A request to a classic group: its name and the parameters.
        pub struct $name(pub String, pub $request);

        impl Operation<CoordinatorError> for $name {
            type Response = $response;

            async fn execute(self, call: Call<'_>) -> Result<$response, CoordinatorError> {
                coordinate(call, &self.0, call.broker.groups.$method(&self.0, self.1)).await
            }
        })*
    };
}

classic_operations! {
    SyncGroup(classic::Sync) -> classic::Synced = classic_sync;
    ClassicHeartbeat(classic::Member) -> () = classic_heartbeat;
    LeaveGroup(Vec<classic::Leave>) -> Vec<Result<(), ClassicError>> = classic_leave;
}
