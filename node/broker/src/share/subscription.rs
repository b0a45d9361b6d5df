//! The topics of a worker that names none: those of its queue, which may be temporary.

use super::admin::{describe_or_default, send, topics_of};
use super::require_level_6;
use crate::Broker;
use crate::auth::Permission;
use crate::operation::{Call, Operation as _};
use ottla_access::Operation::Read;
use ottla_coordinator::share::MAX_FILTERS;
use ottla_coordinator::share::{Alter, LEASES_MS};
use ottla_filter::Filter;
use ottla_metadata::controller::check_topic_name;
use ottla_proto::{ApiError, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rejects invalid filters before they cost the coordinator anything.
pub(super) fn check_filters<'a>(
    call: Call<'_>,
    filters: impl Iterator<Item = &'a v1::RecordFilter>,
) -> Result<(), ApiError> {
    for (index, filter) in filters.enumerate() {
        if index == MAX_FILTERS {
            return Err(ApiError::invalid(format!("a request has at most {MAX_FILTERS} filters")));
        }
        if Filter::parse(filter)?.needs_level_6() {
            require_level_6(&call.broker.metadata.image(), "the rules `cidr` and `wildcard`")?;
        }
    }
    Ok(())
}

const MAX_TOPICS: usize = 1_000;

/// How long a temporary queue outlives its workers. It covers a reconnect during a failover.
const TEMPORARY_IDLE_MS: u64 = 60_000;

pub(super) fn check_start(call: Call<'_>, start: &v1::WorkStart) -> Result<(), ApiError> {
    let count = start.topics.len() + start.temporary.len();
    if count > MAX_TOPICS {
        return Err(ApiError::invalid(format!("{count} topics, expected at most {MAX_TOPICS}")));
    }
    start.lease_ms.map_or(Ok(()), |ms| check_lease(call.broker, ms))?;
    check_filters(call, start.temporary.iter().flat_map(|bindings| &bindings.filters))?;
    // A worker would wait forever for a topic that cannot be created.
    let image = call.broker.metadata.image();
    let mut absent = start.topics.iter().filter(|name| image.topic_by_name(name).is_none());
    absent.try_for_each(|name| check_topic_name(name))
}

pub(super) fn check_lease(broker: &Broker, ms: u32) -> Result<(), ApiError> {
    if !LEASES_MS.contains(&ms) {
        let (min, max) = LEASES_MS.into_inner();
        return Err(ApiError::invalid(format!("lease_ms {ms} is not between {min} and {max}")));
    }
    require_level_6(&broker.metadata.image(), "lease durations")
}

/// The topics that queues had recently. The coordinator rejects a take with stale ones.
pub(crate) type FollowedTopics = Mutex<BTreeMap<Arc<str>, Vec<String>>>;

/// About 5 MB with the longest names.
const MAX_CACHED_QUEUES: usize = 1_024;
const MAX_CACHED_TOPICS: usize = 16;

/// Returns the queue's topics, or else the one with its name.
pub(super) async fn topics(call: Call<'_>, group: &Arc<str>) -> Result<Vec<String>, ApiError> {
    let described = describe_or_default(call, group).await?;
    if described.group.is_none()
        && !(call.broker.settings.auto_create_topics)(&call.broker.metadata.image())
    {
        call.context.authorize(&Permission::topic(Read, group))?;
        if call.broker.metadata.current_image(call.deadline).await?.topic_by_name(group).is_none() {
            let message = format!("neither a queue nor a topic is named `{group}`");
            return Err(ApiError::new(v1::ErrorReason::UnknownGroup, message));
        }
    }
    let topics = Vec::from_iter(topics_of(&described).into_iter().cloned());
    let topics = if topics.is_empty() { vec![group.to_string()] } else { topics };
    let mut cache = call.broker.shares.followed.lock();
    if cache.len() >= MAX_CACHED_QUEUES {
        cache.pop_first();
    }
    cache.extend((topics.len() <= MAX_CACHED_TOPICS).then(|| (Arc::clone(group), topics.clone())));
    Ok(topics)
}

/// Creates a temporary queue, or adds the bindings that it lacks. Like any queue that its first
/// worker creates, that needs no permission to alter it.
pub(super) async fn ensure_temporary(
    call: Call<'_>,
    start: &v1::WorkStart,
) -> Result<(), ApiError> {
    let described = describe_or_default(call, &start.group).await?;
    match described.options.as_ref().map(v1::ShareGroupOptions::idle_timeout_ms) {
        Some(0) => {
            return Err(ApiError::invalid(format!(
                "queue `{}` exists and is not temporary",
                start.group
            )));
        }
        Some(_) => {}
        None => {
            let options = v1::ShareGroupOptions {
                idle_timeout_ms: Some(TEMPORARY_IDLE_MS),
                begins_at_end: Some(true),
                dead_letter_topic: Some(String::new()),
                ..Default::default()
            };
            send(
                call,
                &start.group,
                Alter { options, replace: false, fencing_token: None, user: None },
            )
            .await?;
        }
    }
    for v1::TopicBindings { topic, filters, .. } in start.temporary.iter().cloned() {
        let add = if filters.is_empty() { vec![v1::RecordFilter::default()] } else { filters };
        let bound = described.bindings.iter().find(|bound| bound.topic == topic);
        if !bound.is_some_and(|bound| add.iter().all(|filter| bound.filters.contains(filter))) {
            let bind = v1::BindShareGroupRequest {
                group: start.group.clone(),
                topic,
                add,
                ..Default::default()
            };
            Box::pin(bind.execute(call)).await?;
        }
    }
    Ok(())
}
