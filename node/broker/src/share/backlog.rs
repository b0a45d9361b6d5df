//! Adds to the description of a group what its coordinator has not read.

use super::partition_of;
use crate::Broker;
use futures::future::join_all;
use ottla_coordinator::share::Count;
use ottla_proto::{Offset, PartitionId, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long leaders may take to report a backlog.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a description waits for unread jobs to be counted. Counting continues afterwards.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// Less than the metrics wait for the backlog.
const TOTAL_TIMEOUT: Duration = Duration::from_millis(2_600);

const FIRST_BACKOFF: Duration = Duration::from_millis(10);

pub(super) async fn measure(broker: &Broker, groups: &mut [v1::DescribeShareGroupResponse]) {
    let image = &broker.metadata.image();
    let started = Instant::now();
    let id = |queue: &v1::SharePartition| partition_of(image, &queue.topic, queue.partition).ok();
    // Queues that keep up are at the same offsets, and share a request.
    let locate = |offsets: BTreeSet<(PartitionId, Offset)>| async move {
        let deadline = (Instant::now() + MEASURE_TIMEOUT).min(started + TOTAL_TIMEOUT);
        let requests = offsets.into_iter().map(|(id, offset)| async move {
            Some((
                (id, offset),
                broker.partitions.position(image, id, offset, deadline).await.ok()?,
            ))
        });
        BTreeMap::from_iter(join_all(requests).await.into_iter().flatten())
    };
    let queues = groups.iter().flat_map(|group| &group.partitions);
    let mut positions =
        locate(queues.filter_map(|queue| Some((id(queue)?, queue.next))).collect()).await;
    let ends = BTreeMap::from_iter(positions.iter().map(|((id, _), it)| (*id, it.high_watermark)));
    let end = |queue: &v1::SharePartition| id(queue).and_then(|id| Some((id, *ends.get(&id)?)));

    let deadline =
        (Instant::now() + COUNT_TIMEOUT).min(started + (MEASURE_TIMEOUT + TOTAL_TIMEOUT) / 2);
    join_all(groups.iter_mut().map(|group| timeout_at(deadline, count(broker, group, &end)))).await;

    let oldest = |queue: &v1::SharePartition| {
        let (id, end) = end(queue)?;
        let has_jobs = queue.ready + queue.unread > 0 || queue.counted_until.max(queue.next) < end;
        has_jobs.then_some((id, queue.first_ready.unwrap_or(queue.next)))
    };
    let missing = groups.iter().flat_map(|group| &group.partitions).filter_map(oldest);
    let missing = missing.filter(|offset| !positions.contains_key(offset)).collect();
    positions.extend(locate(missing).await);

    for v1::DescribeShareGroupResponse { group, partitions, .. } in groups {
        let group = group.get_or_insert_default();
        for queue in partitions {
            let Some((id, end)) = end(queue) else {
                group.unmeasured_partitions +=
                    u32::from(image.topic_by_name(&queue.topic).is_some());
                continue;
            };
            let oldest_ms = oldest(queue).and_then(|offset| positions.get(&offset)?.timestamp_ms);
            let next = positions.get(&(id, queue.next)).map_or(queue.next, |it| it.next);
            let uncounted = end.saturating_sub(next.max(queue.counted_until));
            queue.unread = (queue.unread + uncounted).saturating_sub(queue.cancelled);
            group.unread += queue.unread;
            group.oldest_ms = group
                .oldest_ms
                .into_iter()
                .chain(oldest_ms.filter(|_| queue.unread + queue.ready > 0))
                .min();
        }
    }
}

/// Updates a description until its coordinator has counted the jobs up to the end of each partition.
async fn count(
    broker: &Broker,
    group: &mut v1::DescribeShareGroupResponse,
    end: &impl Fn(&v1::SharePartition) -> Option<(PartitionId, Offset)>,
) {
    let unread =
        group.partitions.iter().filter_map(|queue| end(queue).filter(|(_, end)| queue.next < *end));
    let mut unread = BTreeSet::from_iter(unread.map(|(id, _)| id));
    let Some(name) =
        group.group.as_ref().filter(|_| !unread.is_empty()).map(|it| it.group.as_str().into())
    else {
        return;
    };
    let (deadline, mut backoff) = (Instant::now() + COUNT_TIMEOUT, FIRST_BACKOFF);
    while let Ok(described) =
        broker.shares.router.send(&name, Count(std::mem::take(&mut unread)), deadline).await
    {
        *group = described;
        let is_behind = |queue: &v1::SharePartition| {
            end(queue).is_some_and(|(_, end)| queue.counted_until < end)
        };
        if !group.partitions.iter().any(|queue| queue.counting && is_behind(queue)) {
            return;
        }
        sleep(backoff).await;
        backoff *= 2;
    }
}
