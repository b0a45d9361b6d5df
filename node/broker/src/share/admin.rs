//! Lists, describes, alters, purges and deletes share groups.

use super::backlog::measure;
use super::partition_of;
use crate::auth::Permission;
use crate::group::check_group;
use crate::listing::list_partitions;
use crate::operation::{Call, Operation};
use crate::{Broker, RequestContext};
use futures::future::try_join_all;
use ottla_access::Operation::{self as Acl, Read};
use ottla_access::Resource;
use ottla_coordinator::share::{
    Alter, Cancel, DELETED, Delete, Describe, ShareCoordinator, Subscribe, Unsubscribe,
};
use ottla_coordinator::{Coordinator as _, Request};
use ottla_metadata::controller::check_topic_name;
use ottla_proto::internal::v1::{self as internal, ShareUser};
use ottla_proto::redrive::SPARE_OFFSETS;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId, url_origin};
use std::collections::BTreeSet;
use std::ops::Range;

/// Lists the share groups that this node coordinates.
pub struct ListShareGroups {
    /// Whether to ask the partition leaders for the backlog.
    pub measure: bool,
}

impl Operation for ListShareGroups {
    type Response = (Vec<v1::DescribeShareGroupResponse>, v1::Coverage);

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Call { broker, deadline, .. } = call;
        let list = |id| broker.shares.router.coordinator.list_partition(id);
        let (lists, coverage) = list_partitions(
            (&broker.metadata, broker.node_id),
            ShareCoordinator::TOPIC,
            deadline,
            list,
        )
        .await?;
        let mut all: Vec<_> = lists.into_iter().flatten().collect();
        all.sort_by_key(|one| one.group.as_ref().map(|group| group.group.clone()));
        all.retain(|one| {
            one.group.as_ref().is_some_and(|it| call.context.can_list_group(&it.group))
        });
        if self.measure {
            measure(broker, &mut all).await;
        }
        all.iter_mut().for_each(|one| _ = hide_topics(call.context, one));
        Ok((all, coverage))
    }
}

/// The groups for the metrics, in which a missing one has no series.
pub(crate) async fn backlog(broker: &Broker) -> Vec<v1::DescribeShareGroupResponse> {
    let mut all = broker.shares.router.coordinator.list_available().await;
    measure(broker, &mut all).await;
    all
}

impl Operation for v1::DescribeShareGroupRequest {
    type Response = v1::DescribeShareGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        Ok(DescribeShareGroup(self.group).execute(call).await?.0)
    }
}

pub struct DescribeShareGroup(pub String);

impl Operation for DescribeShareGroup {
    /// Also whether workers have topics that the caller may not describe.
    type Response = (v1::DescribeShareGroupResponse, bool);

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let mut found = send(call, &self.0, Describe).await?;
        measure(call.broker, std::slice::from_mut(&mut found)).await;
        let catalog = call.broker.catalog();
        let coordinator =
            ShareCoordinator::partition_of(&catalog.0, &self.0).and_then(|id| catalog.leader(id));
        found.coordinator_id = coordinator.map_or(0, |node| node.node_id.0);
        found.header = call.broker.header();
        let hides_assignments = hide_topics(call.context, &mut found);
        Ok((found, hides_assignments))
    }
}

/// Removes the topics that the caller may not describe. Returns whether a worker had one.
fn hide_topics(context: &RequestContext, group: &mut v1::DescribeShareGroupResponse) -> bool {
    let is_hidden = |topic: &mut String| !context.can_see_topic(topic);
    let all = group.partitions.len();
    group.partitions.retain(|queue| context.can_see_topic(&queue.topic));
    group.bindings.retain(|bindings| context.can_see_topic(&bindings.topic));
    let mut hides_topics = group.partitions.len() < all;
    if let Some(topic) = group.options.as_mut().and_then(|it| it.dead_letter_topic.as_mut())
        && is_hidden(topic)
    {
        "(hidden)".clone_into(topic);
        hides_topics = true;
    }
    if let Some(listed) = &mut group.group {
        listed
            .problems
            .iter_mut()
            .filter(|_| hides_topics)
            .for_each(|text| "(hidden)".clone_into(text));
        // The path and query of a webhook often contain a token.
        if let Some(url) = group.push.as_mut().and_then(|push| push.url.as_mut())
            && !context.rights(Resource::group(&listed.group)).has(Acl::Alter)
        {
            *url = url_origin(url);
        }
    }
    let hidden = group.workers.iter_mut().flat_map(|one| one.topics.extract_if(.., is_hidden));
    hidden.count() > 0
}

