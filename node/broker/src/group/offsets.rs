//! Reads and deletes committed offsets.

use super::{CoordinatorError, coordinate, messages};
use crate::Routing;
use crate::auth::Permission;
use crate::operation::{Call, Operation};
use bytes::Bytes;
use ottla_access::Operation::Read;
use ottla_coordinator::group::consumer::{Group, GroupError, is_position};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a forwarded read waits for the group to have a coordinator again.
const COORDINATOR_CHANGE: Duration = Duration::from_secs(3);

/// Time for the coordinator on another node, which must confirm its leadership.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Returns the offsets of the topics that the caller may describe.
pub struct FetchOffsets {
    pub request: v1::FetchOffsetsRequest,
    pub routing: Routing,
    /// For clients that may ignore `unstable`: the call fails while one of these is being restored.
    pub topics: Vec<String>,
}

impl From<v1::FetchOffsetsRequest> for FetchOffsets {
    fn from(request: v1::FetchOffsetsRequest) -> Self {
        Self { request, routing: Routing::Local, topics: Vec::new() }
    }
}

/// Fails with an error that clients expect from a coordinator.
pub(super) fn check_restored(image: &Image, topic: &str) -> Result<(), ApiError> {
    image.check_restored(topic).map_err(|it| ApiError::new(R::CoordinatorNotAvailable, it.message))
}

impl Operation for FetchOffsets {
    type Response = v1::FetchOffsetsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (Self { request, routing, topics }, metadata) = (self, &call.broker.metadata);
        let is_visible = |topic: &str| call.context.can_see_topic(topic);
        // The image precedes the offsets, which are complete if it shows no restore.
        let (mut ids, mut image) =
            (messages::partition_ids(&request.partitions)?, metadata.image());
        if topics.iter().any(|it| !image.topic_ids.contains_key(it))
            || ids.iter().any(|it| !image.topics.contains_key(&it.topic))
        {
            // Without a controller, a deleted topic must not block the others.
            image = metadata.current_image(Instant::now() + FORWARD_TIMEOUT).await.unwrap_or(image);
        }
        topics.iter().filter(|it| is_visible(it)).try_for_each(|it| check_restored(&image, it))?;
        let mut response = match routing {
            Routing::Local => fetch_here(call, &request).await?,
            Routing::Forward => fetch_anywhere(call, &request).await?,
        };
        ids.retain(|it| {
            image.restore_of(it.topic).is_some() && image.topics.contains_key(&it.topic)
        });
        response.unstable.extend(messages::partitions(&image, &ids));
        response.offsets.retain(|one| is_visible(&one.topic));
        response.negative_offsets.retain(|one| is_visible(&one.topic));
        response.appeared.retain(|one| is_visible(&one.topic));
        response.unstable.retain(|one| is_visible(&one.topic));
        Ok(response)
    }
}

async fn fetch_here(
    call: Call<'_>,
    request: &v1::FetchOffsetsRequest,
) -> Result<v1::FetchOffsetsResponse, ApiError> {
    let requested = messages::partition_ids(&request.partitions)?;
    let group = match coordinate(call, &request.group, call.broker.groups.get(&request.group)).await
    {
        Err(CoordinatorError::Group(GroupError::UnknownGroup)) => Group::default(),
        group => group?,
    };
    let image = call.broker.metadata.image();
    let is_requested = |id: &PartitionId| {
        if requested.is_empty() { !image.is_restorable(id.topic) } else { requested.contains(id) }
    };
    let offsets = |are_positions| {
        let all = group
            .offsets
            .iter()
            .filter(|(id, it)| is_requested(id) && is_position(it) == are_positions);
        all.map(|(id, offset)| messages::committed(&image, *id, offset)).collect()
    };
    let unstable = group.pending.values().flat_map(|pending| pending.offsets.keys());
    Ok(v1::FetchOffsetsResponse {
        header: call.broker.header(),
        offsets: offsets(true),
        negative_offsets: offsets(false),
        appeared: messages::partitions(&image, &messages::appeared(&group, &requested)),
        unstable: messages::partitions(&image, &unstable.copied().filter(is_requested).collect()),
    })
}

async fn fetch_anywhere(
    call: Call<'_>,
    request: &v1::FetchOffsetsRequest,
) -> Result<v1::FetchOffsetsResponse, ApiError> {
    let until = Instant::now() + COORDINATOR_CHANGE;
    loop {
        let mut result = fetch_here(call, request).await;
        if let Err(ApiError { leader: Some(coordinator), .. }) = &result {
            let forwarded = call.broker.peers.fetch_offsets(
                coordinator,
                request.clone(),
                FORWARD_TIMEOUT + call.broker.slack(),
            );
            result = forwarded
                .await
                .map_err(|error| ApiError::new(R::CoordinatorNotAvailable, error.message));
        }
        match result {
            Err(error) if error.is_retriable() && Instant::now() < until => {
                sleep(RETRY_BACKOFF).await
            }
            result => return result,
        }
    }
}

/// Deletes the offsets of partitions to whose topics no member subscribes.
pub struct DeleteOffsets {
    pub group: String,
    pub partitions: Vec<(String, u32)>,
    /// Reads the topics from a classic member's metadata. `None` for an unknown protocol.
    pub subscription: fn(&Bytes) -> Option<Vec<String>>,
}

impl Operation<CoordinatorError> for DeleteOffsets {
    /// The error of each partition: `GROUP_NOT_EMPTY` if a member subscribes to its topic.
    type Response = Vec<Option<ApiError>>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, CoordinatorError> {
        let (groups, group) = (&call.broker.groups, &*self.group);
        let members = coordinate(call, group, groups.classic_describe(group)).await?.members;
        let mut subscribed = BTreeSet::new();
        for member in &members {
            let topics = (self.subscription)(&member.metadata);
            subscribed.extend(topics.ok_or(GroupError::NotEmpty { members: members.len() })?);
        }
        if members.is_empty() {
            let members = coordinate(call, group, groups.get(group)).await?.members;
            subscribed.extend(members.into_values().flat_map(|member| member.record.topics));
        }
        let (catalog, mut ids) = (call.broker.catalog(), BTreeSet::new());
        let mut resolve = |(topic, index): &(String, u32)| {
            call.context.authorize(&Permission::topic(Read, topic))?;
            let unknown =
                || GroupError::UnknownPartition { topic: topic.clone(), partition: *index };
            let id = catalog.partition_id(topic, *index).ok_or_else(unknown)?;
            if subscribed.contains(topic) {
                return Err(ApiError::new(
                    R::GroupNotEmpty,
                    format!("a member subscribes to `{topic}`"),
                ));
            }
            Ok(ids.insert(id))
        };
        let errors = self.partitions.iter().map(|partition| resolve(partition).err()).collect();
        coordinate(call, group, groups.delete_offsets(group, ids)).await?;
        Ok(errors)
    }
}
