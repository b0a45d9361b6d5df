//! Transactional and plain offset commits.

use super::{
    CommittedBy, Committer, CoordinatorError, check_group, coordinate, messages, offsets_partition,
};
use crate::auth::Permission;
use crate::operation::{Call, Operation, PendingAudit};
use crate::transaction::{Producer, TransactionRef, add_partitions};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_access::Operation::Read;
use ottla_coordinator::Guard;
use ottla_coordinator::group::consumer::{
    Commit, GroupError, InTransaction, MAX_OFFSET_METADATA_BYTES,
};
use ottla_coordinator::group::{OffsetCommit, TransactionalCommit};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Most partitions in a strict commit: fewer than one batch holds.
const MAX_COMMITS: usize = 2_000;

/// How long leaders may take to report their ends. Short compared with a member's session.
const END_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

const CONCURRENT_END_CHECKS: usize = 32;

pub struct CommitOffsets {
    pub group: String,
    pub committer: CommittedBy,
    pub transaction: Option<(Producer, TransactionRef)>,
    pub offsets: Vec<v1::OffsetCommit>,
    /// Commits all offsets or none, and rejects those beyond the end of their partition. Otherwise,
    /// as in Kafka, the valid ones are committed and the end is not checked.
    pub strict: bool,
    /// Keeps the offsets this long, if the cluster's retention is shorter.
    pub retention_ms: u64,
    pub guard: Guard,
}

pub struct CommitResult {
    /// The error of each offset that was not committed.
    pub errors: Vec<Option<ApiError>>,
    /// For the next commit.
    pub fencing_token: u64,
}

impl Operation<CoordinatorError> for CommitOffsets {
    type Response = CommitResult;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, CoordinatorError> {
        // An offset reset looks like a commit of a consumer without membership, which repeats every
        // few seconds. So only the first of a series is audited, except in the console.
        let (context, principal) = (call.context, call.context.principal());
        let is_outsider = matches!(self.committer, CommittedBy::Consumer(Committer::Anybody))
            && self.transaction.is_none()
            && check_group(&self.group).is_ok();
        let is_reset = is_outsider
            && (principal.starts_commit_series(&self.group) || context.connection.is_none());
        if !is_reset {
            return self.commit(call).await;
        }
        let (group, offsets) = (self.group.clone(), self.offsets.clone());
        let entry = |errors: &[Option<ApiError>]| {
            let kept = offsets
                .iter()
                .enumerate()
                .filter(|(at, _)| errors.get(*at).is_none_or(Option::is_none));
            let offsets: Vec<_> = kept
                .map(|(_, one)| (&one.topic, one.partition, one.offset.cast_signed()))
                .collect();
            format!("CommitOffsets {{ group: {group:?}, offsets: {offsets:?} }}")
        };
        let mut audit = PendingAudit { call, entry: Some(entry(&[])) };
        let result = self.commit(call).await;
        audit.entry = None;
        match &result {
            Ok(result) => call.audit(&entry(&result.errors), None),
            Err(error) => {
                principal.end_commit_series(&group);
                let error = ApiError::from(error.clone());
                if error.is_indefinite() {
                    call.audit(&entry(&[]), Some(&error));
                }
            }
        }
        result
    }
}

impl CommitOffsets {
    /// Commits without an audit entry. The caller has authorized the group.
    pub(crate) async fn commit(self, call: Call<'_>) -> Result<CommitResult, CoordinatorError> {
        let Self { group, committer, transaction, offsets, strict, retention_ms, guard } = self;
        let Call { broker, context, deadline } = call;
        let partition = offsets_partition(call, &group).await?;
        broker.groups.check(&group)?;
        let request = |commits| OffsetCommit {
            by: committer,
            commits,
            guard,
            client_id: context.connected_at.map_or("", |_| context.client_id()).to_owned(),
        };
        let (mut commits, mut errors) = (Vec::new(), Vec::new());
        if strict {
            commits = resolve_all(call, &offsets).await?;
            if let Err(beyond_end) = check_ends(call, &commits).await {
                // A member that may not commit at all must learn that first, in order to rejoin.
                coordinate(call, &group, broker.groups.commit(&group, request(Vec::new()))).await?;
                return Err(beyond_end.into());
            }
        } else {
            let image = broker.metadata.image();
            let mut add = |offset| resolve(call, &image, offset).map(|commit| commits.push(commit));
            errors = offsets.iter().map(|offset| add(offset).err()).collect();
            errors.iter().flatten().for_each(|error| call.context.record_error(error));
        }
        commits.iter_mut().for_each(|commit| commit.retention_ms = retention_ms);
        let result = |fencing_token| CommitResult { errors, fencing_token };
        let Some((producer, transaction)) = transaction else {
            let commit = broker.groups.commit(&group, request(commits));
            return coordinate(call, &group, commit).await.map(result);
        };
        let (asked_at, coordinator_epoch) =
            broker.transactions.admit_offsets(partition, producer, &transaction, deadline).await?;
        let transaction =
            InTransaction { producer_id: producer.id, epoch: producer.epoch, coordinator_epoch };
        let transaction = TransactionalCommit { transaction, asked_at };
        let commit = broker.groups.commit_transactional(&group, request(commits), transaction);
        coordinate(call, &group, commit).await.map(result)
    }
}

