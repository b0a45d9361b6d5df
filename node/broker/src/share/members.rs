//! Members of share groups that fetch from each partition's leader (KIP-932).

use super::admin::send;
use super::{Acknowledgement, AcquiredRecord, Verdict, acknowledgement, partitions_of};
use crate::RequestContext;
use crate::auth::Permission;
use crate::group::check_group;
use crate::operation::{Call, Operation};
use ottla_access::Operation::Read;
use ottla_coordinator::share::{Acknowledge, Join, Leave, Member};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// The partitions for which a request failed.
pub(super) type PartitionErrors = BTreeMap<PartitionId, ApiError>;

/// Validates a group and its partitions before they enter a session.
pub struct CheckShareGroup(pub Arc<str>, pub BTreeSet<PartitionId>);

impl Operation for CheckShareGroup {
    type Response = PartitionErrors;

    async fn execute(
        self,
        Call { broker, context, .. }: Call<'_>,
    ) -> Result<PartitionErrors, ApiError> {
        check_group(&self.0)?;
        let image = broker.metadata.image();
        Ok(self
            .1
            .into_iter()
            .filter_map(|id| Some((id, authorize_read(context, &image, id).err()?)))
            .collect())
    }
}

/// Joins a group with these topics, or stays in it.
pub struct JoinShareGroup(pub MemberKey, pub BTreeSet<String>);

impl Operation for JoinShareGroup {
    /// The member's assignment.
    type Response = BTreeSet<PartitionId>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.image();
        let assignment = partitions_of(&image, &self.1);
        // As in Kafka, Describe is enough for an assignment. Adding a topic to the queue needs Read.
        let readable = assignment
            .iter()
            .copied()
            .filter(|id| authorize_read(call.context, &image, *id).is_ok());
        join(call, &self.0, readable.collect()).await?;
        Ok(assignment)
    }
}

/// Leaves a group, and keeps the leases. A member keeps its id when it rejoins, so a delayed
/// request would otherwise release the jobs of its next session.
pub struct LeaveShareGroup(pub MemberKey);

impl Operation for LeaveShareGroup {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<(), ApiError> {
        send(call, &self.0.group, Leave { member: self.0.member, keep_leases: true }).await
    }
}

pub struct AcknowledgeJobs(pub MemberKey, pub Vec<Acknowledgement>);

impl Operation for AcknowledgeJobs {
    type Response = PartitionErrors;

    async fn execute(self, call: Call<'_>) -> Result<PartitionErrors, ApiError> {
        let Self(key, mut acknowledgements) = self;
        let partitions = acknowledgements.iter().map(|one| one.record.partition).collect();
        let mut errors = CheckShareGroup(Arc::clone(&key.group), partitions).execute(call).await?;
        acknowledgements.retain(|one| !errors.contains_key(&one.record.partition));
        errors.extend(acknowledge(call, &key, acknowledgements).await);
        Ok(errors)
    }
}

/// Releases the jobs of a session that has ended.
pub struct ReleaseJobs(pub MemberKey, pub Vec<AcquiredRecord>);

impl Operation for ReleaseJobs {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<(), ApiError> {
        let released =
            self.1.into_iter().map(|record| acknowledgement(record, Verdict::Release(Some(0))));
        // If this fails, the leases expire.
        acknowledge(call, &self.0, released.collect()).await;
        Ok(())
    }
}

pub(super) async fn join(
    call: Call<'_>,
    key: &MemberKey,
    partitions: BTreeSet<PartitionId>,
) -> Result<(), ApiError> {
    let member = Member {
        client_id: call.context.client_id().to_owned(),
        host: call.context.host(),
        user: call.context.acl_user(),
        partitions,
        follows_topics: false,
        lease_ms: None,
    };
    send(call, &key.group, Join { member_id: Arc::clone(&key.member), member }).await.map(drop)
}

pub(super) async fn acknowledge(
    call: Call<'_>,
    key: &MemberKey,
    acknowledgements: Vec<Acknowledgement>,
) -> PartitionErrors {
    if acknowledgements.is_empty() {
        return PartitionErrors::new();
    }
    let partitions: Vec<_> = acknowledgements.iter().map(|one| one.record.partition).collect();
    let request =
        Acknowledge { member: Arc::clone(&key.member), acknowledgements, ..Acknowledge::default() };
    match send(call, &key.group, request).await {
        Ok(response) => {
            let lost = partitions.into_iter().zip(response.held).filter(|(_, held)| !held);
            lost.map(|(id, _)| (id, ApiError::new(R::JobNotLeased, "the lease has expired")))
                .collect()
        }
        Err(error) => partitions.into_iter().map(|id| (id, error.clone())).collect(),
    }
}

/// Checks that a partition's topic exists, and that the caller may read it.
pub(super) fn authorize_read(
    context: &RequestContext,
    image: &Image,
    id: PartitionId,
) -> Result<(), ApiError> {
    let topic = image
        .topics
        .get(&id.topic)
        .ok_or_else(|| ApiError::new(R::UnknownTopic, "the topic was deleted"))?;
    context.authorize(&Permission::topic(Read, &topic.name))
}