impl Operation for v1::AlterShareGroupRequest {
    type Response = v1::AlterShareGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        if !self.remove_topics.is_empty() {
            call.context.authorize(
                &Permission::group(Acl::Delete, &self.group).and_topics(Read, &self.remove_topics),
            )?;
            let before = send(call, &self.group, Describe).await?;
            if !before.workers.is_empty() {
                return Err(ApiError::new(
                    R::GroupNotEmpty,
                    "stop the queue's workers and push before you remove a topic",
                ));
            }
        }
        let user = check_change(call, &self).await?;
        let Self { group, options, replace, topics, fencing_token, remove_topics } = self;
        let mut partitions = Vec::new();
        for topic in BTreeSet::from_iter(topics) {
            partitions.extend(offset_ranges(call, &topic).await?);
        }
        // The options come first: they determine where the group starts in new topics.
        send(
            call,
            &group,
            Alter { options: options.unwrap_or_default(), replace, fencing_token, user },
        )
        .await?;
        if !partitions.is_empty() {
            skip_old_records(call, &group, &mut partitions).await?;
            send(call, &group, Subscribe { partitions }).await?;
        }
        if !remove_topics.is_empty() {
            send(call, &group, Unsubscribe { topics: remove_topics }).await?;
        }
        Ok(v1::AlterShareGroupResponse { header: call.broker.header() })
    }
}

/// Validates new options and topics against the group's current ones. Returns the caller if it
/// becomes responsible for the length limit, and for dead letters that need no worker.
pub(super) async fn check_change(
    call: Call<'_>,
    change: &v1::AlterShareGroupRequest,
) -> Result<Option<ShareUser>, ApiError> {
    let options = change.options.clone().unwrap_or_default();
    let dead_letters = options.dead_letter_topic.as_deref().filter(|topic| !topic.is_empty());
    dead_letters.map_or(Ok(()), check_topic_name)?;
    let chooses_start = options.begins_at_end.is_some() || options.begin_within_ms() > 0;
    let before = match send(call, &change.group, Describe).await {
        Err(error) if error.metadata.contains_key(DELETED) && !chooses_start => {
            let consequence =
                format!("queue `{}` was deleted, and its finished jobs run again", change.group);
            let remedy = "To choose, first set its start: `ottla queue set` with `--begin start` or \
                          `--begin end`, or the option `begins_at_end`";
            return Err(ApiError::needs_consent(&consequence, remedy));
        }
        Err(error) if error.reason == R::UnknownGroup => Default::default(),
        found => found?,
    };
    if let Some(topic) = dead_letters {
        authorize_dead_letters(call, &before, topic).await?;
    }
    check_no_cycle(&before, change)?;

    // A limit that rejects writes affects all users of the topics.
    let old = before.options.clone().unwrap_or_default();
    let kept = if change.replace { Default::default() } else { old.clone() };
    let limit = |length: Option<u32>, overflow: Option<i32>| {
        length.filter(|length| *length > 0 && overflow != Some(v1::Overflow::DeadLetter.into()))
    };
    let new = limit(options.max_length.or(kept.max_length), options.overflow.or(kept.overflow));
    let is_changed = new != limit(old.max_length, old.overflow);
    let topics = match (new, is_changed) {
        (None, _) => {
            let makes_letters =
                options.ttl_ms() > 0 || options.max_length() > 0 || options.overflow.is_some();
            return Ok(makes_letters.then(|| call.context.share_user()));
        }
        (Some(_), true) => topics_of(&before).into_iter().chain(&change.topics).collect(),
        (Some(_), false) => Vec::from_iter(&change.topics),
    };
    for topic in topics {
        let authorized = call.context.authorize(&Permission::topic(Acl::Alter, topic));
        authorized.map_err(|error| call.context.hide_topic(topic, error))?;
    }
    Ok(is_changed.then(|| call.context.share_user()))
}

pub(super) async fn describe_or_default(
    call: Call<'_>,
    group: &str,
) -> Result<v1::DescribeShareGroupResponse, ApiError> {
    match send(call, group, Describe).await {
        Err(error) if error.reason == R::UnknownGroup => Ok(Default::default()),
        found => found,
    }
}

pub(super) fn topics_of(group: &v1::DescribeShareGroupResponse) -> BTreeSet<&String> {
    let bound = group.bindings.iter().map(|bindings| &bindings.topic);
    group.partitions.iter().map(|queue| &queue.topic).chain(bound).collect()
}

/// Checks that the caller may read all of a group's topics.
pub(super) fn authorize_topics(
    context: &RequestContext,
    group: &v1::DescribeShareGroupResponse,
) -> Result<(), ApiError> {
    topics_of(group).into_iter().try_for_each(|topic| {
        let authorized = context.authorize(&Permission::topic(Read, topic));
        authorized.map_err(|error| context.hide_topic(topic, error))
    })
}

