//! Finds the ordered queues of a topic, on all coordinators.

use super::backlog::measure;
use crate::Topic;
use crate::operation::Call;
use futures::future::try_join_all;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::ShareListOrdered;
use ottla_proto::{ApiError, SHARES_TOPIC, v1};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Names, for a message to the caller, the ordered queues that may have unfinished jobs in a topic.
pub(crate) async fn busy_ordered_queues(
    Call { broker, context, deadline }: Call<'_>,
    image: &Image,
    topic: &Topic,
) -> Result<Vec<String>, ApiError> {
    let shares = image.topic_by_name(SHARES_TOPIC);
    let Some(shares) = shares.filter(|_| image.feature_level >= FeatureLevel::QUEUE_CONSENT) else {
        return Ok(Vec::new());
    };
    // Requests are routed by a group's name, so find one for each partition.
    let mut keys = BTreeMap::new();
    for key in (0_u64..).map(|number| Arc::<str>::from(number.to_string())) {
        keys.insert(ShareCoordinator::partition_of(image, &key), key);
        if keys.len() >= shares.partitions as usize {
            break;
        }
    }
    let request = ShareListOrdered { topic_id: topic.id.to_wire().into() };
    let lists = keys.values().map(|key| broker.shares.router.send(key, request.clone(), deadline));
    let mut queues = try_join_all(lists).await?.concat();
    measure(broker, &mut queues).await;
    let busy = queues.into_iter().filter_map(|queue| {
        let has_jobs = |it: &v1::SharePartition| {
            it.topic == topic.name && it.ready + it.leased + it.later + it.unread > 0
        };
        let is_busy = queue.partitions.iter().any(has_jobs);
        let name = queue.group.filter(|it| is_busy || it.unmeasured_partitions > 0)?.group;
        Some(if context.can_list_group(&name) {
            format!("`{name}`")
        } else {
            "(hidden)".to_owned()
        })
    });
    Ok(busy.collect())
}
