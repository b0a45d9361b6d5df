//! How far groups are behind, partition by partition.

use futures::stream::{self, StreamExt};
use ottla_client::{Client, StartPosition, v1};
use std::collections::BTreeMap;
use std::time::Duration;

/// Requests to partition leaders in flight.
const LEADERS_AT_ONCE: usize = 64;

/// A partition of a group: committed offset, end offset, lag and member.
pub(super) struct Row {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) committed: Option<u64>,
    pub(super) end: Option<u64>,
    /// Lag in records, and the age of the oldest of them in seconds.
    pub(super) lag: Option<(u64, f64)>,
    pub(super) member: Option<String>,
}

pub(super) async fn rows(client: &Client, group: &v1::DescribeGroupResponse) -> Vec<Row> {
    // Committed offset, and member id.
    type Place<'a> = (Option<u64>, Option<&'a str>);
    let mut places: BTreeMap<(&str, u32), Place<'_>> = BTreeMap::new();
    for offset in &group.offsets {
        places.entry((&offset.topic, offset.partition)).or_default().0 = Some(offset.offset);
    }
    for member in &group.members {
        for listed in &member.assigned {
            for partition in &listed.partitions {
                let place = places.entry((&listed.topic, *partition)).or_default();
                place.1 = Some(&member.member_id);
            }
        }
    }
    let row = |((topic, partition), (committed, member)): ((&str, u32), _)| {
        let (topic, member): (String, Option<&str>) = (topic.to_owned(), member);
        let member = member.map(str::to_owned);
        async move {
            let (end, lag) = behind(client, &topic, partition, committed).await;
            Row { topic, partition, committed, end, lag, member }
        }
    };
    stream::iter(places).map(row).buffered(LEADERS_AT_ONCE).collect().await
}

/// The partition's end offset and the group's lag. Both are unknown if the partition has no
/// leader or the topic was deleted.
async fn behind(
    client: &Client,
    topic: &str,
    partition: u32,
    committed: Option<u64>,
) -> (Option<u64>, Option<(u64, f64)>) {
    let Some(committed) = committed else {
        return (client.offset_of(topic, partition, StartPosition::End).await.ok(), None);
    };
    let Ok(lag) = client.lag(topic, partition, committed).await else { return (None, None) };
    let written = lag.oldest_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis);
    let now = ottla_host::unix_time();
    let age = written.map_or(Duration::ZERO, |written| now.saturating_sub(written));
    (Some(lag.end), Some((lag.records, age.as_secs_f64())))
}

/// The lag of a whole group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct GroupLag {
    pub(super) records: u64,
    /// The age of the oldest unread record.
    pub(super) seconds: f64,
    /// The lag of a partition with a commit is unknown, so the figures are lower bounds.
    pub(super) is_partial: bool,
}

/// Sums the lag of a group's partitions. Returns `None` if it is known for none.
pub(super) fn total(rows: &[Row]) -> Option<GroupLag> {
    let lags = rows.iter().filter_map(|row| row.lag);
    let (records, seconds) =
        lags.reduce(|(records, oldest), (more, age)| (records + more, oldest.max(age)))?;
    let is_partial = rows.iter().any(|row| row.committed.is_some() && row.lag.is_none());
    Some(GroupLag { records, seconds, is_partial })
}

/// Returns the suffix that marks a figure as a lower bound.
pub(super) fn or_more(is_partial: bool) -> &'static str {
    if is_partial { " or more" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_a_lower_bound_if_a_committed_partition_has_no_lag() {
        let row = |committed, lag| Row {
            topic: "t".to_owned(),
            partition: 0,
            committed,
            end: None,
            lag,
            member: None,
        };
        for (committed, is_partial) in [(None, false), (Some(0), true)] {
            let rows =
                [row(Some(0), Some((3, 1.5))), row(committed, None), row(Some(0), Some((4, 0.5)))];
            assert_eq!(total(&rows), Some(GroupLag { records: 7, seconds: 1.5, is_partial }));
            assert_eq!(total(&rows[1..2]), None);
        }
    }
}