impl Operation for v1::CancelJobsRequest {
    type Response = v1::CancelJobsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { group, topic, partition, offset, mut fencing_token, request_id } = self;
        let (targets, all_before) = match (partition, offset) {
            (Some(index), Some(offset)) => {
                let image = call.broker.metadata.current_image(call.deadline).await?;
                let id = partition_of(&image, &topic, index)?;
                let end = call
                    .broker
                    .partitions
                    .position(&image, id, offset, call.deadline)
                    .await?
                    .high_watermark;
                // A later job would be cancelled otherwise.
                if (end..SPARE_OFFSETS).contains(&offset) {
                    let message =
                        format!("{topic}-{index} has no job at offset {offset}: it ends at {end}");
                    return Err(ApiError::new(R::OffsetOutOfRange, message));
                }
                (vec![(id, offset)], false)
            }
            (None, None) => {
                let ranges = offset_ranges(call, &topic).await?.into_iter();
                (ranges.map(|(partition, range)| (partition, range.end)).collect(), true)
            }
            _ => {
                let message =
                    "set both partition and offset to select one job, or neither to select all";
                return Err(ApiError::invalid(message));
            }
        };
        let mut cancelled = 0;
        for (partition, offset) in targets {
            // All offsets are fixed by now, so only the first request needs the token.
            let cancel = Cancel {
                partition,
                offset,
                all_before,
                request_id,
                fencing_token: fencing_token.take(),
            };
            cancelled += send(call, &group, cancel).await?;
        }
        Ok(v1::CancelJobsResponse { header: call.broker.header(), cancelled })
    }
}

impl Operation for v1::DeleteShareGroupRequest {
    type Response = v1::DeleteShareGroupResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        send(call, &self.group, Delete { fencing_token: self.fencing_token }).await?;
        Ok(v1::DeleteShareGroupResponse { header: call.broker.header() })
    }
}

impl Operation for internal::ShareRequest {
    type Response = internal::ShareResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.shares.router.coordinator.serve(self, call.deadline).await
    }
}

/// Validates a group's name, and sends a request to its coordinator.
pub(crate) async fn send<Q: Request<Coordinator = ShareCoordinator>>(
    Call { broker, deadline, .. }: Call<'_>,
    group: &str,
    request: Q,
) -> Result<Q::Response, ApiError> {
    check_group(group)?;
    broker.shares.router.send(&group.into(), request, deadline).await
}

/// Moves the start of each range past the records that the group's `begin_within_ms` excludes.
pub(super) async fn skip_old_records(
    call: Call<'_>,
    group: &str,
    ranges: &mut [(PartitionId, Range<Offset>)],
) -> Result<(), ApiError> {
    let age_ms = match Box::pin(send(call, group, Describe)).await {
        Err(error) if error.reason == R::UnknownGroup => 0,
        found => found?.options.unwrap_or_default().begin_within_ms(),
    };
    if age_ms > 0 {
        for (id, range) in ranges {
            range.start = call
                .broker
                .partitions
                .first_within(*id, age_ms, call.deadline)
                .await?
                .min(range.end);
        }
    }
    Ok(())
}

/// The current offsets of each partition of a topic.
pub(super) async fn offset_ranges(
    Call { broker, deadline, .. }: Call<'_>,
    topic: &str,
) -> Result<Vec<(PartitionId, Range<Offset>)>, ApiError> {
    let image = &broker.metadata.current_image(deadline).await?;
    let topic = partition_of(image, topic, 0)?.topic;
    let ranges = image.partitions_of(topic).map(|(id, _)| async move {
        let position = broker.partitions.position(image, id, 0, deadline).await?;
        Ok((id, position.next..position.high_watermark))
    });
    try_join_all(ranges).await
}

/// Dead letters copy the group's jobs to a topic, and the first one creates it.
async fn authorize_dead_letters(
    Call { broker, context, deadline }: Call<'_>,
    group: &v1::DescribeShareGroupResponse,
    to: &str,
) -> Result<(), ApiError> {
    authorize_topics(context, group)?;
    match broker.metadata.current_image(deadline).await?.topic_by_name(to) {
        Some(_) => Ok(()),
        None => context.authorize(&Permission::create_topic(to)),
    }
}

/// Rejects a group that would consume its own dead letters: a failing job would fill the disks.
fn check_no_cycle(
    before: &v1::DescribeShareGroupResponse,
    change: &v1::AlterShareGroupRequest,
) -> Result<(), ApiError> {
    let kept = before.options.iter().filter(|_| !change.replace);
    let dead = change.options.iter().chain(kept).find_map(|set| set.dead_letter_topic.as_ref());
    let mut topics = before.partitions.iter().map(|queue| &queue.topic).chain(&change.topics);
    // A group without topics uses the topic of its own name.
    let first = topics.next().unwrap_or(&change.group);
    match topics.chain([first]).find(|topic| Some(*topic) == dead) {
        Some(topic) => Err(ApiError::new(
            R::InvalidConfig,
            format!(
                "dead letters in {topic:?} would become this queue's jobs again; use another topic"
            ),
        )),
        None => Ok(()),
    }
}
