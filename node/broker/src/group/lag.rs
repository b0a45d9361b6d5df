//! Measures the lag of the groups that this node coordinates, in records and in seconds. Runs on
//! demand, and every minute if the console is enabled.

use super::GroupCoordinator;
use crate::log::{Partitions, Position};
use futures::stream::{self, StreamExt};
use ottla_coordinator::group::consumer::GroupId;
use ottla_metadata::image::Image;
use ottla_proto::{GROUPS_TOPIC, Offset, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const CONCURRENT_LOOKUPS: usize = 32;

/// Well below the usual scrape timeout of ten seconds. Partitions that miss it are omitted.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a measurement is reused, so that concurrent scrapers share it.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// Lag of a group in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Lag {
    pub group: GroupId,
    pub topic: String,
    pub partition: u32,
    /// Records from the first unread one to the end.
    pub records: u64,
    /// Age of the first unread record; 0 if there is none.
    pub seconds: f64,
}

/// The lags of all groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lags {
    /// Sorted by group, topic and partition.
    pub known: Vec<Lag>,
    /// The number of partitions skipped because of the limit.
    pub left_out: usize,
    /// Whether a coordinator or a leader did not respond.
    pub is_incomplete: bool,
}

/// Measures lags, and caches them briefly.
pub(crate) struct LagMeter {
    coordinator: GroupCoordinator,
    partitions: Partitions,
    /// Maximum number of partitions to measure.
    limit: usize,
    /// The time of the last measurement. Locked while measuring.
    measured_at: tokio::sync::Mutex<Option<Instant>>,
    latest: watch::Sender<Arc<Lags>>,
}

impl LagMeter {
    /// Beyond `limit` partitions, dormant groups and then the last by name are only counted.
    pub(crate) fn new(coordinator: GroupCoordinator, partitions: Partitions, limit: usize) -> Self {
        let (measured_at, latest) = Default::default();
        Self { coordinator, partitions, limit, measured_at, latest }
    }

    /// The latest measurement.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Lags>> {
        self.latest.subscribe()
    }

    /// Measures, unless the last measurement is recent.
    pub(crate) async fn measure(&self) {
        let mut measured_at = self.measured_at.lock().await;
        if measured_at.is_some_and(|at| at.elapsed() < CACHE_TTL) {
            return;
        }
        let deadline = Instant::now() + MEASURE_TIMEOUT;
        let committed = tokio::time::timeout_at(deadline, self.coordinator.offsets()).await;
        let (committed, image) = (committed.unwrap_or_default(), self.partitions.metadata.image());
        let expected = image.topic_by_name(GROUPS_TOPIC).map_or(0, |topic| {
            let leaders = image.partitions_of(topic.id).map(|(_, partition)| partition.leader);
            leaders.filter(|leader| leader.is_none_or(|it| it == self.partitions.node_id)).count()
        });
        let lacks_coordinator = committed.len() < expected;
        let (committed, left_out) = bounded(committed.concat(), self.limit);
        let existing =
            committed.iter().filter(|(_, id, _)| image.partitions.contains_key(id)).count();
        let now_ms = crate::now_ms();
        let lags = stream::iter(committed).map(|(group, id, offset)| {
            let image = &image;
            async move {
                let position = self.partitions.position(image, id, offset, deadline).await.ok()?;
                lag(image, group, id, position, now_ms)
            }
        });
        let mut known: Vec<Lag> = lags
            .buffer_unordered(CONCURRENT_LOOKUPS)
            .take_until(tokio::time::sleep_until(deadline))
            .filter_map(std::future::ready)
            .collect()
            .await;
        known.sort_by(|a, b| {
            (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition))
        });
        let is_incomplete = lacks_coordinator || known.len() < existing;
        self.latest.send_replace(Arc::new(Lags { known, left_out, is_incomplete }));
        *measured_at = Some(Instant::now());
    }
}

/// Returns the first `limit` entries in sorted order, and the number omitted.
fn bounded(
    mut all: Vec<(bool, (GroupId, PartitionId, Offset))>,
    limit: usize,
) -> (Vec<(GroupId, PartitionId, Offset)>, usize) {
    all.sort();
    let left_out = all.len().saturating_sub(limit);
    (all.into_iter().take(limit).map(|(_, offset)| offset).collect(), left_out)
}

fn lag(
    image: &Image,
    group: GroupId,
    id: PartitionId,
    position: Position,
    now_ms: i64,
) -> Option<Lag> {
    let topic = image.topics.get(&id.topic)?.name.clone();
    let records = position.remaining();
    let millis = position.timestamp_ms.map_or(0, |written| now_ms.saturating_sub(written).max(0));
    let seconds = Duration::from_millis(millis.unsigned_abs()).as_secs_f64();
    Some(Lag { group, topic, partition: id.index, records, seconds })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;

    /// The reported groups must be stable between scrapes.
    #[test]
    fn groups_beyond_the_limit_are_only_counted() {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("16 bytes"), index: 0 };
        let of = |name: &str| (GroupId::from(name), id, 1);
        let all = ["c", "a", "e", "d", "b"].map(|name| (name == "a", of(name)));
        assert_eq!(bounded(all.into(), 3), (vec![of("b"), of("c"), of("d")], 2));
        assert_eq!(bounded(vec![(true, of("a"))], 3), (vec![of("a")], 0));
    }
}