/// Adds the partition that stores a group's offsets to a transaction.
pub struct AddOffsets {
    pub id: Arc<str>,
    pub producer: Producer,
    pub group: String,
}

impl Operation for AddOffsets {
    type Response = ();

    async fn execute(self, call: Call<'_>) -> Result<(), ApiError> {
        let partition = offsets_partition(call, &self.group).await?;
        add_partitions(call, &self.id, self.producer, [partition].into()).await
    }
}

/// Authorizes and validates one offset.
fn resolve(call: Call<'_>, image: &Image, commit: &v1::OffsetCommit) -> Result<Commit, ApiError> {
    let v1::OffsetCommit { partition: index, offset, leader_epoch, .. } = *commit;
    let topic = match messages::topic_id(&commit.topic_id)? {
        Some(id) => image.topics.get(&id),
        None => image.topic_by_name(&commit.topic),
    };
    // An unknown id reveals nothing, and its commit may carry no name.
    if topic.is_some() || commit.topic_id.is_empty() {
        let name = topic.map_or(&commit.topic, |topic| &topic.name);
        call.context.authorize(&Permission::topic(Read, name)).map_err(|error| {
            if *name == commit.topic { error } else { call.context.hide_topic(name, error) }
        })?;
    }
    let unknown = || GroupError::UnknownPartition { topic: commit.topic.clone(), partition: index };
    let topic = topic.filter(|topic| index < topic.partitions).ok_or_else(unknown)?.id;
    super::offsets::check_restored(image, &image.topics[&topic].name)?;
    let (got, limit) = (commit.metadata.len(), MAX_OFFSET_METADATA_BYTES);
    if got > limit {
        return Err(GroupError::MetadataTooLarge { got, limit, with: "an offset" }.into());
    }
    Ok(Commit {
        partition: PartitionId { topic, index },
        offset,
        leader_epoch,
        metadata: commit.metadata.clone(),
        standby: image.mirrors.following(topic).map(|it| it.adopted_at),
        retention_ms: 0,
    })
}

async fn resolve_all(
    call: Call<'_>,
    offsets: &[v1::OffsetCommit],
) -> Result<Vec<Commit>, ApiError> {
    messages::check_bound("offsets in one commit", offsets.len(), MAX_COMMITS)?;
    let all = |image: &Image| offsets.iter().map(|offset| resolve(call, image, offset)).collect();
    match all(&call.broker.metadata.image()) {
        // Members treat this error as a deletion, so it must not result from stale metadata.
        Err(ApiError { reason: R::UnknownPartition, .. }) => {
            all(&*call.broker.metadata.current_image(call.deadline).await?)
        }
        commits => commits,
    }
}

/// Rejects offsets beyond the end of their partition. An offset passes if its leader does not
/// respond, so that the group can continue in its other partitions.
async fn check_ends(
    Call { broker, deadline, .. }: Call<'_>,
    commits: &[Commit],
) -> Result<(), ApiError> {
    let (deadline, image) =
        (deadline.min(Instant::now() + END_CHECK_TIMEOUT), &broker.metadata.image());
    let offsets: Vec<_> = commits.iter().map(|commit| (commit.partition, commit.offset)).collect();
    let checks = offsets.into_iter().map(|(id, offset)| async move {
        if broker.partitions.is_committed(id, offset).await {
            return Ok(());
        }
        match broker.partitions.position(image, id, offset, deadline).await {
            Ok(position) if offset > position.high_watermark => {
                return Err(messages::beyond_the_end(image, id, offset, position.high_watermark));
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(partition = %id, %error, "accepting an unchecked commit"),
        }
        Ok(())
    });
    stream::iter(checks).buffered(CONCURRENT_END_CHECKS).try_collect().await
}
